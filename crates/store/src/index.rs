//! The index: a sled database that maps the first key of each leaf to the leaf's location.
//!
//! A database from 0.3.0 or earlier holds the leaves themselves. It keeps doing so until it is replaced, because
//! only sled can reuse the free space in its file.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use escapement_history::ports::Tree;
use parking_lot::Mutex;

use super::durability::{sync_directories, sync_step};
use super::syncer::SyncStep;

/// Segment size of a new database, which no release used for one that holds leaves. A page of locations fits in
/// a quarter of a segment, and so needs no file of its own.
const SEGMENT_BYTES: usize = 256 << 10;
/// How often sled's background thread reclaims space. It spends up to half of the interval on that while
/// there is any to reclaim.
const CLEANUP_INTERVAL_MS: u64 = 2_000;
/// The sled key of the last merged journal generation.
const MERGED: &str = "merged";
/// Precedes that generation. Releases up to 0.3.0 take it for the generation, miss its journal, and rebuild the
/// storage, whose leaves and rows they could not read.
const UNREACHABLE_GENERATION: u64 = 1 << 62;

/// An open sled database.
pub(crate) struct Index {
    /// Whether its values are leaves instead of locations.
    pub(crate) holds_leaves: bool,
    sync: Mutex<SyncStep>,
    trees: BTreeMap<Tree, sled::Tree>,
    sled: sled::Db,
}

/// The segment size that a database was created with, which is required to open it.
fn segment_bytes(path: &Path) -> Option<usize> {
    let configuration = fs::read(path.join("conf")).ok()?;
    String::from_utf8_lossy(&configuration)
        .lines()
        .find_map(|line| line.strip_prefix("segment_size: ")?.parse().ok())
}

impl Index {
    pub(crate) fn open(path: &Path, cache_bytes: u64) -> io::Result<Self> {
        let segment_bytes = segment_bytes(path).unwrap_or(SEGMENT_BYTES);
        let sled = sled::Config::new()
            .path(path)
            .cache_capacity(cache_bytes)
            .segment_size(segment_bytes)
            .flush_every_ms(Some(CLEANUP_INTERVAL_MS))
            .open()?;
        let trees = Tree::ALL.into_iter().map(|tree| Ok((tree, sled.open_tree(tree.name())?)));
        let trees = trees.collect::<io::Result<_>>()?;

        let mut sync = sync_step(&sled, path)?;
        sync().and_then(|()| sync_directories(path))?;
        Ok(Self { holds_leaves: segment_bytes != SEGMENT_BYTES, sync: Mutex::new(sync), trees, sled })
    }

    /// Follows a renamed directory. sled itself needs the path only for pages that outgrow a segment.
    pub(crate) fn moved_to(&self, path: &Path) -> io::Result<()> {
        *self.sync.lock() = sync_step(&self.sled, path)?;
        sync_directories(path)
    }

    pub(crate) fn tree(&self, name: Tree) -> &sled::Tree {
        // `open` put every tree of `Tree::ALL` there.
        &self.trees[&name]
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.sync.lock()()
    }

    /// The last journal generation that is in the leaves.
    pub(crate) fn merged(&self) -> io::Result<u64> {
        Ok(self.sled.get(MERGED)?.and_then(|bytes| bytes.last_chunk().copied()).map_or(0, u64::from_be_bytes))
    }

    /// Records that generation, and syncs.
    pub(crate) fn commit(&self, merged: u64) -> io::Result<()> {
        self.sled.insert(MERGED, [UNREACHABLE_GENERATION, merged].map(u64::to_be_bytes).as_flattened())?;
        self.sync()
    }
}
