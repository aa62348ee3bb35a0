//! Collects into B-trees with less generated code.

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
