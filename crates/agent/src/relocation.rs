//! Keeps a supervisor and its agent together when the data directory is renamed, moved or restored.
//!
//! Both reach their files through a descriptor, which follows a rename. A supervisor also listens on an abstract socket, which no
//! restore removes. By that socket, the agent finds supervisors that its journal lacks, and names the directory in which it expects
//! their files. Abstract sockets have no permissions, so each side checks the other's user.
//!
//! Invariant: a copy at another path takes no attempt from a directory that still has it.

use std::cell::{Cell, RefCell};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::Clock as _;
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::AttemptId;
use escapement_domain::messages::command::AttemptOutcome;
use escapement_executor::procfs::boot_id;
use escapement_node::clock::SystemClock;
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SendFlags, SocketAddrUnix, SocketFlags, SocketType};
use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixListener, UnixStream};

use super::joining::KEY_FILE;
use super::journal::{AttemptFiles, parse_attempt};
use super::origin::short_hash;
use super::process_identity::ProcessIdentity;
use super::reboot;
use super::spool::SpoolWriter;
use super::supervisor::{RETRY_DELAY, report};
use super::unreported::send_end;

/// How often, and how far apart, writing the end is tried. A full disk may get space again, and a removed directory be restored.
const END_WRITES_MAX: u32 = 600;
const END_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often, and how far apart, a supervisor that waits for its agent must miss the data directory before it exits.
const MISSES_MAX: u32 = 60;
const MISS_INTERVAL: Duration = Duration::from_secs(10);
/// The extension of the copies of an ended attempt's output and artifacts.
const FINAL: &str = "final";

/// An open directory, with a path that stays valid in this process.
#[derive(Debug)]
pub(crate) struct DirectoryHandle(Mutex<OwnedFd>);

impl DirectoryHandle {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(Mutex::new(rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)))
    }

    pub(crate) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.lock().as_raw_fd()).into()
    }

    /// Makes [`Self::path`] lead to another directory.
    pub(crate) fn point_to(&self, path: &Path) -> io::Result<()> {
        let other = Self::open(path)?.0.into_inner();
        Ok(rustix::io::dup3(other, &mut self.0.lock(), rustix::io::DupFlags::CLOEXEC)?)
    }
}

/// The device and the inode of a file.
pub(crate) fn inode_of(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}

pub(crate) fn create_readable(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(true).open(path)
}

/// Creates a file on the file system of `path`, which only its descriptor reaches.
pub(crate) fn create_unnamed(path: &Path) -> io::Result<File> {
    let file = create_readable(path)?;
    fs::remove_file(path)?;
    Ok(file)
}

/// Replaces an open file with a durable copy at a path, unless it is already there.
pub(crate) fn move_file(file: &mut File, path: &Path) -> io::Result<()> {
    let own = file.metadata()?;
    if inode_of(path) == Some((own.dev(), own.ino())) {
        return Ok(());
    }

    let temporary = path.with_extension("new");
    let mut copy = create_readable(&temporary)?;
    file.rewind()?;
    io::copy(file, &mut copy).inspect_err(|_| _ = fs::remove_file(&temporary))?;
    copy.sync_data()?;
    fs::rename(temporary, path)?;
    *file = copy;
    Ok(())
}

/// The start of the socket names of a host's supervisors. It is derived from an agent's key, or from a node's path.
pub(crate) fn socket_prefix(root: &Path) -> String {
    let owner = fs::read_to_string(root.join(KEY_FILE)).unwrap_or_else(|_| root.display().to_string());
    format!("escapement/{:x}/", short_hash(&format!("supervisors of {owner}")).unwrap_or(0))
}

/// The peer's process, if it is of this user and visible here.
fn trusted_peer(stream: &UnixStream) -> Option<u32> {
    let peer = stream.peer_cred().ok().filter(|peer| peer.uid() == rustix::process::geteuid().as_raw())?;
    u32::try_from(peer.pid()?).ok().filter(|pid| *pid != 0)
}

/// Connects to a supervisor without waiting for it, and returns its process.
fn connect(prefix: &str, (execution, token): AttemptId) -> Option<(UnixStream, u32)> {
    let address =
        SocketAddrUnix::new_abstract_name(format!("{prefix}{execution}.{token}").as_bytes()).ok()?;
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None).ok()?;
    rustix::net::connect(&socket, &address).ok()?;

    let stream = UnixStream::from_std(socket.into()).ok()?;
    trusted_peer(&stream).map(|pid| (stream, pid))
}

/// The running supervisors of a host, whatever its journal says.
pub(crate) fn find_supervisors(prefix: &str, boot_id: &str) -> Vec<(AttemptId, ProcessIdentity)> {
    let sockets = fs::read("/proc/self/net/unix").unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot list sockets, so jobs that the journal lacks are not found");
        Vec::new()
    });

    let mut found = Vec::new();
    for line in String::from_utf8_lossy(&sockets).lines() {
        if let Some(id) = line.split_once(prefix).and_then(|(_, name)| parse_attempt(name))
            && let Some((_, pid)) = connect(prefix, id)
            && let Ok(supervisor) = ProcessIdentity::of(pid, boot_id)
        {
            found.push((id, supervisor));
        }
    }
    found
}

/// Asks a supervisor to continue in these files. Returns `None` if it or the journal is gone.
pub(crate) fn request_move(prefix: &str, id: AttemptId, files: &AttemptFiles) -> Option<usize> {
    let directory = fs::canonicalize(files.directory.parent()?).ok()?.join(files.directory.file_name()?);
    rustix::net::send(&connect(prefix, id)?.0, directory.as_os_str().as_bytes(), SendFlags::NOSIGNAL).ok()
}

/// Replaces the files that a restore has truncated since their supervisor exited.
pub(crate) fn recover_truncated(files: &AttemptFiles) {
    let bytes = |path: &Path| path.metadata().map_or(0, |found| found.len());
    for path in [files.output(), files.artifacts()] {
        let copy = path.with_extension(FINAL);
        if bytes(&copy) > bytes(&path)
            && let Err(error) = fs::rename(copy, &path)
        {
            tracing::error!(%error, "cannot recover a truncated file of an attempt");
        }
    }
}

/// A supervisor's files, which it can write again in another directory.
pub(crate) struct MovableFiles {
    pub(crate) files: AttemptFiles,
    pub(crate) spool: Arc<SpoolWriter>,
    pub(crate) artifacts: File,
    /// When the attempt started, if it reboots the host.
    pub(crate) reboot: Option<Timestamp>,
    /// Whether the agent has closed its connection.
    pub(crate) is_detached: Cell<bool>,
    /// The connection to the agent, which outlasts the attempt here.
    pub(crate) agent: Cell<Option<OwnedFd>>,
    handle: DirectoryHandle,
    /// The directory that the agent has named last.
    path: RefCell<PathBuf>,
    prefix: String,
    requests: Option<UnixListener>,
}

impl MovableFiles {
    /// It must be called on a runtime.
    pub(crate) fn open(
        prefix: &str,
        (execution, token): AttemptId,
        given: &AttemptFiles,
    ) -> io::Result<Self> {
        let handle = DirectoryHandle::open(&given.directory)?;
        let files = AttemptFiles { directory: handle.path(), work: given.work.clone() };
        let requests = UnixListener::bind(format!("\0{prefix}{execution}.{token}"))
            .inspect_err(|error| report(format_args!("cannot listen on an abstract socket: {error}")));
        Ok(Self {
            spool: Arc::new(SpoolWriter::with_spare(&files.output())?),
            artifacts: create_readable(&files.artifacts())?,
            reboot: None,
            is_detached: Cell::new(false),
            agent: Cell::new(None),
            files,
            handle,
            path: RefCell::new(given.directory.clone()),
            prefix: prefix.to_owned(),
            requests: requests.ok(),
        })
    }

    /// Resolves with the new socket once the attempt has moved at the agent's request.
    pub(crate) async fn moved(&self) -> UnixListener {
        loop {
            // The agent repeats its request after a failure.
            if let Ok(listener) = self.move_to(&self.requested_directory().await) {
                return listener;
            }
        }
    }

    async fn requested_directory(&self) -> PathBuf {
        let Some(requests) = &self.requests else { return std::future::pending().await };
        loop {
            let Ok((mut agent, _)) = requests.accept().await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            let mut path = Vec::new();
            if trusted_peer(&agent).is_some()
                && agent.read_to_end(&mut path).await.is_ok_and(|bytes| bytes > 0)
            {
                return OsStr::from_bytes(&path).into();
            }
        }
    }

    fn is_of_host(&self, directory: &Path) -> bool {
        directory.ancestors().nth(2).is_some_and(|root| root.exists() && socket_prefix(root) == self.prefix)
    }

    fn move_to(&self, directory: &Path) -> io::Result<UnixListener> {
        let is_own =
            directory == *self.path.borrow() || inode_of(directory) == inode_of(&self.files.directory);
        if !self.is_of_host(directory) || !is_own && self.files.entry().exists() {
            return Err(io::ErrorKind::NotFound.into());
        }

        let target = AttemptFiles { directory: directory.to_owned(), work: PathBuf::new() };
        target.create_if_missing()?;
        self.reboot.map_or(Ok(()), |started_at| reboot::expect(&target, started_at))?;
        target.commit(Some(ProcessIdentity::of(std::process::id(), &boot_id()?)?))?;
        self.spool.move_to(&target.output())?;
        self.handle.point_to(directory)?;
        self.path.replace(target.directory);
        self.listen()
    }

    fn listen(&self) -> io::Result<UnixListener> {
        let listener = self.files.listen()?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    }

    /// Stores the end wherever the agent may look for it.
    pub(crate) async fn finish(&mut self, end: &AgentEnd) -> io::Result<()> {
        if let Err(error) = self.spool.finish(SystemClock.now()) {
            report(format_args!("cannot sync the output: {error}"));
        }

        // Without the record of a reboot, the program's end would pass for the attempt's.
        if let Some(agent) = self.agent.take().filter(|_| self.reboot.is_none()) {
            if send_end(agent, end).await.is_err() {
                self.is_detached.set(true);
            } else if matches!(end, AgentEnd::Finished(result) if result.outcome == AttemptOutcome::NotStarted)
            {
                // The disk may be full, and another host can start the attempt only once this process has exited.
                return self.write_end(end);
            }
        }
        self.store(end).await?;
        if self.is_detached.get() && self.reboot.is_none() && *end != AgentEnd::Lost {
            self.hand_over(end).await?;
        }
        Ok(())
    }

    /// Waits for the agent and stores the end again, because a directory is usually restored while its agent is stopped.
    async fn hand_over(&mut self, end: &AgentEnd) -> io::Result<()> {
        let listener = self.listen()?;
        if let Err(error) = self.keep_final_copies() {
            report(format_args!("cannot copy the output and the artifacts: {error}"));
        }

        tokio::select! {
            _ = listener.accept() => {}
            // A copy is refused, but may have the end, which it reads once this process has exited.
            directory = self.requested_directory() => drop(self.move_to(&directory)),
            () = self.abandoned() => return Ok(()),
        }
        self.store(end).await
    }

    /// Resolves once the data directory seems to be removed for good. While it exists, its agent may return.
    async fn abandoned(&self) {
        let mut misses = 0;
        while misses < MISSES_MAX {
            tokio::time::sleep(MISS_INTERVAL).await;
            let exists = self.files.entry().exists() || self.is_of_host(&self.path.borrow());
            misses = if exists { 0 } else { misses + 1 };
        }
    }

    /// A backup from before the end lacks these names, so copying it over the directory leaves them intact.
    fn keep_final_copies(&mut self) -> io::Result<()> {
        self.spool.move_to(&self.files.output().with_extension(FINAL))?;
        move_file(&mut self.artifacts, &self.files.artifacts().with_extension(FINAL))
    }

    async fn store(&mut self, end: &AgentEnd) -> io::Result<()> {
        for _ in 1..END_WRITES_MAX {
            let mut written = self.write_end(end);
            let path = self.path.borrow().clone();
            let is_replaced =
                inode_of(&path) != inode_of(&self.files.directory) || !self.files.entry().exists();
            if is_replaced && self.move_to(&path).is_ok() {
                written = self.write_end(end);
            }

            // An attempt without an end counts as lost anyway.
            if written.is_ok() || *end == AgentEnd::Lost {
                return written;
            }
            let _ = tokio::time::timeout(END_RETRY_DELAY, self.moved()).await;
        }
        self.write_end(end)
    }

    fn write_end(&mut self, end: &AgentEnd) -> io::Result<()> {
        self.spool.move_to(&self.files.output())?;
        move_file(&mut self.artifacts, &self.files.artifacts())?;
        self.files.write_end(end)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::journal::Journal;
    use crate::journal::tests::attempt;

    #[tokio::test(start_paused = true)]
    async fn an_end_waits_for_its_agent_as_long_as_there_is_a_data_directory() {
        let day = Duration::from_secs(86_400);
        let root = tempfile::tempdir().unwrap();
        let journal = Journal::open(root.path()).unwrap();
        let files = journal.files(attempt(1));
        files.create().and_then(|()| files.commit(None)).unwrap();
        let prefix = socket_prefix(journal.root());
        let mut stored = MovableFiles::open(&prefix, attempt(1), &files).unwrap();

        let mut waiting = Box::pin(stored.hand_over(&AgentEnd::Lost));
        assert!(timeout(day, &mut waiting).await.is_err());
        fs::remove_dir_all(&files.directory).unwrap();
        assert!(timeout(day, &mut waiting).await.is_err());
        request_move(&prefix, attempt(1), &files).unwrap();
        waiting.await.unwrap();
        assert!(files.end().unwrap().is_some());

        root.close().unwrap();
        timeout(day, stored.abandoned()).await.unwrap();
    }
}
