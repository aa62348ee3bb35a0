//! A sorted list in shared chunks. A copy costs a pointer for each chunk, and a change copies one chunk.
//!
//! Its chunks are nearly full for any order of insertion, whereas a B-tree's nodes are half empty for ascending keys.
//!
//! Invariant: no chunk is empty.

use std::sync::Arc;

const CHUNK_ITEMS_MAX: usize = 256;
/// The items by which a chunk's allocation grows.
const GROWTH: usize = 16;

/// A sorted list. Each method takes `is_before`, which holds for exactly the items before the wanted position.
#[derive(Clone, Debug)]
pub struct ChunkedList<T>(Vec<Arc<Vec<T>>>);

impl<T> Default for ChunkedList<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone> ChunkedList<T> {
    /// A list of items that are in order already.
    pub fn from_sorted(mut items: impl Iterator<Item = T>) -> Self {
        let chunk = || Some(Vec::from_iter(items.by_ref().take(CHUNK_ITEMS_MAX))).filter(|it| !it.is_empty());
        Self(std::iter::from_fn(chunk).map(Arc::new).collect())
    }

    /// The items, in order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flat_map(|chunk| chunk.iter())
    }

    /// The items from a position on.
    pub fn iter_from(&self, is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        let (chunk, offset) = self.position(is_before);
        self.0[chunk..].iter().flat_map(|chunk| chunk.iter()).skip(offset)
    }

    /// Inserts an item after those for which `is_before` holds.
    pub fn insert(&mut self, item: T, is_before: impl Fn(&T) -> bool) {
        let (index, offset) = self.position(is_before);
        let Some(chunk) = self.0.get_mut(index).map(Arc::make_mut) else {
            return self.0.push(Arc::new(vec![item]));
        };
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(GROWTH);
        }
        chunk.insert(offset, item);
        if chunk.len() > CHUNK_ITEMS_MAX {
            let upper = chunk.split_off(CHUNK_ITEMS_MAX / 2);
            // Allocators do not shrink a block in place by only half.
            let mut lower = Vec::with_capacity(chunk.len());
            lower.append(chunk);
            *chunk = lower;
            self.0.insert(index + 1, Arc::new(upper));
        }
    }

    /// Removes the item at a position, if it is the wanted one.
    pub fn remove(&mut self, is_before: impl Fn(&T) -> bool, is_wanted: impl Fn(&T) -> bool) -> Option<T> {
        let (index, offset) = self.position(is_before);
        let chunk = self.0.get_mut(index).filter(|chunk| chunk.get(offset).is_some_and(is_wanted))?;
        let chunk = Arc::make_mut(chunk);
        let item = chunk.remove(offset);
        if chunk.is_empty() {
            self.0.remove(index);
        } else if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
        Some(item)
    }

    /// Removes the items that are not kept, and shows each to `removed`. A chunk without any stays shared.
    pub fn retain(&mut self, is_kept: impl Fn(&T) -> bool, mut removed: impl FnMut(&T)) {
        for chunk in self.0.iter_mut().filter(|chunk| !chunk.iter().all(&is_kept)) {
            let chunk = Arc::make_mut(chunk);
            chunk.extract_if(.., |item| !is_kept(item)).for_each(|item| removed(&item));
            if chunk.capacity() > chunk.len() + 2 * GROWTH {
                *chunk = chunk.to_vec();
            }
        }
        self.0.retain(|chunk| !chunk.is_empty());
    }

    /// The chunk and the offset in it. The position after all items is in the last chunk.
    fn position(&self, is_before: impl Fn(&T) -> bool) -> (usize, usize) {
        let Some((_, earlier)) = self.0.split_last() else { return (0, 0) };
        let index = earlier.partition_point(|chunk| chunk.last().is_some_and(&is_before));
        (index, self.0[index].partition_point(is_before))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn it_agrees_with_a_set_and_its_copies_do_not_change() {
        let (mut list, mut set) = (ChunkedList::from_sorted(0..700_u64), BTreeSet::from_iter(0..700));
        let copy = list.clone();
        for item in (0..20_000_u64).map(|step| step * step * 7_919 % 3_001).chain(0..3_001) {
            let removed = list.remove(|it| *it < item, |it| *it == item);
            assert_eq!(removed, set.take(&item));
            if removed.is_none() {
                list.insert(item, |it| *it < item);
                set.insert(item);
            }
            assert!(list.iter_from(|it| *it < item).take(2).eq(set.range(item..).take(2)));
        }
        assert!(list.iter().eq(&set));
        assert!(set.iter().all(|item| list.remove(|_| false, |it| it == item).is_some()));
        assert!(list.0.is_empty());
        assert!(copy.iter().copied().eq(0..700));
    }
}
