//! Collects into a `BTreeMap` or `BTreeSet` at a lower cost in build time and code size.

/// Provides [`CollectBTree::collect_btree`] for every iterator.
pub trait CollectBTree: Iterator + Sized {
    /// Like `collect`, but inserts the items one by one. For a B-tree, `collect` compiles its own
    /// copy of the stable sort and the bulk insertion at every call site: about 20 kB of code.
    fn collect_btree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectBTree for I {}
