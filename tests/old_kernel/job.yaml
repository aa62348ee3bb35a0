name: job
env: {PATH: /usr/bin}
script: |
  [ "$(id -un)" = nobody ]
  echo one > file
  echo two > file
  truncate --size 2 file
  mkdir directory
  mv file directory/
  tar -cf archive.tar directory
  tar -xf archive.tar

  git init --quiet --initial-branch main
  git add directory
  git -c user.name=Ada -c user.email=ada@example.com commit --quiet --message first
  git clone --quiet . copy
  [ "$(cat copy/directory/file)" = tw ]

  python3 - <<'PYTHON'
  import ctypes, errno, os, sqlite3

  for mode in ("truncate", "wal"):
      sqlite3.connect(mode).executescript(f"pragma journal_mode={mode}; create table t(a); drop table t; vacuum")

  libc = ctypes.CDLL(None, use_errno=True)
  OPEN, TRUNCATE, CREAT, OPENAT, IO_URING_SETUP, OPENAT2 = 2, 76, 85, 257, 425, 437

  def fails(error, *call):
      assert (libc.syscall(*call), ctypes.get_errno()) == (-1, error), call

  fails(errno.ENOSYS, IO_URING_SETUP, 1, ctypes.create_string_buffer(120))
  for path in (b"/etc/readable", b"/srv/hidden"):
      fails(errno.EACCES, TRUNCATE, path, 0)
      fails(errno.EACCES, CREAT, path, 0)
      for mode in range(4):
          flags = mode | os.O_TRUNC
          fails(errno.EACCES, OPEN, path, flags)
          fails(errno.EACCES, OPENAT, 0, path, flags)
          fails(errno.ENOSYS, OPENAT2, 0, path, (ctypes.c_uint64 * 3)(flags), 24)
  PYTHON
  echo "ordinary commands work, and other files cannot be truncated"
