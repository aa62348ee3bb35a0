//! The memtable: writes that are not in the leaves yet, as readers see them.
//!
//! Each batch adds a sorted run to its trees. Runs of similar length are merged, so that a reader searches
//! few of them. A filter of its keys lets the reader of one row skip most long runs.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

use escapement_history::ports::{Tree, Write};

use super::run::{RowChange, Run, merge};

/// Runs of this size are no longer merged, because merging temporarily doubles their memory.
const RUN_BYTES_MAX: usize = 1 << 20;
/// A shorter run is searched without a filter.
const FILTERED_ROWS_MIN: usize = 256;
/// Keys for each word of a filter. About 2 % of the missing keys then pass it.
const KEYS_PER_WORD: usize = 4;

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

#[derive(Debug)]
struct FilteredRun {
    run: Run,
    /// A Bloom filter. The first reader of a single row builds it, because most trees have none.
    filter: OnceLock<Vec<u64>>,
}

impl FilteredRun {
    fn may_have(&self, hash: u64) -> bool {
        let filter = self.filter.get_or_init(|| {
            let mut filter = vec![0; self.run.len().div_ceil(KEYS_PER_WORD)];
            for (key, _) in self.run.iter() {
                let (word, bits) = filter_bits(hash_of(key), filter.len());
                filter[word] |= bits;
            }
            filter
        });
        let (word, bits) = filter_bits(hash, filter.len());
        filter[word] & bits == bits
    }
}

fn hash_of(key: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(key)
}

/// The word of a filter that has a key, and the key's two bits in it.
fn filter_bits(hash: u64, words: usize) -> (usize, u64) {
    ((hash >> 32) as usize % words, (1 << (hash % 64)) | (1 << ((hash >> 6) % 64)))
}

/// The runs of each tree, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memtable {
    runs: BTreeMap<Tree, Vec<Arc<FilteredRun>>>,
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
                runs.pop_if(|older| older.run.as_bytes().len() < RUN_BYTES_MAX.min(2 * run.as_bytes().len()))
            {
                run = older.run.merged(&run);
            }
            runs.push(Arc::new(FilteredRun { run, filter: OnceLock::new() }));
        }
    }

    fn runs(&self, tree: Tree) -> &[Arc<FilteredRun>] {
        self.runs.get(&tree).map_or(&[], Vec::as_slice)
    }

    /// The latest change of a row.
    pub(crate) fn get(&self, tree: Tree, key: &[u8]) -> Option<RowChange<'_>> {
        let hash = LazyCell::new(|| hash_of(key));
        let newest_first = self.runs(tree).iter().rev();
        let mut candidates = newest_first.filter(|it| it.run.len() < FILTERED_ROWS_MIN || it.may_have(*hash));
        candidates.find_map(|it| it.run.get(key))
    }

    /// The latest change of each row in a half-open key range, or of all rows without `range`.
    pub(crate) fn changes(&self, tree: Tree, range: Option<(&[u8], &[u8])>, reverse: bool) -> Changes<'_> {
        changes_in(self.runs(tree), range, reverse)
    }
}

fn changes_in<'a>(runs: &'a [Arc<FilteredRun>], range: Option<(&[u8], &[u8])>, reverse: bool) -> Changes<'a> {
    match runs {
        [] => Box::new(std::iter::empty()),
        [only] => {
            let run = &only.run;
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
