//! A persistent radix tree. It finds the values of all prefixes of a key in one descent, without
//! allocating. Clones share their nodes, and a change copies only the nodes on its path.
//!
//! - Every leaf except the root has a value.
//! - Nothing recurses, because the keys determine the depth.

use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Trie<V>(Arc<Node<V>>);

#[derive(Clone)]
struct Node<V> {
    /// The part of the key between the parent and this node. It is empty only at the root.
    label: Box<[u8]>,
    value: Option<V>,
    /// Sorted by the first byte of their labels.
    children: Vec<(u8, Arc<Node<V>>)>,
}

impl<V> Node<V> {
    fn new(label: &[u8]) -> Arc<Node<V>> {
        Arc::new(Node {
            label: label.into(),
            value: None,
            children: Vec::new(),
        })
    }

    fn position(&self, first: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&first, |child| child.0)
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        let mut orphans = std::mem::take(&mut self.children);
        while let Some((_, child)) = orphans.pop() {
            if let Some(mut child) = Arc::into_inner(child) {
                orphans.append(&mut child.children);
            }
        }
    }
}

impl<V> Default for Trie<V> {
    fn default() -> Trie<V> {
        Trie(Node::new(&[]))
    }
}

impl<V: Clone + Default> Trie<V> {
    /// The nodes whose keys are prefixes of `key`, from the root, each with the rest of `key`.
    fn path<'a, 'k>(&'a self, key: &'k [u8]) -> impl Iterator<Item = (&'a Node<V>, &'k [u8])> {
        std::iter::successors(Some((&*self.0, key)), |(node, rest)| {
            let child = &*node.children[node.position(*rest.first()?).ok()?].1;
            Some((child, rest.strip_prefix(&*child.label)?))
        })
    }

    /// The values of all prefixes of `key`, shortest first. The flag is set for `key` itself.
    pub fn prefixes<'a>(&'a self, key: &str) -> impl Iterator<Item = (&'a V, bool)> {
        let path = self.path(key.as_bytes());
        path.filter_map(|(node, rest)| Some((node.value.as_ref()?, rest.is_empty())))
    }

    pub fn is_empty(&self) -> bool {
        self.0.value.is_none() && self.0.children.is_empty()
    }

    pub fn get(&self, key: &str) -> Option<&V> {
        let (node, _) = self.path(key.as_bytes()).find(|it| it.1.is_empty())?;
        node.value.as_ref()
    }

    /// The value of `key`, which is inserted if it is missing.
    pub fn entry(&mut self, key: &str) -> &mut V {
        let (mut node, mut rest) = (Arc::make_mut(&mut self.0), key.as_bytes());
        while let Some(&first) = rest.first() {
            let at = node.position(first).unwrap_or_else(|at| {
                node.children.insert(at, (first, Node::new(rest)));
                at
            });
            let child = &mut node.children[at].1;
            let pairs = child.label.iter().zip(rest);
            let shared = pairs.take_while(|(a, b)| a == b).count();
            if shared < child.label.len() {
                let mut lower = std::mem::replace(child, Node::new(&rest[..shared]));
                let label: Box<[u8]> = lower.label[shared..].into();
                let first = label[0];
                Arc::make_mut(&mut lower).label = label;
                Arc::make_mut(child).children.push((first, lower));
            }
            (node, rest) = (Arc::make_mut(child), &rest[shared..]);
        }
        node.value.get_or_insert_default()
    }

    /// Removes the value of `key`, and the nodes that led only to it.
    pub fn remove(&mut self, key: &str) {
        let key = key.as_bytes();
        let (mut kept, mut is_found) = (key, false);
        for (node, rest) in self.path(key) {
            is_found = rest.is_empty();
            let is_needed = match is_found {
                true => !node.children.is_empty(),
                false => node.value.is_some() || node.children.len() > 1,
            };
            if is_needed {
                kept = rest;
            }
        }
        if !is_found {
            return;
        }
        let (mut node, mut rest) = (Arc::make_mut(&mut self.0), key);
        while let Some(&first) = rest.first() {
            let at = node.position(first).expect("the key is in the trie");
            if rest.len() == kept.len() {
                node.children.remove(at);
                return;
            }
            node = Arc::make_mut(&mut node.children[at].1);
            rest = &rest[node.label.len()..];
        }
        node.value = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_every_key_frees_every_node() {
        let keys = ["orders", "", "order", "ordinary", "or", "payments", "ordé"];
        for start in 0..keys.len() {
            let mut trie = Trie::<usize>::default();
            for key in keys {
                *trie.entry(key) = key.len();
            }
            let mut left = keys.to_vec();
            left.rotate_left(start);
            while let Some(key) = left.pop() {
                trie.remove(key);
                assert_eq!(trie.get(key), None);
                assert!(left.iter().all(|key| trie.get(key) == Some(&key.len())));
            }
            assert!(trie.is_empty());
        }
    }

    #[test]
    fn deep_trie_is_dropped_without_recursion() {
        let mut node = Node::<()>::new(b"a");
        for _ in 0..200_000 {
            let mut parent = Node::new(b"a");
            Arc::make_mut(&mut parent).children.push((b'a', node));
            node = parent;
        }
    }
}
