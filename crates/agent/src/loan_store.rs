//! The ledger of a host's loans: one private file for each task, with a checksum before its entry.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use escapement_actors::agent::LoanStore;
use escapement_actors::ports::Clock as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_node::clock::SystemClock;
use escapement_security::write_secret;

use super::journal::{PRIVATE, create_directory, read_checked, with_checksum};
use super::origin::origin_of;

/// The file with the time at which the ledger was created.
const CREATED_FILE: &str = "created";
/// The file with the ledger's origin, which a copy does not match.
const ORIGIN_FILE: &str = "origin";

/// The [`LoanStore`] of a real host.
#[derive(Debug)]
pub struct DiskLedger {
    directory: PathBuf,
    created_at: Timestamp,
    is_copy: AtomicBool,
}

fn origin_bytes(directory: &Path) -> [u8; 8] {
    origin_of(directory).unwrap_or(0).to_le_bytes()
}

impl DiskLedger {
    /// Opens the ledger below `root`, which the caller has locked.
    pub fn open(root: &Path) -> io::Result<Self> {
        let directory = root.join("loans");
        create_directory(&directory, PRIVATE)?;
        let created = directory.join(CREATED_FILE);
        let stored = fs::read_to_string(&created).ok().and_then(|text| Timestamp::parse(&text).ok());
        let origin = fs::read(directory.join(ORIGIN_FILE)).ok();
        let is_copy = origin.as_ref().is_some_and(|origin| *origin != origin_bytes(&directory)).into();
        let ledger = Self { directory, created_at: stored.unwrap_or_else(|| SystemClock.now()), is_copy };
        if origin.is_none()
            && let Err(error) = ledger.adopt()
        {
            tracing::warn!(%error, "cannot record the origin of the ledger, so its copies are not recognized");
        }
        if stored.is_none() {
            write_secret(&created, ledger.created_at.to_string().as_bytes())?;
        }
        File::open(root)?.sync_all()?;
        // An unreadable ledger must not pass for an empty one.
        ledger.tasks()?;
        Ok(ledger)
    }

    /// Other names are [`CREATED_FILE`], [`ORIGIN_FILE`] and temporary files.
    fn tasks(&self) -> io::Result<Vec<TaskId>> {
        let names: io::Result<Vec<_>> =
            fs::read_dir(&self.directory)?.map(|it| Ok(it?.file_name())).collect();
        Ok(names?.iter().filter_map(|name| name.to_str()?.parse().ok()).collect())
    }

    fn path(&self, task: TaskId) -> PathBuf {
        self.directory.join(task.to_string())
    }
}

impl LoanStore for DiskLedger {
    fn load(&self) -> Vec<(TaskId, io::Result<Vec<u8>>)> {
        let tasks = self.tasks().inspect_err(|error| tracing::error!(%error, "cannot list the loans"));
        tasks.into_iter().flatten().map(|task| (task, read_checked(&self.path(task)))).collect()
    }

    fn store(&self, task: TaskId, entry: &[u8]) -> io::Result<()> {
        write_secret(&self.path(task), &with_checksum(entry))
    }

    fn remove(&self, task: TaskId) -> io::Result<()> {
        match fs::remove_file(self.path(task)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => File::open(&self.directory)?.sync_all(),
        }
    }

    fn created_at(&self) -> Timestamp {
        self.created_at
    }

    fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    fn adopt(&self) -> io::Result<()> {
        write_secret(&self.directory.join(ORIGIN_FILE), &origin_bytes(&self.directory))?;
        self.is_copy.store(false, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_read_back_unless_it_is_damaged_or_removed() {
        let (root, task) = (tempfile::tempdir().unwrap(), TaskId::from_parts(1, 1));
        let ledger = DiskLedger::open(root.path()).unwrap();
        ledger.store(task, b"entry").unwrap();
        assert_eq!(ledger.load().remove(0).1.unwrap(), b"entry");
        let mut bytes = fs::read(ledger.path(task)).unwrap();
        bytes[5] ^= 1;
        fs::write(ledger.path(task), bytes).unwrap();
        assert!(ledger.load().remove(0).1.unwrap_err().to_string().contains("damaged"));
        ledger.remove(task).unwrap();
        assert!(ledger.load().is_empty());
    }
}
