//! Collects into B-trees, and sorts, with less generated code.

use std::cmp::Ordering;

/// An alternative to `collect` for `BTreeMap`, `BTreeSet` and JSON objects.
pub trait CollectTree: Iterator + Sized {
    /// Inserts the items one by one. `collect` sorts them first, and compiles a sort of about 10 kB for each call. It
    /// builds a fuller tree sooner, so prefer it for large trees that are kept.
    // `FromIterator` lets the item type be inferred, because B-trees have two implementations of `Extend`.
    fn collect_tree<Tree: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> Tree {
        let mut tree = Tree::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

/// Stable sorts for code that is not hot. `sort_by` compiles about 14 kB for each call. These share one sort of
/// positions, at the price of an allocation and an indirect call for each comparison.
pub trait SharedSort<T> {
    /// Gives the same order as `sort_by`.
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Gives the same order as `sort_by_key`.
    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Gives the same order as `sort_by_cached_key`.
    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        for (one, other) in sorting_swaps(self.len(), &mut |one, other| compare(&self[one], &self[other])) {
            self.swap(one, other);
        }
    }

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys = Vec::from_iter(self.iter().map(key));
        for (one, other) in sorting_swaps(keys.len(), &mut |one, other| keys[one].cmp(&keys[other])) {
            self.swap(one, other);
        }
    }
}

/// The swaps that sort a list, given a comparison of the items at two of its original positions.
fn sorting_swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources = Vec::from_iter(0..length);
    sources.sort_by(|one, other| compare(*one, *other));

    // Follows each cycle of the permutation once. A finished position is its own source.
    let mut swaps = Vec::new();
    for start in 0..length {
        let mut position = start;
        while sources[position] != start {
            let source = std::mem::replace(&mut sources[position], position);
            if source == position {
                break;
            }
            swaps.push((position, source));
            position = source;
        }
        sources[position] = position;
    }
    swaps
}

#[cfg(test)]
mod tests {
    use super::SharedSort as _;

    proptest::proptest! {
        #[test]
        fn the_shared_sort_is_a_stable_sort(keys in proptest::collection::vec(0..8_u8, 0..100)) {
            let mut items = Vec::from_iter(keys.into_iter().zip(0_u32..));
            let mut expected = items.clone();
            expected.sort_unstable();
            items.shared_sort_by_key(|(key, _)| *key);
            assert_eq!(items, expected);
        }
    }
}
