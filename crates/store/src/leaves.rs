//! Leaves: consecutive rows that share one entry in sled, because sled's cost per entry is high.
//!
//! A leaf is stored under the key of its first row, and holds all rows up to the next leaf. A standalone row,
//! as earlier versions wrote it, is a leaf of one row and grows like any other.
//!
//! Does not contain: atomicity, or what concurrent readers see. The storage handles both.

use std::io;
use std::iter::Peekable;
use std::ops::Bound;

use bincode::config;
use escapement_history::ports::{Cipher, Tree};

use super::leaf_files::{LeafFiles, Location};
use super::record::{read_record, write_record};
use super::run::{RowChange, Run, bytes_of, merge};

/// The first byte of a leaf, two bit flips away from the version bytes of a standalone row. Its record
/// follows.
pub(crate) const LEAF: u8 = 12;
/// The same for a leaf whose rows are compressed with LZ4.
pub(crate) const COMPRESSED: u8 = 15;
/// Bytes of rows per step. Readers wait while a step is applied, but each step costs a sync.
const STEP_BYTES: usize = 1024 * 1024;

/// A key and its value.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// A prefix-compressed row: the key length shared with the previous row, the rest of the key, and the value.
type Packed<'a> = (usize, &'a [u8], &'a [u8]);

/// The size of a full leaf; a longer row gets a leaf of its own.
fn leaf_bytes(tree: Tree) -> usize {
    match tree {
        // Rows of many tasks arrive together, and each rewrites its leaf.
        Tree::TaskExecutions | Tree::TaskStreams => 2_048,
        _ => 4_096,
    }
}

/// A tree of sled, and the rows in it.
pub(crate) struct Leaves<'a> {
    pub(crate) name: Tree,
    pub(crate) tree: sled::Tree,
    /// `None` if the tree holds the leaves themselves.
    pub(crate) files: Option<&'a LeafFiles>,
    pub(crate) cipher: Option<&'a dyn Cipher>,
}

/// A batch that replaces some leaves.
#[derive(Default)]
pub(crate) struct MergeStep {
    batch: sled::Batch,
    /// Bytes of the changes.
    changed: usize,
    /// Bytes of the rows that were there before.
    pub(crate) rewritten: usize,
    /// Bytes that their leaves take on disk.
    pub(crate) released: u64,
}

impl Leaves<'_> {
    /// The value of a row.
    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let Some((first, stored)) = self.leaf_of(key)? else { return Ok(None) };
        Ok(self.open(&first, &stored)?.get(key).and_then(|(_, value)| value).map(<[u8]>::to_vec))
    }

    /// Rows in `[from, to)`, ascending or descending, with the changes `newer` applied. `newer` must cover
    /// the same range in the same order.
    pub(crate) fn scan<'c>(
        &self,
        (from, to): (&[u8], &[u8]),
        limit: usize,
        reverse: bool,
        newer: impl Iterator<Item = RowChange<'c>>,
    ) -> io::Result<Vec<Row>> {
        // The leaf that begins before `from` may reach into the range.
        let begin = self.leaf_of(from)?.map_or_else(|| from.into(), |(first, _)| first);
        let mut leaves = self.tree.range::<&[u8], _>(&*begin..to);
        let owned = |(key, value): RowChange<'_>| (key.to_vec(), value.map(<[u8]>::to_vec));
        let mut rows = Run::default();
        let mut left = 0..0;
        let mut outcome = Ok(());
        let stored = std::iter::from_fn(|| {
            while left.is_empty() {
                let leaf = if reverse { leaves.next_back() } else { leaves.next() }?;
                let opened = leaf.map_err(Into::into).and_then(|(first, stored)| self.open(&first, &stored));
                rows = opened.map_err(|error| outcome = Err(error)).ok()?;
                left = rows.between(from, to);
            }
            let position = if reverse { left.next_back() } else { left.next() }?;
            Some(owned(rows.at(position)))
        });
        let all = merge(stored.fuse(), newer.map(owned), reverse);
        let found = all.filter_map(|(key, value)| Some((key, value?))).take(limit).collect();
        outcome.map(|()| found)
    }

    /// Builds a step from the next changes; `None` if there are no more. [Apply](Self::apply) it before
    /// building the next.
    pub(crate) fn step<'c>(
        &self,
        changes: &mut Peekable<impl Iterator<Item = RowChange<'c>>>,
    ) -> io::Result<Option<MergeStep>> {
        let mut step = None::<MergeStep>;
        while let Some(&(key, _)) = changes.peek() {
            let step = step.get_or_insert_default();
            self.replace_leaf(key, changes, step)?;
            // The remaining changes may belong to the same leaf, and must see its updated content.
            if step.changed + step.rewritten >= STEP_BYTES {
                break;
            }
        }
        if let Some(files) = self.files.filter(|_| step.is_some()) {
            files.sync()?;
        }
        Ok(step)
    }

    /// Applies the next changes, starting at `key`, to the leaf there, and adds the result to the step.
    fn replace_leaf<'c>(
        &self,
        key: &[u8],
        changes: &mut Peekable<impl Iterator<Item = RowChange<'c>>>,
        step: &mut MergeStep,
    ) -> io::Result<()> {
        let leaf = self.leaf_of(key)?;
        let next =
            self.tree.range::<&[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next().transpose()?;
        let before =
            leaf.as_ref().map(|(first, stored)| self.open(first, stored)).transpose()?.unwrap_or_default();
        let is_appended = before.iter().next_back().is_none_or(|(last, _)| last < key);
        let mut taken = Vec::new();
        while let Some(change) = changes.next_if(|(key, _)| {
            step.changed < STEP_BYTES && next.as_ref().is_none_or(|(next, _)| *key < &**next)
        }) {
            step.changed += bytes_of(change);
            taken.push(change);
        }
        let rows: Vec<_> =
            merge(before.iter(), taken.into_iter(), false).filter(|(_, value)| value.is_some()).collect();
        // In a batch, the later operation on a key wins.
        if let Some((first, value)) = leaf {
            step.released += Location::decode(&value).map_or(value.len() as u64, |at| at.length.into());
            step.batch.remove(first);
        }
        for rows in split_into_leaves(&rows, leaf_bytes(self.name), is_appended) {
            let leaf = self.encode_leaf(rows)?;
            let value = match self.files {
                Some(files) => files.append(&leaf)?,
                None => leaf,
            };
            step.batch.insert(rows[0].0, value);
        }
        step.rewritten += before.as_bytes().len();
        Ok(())
    }

    /// Writes a step, which sled recovers as a whole.
    pub(crate) fn apply(&self, step: MergeStep) -> io::Result<()> {
        Ok(self.tree.apply_batch(step.batch)?)
    }

    /// The leaf that would contain a key.
    pub(crate) fn leaf_of(&self, key: &[u8]) -> io::Result<Option<(sled::IVec, sled::IVec)>> {
        Ok(self.tree.range::<&[u8], _>(..=key).next_back().transpose()?)
    }

    pub(crate) fn open(&self, first: &[u8], stored: &[u8]) -> io::Result<Run> {
        match self.files.zip(Location::decode(stored)) {
            Some((files, location)) => rows_of(self.cipher, self.name, first, &files.read(location)?),
            None => rows_of(self.cipher, self.name, first, stored),
        }
    }

    fn encode_leaf(&self, rows: &[RowChange<'_>]) -> io::Result<Vec<u8>> {
        let mut before: &[u8] = &[];
        let packed: Vec<Packed<'_>> = rows
            .iter()
            .map(|&(key, value)| {
                let shared = before.iter().zip(key).take_while(|(one, other)| one == other).count();
                before = key;
                (shared, &key[shared..], value.unwrap_or_default())
            })
            .collect();
        let mut content = Vec::with_capacity(2 * leaf_bytes(self.name));
        bincode::encode_into_std_write(packed, &mut content, config::standard()).map_err(io::Error::other)?;
        let record = write_record(
            self.cipher,
            self.name,
            rows[0].0,
            lz4_flex::block::compress_prepend_size(&content),
        )?;
        Ok([&[COMPRESSED], record.as_slice()].concat())
    }
}

/// Decodes the leaf that is stored under the key `first`.
pub(crate) fn rows_of(
    cipher: Option<&dyn Cipher>,
    tree: Tree,
    first: &[u8],
    stored: &[u8],
) -> io::Result<Run> {
    let read = |record| read_record(cipher, tree, first, record);
    let content = match stored {
        [COMPRESSED, record @ ..] => decompress(&read(record)?)?,
        [LEAF, record @ ..] => read(record)?,
        standalone => return Ok(Run::sorted(vec![(first, Some(&read(standalone)?))])),
    };
    // Through serde, because bincode's own decoder allocates whatever length a list claims.
    let (packed, _): (Vec<Packed<'_>>, usize) =
        bincode::serde::borrow_decode_from_slice(&content, config::standard()).map_err(io::Error::other)?;
    let mut bytes = 0;
    let mut key_bytes = 0;
    for (shared, rest, value) in &packed {
        if *shared > key_bytes {
            return Err(io::Error::other("a key of a leaf shares more bytes than the key before it has"));
        }
        key_bytes = shared + rest.len();
        bytes += key_bytes + value.len();
    }
    let mut rows = Run::with_capacity(packed.len(), bytes);
    let mut key = Vec::new();
    for (shared, rest, value) in packed {
        key.truncate(shared);
        key.extend_from_slice(rest);
        rows.push((&key, Some(value)));
    }
    Ok(rows)
}

fn decompress(content: &[u8]) -> io::Result<Vec<u8>> {
    lz4_flex::block::decompress_size_prepended(content).map_err(io::Error::other)
}

/// Splits rows into non-empty leaves. After an append more appends are likely, so all leaves but the last are
/// full. Otherwise the leaves are of equal size, so that each has free space.
fn split_into_leaves<'r, 'c>(
    rows: &'r [RowChange<'c>],
    full: usize,
    is_appended: bool,
) -> impl Iterator<Item = &'r [RowChange<'c>]> {
    let all: usize = rows.iter().copied().map(bytes_of).sum();
    let enough = if is_appended { full } else { all.div_ceil(all.div_ceil(full).max(1)) };
    let mut filled = 0;
    rows.chunk_by(move |row, next| {
        filled += bytes_of(*row);
        let continues = filled < enough && bytes_of(*next) < full;
        if !continues {
            filled = 0;
        }
        continues
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::iter::empty;

    use super::*;
    use crate::record::encode_plain_record;

    const NAME: Tree = Tree::Executions;

    fn with_tree(test: impl FnOnce(&sled::Tree, &Leaves<'_>)) {
        let database = sled::Config::new().temporary(true).open().expect("a database");
        let tree = database.open_tree(NAME.name()).expect("a tree");
        test(&tree, &Leaves { name: NAME, tree: tree.clone(), files: None, cipher: None });
    }

    fn change(leaves: &Leaves<'_>, changes: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>) {
        let changes: BTreeMap<_, _> = changes.into_iter().collect();
        let mut changes = changes.iter().map(|(key, value)| (key.as_slice(), value.as_deref())).peekable();
        while let Some(step) = leaves.step(&mut changes).expect("readable") {
            leaves.apply(step).expect("written");
        }
    }

    /// Inserts, updates and removals behave as in a map, including for standalone rows.
    #[test]
    fn leaves_behave_like_a_map() {
        for seed in 1..20_u64 {
            with_tree(|tree, leaves| {
                let mut random = seed;
                let mut below = |choices: u64| {
                    random = random
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1_442_695_040_888_963_407);
                    (random >> 33) % choices
                };
                let mut map = BTreeMap::<Vec<u8>, Vec<u8>>::new();
                for _ in 0..below(40) {
                    let key = below(3_000).to_string().into_bytes();
                    let value = vec![1; 30];
                    tree.insert(&key, encode_plain_record(NAME, &key, &value)).expect("written");
                    map.insert(key, value);
                }
                for _ in 0..60 {
                    let changes: BTreeMap<_, _> = (0..below(80))
                        .map(|_| {
                            let length = usize::try_from(below(300)).expect("small");
                            let value = (below(3) > 0).then(|| vec![7; length]);
                            (below(3_000).to_string().into_bytes(), value)
                        })
                        .collect();
                    for (key, value) in &changes {
                        match value {
                            Some(value) => drop(map.insert(key.clone(), value.clone())),
                            None => drop(map.remove(key)),
                        }
                    }
                    change(leaves, changes);
                    let one = below(3_000).to_string();
                    let other = below(3_000).to_string();
                    let from = one.as_bytes().min(other.as_bytes());
                    let to = one.as_bytes().max(other.as_bytes());
                    let limit = usize::try_from(below(50)).expect("small");
                    let rows = map.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
                    let wanted = |row: (&Vec<u8>, &Vec<u8>)| (row.0.clone(), row.1.clone());
                    let forward: Vec<Row> = rows.clone().take(limit).map(wanted).collect();
                    let backward: Vec<Row> = rows.rev().take(limit).map(wanted).collect();
                    assert_eq!(
                        leaves.scan((from, to), limit, false, empty()).expect("readable"),
                        forward,
                        "seed {seed}"
                    );
                    assert_eq!(
                        leaves.scan((from, to), limit, true, empty()).expect("readable"),
                        backward,
                        "seed {seed}"
                    );
                    assert_eq!(leaves.get(from).expect("readable").as_ref(), map.get(from), "seed {seed}");
                }
                change(leaves, map.keys().map(|key| (key.clone(), None)).collect::<Vec<_>>());
                assert!(tree.is_empty(), "seed {seed}");
            });
        }
    }

    #[test]
    fn changes_of_one_leaf_may_take_several_steps() {
        with_tree(|_, leaves| {
            let row = |n: u32| (n.to_be_bytes().to_vec(), vec![n as u8; 1_000]);
            let put = |n| (row(n).0, Some(row(n).1));
            change(leaves, (0..3_000).step_by(1_000).map(put));
            change(leaves, (0..3_000).filter(|n| n % 1_000 != 0).map(put));
            let found = leaves.scan((&[], &[0xff]), usize::MAX, false, empty()).expect("readable");
            assert!(found.into_iter().eq((0..3_000).map(row)));
        });
    }

    /// Leaves hold many rows, whatever the insertion order.
    #[test]
    fn leaves_are_filled() {
        with_tree(|tree, leaves| {
            for first in (0..10_000_u32).step_by(100) {
                change(leaves, (first..first + 100).map(|n| (n.to_be_bytes().to_vec(), Some(vec![0; 100]))));
            }
            let appended = tree.len();
            assert!(appended < 300, "{appended} leaves of appended rows");
            for n in 0..5_000_u32 {
                let key = [n.wrapping_mul(2_654_435_761) % 10_000, n].map(u32::to_be_bytes).concat();
                change(leaves, [(key, Some(vec![0; 100]))]);
            }
            assert!(tree.len() < 800, "{} leaves in all", tree.len());
        });
    }

    #[test]
    fn a_flipped_bit_in_a_leaf_is_detected() {
        with_tree(|tree, leaves| {
            change(leaves, [(b"a".to_vec(), Some(vec![1])), (b"b".to_vec(), Some(vec![2]))]);
            let intact = tree.get(b"a").expect("read").expect("it exists");
            for bit in 0..intact.len() * 8 {
                let mut flipped = intact.to_vec();
                flipped[bit / 8] ^= 1 << (bit % 8);
                tree.insert(b"a", flipped).expect("written");
                leaves.get(b"b").expect_err("a flipped bit");
            }
        });
    }

    #[test]
    fn a_leaf_with_impossible_lengths_is_an_error() {
        let huge = [253, 255, 255, 255, 255, 255, 255, 255, 255];
        let shares_too_much = [&[1][..], &huge, &[1, b'k', 0]].concat();
        for (mark, content, reason) in [
            (LEAF, &huge[..], "UnexpectedEnd"),
            (LEAF, &shares_too_much[..], "shares more"),
            (COMPRESSED, &[255, 255, 255, 255, 0][..], "4294967295"),
        ] {
            let stored = [vec![mark], encode_plain_record(NAME, b"k", content)].concat();
            let error = rows_of(None, NAME, b"k", &stored).expect_err(reason);
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
