//! A node's storage: the [database](super::database), its background threads, and failure handling.
//!
//! sled reclaims space only on its own thread, which also syncs. A sync failure there is logged and retried,
//! and is not fatal. But Linux reports a failed write to every open descriptor of the file, so the next
//! merge's sync of its own `db` handle fails too, and that closes the storage.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Once};

use escapement_history::ports::{Storage, Tree, Write};
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::database::Database;
use super::merger::{MergeTrigger, Merger};
use super::opening::{OpenError, StorageOptions};
use super::recovery::{declare_derived, is_damage, is_derived, quarantine_storage, remove_unfinished};
use super::syncer::{Poison, SyncStep, Syncer};

/// An on-disk ordered map of byte strings, divided into trees.
pub struct SledStorage {
    // Drop order: the threads stop and release the database before `disk` does.
    syncer: Syncer,
    merger: Arc<Merger>,
    disk: Arc<Disk>,
    /// What was wrong with the storage that this one replaced when it was opened.
    renewed: Option<String>,
}

/// The database, shared with the storage's threads.
struct Disk {
    database: Database,
    first_write: Once,
    poison: Poison,
    /// The first corruption found, if the content is rebuildable.
    damage: watch::Sender<Option<String>>,
}

/// sled panics on some corrupt data.
fn panicked() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "sled panicked")
}

impl std::fmt::Debug for SledStorage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("SledStorage").field("poison", &self.disk.poison).finish_non_exhaustive()
    }
}

impl SledStorage {
    /// Opens the storage in the directory `path`, or creates one there.
    ///
    /// # Errors
    /// [`OpenError`] when another process holds it, or the disk fails.
    pub fn open(path: &Path, options: &StorageOptions) -> Result<Self, OpenError> {
        Self::open_with(path, options, |step| step)
    }

    /// Like [`SledStorage::open`], but a damaged storage whose content is rebuildable is quarantined and
    /// replaced with an empty one.
    ///
    /// # Errors
    /// As [`SledStorage::open`].
    pub fn open_or_renew(path: &Path, options: &StorageOptions) -> Result<Self, OpenError> {
        let opened = catch_unwind(AssertUnwindSafe(|| Self::open(path, options)))
            .unwrap_or_else(|_| Err(OpenError::Failed { path: path.to_path_buf(), source: panicked() }));
        match opened {
            Err(OpenError::Failed { source, .. }) if is_damage(&source) && is_derived(path) => {
                quarantine_storage(path)
                    .map_err(|source| OpenError::Failed { path: path.to_path_buf(), source })?;
                tracing::error!(error = %source, "the read models are damaged: they were quarantined and are being rebuilt");
                let mut storage = Self::open(path, options)?;
                storage.renewed = Some(source.to_string());
                Ok(storage)
            }
            opened => opened,
        }
    }

    /// What was wrong with the storage that [`SledStorage::open_or_renew`] quarantined, if any.
    pub fn renewed(&self) -> Option<&str> {
        self.renewed.as_deref()
    }

    /// Declares all current and future content rebuildable.
    ///
    /// # Errors
    /// File system errors.
    pub fn declare_derived(&self) -> io::Result<()> {
        declare_derived(self.disk.database.path())
    }

    /// The corruption found, if the content is rebuildable. The caller should then drop the storage and
    /// quarantine it.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.disk.damage.borrow().clone()
    }

    /// Resolves when there is [damage](SledStorage::damage).
    pub async fn damaged(&self) -> String {
        let mut damage = self.disk.damage.subscribe();
        let found = damage.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        found.unwrap_or_default()
    }

    /// Opens a storage whose sync step is wrapped, so that a test can make it fail.
    fn open_with(
        path: &Path,
        options: &StorageOptions,
        wrap: impl FnOnce(SyncStep) -> SyncStep,
    ) -> Result<Self, OpenError> {
        let failed = |source| OpenError::Failed { path: path.to_path_buf(), source };
        remove_unfinished(path).map_err(failed)?;
        let database = Database::open(path, options).map_err(|error| match error {
            // sled reports a lock conflict only in the error text.
            source if source.to_string().contains("could not acquire lock") => {
                OpenError::Held { path: path.to_path_buf() }
            }
            source => failed(source),
        })?;
        let (poison, damage) = Default::default();
        let disk = Arc::new(Disk { database, first_write: Once::new(), poison, damage });
        let synced = disk.clone();
        let merged = disk.clone();
        let syncer = Syncer::start(wrap(Box::new(move || synced.database.sync())), disk.poison.clone());
        let merger = Merger::start(move |cause| match cause {
            // A program that only reads must leave the data usable by the release that wrote it.
            _ if !merged.first_write.is_completed() => Ok(()),
            MergeTrigger::Woken if !merged.database.is_merge_urgent() => Ok(()),
            MergeTrigger::Quiet if !merged.database.is_merge_due() => Ok(()),
            MergeTrigger::Woken | MergeTrigger::Quiet | MergeTrigger::IntervalElapsed => {
                merged.change("merge", Database::merge)?;
                merged.change("compaction", Database::reclaim)
            }
        });
        Ok(Self {
            syncer: syncer.map_err(failed)?,
            merger: Arc::new(merger.map_err(failed)?),
            disk,
            renewed: None,
        })
    }

    /// Returns how many bytes the storage takes on the disk.
    ///
    /// # Errors
    /// Any of the file system's.
    #[cfg(test)]
    pub(crate) fn bytes_on_disk(&self) -> io::Result<u64> {
        self.disk.database.bytes_on_disk()
    }
}

impl Drop for SledStorage {
    fn drop(&mut self) {
        self.disk.database.begin_closing();
    }
}

impl Disk {
    /// Changes the database, unless something failed before; a failure is final.
    fn change(&self, what: &str, work: impl FnOnce(&Database) -> io::Result<()>) -> io::Result<()> {
        self.poison.check()?;
        let outcome =
            catch_unwind(AssertUnwindSafe(|| work(&self.database))).unwrap_or_else(|_| Err(panicked()));
        outcome.map_err(|error| self.poison.set(what, self.record_damage(error)))
    }

    fn write(&self, batch: Vec<Write>, merger: &Merger) -> io::Result<()> {
        if batch.is_empty() {
            return self.poison.check();
        }
        // A failure poisons the storage, so the write below reports it.
        self.first_write.call_once(|| drop(self.change("write", Database::shut_out_earlier_releases)));
        self.change("write", |database| database.write(batch))?;
        if self.database.is_full() {
            self.change("merge", Database::merge)?;
        } else if self.database.is_merge_due() || self.database.is_merge_urgent() {
            merger.wake();
        }
        Ok(())
    }

    /// Records the error if it indicates corruption.
    fn record_damage(&self, error: io::Error) -> io::Error {
        if is_damage(&error) && is_derived(self.database.path()) {
            self.damage.send_if_modified(|damage| {
                let is_first = damage.is_none();
                damage.get_or_insert_with(|| error.to_string());
                is_first
            });
        }
        error
    }
}

impl Storage for SledStorage {
    fn write(&self, batch: Vec<Write>) -> io::Result<()> {
        self.disk.write(batch, &self.merger)
    }

    fn write_behind(&self, batch: Vec<Write>) -> BoxFuture<'static, io::Result<()>> {
        let disk = self.disk.clone();
        let merger = self.merger.clone();
        self.syncer.write(Box::new(move || disk.write(batch, &merger)))
    }

    fn get(&self, tree: Tree, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.disk.database.get(tree, key).map_err(|error| self.disk.record_damage(error))
    }

    fn scan(
        &self,
        tree: Tree,
        from: &[u8],
        to: &[u8],
        limit: usize,
        reverse: bool,
    ) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.disk
            .database
            .scan(tree, (from, to), limit, reverse)
            .map_err(|error| self.disk.record_damage(error))
    }

    fn clear(&self, tree: Tree) -> io::Result<()> {
        self.disk.change("clear", |database| database.clear(tree))
    }

    fn sync(&self) -> BoxFuture<'static, io::Result<()>> {
        self.syncer.sync()
    }
}

#[cfg(test)]
mod tests;
