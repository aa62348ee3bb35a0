//! A sorted run: changes of rows in the order of their keys, in one allocation.

use std::cmp::Ordering;
use std::ops::Range;

/// Bytes before a key: its length, and that of its value.
const LENGTHS: usize = 8;
/// The length of the value of a row that is removed.
const REMOVED: u32 = u32::MAX;

/// A key and its new value; none for a row that is removed.
pub(crate) type RowChange<'a> = (&'a [u8], Option<&'a [u8]>);

/// Changes in order, one for each key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Run {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl Run {
    /// An empty run with capacity for this many changes and bytes of keys and values.
    pub(crate) fn with_capacity(changes: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes + changes * LENGTHS), starts: Vec::with_capacity(changes) }
    }

    /// Sorts changes; of several for one key the last one counts.
    pub(crate) fn sorted(mut changes: Vec<RowChange<'_>>) -> Self {
        changes.reverse();
        changes.sort_by_key(|(key, _)| *key);
        changes.dedup_by_key(|(key, _)| *key);
        let mut run = Self::with_capacity(changes.len(), changes.iter().copied().map(bytes_of).sum());
        changes.into_iter().for_each(|change| run.push(change));
        run
    }

    /// Parses the output of [`Run::as_bytes`]; `None` if it is truncated.
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        let mut starts = Vec::new();
        let mut start = 0;
        while start < bytes.len() {
            starts.push(start);
            start += LENGTHS + bytes_of(first_in(&bytes[start..])?);
        }
        Some(Self { bytes, starts })
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.starts.len()
    }

    /// Appends a change whose key comes after all others.
    pub(crate) fn push(&mut self, (key, value): RowChange<'_>) {
        // Rows are bounded far below 4 GiB.
        let lengths = [key.len() as u32, value.map_or(REMOVED, |value| value.len() as u32)];
        self.starts.push(self.bytes.len());
        self.bytes.extend_from_slice(lengths.map(u32::to_le_bytes).as_flattened());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value.unwrap_or_default());
    }

    /// The change at a position below [`Run::len`].
    pub(crate) fn at(&self, position: usize) -> RowChange<'_> {
        self.starting_at(self.starts[position])
    }

    fn starting_at(&self, start: usize) -> RowChange<'_> {
        // Each start is that of a whole change.
        first_in(&self.bytes[start..]).unwrap_or_default()
    }

    /// The positions of the keys from `from` to before `to`.
    pub(crate) fn between(&self, from: &[u8], to: &[u8]) -> Range<usize> {
        let position = |key| self.starts.partition_point(|start| self.starting_at(*start).0 < key);
        position(from)..position(to)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<RowChange<'_>> {
        let position = self.starts.binary_search_by_key(&key, |start| self.starting_at(*start).0);
        position.ok().map(|position| self.at(position))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = RowChange<'_>> {
        self.starts.iter().map(|start| self.starting_at(*start))
    }

    /// This run with the changes of a newer one.
    pub(crate) fn merged(&self, newer: &Self) -> Self {
        let mut run = Self {
            bytes: Vec::with_capacity(self.bytes.len() + newer.bytes.len()),
            starts: Vec::with_capacity(self.len() + newer.len()),
        };
        merge(self.iter(), newer.iter(), false).for_each(|change| run.push(change));
        run
    }
}

/// Bytes of key and value.
pub(crate) fn bytes_of((key, value): RowChange<'_>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len)
}

fn first_in(bytes: &[u8]) -> Option<RowChange<'_>> {
    let (key, rest) = bytes.split_first_chunk()?;
    let (value, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key) as usize)?;
    match u32::from_le_bytes(*value) {
        REMOVED => Some((key, None)),
        length => Some((key, Some(rest.get(..length as usize)?))),
    }
}

/// Merges two sequences whose keys ascend, or descend if `reverse`. Where both have a key, the newer one
/// counts.
pub(crate) fn merge<K: Ord, V>(
    older: impl Iterator<Item = (K, V)>,
    newer: impl Iterator<Item = (K, V)>,
    reverse: bool,
) -> impl Iterator<Item = (K, V)> {
    let mut older = older.peekable();
    let mut newer = newer.peekable();
    std::iter::from_fn(move || {
        let order = match (older.peek(), newer.peek()) {
            (Some((old, _)), Some((new, _))) if reverse => new.cmp(old),
            (Some((old, _)), Some((new, _))) => old.cmp(new),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        match order {
            Ordering::Less => older.next(),
            Ordering::Equal => older.next().and(newer.next()),
            Ordering::Greater => newer.next(),
        }
    })
}
