//! Finds members by a property, such as a partition that they hold.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The members that have each key. Even an exclusive key can have two while a compacted log is
/// replayed, because the record in which the first gave it up may be gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIndex<K>(BTreeMap<K, BTreeSet<Arc<str>>>);

impl<K> Default for MemberIndex<K> {
    fn default() -> MemberIndex<K> {
        MemberIndex(BTreeMap::new())
    }
}

impl<K: Ord> MemberIndex<K> {
    /// Replaces the keys of a member.
    pub(super) fn replace(
        &mut self,
        member: &Arc<str>,
        old: impl IntoIterator<Item = K>,
        new: impl IntoIterator<Item = K>,
    ) {
        for key in old {
            if let Some(members) = self.0.get_mut(&key) {
                members.remove(member);
                if members.is_empty() {
                    self.0.remove(&key);
                }
            }
        }
        for key in new {
            self.0.entry(key).or_default().insert(Arc::clone(member));
        }
    }

    /// The members that have `key`.
    pub fn members<'a, Q>(&'a self, key: &Q) -> impl Iterator<Item = &'a Arc<str>> + use<'a, K, Q>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.0.get(key).into_iter().flatten()
    }

    /// Whether a member has `key`.
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    /// Each key with its members, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &BTreeSet<Arc<str>>)> {
        self.0.iter()
    }
}
