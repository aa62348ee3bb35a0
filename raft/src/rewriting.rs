//! Rewrites the log and snapshots of a stopped node, encrypting them if the directory now has a cipher.
//!
//! Invariant: after any interruption, either the old log or the new one is complete. Does not contain: the
//! atomic exchange of two directories, which is platform-specific.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use escapement_boxed::boxed;
use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;

use crate::failure::Latch;
use crate::identity::{DataDirectory, Open};
use crate::integrity::{DirectoryVolume, inspect};
use crate::limits::READ_ENTRIES_MAX;
use crate::log::LogStore;
use crate::options::Options;
use crate::snapshot::FileSnapshots;

impl DataDirectory {
    /// Rewrites the log and the snapshots. `exchange` atomically swaps two directories.
    ///
    /// # Errors
    /// I/O errors; files that were not yet rewritten are unchanged.
    pub async fn rewrite(&self, exchange: impl FnOnce(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
        let Some(new) = self.write_copies().await? else { return Ok(()) };
        exchange(&new, &self.log())?;
        File::open(self.path())?.sync_all()?;
        fs::remove_dir_all(new)
    }

    /// Rewrites the snapshots, and returns the path of a synced copy of the log if there is a log.
    #[boxed]
    async fn write_copies(&self) -> io::Result<Option<PathBuf>> {
        let snapshots = FileSnapshots::open(self.snapshots(), self.cipher())?;
        // A copy would make damaged files look intact.
        if let Some(damage) = inspect(&DirectoryVolume::open(self)?, &snapshots)?.any_damage() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, damage.to_string()));
        }
        snapshots.rewrite()?;
        let log = self.log();
        let new = self.log().with_extension("new");
        if !log.exists() {
            return Ok(None);
        }
        if new.exists() {
            fs::remove_dir_all(&new)?;
        }
        self.copy_log(&log, &new).await?;
        File::open(&new)?.sync_all()?;
        Ok(Some(new))
    }

    async fn copy_log(&self, from: &Path, to: &Path) -> io::Result<()> {
        let options = Options::new(self.local().cluster);
        let open = |path| LogStore::open(path, &options, Latch::new(), Open::new(Some(self.clone())));
        let mut old = open(from)?;
        let mut new = open(to)?;
        let state = old.get_log_state().await?;
        if let Some(purged) = state.last_purged_log_id {
            new.purge(purged).await?;
        }
        let mut next = state.last_purged_log_id.map_or(0, |purged| purged.index + 1);
        let end = state.last_log_id.map_or(0, |last| last.index + 1);
        while next < end {
            let entries = old.read(next, end.min(next + READ_ENTRIES_MAX), u64::MAX)?;
            let Some(last) = entries.last() else {
                return Err(io::Error::other(format!("entries are missing from {next} on")));
            };
            next = last.log_id.index + 1;
            new.put(entries)?;
        }
        new.save_committed(old.read_committed().await?).await?;
        match old.read_vote().await? {
            // Synced with all that was written before it.
            Some(vote) => new.save_vote(&vote).await,
            None if end == 0 => Ok(()),
            None => Err(io::Error::other("a log with entries has no vote")),
        }
    }
}
