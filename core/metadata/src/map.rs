//! The persistent map that images are made of.

/// A map whose clones share their entries, in the order of its keys.
pub(crate) type Map<K, V> = rpds::RedBlackTreeMapSync<K, V>;

/// Changes the value of `key`, starting from the default if it has none. The entry stays only if
/// `change` returns `true`.
pub(crate) fn update<K: Ord + Clone, V: Clone + Default>(
    map: &mut Map<K, V>,
    key: &K,
    change: impl FnOnce(&mut V) -> bool,
) {
    if !map.contains_key(key) {
        map.insert_mut(key.clone(), V::default());
    }
    if !map.get_mut(key).is_some_and(change) {
        map.remove_mut(key);
    }
}
