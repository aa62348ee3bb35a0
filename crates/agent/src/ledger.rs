//! The ledger of a host's loans: one private file for each task, with a checksum before its entry.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use escapement_actors::agent::Ledger;
use escapement_actors::ports::Clock as _;
use escapement_domain::identifier::TaskId;
use escapement_domain::timestamp::Timestamp;
use escapement_node::clock::SystemClock;
use escapement_security::write_secret;

use super::journal::{PRIVATE, create_directory, read_checked, with_checksum};

/// The file with the time at which the ledger was created.
const CREATED_FILE: &str = "created";

/// The [`Ledger`] of a real host.
#[derive(Debug)]
pub struct DiskLedger {
    directory: PathBuf,
    created_at: Timestamp,
}

impl DiskLedger {
    /// Opens the ledger below `root`, which the caller has locked.
    pub fn open(root: &Path) -> io::Result<Self> {
        let directory = root.join("loans");
        create_directory(&directory, PRIVATE)?;
        let created = directory.join(CREATED_FILE);
        let stored = fs::read_to_string(&created).ok().and_then(|text| Timestamp::parse(&text).ok());
        let ledger = Self { directory, created_at: stored.unwrap_or_else(|| SystemClock.now()) };
        if stored.is_none() {
            write_secret(&created, ledger.created_at.to_string().as_bytes())?;
        }
        File::open(root)?.sync_all()?;
        // An unreadable ledger must not pass for an empty one.
        ledger.tasks()?;
        Ok(ledger)
    }

    /// Other names are [`CREATED_FILE`] and temporary files.
    fn tasks(&self) -> io::Result<Vec<TaskId>> {
        let names: io::Result<Vec<_>> =
            fs::read_dir(&self.directory)?.map(|it| Ok(it?.file_name())).collect();
        Ok(names?.iter().filter_map(|name| name.to_str()?.parse().ok()).collect())
    }

    fn path(&self, task: TaskId) -> PathBuf {
        self.directory.join(task.to_string())
    }
}

impl Ledger for DiskLedger {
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
