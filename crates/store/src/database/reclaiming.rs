//! Returns the space of replaced and removed leaves to the file system.
//!
//! A pass reads the index to learn how much of each leaf file is in use. It empties the sparse files one at a
//! time, so it works on a nearly full disk. sled's own file hardly ever shrinks, so a sparse index is replaced by
//! a copy.
//!
//! Invariant: a file is removed only when the synced index has no location in it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{fs, io};

use escapement_history::ports::Tree;
use sled::IVec;

use super::Database;
use crate::durability::sync_directories;
use crate::index::Index;
use crate::leaf_files::{self, Location};
use crate::rewriting::exchange;
use crate::{journal, recovery};

/// Fewer released bytes are not worth a pass.
const RELEASED_BYTES_MIN: u64 = 128 << 10;
/// This many released bytes are worth a pass, however large the storage is.
const RELEASED_BYTES_MAX: u64 = 64 << 20;
/// Between those bounds, a pass is due when one in this many bytes was released.
const RELEASED_PART: u64 = 16;
/// The pause between passes, as a multiple of the time that reading the index took.
const PAUSE_FACTOR: u32 = 20;
/// This much of that time needs no pause. A pass that is put off waits for the next merge.
const UNPACED_TIME: Duration = Duration::from_millis(100);
/// A file is emptied if at most this share of it is in use.
const USED_PERCENT_MAX: u64 = 80;
/// Bytes of leaves that one pass moves. Merges wait for it.
const MOVED_BYTES_MAX: u64 = 256 << 20;
/// An upper bound on sled's bytes for a location in a new index, including its key and sled's free space.
const INDEX_ENTRY_BYTES: u64 = 256;
/// The size that an almost empty index may reach.
const INDEX_BYTES_MIN: u64 = 1 << 20;
/// A copy of the index leaves as much free space as it takes, but need not leave more than this.
const SPARE_BYTES_MAX: u64 = 512 << 20;

/// What decides when the next pass is due.
#[derive(Default)]
pub(super) struct Reclaiming {
    /// Bytes of the leaves that were replaced or removed since the last pass.
    pub(super) released: u64,
    /// The value of `released` from which a pass is due. It is zero at first, because that count is not stored.
    due_at: u64,
    paused_until: Option<Instant>,
}

/// What the index refers to.
#[derive(Default)]
struct Usage {
    bytes_by_file: BTreeMap<u64, u64>,
    bytes_in_index: u64,
    leaves: u64,
}

/// The directory in which the replacement of a storage's index is built.
pub(super) fn replacement_of(storage: &Path) -> PathBuf {
    let mut path = storage.as_os_str().to_owned();
    path.push(".compacting");
    path.into()
}

impl Database {
    /// Makes a pass if one is due.
    #[expect(
        clippy::disallowed_methods,
        reason = "it paces a thread of the real disk, which is not simulated"
    )]
    pub(crate) fn reclaim(&self) -> io::Result<()> {
        let mut state = self.merging.lock();
        let is_paused = state.paused_until.is_some_and(|until| Instant::now() < until);
        if (is_paused || state.released < state.due_at) && !self.is_reclaiming_urgent(&state) {
            return Ok(());
        }
        self.reclaim_now(&mut state)
    }

    /// Whether the released space is large beside the free space.
    pub(super) fn is_reclaiming_urgent(&self, state: &Reclaiming) -> bool {
        state.released >= RELEASED_BYTES_MIN && state.released >= self.free_bytes() / 4
    }

    pub(super) fn reclaim_now(&self, state: &mut Reclaiming) -> io::Result<()> {
        match self.pass(state) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            outcome => outcome,
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "it paces a thread of the real disk, which is not simulated"
    )]
    fn pass(&self, state: &mut Reclaiming) -> io::Result<()> {
        let began = Instant::now();
        let mut usage = Usage::default();
        self.visit_index(&mut |_, _, value| {
            usage.leaves += 1;
            match Location::decode(&value) {
                Some(at) => *usage.bytes_by_file.entry(at.file).or_default() += u64::from(at.length),
                None => usage.bytes_in_index += value.len() as u64,
            }
            Ok(())
        })?;
        let paused_until = Some(began + began.elapsed().saturating_sub(UNPACED_TIME) * PAUSE_FACTOR);

        let mut is_done = self.empty_sparse_files(&usage)?;
        is_done &= self.compact_index(&usage)?;

        let used = usage.bytes_in_index + usage.bytes_by_file.values().sum::<u64>();
        let due_at =
            if is_done { (used / RELEASED_PART).clamp(RELEASED_BYTES_MIN, RELEASED_BYTES_MAX) } else { 0 };
        *state = Reclaiming { released: 0, due_at, paused_until };
        Ok(())
    }

    /// Fails with [`io::ErrorKind::Interrupted`] when the storage is being closed.
    fn visit_index(&self, visit: &mut dyn FnMut(Tree, IVec, IVec) -> io::Result<()>) -> io::Result<()> {
        let index = self.index();
        for tree in Tree::ALL {
            for entry in index.tree(tree) {
                if self.is_closing.load(Ordering::Relaxed) {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                let (key, value) = entry?;
                visit(tree, key, value)?;
            }
        }
        Ok(())
    }

    /// Returns whether no sparse file remains.
    fn empty_sparse_files(&self, usage: &Usage) -> io::Result<bool> {
        let mut sparse = Vec::new();
        for (file, length) in self.files.lengths()? {
            let used = usage.bytes_by_file.get(&file).copied().unwrap_or(0);
            if used * 100 <= length * USED_PERCENT_MAX {
                self.files.finish(file)?;
                sparse.push((used, file));
            }
        }
        if sparse.is_empty() {
            return Ok(true);
        }
        // The emptiest files come first, and make room for the contents of the others.
        sparse.sort_unstable();

        let mut contents = BTreeMap::new();
        let mut moved = 0;
        for (used, file) in &sparse {
            moved += used;
            if moved <= MOVED_BYTES_MAX {
                contents.insert(*file, Vec::new());
            }
        }
        self.visit_index(&mut |tree, key, value| {
            if let Some(at) = Location::decode(&value)
                && let Some(leaves) = contents.get_mut(&at.file)
            {
                leaves.push((tree, key, at));
            }
            Ok(())
        })?;

        // In the middle of a merge, the durable index may still refer to the replaced leaves.
        self.index().sync()?;
        for (used, file) in sparse {
            let Some(leaves) = contents.remove(&file) else { return Ok(false) };
            if used > self.free_bytes() / 2 {
                return Ok(false);
            } else if used > 0 {
                self.move_leaves(&leaves)?;
            }
            self.files.remove(file)?;
        }
        Ok(true)
    }

    fn move_leaves(&self, leaves: &[(Tree, IVec, Location)]) -> io::Result<()> {
        let mut locations = Vec::with_capacity(leaves.len());
        for (_, _, at) in leaves {
            locations.push(self.files.append(&self.files.read(*at)?)?);
        }
        self.files.sync()?;

        let index = self.index();
        for ((tree, key, _), location) in leaves.iter().zip(locations) {
            index.tree(*tree).insert(key, location)?;
        }
        // Wait for the readers that have an old location.
        drop(self.memtables.write());
        index.sync()
    }

    /// Replaces an index that holds leaves or is mostly free space. The old one stays in use if that fails. Returns
    /// `false` if it has to wait for free space.
    fn compact_index(&self, usage: &Usage) -> io::Result<bool> {
        let needed = usage.bytes_in_index + usage.leaves * INDEX_ENTRY_BYTES + INDEX_BYTES_MIN;
        if !self.index().holds_leaves && fs::metadata(self.path.join("db"))?.len() <= 2 * needed {
            return Ok(true);
        }
        let required = needed + needed.min(SPARE_BYTES_MAX);
        if self.free_bytes() < required {
            let required_mib = required.div_ceil(1 << 20);
            tracing::warn!(required_mib, "too little free disk space to compact the read models");
            return Ok(false);
        }

        let path = self.path.canonicalize()?;
        let replacement = replacement_of(&path);
        match self.copy_index(&replacement).and_then(|copy| self.install(copy, &replacement, &path)) {
            Ok(_replaced) => self.index().moved_to(&path)?,
            Err(error) => {
                if self.index().holds_leaves {
                    self.files.remove_all()?;
                }
                tracing::warn!(%error, "cannot compact the read models");
            }
        }
        if replacement.exists() {
            fs::remove_dir_all(replacement)?;
        }
        Ok(true)
    }

    fn copy_index(&self, replacement: &Path) -> io::Result<Index> {
        let copy = Index::open(replacement, self.cache_bytes)?;
        // Fail before the work if the storage is a mount point, or its file system lacks links or exchanges.
        let probes = ["probe.1", "probe.2"].map(|name| replacement.join(name));
        fs::hard_link(self.path.join("conf"), &probes[0])?;
        fs::File::create(&probes[1])?;
        exchange(&probes[0], &probes[1])?;
        probes.iter().try_for_each(fs::remove_file)?;

        self.visit_index(&mut |tree, key, value| {
            let location = if Location::decode(&value).is_some() {
                value.to_vec()
            } else {
                self.files.append(&value)?
            };
            copy.tree(tree).insert(&key, location)?;
            Ok(())
        })?;
        self.files.sync()?;
        copy.commit(self.index().merged()?)?;
        Ok(copy)
    }

    /// Links the other files into the directory of a new index, and exchanges the two directories. Open files stay
    /// valid, and only a merge begins new ones. Returns the old index.
    fn install(&self, copy: Index, replacement: &Path, path: &Path) -> io::Result<Arc<Index>> {
        for entry in fs::read_dir(path)? {
            let name = entry?.file_name();
            let kept = [leaf_files::PREFIX, journal::PREFIX, recovery::DERIVED];
            if kept.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                fs::hard_link(path.join(&name), replacement.join(&name))?;
            }
        }
        fs::set_permissions(replacement, fs::metadata(path)?.permissions())?;
        sync_directories(replacement)?;

        let _readers_blocked = self.memtables.write();
        exchange(replacement, path)?;
        Ok(std::mem::replace(&mut *self.index.write(), Arc::new(copy)))
    }
}
