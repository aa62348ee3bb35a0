//! The files of a host's attempts, which the agent shares with their supervisors.
//!
//! Each attempt has a private directory in `attempts`, and one in `work` that its program's user can enter. Agents
//! of later releases read these files, so fields can only be added. Earlier releases read `end` and `deadline`, so each has a copy with a checksum.
//!
//! Invariant: a supervisor gets its order only after its entry is durable, so a directory without an entry belongs
//! to an attempt that never started or was forgotten. Does not contain: orders, which have secrets.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_base::codec;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::{AttemptId, MESSAGE_BYTES_MAX};
use escapement_security::write_secret;
use serde::{Deserialize, Serialize};

use super::process_identity::ProcessIdentity;
use super::relocation::{DirectoryHandle, create_unnamed};

/// The mode of a directory that only its owner may use.
pub(crate) const PRIVATE: u32 = 0o700;
/// The mode of a directory that the users of programs pass through.
pub const TRAVERSABLE: u32 = 0o711;
/// The file that [`Journal::check`] writes and removes.
const CHECK_FILE: &str = "check";
/// The longest path of a socket; see unix(7).
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The free space that an attempt needs for its entry, its first output and its end.
const FREE_BYTES_MIN: u64 = 256 * 1024;
/// The part of it that is held for the two copies of the end.
const RESERVED_BYTES: u64 = 128 * 1024;

/// The journal of a host.
#[derive(Debug)]
pub(crate) struct Journal {
    attempts: PathBuf,
    handle: DirectoryHandle,
    work: PathBuf,
}

/// The directories of one attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AttemptFiles {
    pub(crate) directory: PathBuf,
    pub(crate) work: PathBuf,
}

/// The record that an attempt was started. Its directory's name has the execution and the fencing token.
#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    supervisor: Option<ProcessIdentity>,
    /// Of `supervisor`. Earlier releases wrote none.
    checksum: Option<u32>,
}

impl Entry {
    fn new(supervisor: Option<ProcessIdentity>) -> Self {
        let checksum = serde_json::to_vec(&supervisor).ok().map(|bytes| crc32c::crc32c(&bytes));
        Self { supervisor, checksum }
    }

    fn parse(bytes: &[u8]) -> Supervision {
        match serde_json::from_slice::<Self>(bytes) {
            Ok(Self { supervisor, checksum })
                if checksum.is_none() || Self::new(supervisor.clone()).checksum == checksum =>
            {
                supervisor.map_or(Supervision::None, Supervision::By)
            }
            _ => Supervision::Unknown,
        }
    }
}

/// What the journal says about an attempt's supervisor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Supervision {
    /// None was started.
    None,
    By(ProcessIdentity),
    /// The entry is damaged, so only the socket shows whether one runs.
    Unknown,
}

/// A checksum, and then the bytes.
pub(crate) fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [&crc32c::crc32c(bytes).to_le_bytes()[..], bytes].concat()
}

/// Reads a file of [`with_checksum`]. Damage is [`io::ErrorKind::InvalidData`].
pub(crate) fn read_checked(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path)?.split_first_chunk() {
        Some((checksum, bytes)) if u32::from_le_bytes(*checksum) == crc32c::crc32c(bytes) => {
            Ok(bytes.to_vec())
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", path.display()))),
    }
}

/// Creates a directory unless it exists, and sets its mode whatever the umask is.
pub fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Parses the name of an attempt's directory.
pub(crate) fn parse_attempt(name: &str) -> Option<AttemptId> {
    let (execution, token) = name.split_once('.')?;
    execution.parse().ok().zip(token.parse().ok())
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl Journal {
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        let root = fs::canonicalize(root)?;
        let attempts = root.join("attempts");
        create_directory(&attempts, PRIVATE)?;
        let journal = Self { handle: DirectoryHandle::open(&attempts)?, attempts, work: root.join("work") };
        create_directory(&journal.work, TRAVERSABLE)?;
        File::open(root)?.sync_all()?;
        Ok(journal)
    }

    pub(crate) fn files(&self, (execution, token): AttemptId) -> AttemptFiles {
        let name = format!("{execution}.{token}");
        AttemptFiles { directory: self.attempts.join(&name), work: self.work.join(name) }
    }

    /// The files of an attempt at the journal's path, or else where the journal was renamed to. They are valid only in this process.
    pub(crate) fn locate(&self, (execution, token): AttemptId) -> AttemptFiles {
        self.reopen();
        let name = format!("{execution}.{token}");
        let attempts = self.handle.path();
        AttemptFiles { directory: attempts.join(&name), work: attempts.join("../work").join(name) }
    }

    /// Makes all located files follow a journal that was replaced. Without a replacement, they stay.
    pub(crate) fn reopen(&self) {
        let _ = self.handle.point_to(&self.attempts);
    }

    /// The directory above the journal's own.
    pub(crate) fn root(&self) -> &Path {
        self.attempts.parent().unwrap_or(&self.attempts)
    }

    /// The device and the inode of the journal's directory, which a copy does not have.
    pub(crate) fn inode(&self) -> io::Result<(u64, u64)> {
        fs::metadata(&self.attempts).map(|metadata| (metadata.dev(), metadata.ino()))
    }

    /// Checks that there is space, and that a file can be written. It syncs nothing, so an idle disk stays idle.
    pub(crate) fn check(&self) -> io::Result<()> {
        let path = self.attempts.join(CHECK_FILE);
        let written = fs::write(&path, b"check").and_then(|()| fs::remove_file(&path));
        let checked = written.and_then(|()| {
            let space = rustix::fs::statvfs(&self.attempts)?;
            // Some file systems report no sizes, and root may use the reserved blocks.
            let blocks = if rustix::process::geteuid().is_root() { space.f_bfree } else { space.f_bavail };
            let is_full = space.f_blocks > 0 && blocks.saturating_mul(space.f_frsize) < FREE_BYTES_MIN;
            if is_full { Err(io::Error::other("the disk is full")) } else { Ok(()) }
        });
        checked.map_err(|error| {
            let current = fs::canonicalize(self.handle.path()).ok().filter(|_| !self.attempts.exists());
            let cause = match current.as_deref().and_then(Path::parent).filter(|root| *root != self.root()) {
                Some(root) => {
                    format!("it was renamed to {}; restart with that path, or rename it back", root.display())
                }
                None => error.to_string(),
            };
            io::Error::other(format!("cannot write to {}: {cause}", self.root().display()))
        })
    }

    /// Lists the attempts with their supervisors, and removes directories without an entry.
    pub(crate) fn recover(&self) -> io::Result<Vec<(AttemptId, Supervision)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.attempts)? {
            let name = entry?.file_name();
            let Some(id) = name.to_str().and_then(parse_attempt) else {
                if name != CHECK_FILE {
                    tracing::warn!(?name, "ignoring an unknown file in the journal of attempts");
                }
                continue;
            };
            let files = self.files(id);
            match fs::read(files.entry()) {
                Ok(bytes) => found.push((id, Entry::parse(&bytes))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => files.remove(),
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }
}

impl AttemptFiles {
    pub(crate) fn entry(&self) -> PathBuf {
        self.directory.join("entry")
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.join("socket")
    }

    pub(crate) fn output(&self) -> PathBuf {
        self.directory.join("output")
    }

    pub(crate) fn artifacts(&self) -> PathBuf {
        self.directory.join("artifacts")
    }

    /// The directory where the agent puts the artifacts of earlier steps.
    pub(crate) fn inputs(&self) -> PathBuf {
        self.directory.join("inputs")
    }

    /// The supervisor's standard error.
    pub(crate) fn errors(&self) -> PathBuf {
        self.directory.join("errors")
    }

    /// Creates the attempt's directory, empty.
    pub(crate) fn create(&self) -> io::Result<()> {
        ignore_missing(fs::remove_dir_all(&self.directory))?;
        self.create_if_missing()
    }

    /// The journal is not created: it may have been renamed, or be about to be restored.
    pub(crate) fn create_if_missing(&self) -> io::Result<()> {
        if self.directory.is_dir() { Ok(()) } else { DirBuilder::new().mode(PRIVATE).create(&self.directory) }
    }

    /// Holds disk space for the end until the file is dropped, because the attempt's own output may fill the disk. Some file
    /// systems cannot reserve any.
    pub(crate) fn reserve_space(&self) -> Option<File> {
        let file = create_unnamed(&self.directory.join("reserve")).ok()?;
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, RESERVED_BYTES).ok()?;
        Some(file)
    }

    /// Records durably that the attempt starts.
    pub(crate) fn commit(&self, supervisor: Option<ProcessIdentity>) -> io::Result<()> {
        write_secret(&self.entry(), &serde_json::to_vec(&Entry::new(supervisor))?)?;
        self.directory.parent().map_or(Ok(()), |attempts| File::open(attempts)?.sync_all())
    }

    /// Removes the entry first, so that a crash cannot leave one without its end.
    pub(crate) fn remove(&self) {
        let removed = ignore_missing(fs::remove_file(self.entry()))
            .and_then(|()| escapement_executor::remove_tree(&self.work))
            .and_then(|()| ignore_missing(fs::remove_dir_all(&self.directory)));
        if let Err(error) = removed {
            let directory = self.directory.display();
            tracing::warn!(%directory, %error, "cannot remove the files of an attempt; will retry at the next start");
        }
    }

    /// Sets the deadline on `CLOCK_BOOTTIME`. It is not synced, because it means nothing after a reboot.
    pub(crate) fn write_deadline(&self, deadline: Duration) -> io::Result<()> {
        let (temporary, text) =
            (self.directory.join("deadline.new"), deadline.as_millis().to_string().into_bytes());
        for (name, bytes) in [("deadline.checked", with_checksum(&text)), ("deadline", text)] {
            fs::write(&temporary, bytes)?;
            fs::rename(&temporary, self.directory.join(name))?;
        }
        Ok(())
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let (text, _) = self.read_either("deadline").ok()?;
        String::from_utf8(text).ok()?.parse().ok().map(Duration::from_millis)
    }

    pub(crate) fn write_end(&self, end: &AgentEnd) -> io::Result<()> {
        let bytes = codec::encode(end);
        // The other copy is synced, and is used if a power failure tears this one.
        fs::write(self.directory.join("end.checked"), with_checksum(&bytes))?;
        write_secret(&self.directory.join("end"), &bytes)
    }

    pub(crate) fn has_end(&self) -> bool {
        self.directory.join("end").exists()
    }

    /// The end, and whether one of its copies is damaged.
    pub(crate) fn end(&self) -> io::Result<Option<(AgentEnd, bool)>> {
        match self.read_either("end") {
            Ok((bytes, is_damaged)) => codec::decode::<_, MESSAGE_BYTES_MAX>("the end of an attempt", &bytes)
                .map(|end| Some((end, is_damaged)))
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the copy with a checksum, or else the plain one if the rest of the damaged copy confirms it. Also
    /// returns whether one of them is damaged.
    fn read_either(&self, name: &str) -> io::Result<(Vec<u8>, bool)> {
        let (plain, path) =
            (fs::read(self.directory.join(name)), self.directory.join(format!("{name}.checked")));
        let error = match read_checked(&path) {
            Ok(checked) => return Ok((checked.clone(), plain.is_ok_and(|plain| plain != checked))),
            Err(error) => error,
        };
        let (plain, damaged) = (plain?, fs::read(path).unwrap_or_default());
        let expected = with_checksum(&plain);
        let ((checksum, bytes), (expected_checksum, _)) =
            (damaged.split_at(damaged.len().min(4)), expected.split_at(4));
        // A power failure leaves a copy that is empty or short.
        let is_torn = damaged.iter().all(|byte| *byte == 0) || expected.starts_with(&damaged);
        if is_torn || checksum == expected_checksum || bytes == plain {
            Ok((plain, error.kind() != io::ErrorKind::NotFound))
        } else {
            Err(error)
        }
    }

    /// Creates the socket on which the supervisor accepts the agent.
    pub(crate) fn listen(&self) -> io::Result<UnixListener> {
        ignore_missing(fs::remove_file(self.socket()))?;
        self.with_socket(UnixListener::bind)
    }

    pub(crate) fn connect(&self) -> io::Result<UnixStream> {
        self.with_socket(UnixStream::connect)
    }

    fn with_socket<T>(&self, open: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
        let path = self.socket();
        if path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX {
            return open(path);
        }
        let directory = File::open(&self.directory)?;
        open(format!("/proc/self/fd/{}/socket", directory.as_raw_fd()).into())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn attempt(token: u64) -> AttemptId {
        ("01890a5d-ac96-774b-bcce-b302099a8057".parse().unwrap(), token)
    }

    #[test]
    fn only_committed_attempts_are_recovered() {
        let root = tempfile::tempdir().unwrap();
        let journal = Journal::open(root.path()).unwrap();
        let supervisor = ProcessIdentity { boot_id: "boot".into(), pid: 7, start_time: 9 };
        let (started, abandoned) = (journal.files(attempt(1)), journal.files(attempt(2)));
        started.create().unwrap();
        started.commit(Some(supervisor.clone())).unwrap();
        abandoned.create().unwrap();
        assert_eq!(journal.recover().unwrap(), [(attempt(1), Supervision::By(supervisor))]);
        assert!(!abandoned.directory.exists());
        assert_eq!(fs::metadata(&started.directory).unwrap().permissions().mode() & 0o777, PRIVATE);
        started.remove();
        assert_eq!(journal.recover().unwrap(), []);
    }

    #[test]
    fn the_check_names_the_new_path_of_a_renamed_directory() {
        let root = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| root.path().join(name));
        fs::create_dir(&old).unwrap();
        let journal = Journal::open(&old).unwrap();
        fs::rename(old, &new).unwrap();
        assert!(journal.check().unwrap_err().to_string().contains(new.to_str().unwrap()));
    }

    #[test]
    fn no_flipped_bit_changes_what_is_read() {
        let root = tempfile::tempdir().unwrap();
        let journal = Journal::open(root.path()).unwrap();
        let (files, supervisor) =
            (journal.files(attempt(1)), ProcessIdentity { boot_id: "boot".into(), pid: 7, start_time: 9 });
        files.create().unwrap();
        files.commit(Some(supervisor.clone())).unwrap();
        files.write_deadline(Duration::from_secs(5)).unwrap();
        files.write_end(&AgentEnd::Lost).unwrap();
        for file in fs::read_dir(&files.directory).unwrap().map(|entry| entry.unwrap().path()) {
            let intact = fs::read(&file).unwrap();
            for bit in 0..8 * intact.len() {
                let mut damaged = intact.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                fs::write(&file, damaged).unwrap();
                let (_, found) = journal.recover().unwrap().remove(0);
                assert!(
                    found == Supervision::Unknown || found == Supervision::By(supervisor.clone()),
                    "{bit}: {found:?}"
                );
                assert_eq!(files.deadline(), Some(Duration::from_secs(5)));
                assert_eq!(files.end().unwrap(), Some((AgentEnd::Lost, file.file_stem().unwrap() == "end")));
            }
            fs::write(&file, intact).unwrap();
        }
    }

    #[test]
    fn the_deadline_and_the_end_are_read_back() {
        let root = tempfile::tempdir().unwrap();
        let files = Journal::open(root.path()).unwrap().files(attempt(1));
        files.create().unwrap();
        assert_eq!((files.deadline(), files.end().unwrap()), (None, None));
        files.write_deadline(Duration::from_secs(5)).unwrap();
        files.write_end(&AgentEnd::Lost).unwrap();
        assert_eq!(files.deadline(), Some(Duration::from_secs(5)));
        assert_eq!(files.end().unwrap(), Some((AgentEnd::Lost, false)));
        fs::write(files.directory.join("deadline"), "6000").unwrap();
        fs::write(files.directory.join("deadline.checked"), "both 7000").unwrap();
        assert_eq!(files.deadline(), None);
    }

    #[test]
    fn the_socket_works_below_a_long_path() {
        let root = tempfile::tempdir().unwrap();
        let long = root.path().join("d".repeat(200));
        create_directory(&long, PRIVATE).unwrap();
        let files = Journal::open(&long).unwrap().files(attempt(1));
        files.create().unwrap();
        let _listener = files.listen().unwrap();
        files.connect().unwrap();
    }
}
