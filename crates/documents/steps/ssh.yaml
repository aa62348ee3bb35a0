description: |
  Runs a script on a host that has no agent.
  The script starts in a temporary directory with its files, which is removed afterwards. Its output and its exit code are those of the step.
  A cancellation or a timeout sends it SIGTERM, and SIGKILL five seconds later. The other host needs `sh`, and for files `head` and `tar`.
inputs:
  host: {type: string, minLength: 1, description: "`USER@HOST`, or `ssh://USER@HOST:PORT`"}
  key: {type: string, default: "", credential: true, description: "A private key without a passphrase, as `{{secrets.NAME}}`. Without it, the keys of the job's user"}
  known_hosts: {type: string, default: "", description: "The accepted host keys, as `ssh-keyscan HOST` prints them. Without it, those of the job's user"}
  env: {type: object, default: {}, description: Variables of the script. They are on no command line}
  files: {type: array, default: [], description: "Files or directories to copy, which keep their names"}
  script: {type: string, minLength: 1, literal: true, description: "It stops at its first failure, and at a variable that nothing sets, unless it begins with `#!`"}
script: |
  fail() { printf 'ssh: %s\n' "$1" >&2; exit "${2-1}"; }
  command -v ssh >/dev/null || fail 'ssh is not on the PATH of this host'
  quoted() { printf "'%s'" "${1//\'/\'\\\'\'}"; }
  private=$(mktemp -d "$ESCAPEMENT_TEMP_DIR/ssh.XXXXXX")

  options=(-T -E "$private/log" -o LogLevel=INFO -o BatchMode=yes -o StrictHostKeyChecking=yes -o UpdateHostKeys=no
    -o ControlPath=none -o ConnectTimeout=30 -o ServerAliveInterval=15)
  if [ -n "$INPUT_KEY" ]; then
    (umask 077 && printf '%s\n' "${INPUT_KEY//$'\r'/}" >"$private/key")
    options+=(-i "$private/key" -o IdentitiesOnly=yes)
  fi
  if [ -n "$INPUT_KNOWN_HOSTS" ]; then
    printf '%s\n' "${INPUT_KNOWN_HOSTS//$'\r'/}" >"$private/hosts"
    options+=(-o "UserKnownHostsFile=\"$private/hosts\"" -o GlobalKnownHostsFile=/dev/null)
  fi

  # shellcheck disable=SC2016 # The other host expands it.
  remote='top=$(mktemp -d) && mkdir "$top/files" && cd "$top/files" || exit 1
  trap "cd /; rm -rf \"\$top\"" EXIT
  trap "exit 143" TERM
  '
  : >"$private/archive"
  if [ -n "$INPUT_FILES" ]; then
    mkdir "$private/files"
    for index in $INPUT_FILES; do
      variable=INPUT_FILES__$index file=${!variable%/}
      [ -e "$file" ] || fail "there is no file '$file'; steps share files only in a workspace"
      [ ! -e "$private/files/${file##*/}" ] || fail "two files are named '${file##*/}'"
      [[ $file == /* ]] || file=$PWD/$file
      ln -s "$file" "$private/files/"
    done
    tar -chf "$private/archive" -C "$private/files" .
    remote+="head -c $(wc -c <"$private/archive") | tar -xof - || exit 1"$'\n'
  fi
  remote+="printf '%s\\n' $(quoted "$INPUT_SCRIPT") >../script"$'\n'
  variables=
  for name in $INPUT_ENV; do
    variable=INPUT_ENV__$name
    variables+="export $name=$(quoted "${!variable}")"$'\n'
  done

  # Without a terminal, sshd signals nothing when the connection ends. It only closes the input, which is watched for that.
  # shellcheck disable=SC2016
  remote+='exec 3<&0 </dev/null
  (trap "" TERM; while read -r _; do :; done; kill -s TERM 0; sleep 5; rm -rf "$top"; kill -s KILL 0) <&3 >/dev/null 2>&1 &
  watcher=$!
  if [ "$(head -c 2 ../script)" = "#!" ]; then chmod u+x ../script; set -- "$top/script"
  elif bash -O inherit_errexit -c : 2>/dev/null; then set -- bash -euo pipefail -O inherit_errexit "$top/script"
  elif command -v bash >/dev/null; then set -- bash -euo pipefail "$top/script"
  else set -- sh -eu "$top/script"; fi
  ('$variables'exec "$@" 3<&-)
  status=$?
  kill -s KILL $watcher
  exit $status'

  # It is sent as one line, because `read` is the only way to take a part of the input and leave the rest.
  remote=${remote//\\/\\\\}
  mkfifo "$private/input"
  exec 3<>"$private/input"
  { printf '%s\n' "${remote//$'\n'/\\n}"; exec cat "$private/archive"; } >&3 &
  sender=$!
  status=0
  # shellcheck disable=SC2016
  ssh "${options[@]}" -- "$INPUT_HOST" 'exec sh -c '\''IFS= read -r line && eval "$(printf %b "$line")"'\' <"$private/input" 3>&- || status=$?
  kill "$sender" 2>/dev/null || true

  # A script can exit with 255 too, so only the log shows that ssh has failed.
  log=$(tr -d '\r' <"$private/log" 2>/dev/null) || true
  [ "$status" = 255 ] || exit "$status"
  [ -z "$log" ] || printf '%s\n' "$log" >&2
  case $log in
    *'Host key verification failed'*) fail "the host key of $INPUT_HOST is unknown or has changed; check known_hosts" 255 ;;
    *'Load key '*) fail 'key is not a private key without a passphrase' 255 ;;
    *'Permission denied ('*) fail "$INPUT_HOST has refused the key" 255 ;;
    *) exit 255 ;;
  esac
