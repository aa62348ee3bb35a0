//! The memtable: writes that are not in the leaves yet, as readers see them.
//!
//! Each batch adds a sorted run to its trees. Runs of similar length are merged, so that a reader searches
//! few of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_history::ports::{Tree, Write};

use super::run::{RowChange, Run, merge};

/// Runs of this size are no longer merged, because merging temporarily doubles their memory.
const RUN_BYTES_MAX: usize = 1 << 20;

/// The changes of one write.
pub(crate) type Batch = Vec<(Tree, Run)>;

/// Changes in ascending or descending key order.
pub(crate) type Changes<'a> = Box<dyn Iterator<Item = RowChange<'a>> + 'a>;

/// Sorts writes into one run per tree.
pub(crate) fn batch_of(writes: &[Write]) -> Batch {
    let mut trees = BTreeMap::<Tree, Vec<RowChange<'_>>>::new();
    for Write { tree, key, value } in writes {
        trees.entry(*tree).or_default().push((key, value.as_deref()));
    }
    trees.into_iter().map(|(tree, changes)| (tree, Run::sorted(changes))).collect()
}

/// The runs of each tree, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memtable {
    runs: BTreeMap<Tree, Vec<Arc<Run>>>,
    bytes: usize,
}

impl Memtable {
    /// Total bytes added, counted as in the journal.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, batch: Batch) {
        for (tree, mut run) in batch {
            self.bytes += run.as_bytes().len();
            let runs = self.runs.entry(tree).or_default();
            while let Some(older) =
                runs.pop_if(|older| older.as_bytes().len() < RUN_BYTES_MAX.min(2 * run.as_bytes().len()))
            {
                run = older.merged(&run);
            }
            runs.push(Arc::new(run));
        }
    }

    fn runs(&self, tree: Tree) -> &[Arc<Run>] {
        self.runs.get(&tree).map_or(&[], Vec::as_slice)
    }

    /// The latest change of a row.
    pub(crate) fn get(&self, tree: Tree, key: &[u8]) -> Option<RowChange<'_>> {
        self.runs(tree).iter().rev().find_map(|run| run.get(key))
    }

    /// The latest change of each row in a half-open key range, or of all rows without `range`.
    pub(crate) fn changes(&self, tree: Tree, range: Option<(&[u8], &[u8])>, reverse: bool) -> Changes<'_> {
        changes_in(self.runs(tree), range, reverse)
    }
}

fn changes_in<'a>(runs: &'a [Arc<Run>], range: Option<(&[u8], &[u8])>, reverse: bool) -> Changes<'a> {
    match runs {
        [] => Box::new(std::iter::empty()),
        [run] => {
            let positions = range.map_or(0..run.len(), |(from, to)| run.between(from, to));
            let changes = positions.map(|position| run.at(position));
            if reverse { Box::new(changes.rev()) } else { Box::new(changes) }
        }
        _ => {
            let (older, newer) = runs.split_at(runs.len() / 2);
            Box::new(merge(changes_in(older, range, reverse), changes_in(newer, range, reverse), reverse))
        }
    }
}
