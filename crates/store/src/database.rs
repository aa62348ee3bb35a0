//! The on-disk row store: a batch is written to the journal and the memtable, and many batches are later
//! merged into leaves, which sled indexes.
//!
//! A merge proceeds in steps of many leaves. Until it completes, readers see the memtable layered over the
//! leaves; after a crash it is redone from the journal. Invariant: a journal file is removed only after sled
//! has synced all of its content and recorded that. Does not contain: threads, or failure handling.

mod reclaiming;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, io};

use escapement_history::ports::{Cipher, Tree, Write};
use escapement_security::DataKeys;
use parking_lot::{Mutex, RwLock};

use self::reclaiming::{Reclaiming, replacement_of};
use super::index::Index;
use super::journal::{self, Journal};
use super::leaf_files::LeafFiles;
use super::leaves::{Leaves, Row};
use super::memtable::{Changes, Memtable, batch_of};
use super::opening::StorageOptions;
use super::recent_leaves::RecentLeaves;
use super::run::merge;

/// The minimum memtable size that triggers a merge.
const MERGE_BYTES_MIN: usize = 2 << 20;
/// The maximum memtable size that triggers a merge.
const MERGE_BYTES_MAX: usize = 64 << 20;
/// Memtable size up to which a due merge waits for a pause in the writes.
const URGENT_BYTES: usize = 32 << 20;
/// This many pruned rows trigger a merge, because they free far more space than they take in the memtable.
const MERGE_PRUNED_ROWS: usize = 1_000;
/// A smaller journal is not merged early for lack of disk space.
const JOURNAL_BYTES_MIN: usize = 256 << 10;
/// A merge is urgent when the disk has room for only this many more journals.
const URGENT_JOURNALS: u64 = 16;
/// Writers wait for a merge when the disk has room for only this many more journals.
const FULL_JOURNALS: u64 = 4;

/// The journal, the memtables and sled. Locks are taken in field order.
pub(crate) struct Database {
    /// Held for a whole merge, and while space is reclaimed.
    merging: Mutex<Reclaiming>,
    journal: Mutex<Journal>,
    /// Readers also hold it while they read the leaves.
    memtables: RwLock<Memtables>,
    /// The merge threshold: the bytes that the last merge rewrote. With scattered changes, more of them then
    /// share that cost.
    merge_at: AtomicUsize,
    /// Rows that batches without any new value have removed since the last merge.
    pruned_rows: AtomicUsize,
    is_closing: AtomicBool,
    index: RwLock<Arc<Index>>,
    files: LeafFiles,
    recent: RecentLeaves,
    cache_bytes: u64,
    keys: Option<DataKeys>,
    path: PathBuf,
}

#[derive(Clone, Default)]
struct Memtables {
    /// The memtable that is being merged.
    frozen: Memtable,
    active: Memtable,
}

/// The total length of the files in a directory. A file that is removed meanwhile counts as empty.
#[cfg(test)]
fn directory_bytes(path: &Path) -> io::Result<u64> {
    Ok(fs::read_dir(path)?.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum())
}

fn cipher_of(keys: Option<&DataKeys>) -> Option<&dyn Cipher> {
    keys.map(|keys| keys as &dyn Cipher)
}

impl Database {
    pub(crate) fn open(path: &Path, options: &StorageOptions) -> io::Result<Self> {
        let index = Index::open(path, options.cache_bytes)?;
        let unfinished = replacement_of(&path.canonicalize()?);
        if unfinished.exists() {
            fs::remove_dir_all(unfinished)?;
        }

        let merged = index.merged()?;
        let mut memtables = Memtables::default();
        let keys = options.keys.clone();
        let journal =
            Journal::open(path, merged, cipher_of(keys.as_ref()), |batch| memtables.active.add(batch))?;
        Ok(Self {
            merging: Mutex::default(),
            journal: Mutex::new(journal),
            memtables: RwLock::new(memtables),
            merge_at: AtomicUsize::new(MERGE_BYTES_MIN),
            pruned_rows: AtomicUsize::new(0),
            is_closing: AtomicBool::new(false),
            index: RwLock::new(Arc::new(index)),
            files: LeafFiles::open(path)?,
            recent: RecentLeaves::default(),
            cache_bytes: options.cache_bytes,
            keys,
            path: path.to_owned(),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Interrupts the reclaiming of space, which can take long.
    pub(crate) fn begin_closing(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    fn index(&self) -> Arc<Index> {
        self.index.read().clone()
    }

    pub(crate) fn leaves(&self, name: Tree) -> Leaves<'_> {
        let index = self.index.read();
        let files = (!index.holds_leaves).then_some(&self.files);
        Leaves { name, tree: index.tree(name).clone(), files, cipher: cipher_of(self.keys.as_ref()) }
    }

    #[cfg(test)]
    pub(crate) fn bytes_on_disk(&self) -> io::Result<u64> {
        Ok(directory_bytes(&self.path)? + directory_bytes(&self.path.join("blobs"))?)
    }

    /// The free space of the disk, which counts as unlimited if it is unknown.
    fn free_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.path).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(crate) fn get(&self, tree: Tree, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let memtables = self.memtables.read();
        match memtables.active.get(tree, key).or_else(|| memtables.frozen.get(tree, key)) {
            Some((_, value)) => Ok(value.map(<[u8]>::to_vec)),
            None => self.recent.get(tree, key, || self.leaves(tree)),
        }
    }

    pub(crate) fn scan(
        &self,
        tree: Tree,
        range: (&[u8], &[u8]),
        limit: usize,
        reverse: bool,
    ) -> io::Result<Vec<Row>> {
        let memtables = self.memtables.read();
        let [frozen, active] =
            [&memtables.frozen, &memtables.active].map(|table| table.changes(tree, Some(range), reverse));
        self.leaves(tree).scan(range, limit, reverse, merge(frozen, active, reverse))
    }

    /// Makes earlier releases treat the database as damaged and rebuild it, since they would miss or misread
    /// its content. Call this before the first write.
    pub(crate) fn shut_out_earlier_releases(&self) -> io::Result<()> {
        let mut reclaiming = self.merging.lock();
        // Releases without a journal cannot read the first checkpoint once it is in a leaf.
        if let Some(first) = self.leaves(Tree::Checkpoints).get(b"")? {
            let change = (&b""[..], Some(first.as_slice()));
            self.change_leaves(Tree::Checkpoints, Box::new(std::iter::once(change)), &mut reclaiming)?;
        }
        let index = self.index();
        index.commit(index.merged()?)
    }

    pub(crate) fn write(&self, writes: Vec<Write>) -> io::Result<()> {
        let pruned_rows = if writes.iter().all(|write| write.value.is_none()) { writes.len() } else { 0 };
        let batch = batch_of(&writes);
        drop(writes);
        let mut journal = self.journal.lock();
        journal.append(&batch, cipher_of(self.keys.as_ref()))?;
        // Runs are merged in a copy, so no reader waits.
        let mut active = self.memtables.read().active.clone();
        active.add(batch);
        self.memtables.write().active = active;
        self.pruned_rows.fetch_add(pruned_rows, Ordering::Relaxed);
        Ok(())
    }

    /// Makes all writes durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.journal.lock().sync()
    }

    fn active_bytes(&self) -> usize {
        self.memtables.read().active.bytes()
    }

    pub(crate) fn is_merge_due(&self) -> bool {
        self.active_bytes() >= self.merge_at.load(Ordering::Relaxed)
            || self.pruned_rows.load(Ordering::Relaxed) >= MERGE_PRUNED_ROWS
    }

    pub(crate) fn is_merge_urgent(&self) -> bool {
        self.active_bytes() >= self.merge_at.load(Ordering::Relaxed).max(URGENT_BYTES)
            || self.lacks_space_for(URGENT_JOURNALS)
    }

    /// Whether merges are so far behind that writers must wait for one.
    pub(crate) fn is_full(&self) -> bool {
        self.active_bytes() >= 2 * MERGE_BYTES_MAX || self.lacks_space_for(FULL_JOURNALS)
    }

    /// Removals take space in the journal before they free any, and must not fill a nearly full disk.
    fn lacks_space_for(&self, journals: u64) -> bool {
        let bytes = self.active_bytes();
        bytes >= JOURNAL_BYTES_MIN && bytes as u64 * journals > self.free_bytes()
    }

    /// Merges all writes into the leaves.
    pub(crate) fn merge(&self) -> io::Result<()> {
        let mut reclaiming = self.merging.lock();
        let Some((generation, frozen)) = self.freeze()? else { return Ok(()) };
        let mut rewritten = 0;
        for tree in Tree::ALL {
            rewritten += self.change_leaves(tree, frozen.changes(tree, None, false), &mut reclaiming)?;
        }
        self.index().commit(generation)?;
        self.memtables.write().frozen = Memtable::default();
        self.merge_at.store(rewritten.clamp(MERGE_BYTES_MIN, MERGE_BYTES_MAX), Ordering::Relaxed);
        journal::remove_through(&self.path, generation)
    }

    /// Starts a new memtable and journal file, unless nothing was written.
    fn freeze(&self) -> io::Result<Option<(u64, Memtable)>> {
        let mut journal = self.journal.lock();
        let Memtables { frozen, active } = self.memtables.read().clone();
        if frozen.bytes() > 0 {
            return Err(io::Error::other("the previous merge failed"));
        } else if active.bytes() == 0 {
            return Ok(None);
        }
        let generation = journal.rotate()?;
        self.pruned_rows.store(0, Ordering::Relaxed);
        *self.memtables.write() = Memtables { frozen: active.clone(), active: frozen };
        Ok(Some((generation, active)))
    }

    /// Returns the bytes of the rewritten rows.
    fn change_leaves(
        &self,
        tree: Tree,
        changes: Changes<'_>,
        reclaiming: &mut Reclaiming,
    ) -> io::Result<usize> {
        let mut changes = changes.peekable();
        let mut rewritten = 0;
        while let Some(step) = self.leaves(tree).step(&mut changes)? {
            rewritten += step.rewritten;
            reclaiming.released += step.released;
            let readers_blocked = self.memtables.write();
            self.recent.forget(tree);
            self.leaves(tree).apply(step)?;
            drop(readers_blocked);

            // Scattered changes can rewrite more leaves than the disk has room for.
            if !self.index().holds_leaves && self.is_reclaiming_urgent(reclaiming) {
                self.reclaim_now(reclaiming)?;
            }
        }
        Ok(rewritten)
    }

    pub(crate) fn clear(&self, tree: Tree) -> io::Result<()> {
        self.merge()?;
        let mut reclaiming = self.merging.lock();
        let leaves = self.leaves(tree).tree;
        if leaves.first()?.is_none() {
            return Ok(());
        }
        let readers_blocked = self.memtables.write();
        self.recent.forget(tree);
        leaves.clear()?;
        drop(readers_blocked);
        *reclaiming = Reclaiming::default();
        // Sync now, so that later journal writes cannot become durable before the clear.
        self.index().sync()
    }
}
