//! An SFTP server. The host's `ssh` connects and logs in, and the protocol runs over its standard input and output.
//!
//! The SSH libraries bring their own cryptography, and `ssh` also gives this step the host-key rules and the
//! configuration of the step `ssh`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use russh_sftp::client::error::Error;
use russh_sftp::client::{Config, SftpSession, fs as remote};
use russh_sftp::protocol::{FileAttributes, FileType, OpenFlags, StatusCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use url::Url;

use super::paths::Target;
use super::place::{CHUNK_BYTES, Entry, EntryKind, Place, RESPONSE_TIMEOUT, Waiter, no_response};
use crate::attempt::Failure;
use crate::inputs::Inputs;

const SSH_OPTIONS: [&str; 11] = [
    "StrictHostKeyChecking=yes",
    "UpdateHostKeys=no",
    "ControlPath=none",
    "ConnectTimeout=30",
    "ServerAliveInterval=15",
    "NumberOfPasswordPrompts=1",
    "ClearAllForwardings=yes",
    "ForwardAgent=no",
    "ForwardX11=no",
    "PermitLocalCommand=no",
    "LogLevel=ERROR",
];
/// The host signals all processes of an attempt, and the connection must outlive that to remove the temporary files.
const START_SSH: &str = r#"trap '' TERM INT; export ESCAPEMENT_SSH_PID=$$; exec ssh "$@""#;
/// The `ssh` for a jump host inherits this program too, and must not get the password.
const ASK_PASSWORD: &str =
    "#!/bin/sh\n[ $PPID = $ESCAPEMENT_SSH_PID ] && printf '%s\\n' \"$ESCAPEMENT_SSH_PASSWORD\"\n";
/// The library limits each request, and a call can have many of them.
const CALL_TIMEOUT: Duration = Duration::MAX;
/// As in OpenSSH's client. With fewer, the latency limits an upload.
const CONCURRENT_WRITES: usize = 64;

/// Ends `ssh` when it is dropped.
struct Connection {
    ssh: Child,
    /// Has the errors of `ssh`.
    log: PathBuf,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // These fail only if it has already ended.
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

fn write_private(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(path)?;
    writeln!(file, "{}", text.replace('\r', ""))
}

struct Login {
    key: String,
    password: String,
    known_hosts: String,
}

impl Connection {
    /// Starts `ssh`, and returns the other end of its input and output.
    fn start(url: &Url, login: &Login, directory: &Path) -> io::Result<(Self, UnixStream)> {
        let mut ssh = Command::new("/bin/sh");
        ssh.args(["-c", START_SSH, "sh", "-T"]);
        for option in SSH_OPTIONS {
            ssh.args(["-o", option]);
        }

        if !login.key.is_empty() {
            let key = directory.join("sftp-key");
            write_private(&key, &login.key, 0o600)?;
            ssh.arg("-i").arg(key).args(["-o", "IdentitiesOnly=yes"]);
        }
        if !login.known_hosts.is_empty() {
            let hosts = directory.join("sftp-hosts");
            write_private(&hosts, &login.known_hosts, 0o600)?;
            let option = format!("UserKnownHostsFile=\"{}\"", hosts.display());
            ssh.args(["-o", &option, "-o", "GlobalKnownHostsFile=/dev/null"]);
        }
        if login.password.is_empty() {
            ssh.args(["-o", "BatchMode=yes"]);
        } else {
            let program = directory.join("sftp-password");
            write_private(&program, ASK_PASSWORD, 0o700)?;
            ssh.args(["-o", "BatchMode=no"]).env("ESCAPEMENT_SSH_PASSWORD", &login.password);
            // Before version 8.4, `ssh` runs that program only if it has a display.
            ssh.env("SSH_ASKPASS", program).env("SSH_ASKPASS_REQUIRE", "force").env("DISPLAY", "none");
            if login.key.is_empty() {
                // The user's own keys could use up the tries that the server allows.
                ssh.args(["-o", "PubkeyAuthentication=no"]);
            }
        }

        if !url.username().is_empty() {
            ssh.args(["-l", &percent_decode_str(url.username()).decode_utf8_lossy()]);
        }
        if let Some(port) = url.port() {
            ssh.args(["-p", &port.to_string()]);
        }
        ssh.args(["-s", "--", url.host_str().unwrap_or_default().trim_matches(['[', ']']), "sftp"]);

        let log = directory.join("sftp-log");
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        ssh.stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(File::create(&log)?);
        Ok((Self { ssh: ssh.spawn()?, log }, ours))
    }

    /// What `ssh` has printed, on one line.
    fn errors(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        Vec::from_iter(String::from_utf8_lossy(&log).split_whitespace()).join(" ")
    }

    /// Explains why the session did not begin.
    fn explain(&mut self, error: &io::Error, waiter: &Waiter) -> String {
        // `ssh` can close its output before it prints the reason.
        for _ in 0..100 {
            if !matches!(self.ssh.try_wait(), Ok(None)) || waiter.sleep(Duration::from_millis(50)).is_err() {
                break;
            }
        }

        let errors = self.errors();
        if errors.contains("Host key verification failed") {
            "its host key is unknown or has changed; check `known_hosts`".to_owned()
        } else if errors.contains("Load key ") {
            format!("`key` is not a private key without a passphrase ({errors})")
        } else if errors.contains("Permission denied (") {
            format!("it has refused the login; check the user, and `key` or `password` ({errors})")
        } else if self.ssh.try_wait().is_ok_and(|status| status.and_then(|it| it.code()) == Some(127)) {
            "ssh is not on the PATH of this host".to_owned()
        } else if !errors.is_empty() {
            errors
        } else if error.kind() == io::ErrorKind::NotConnected {
            "it does not speak SFTP, or its login shell prints something".to_owned()
        } else {
            error.to_string()
        }
    }
}

fn io_error(error: Error) -> io::Error {
    match error {
        Error::Timeout => no_response(RESPONSE_TIMEOUT),
        Error::Status(status) => {
            let kind = match status.status_code {
                StatusCode::NoSuchFile => io::ErrorKind::NotFound,
                _ => io::ErrorKind::Other,
            };
            let message = if status.error_message.is_empty() {
                status.status_code.to_string()
            } else {
                status.error_message
            };
            io::Error::new(kind, format!("the server responded {message:?}"))
        }
        Error::Limited(message) => io::Error::other(message),
        _ => io::Error::new(io::ErrorKind::NotConnected, "the connection was lost"),
    }
}

/// Converts the error of a read or a write, in which the library has wrapped its own error or the server's message.
fn transfer_error(error: io::Error) -> io::Error {
    match error.downcast::<Error>() {
        Ok(error) => io_error(error),
        Err(error) => io::Error::other(format!("the server responded {:?}", error.to_string())),
    }
}

pub(super) struct Server<'a> {
    session: SftpSession,
    url: String,
    waiter: &'a Waiter,
    _connection: Connection,
}

impl<'a> Server<'a> {
    pub(super) fn connect(
        url: &Url,
        inputs: &Inputs,
        directory: &Path,
        waiter: &'a Waiter,
    ) -> Result<Self, Failure> {
        if url.query().is_some() {
            return Err(Failure("expected a server such as `sftp://USER@HOST:PORT`, without `?`".to_owned()));
        }
        let login = Login {
            key: inputs.text("key")?,
            password: inputs.text("password")?,
            known_hosts: inputs.text("known_hosts")?,
        };
        let (mut connection, stream) = Connection::start(url, &login, directory)
            .map_err(|error| Failure(format!("cannot start ssh: {error}")))?;

        let config = Config {
            request_timeout_secs: RESPONSE_TIMEOUT.as_secs(),
            max_concurrent_writes: CONCURRENT_WRITES,
            ..Config::default()
        };
        let session = waiter.wait(CALL_TIMEOUT, async {
            SftpSession::new_with_config(tokio::net::UnixStream::from_std(stream)?, config)
                .await
                .map_err(io_error)
        });
        match session.flatten() {
            Ok(session) => Ok(Self { session, url: url.to_string(), waiter, _connection: connection }),
            Err(error) => {
                Err(Failure(format!("cannot connect to {url}: {}", connection.explain(&error, waiter))))
            }
        }
    }

    fn call<T>(&self, request: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        self.waiter.wait(CALL_TIMEOUT, request)?.map_err(io_error)
    }

    fn create(&self, target: &Target) -> io::Result<remote::File> {
        let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::TRUNCATE;
        let attributes = FileAttributes { permissions: target.mode, ..FileAttributes::empty() };
        self.call(self.session.open_with_flags_and_attributes(target.temporary.as_str(), flags, attributes))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.call(self.session.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.call(self.session.remove_file(path))
    }
}

/// Ignores a refusal, but not a server that hangs: every further request would wait as long.
fn ignore_refusal(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(error),
        _ => Ok(()),
    }
}

struct Download<'a> {
    file: remote::File,
    waiter: &'a Waiter,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.waiter.wait(CALL_TIMEOUT, self.file.read(buffer))?.map_err(transfer_error)
    }
}

impl Place for Server<'_> {
    fn show(&self, path: &str) -> String {
        format!("{path:?} on {}", self.url)
    }

    fn names(&self, folder: &str, _prefix: &str) -> io::Result<Vec<Vec<u8>>> {
        let mut names = Vec::new();
        for entry in self.call(self.session.read_dir(if folder.is_empty() { "." } else { folder }))? {
            names.push(entry.file_name().into_bytes());
        }
        Ok(names)
    }

    fn entry(&self, path: &str) -> io::Result<Option<Entry>> {
        let found = match self.call(self.session.metadata(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        let kind = match found.file_type() {
            FileType::File => EntryKind::File,
            FileType::Dir => EntryKind::Folder,
            // The protocol lets a server leave out the type.
            _ if found.permissions.unwrap_or(0) <= 0o7777 => EntryKind::File,
            _ => EntryKind::Other,
        };
        if kind == EntryKind::File && found.size.is_none() {
            return Err(io::Error::other("the server does not report its size"));
        }
        let version = format!("sftp {}", found.mtime.unwrap_or(0));
        // A server without permissions reports only the type.
        let mode = found.permissions.map(|it| it & 0o777).filter(|it| *it != 0);
        Ok(Some(Entry { kind, size: found.len(), mode, version }))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(Download { file: self.call(self.session.open(path))?, waiter: self.waiter }))
    }

    fn stage(&self, target: &Target, content: &mut dyn Read) -> io::Result<()> {
        ignore_refusal(self.remove(&target.abandoned))?;
        let mut file = match self.create(target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // The protocol has no code for a folder that exists, so the second try reports any problem.
                for (slash, _) in target.path.match_indices('/') {
                    ignore_refusal(self.call(self.session.create_dir(&target.path[..slash])))?;
                }
                self.create(target)?
            }
            created => created?,
        };

        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match content.read(&mut chunk)? {
                0 => break,
                bytes => self
                    .waiter
                    .wait(CALL_TIMEOUT, file.write_all(&chunk[..bytes]))?
                    .map_err(transfer_error)?,
            }
        }
        // This syncs the file if the server can. Some servers store it only when it is closed.
        self.waiter.wait(CALL_TIMEOUT, file.flush())?.map_err(transfer_error)?;
        self.waiter.wait(CALL_TIMEOUT, file.shutdown())?.map_err(transfer_error)
    }

    fn publish(&self, target: &Target) -> io::Result<()> {
        if self.call(self.session.posix_rename(target.temporary.as_str(), target.path.as_str()))? {
            return Ok(());
        }
        let refusal = match self.rename(&target.temporary, &target.path) {
            Err(error) if error.kind() == io::ErrorKind::Other => error,
            renamed => return renamed,
        };

        // The protocol's own rename replaces nothing. The old file is kept until the new one has its name.
        let old = format!("{}.old", target.temporary);
        self.rename(&target.path, &old).map_err(|_| refusal)?;
        if let Err(error) = self.rename(&target.temporary, &target.path) {
            self.rename(&old, &target.path)?;
            return Err(error);
        }
        if let Err(error) = self.remove(&old) {
            super::log(&format!("cannot remove the replaced file {}: {error}", self.show(&old)));
        }
        Ok(())
    }

    fn discard(&self, target: &Target) -> io::Result<()> {
        self.remove(&target.temporary)
    }
}
