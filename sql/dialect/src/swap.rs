//! A change to a function or a type in the catalog, as a compare-and-swap.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Adds, replaces or removes the object with a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swap<T> {
    /// The exact name.
    pub name: String,
    /// The object that the writer saw.
    pub old: Option<T>,
    /// Its successor.
    pub new: Option<T>,
}

impl<T: Clone + PartialEq> Swap<T> {
    /// Whether no other writer has changed the object.
    pub(crate) fn is_current(&self, objects: &BTreeMap<String, T>) -> bool {
        objects.get(&self.name) == self.old.as_ref()
    }

    pub(crate) fn apply(&self, objects: &mut BTreeMap<String, T>) {
        match &self.new {
            Some(new) => objects.insert(self.name.clone(), new.clone()),
            None => objects.remove(&self.name),
        };
    }
}
