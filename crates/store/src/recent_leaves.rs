//! The decoded leaves from which single rows were read last.
//!
//! Tasks that are due together are read in about the order of their keys. Each would otherwise search sled, which copies a
//! node for that, and decode the same leaf. Invariant: a tree's leaves are forgotten before a reader can see a change of them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use escapement_history::ports::Tree;
use parking_lot::Mutex;

use super::leaves::Leaves;
use super::run::Run;

/// The leaves that are kept for each tree. They cover the rows of the tasks that one request can create.
const LEAVES_MAX: usize = 128;
/// A leaf with more bytes of rows is not kept. It has a single long row.
const LEAF_BYTES_MAX: usize = 16 << 10;

/// See the [module](self).
#[derive(Default)]
pub(crate) struct RecentLeaves(Mutex<BTreeMap<Tree, OfTree>>);

#[derive(Default)]
struct OfTree {
    by_first_key: BTreeMap<Vec<u8>, RecentLeaf>,
    /// Their first keys, oldest first.
    order: VecDeque<Vec<u8>>,
}

struct RecentLeaf {
    rows: Arc<Run>,
    /// A key that is known to come before the next leaf.
    through: Vec<u8>,
}

impl RecentLeaves {
    /// The value of a row. The leaves must not change meanwhile.
    pub(crate) fn get<'a>(
        &self,
        tree: Tree,
        key: &[u8],
        leaves: impl FnOnce() -> Leaves<'a>,
    ) -> io::Result<Option<Vec<u8>>> {
        let rows = match self.covering(tree, key) {
            Some(rows) => Some(rows),
            None => self.find(&leaves(), key)?,
        };
        Ok(rows.and_then(|rows| Some(rows.get(key)?.1?.to_vec())))
    }

    pub(crate) fn forget(&self, tree: Tree) {
        self.0.lock().remove(&tree);
    }

    fn covering(&self, tree: Tree, key: &[u8]) -> Option<Arc<Run>> {
        let trees = self.0.lock();
        let mut before =
            trees.get(&tree)?.by_first_key.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let (_, leaf) = before.next_back()?;
        (key <= leaf.through.as_slice()).then(|| leaf.rows.clone())
    }

    /// The rows of the leaf that would contain a key.
    fn find(&self, leaves: &Leaves<'_>, key: &[u8]) -> io::Result<Option<Arc<Run>>> {
        let Some((first, stored)) = leaves.leaf_of(key)? else { return Ok(None) };
        if let Some(leaf) =
            self.0.lock().get_mut(&leaves.name).and_then(|it| it.by_first_key.get_mut(&*first))
        {
            leaf.through = key.max(leaf.through.as_slice()).to_vec();
            return Ok(Some(leaf.rows.clone()));
        }

        let rows = Arc::new(leaves.open(&first, &stored)?);
        if rows.as_bytes().len() <= LEAF_BYTES_MAX {
            let through = rows.iter().next_back().map_or(key, |(last, _)| last.max(key)).to_vec();
            let leaf = RecentLeaf { rows: rows.clone(), through };
            self.0.lock().entry(leaves.name).or_default().add(first.to_vec(), leaf);
        }
        Ok(Some(rows))
    }
}

impl OfTree {
    fn add(&mut self, first: Vec<u8>, leaf: RecentLeaf) {
        if self.by_first_key.insert(first.clone(), leaf).is_none() {
            self.order.push_back(first);
        }
        if self.order.len() > LEAVES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_first_key.remove(&oldest);
        }
    }
}
