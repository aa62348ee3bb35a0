//! Gets guardians: one that has just served the same tenant and user, or a new one from the fork server. The server is
//! started on first use, and replaced if it dies or hangs.
//!
//! Invariant: a guardian learns its program only after it has responded, so a repeated request cannot start
//! a program twice.

use std::collections::VecDeque;
use std::io;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::io::{Errno, ioctl_fionbio};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::pipe::Receiver;

use super::LauncherCommand;
use crate::launcher::{ForkRequest, SELF_EXE};
use crate::user::RunAs;

/// How long a server may take to respond before it is replaced.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of servers that one request is sent to.
const TRIES_MAX: u32 = 3;
/// Poll interval while a server's socket is full, or while it exits.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The number of polls after which a server that does not exit is killed.
const EXIT_POLLS: u32 = 100;
/// The guardians that are kept for reuse. Each takes a file descriptor of the node.
const KEPT_MAX: usize = 32;

pub(super) struct ForkClient {
    command: LauncherCommand,
    /// Oldest first. They are dropped before the server, which reaps them.
    kept: Mutex<VecDeque<KeptGuardian>>,
    server: Mutex<Option<Arc<Server>>>,
}

/// Whose programs may share a guardian.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct GuardianOwner {
    pub(super) tenant: String,
    pub(super) user: Option<RunAs>,
}

/// A guardian whose attempt has ended. It may have exited since.
pub(super) struct KeptGuardian {
    pub(super) owner: GuardianOwner,
    pub(super) socket: BlockingStream,
    /// The CPU time of its programs so far.
    pub(super) cpu_ms: u64,
}

/// A guardian that waits for its launch request. It exits if this is dropped.
pub(super) struct IdleGuardian {
    pub(super) process: GuardianProcess,
    pub(super) socket: UnixStream,
    pub(super) stdout: Receiver,
    pub(super) stderr: Receiver,
    /// The CPU time of its earlier programs.
    pub(super) cpu_ms: u64,
}

impl ForkClient {
    pub(super) fn new(command: LauncherCommand) -> Self {
        Self { command, kept: Mutex::default(), server: Mutex::new(None) }
    }

    pub(super) fn keep(&self, guardian: KeptGuardian) {
        let mut kept = self.kept.lock();
        kept.push_back(guardian);
        if kept.len() > KEPT_MAX {
            kept.pop_front();
        }
    }

    fn take_kept(&self, owner: &GuardianOwner) -> Option<KeptGuardian> {
        let mut kept = self.kept.lock();
        let newest = kept.iter().rposition(|guardian| guardian.owner == *owner)?;
        kept.remove(newest)
    }

    /// Without an owner, the guardian is a new one.
    pub(super) async fn guardian(&self, owner: Option<&GuardianOwner>) -> io::Result<IdleGuardian> {
        if let Some(kept) = owner.and_then(|owner| self.take_kept(owner))
            && let Some(guardian) = request(&kept.socket).await?
        {
            return Ok(IdleGuardian { cpu_ms: kept.cpu_ms, ..guardian });
        }

        for _ in 0..TRIES_MAX {
            let server = self.server()?;
            if let Some(guardian) = request(&server.socket).await? {
                return Ok(guardian);
            }
            // Another request may have replaced it already.
            if self.server.lock().take_if(|current| Arc::ptr_eq(current, &server)).is_some() {
                tracing::warn!("the fork server for programs has exited or does not respond; replacing it");
            }
        }
        Err(io::Error::other("the fork server has exited or does not respond"))
    }

    fn server(&self) -> io::Result<Arc<Server>> {
        let mut current = self.server.lock();
        if let Some(server) = &*current {
            return Ok(Arc::clone(server));
        }
        Ok(Arc::clone(current.insert(Arc::new(Server::start(&self.command)?))))
    }
}

/// A fork server. Dropping it ends and reaps the process, but not its guardians.
struct Server {
    process: Child,
    socket: BlockingStream,
}

impl Server {
    fn start(command: &LauncherCommand) -> io::Result<Self> {
        let (socket, server_socket) = BlockingStream::pair()?;
        let process = Command::new(SELF_EXE)
            .arg0("escapement")
            .args(&command.arguments)
            .env_clear()
            .current_dir("/")
            .stdin(OwnedFd::from(server_socket))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self { process, socket })
    }
}

/// Asks the fork server or a kept guardian. Returns `None` if that process has exited or does not respond.
async fn request(process: &BlockingStream) -> io::Result<Option<IdleGuardian>> {
    tokio::time::timeout(RESPONSE_TIMEOUT, exchange(process)).await.unwrap_or(Ok(None))
}

async fn exchange(process: &BlockingStream) -> io::Result<Option<IdleGuardian>> {
    let (socket, guardian_socket) = BlockingStream::pair()?;
    let (stdout, stdout_writer) = pipe()?;
    let (stderr, stderr_writer) = pipe()?;
    let (mut liveness, liveness_writer) = pipe()?;
    let request = ForkRequest {
        socket: guardian_socket.into(),
        stdout: stdout_writer,
        stderr: stderr_writer,
        liveness: liveness_writer,
    };
    loop {
        match request.send(process) {
            Ok(()) => break,
            Err(Errno::AGAIN | Errno::TOOMANYREFS) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(Errno::PIPE | Errno::CONNRESET) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
    // The pipes cannot reach EOF while this process holds their write ends.
    drop(request);
    let Ok(response) = liveness.read_i32().await else { return Ok(None) };
    let pid = Pid::from_raw(response.max(0))
        .ok_or_else(|| io::Error::from_raw_os_error(response.saturating_neg()))?;
    socket.set_nonblocking(true)?;
    let socket = UnixStream::from_std(socket)?;
    Ok(Some(IdleGuardian { process: GuardianProcess { pid, liveness }, socket, stdout, stderr, cpu_ms: 0 }))
}

impl Drop for Server {
    // Synchronous, because an agent's supervisor exits right afterwards and would leave an orphan.
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Both);
        for _ in 0..EXIT_POLLS {
            if !matches!(self.process.try_wait(), Ok(None)) {
                return;
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// A pipe with an asynchronous read end and a blocking write end.
fn pipe() -> io::Result<(Receiver, OwnedFd)> {
    let (reader, writer) = io::pipe()?;
    ioctl_fionbio(&reader, true)?;
    Ok((Receiver::from_owned_fd_unchecked(reader.into())?, writer.into()))
}

/// A guardian's process. It is not a child of the node, so its exit is observed through a pipe.
pub(super) struct GuardianProcess {
    pid: Pid,
    liveness: Receiver,
}

impl GuardianProcess {
    pub(super) fn id(&self) -> u32 {
        self.pid.as_raw_nonzero().get().cast_unsigned()
    }

    pub(super) async fn wait(&mut self) {
        let _ = self.liveness.read_u8().await;
    }

    pub(super) fn kill(&self) {
        // Once the pipe is closed, the id may belong to another process.
        if rustix::io::read(&self.liveness, &mut [0_u8; 1]) == Err(Errno::AGAIN) {
            let _ = kill_process(self.pid, Signal::KILL);
        }
    }
}
