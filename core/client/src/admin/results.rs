//! The output of a batched admin call.

use std::collections::{BTreeMap, btree_map};
use std::ops::Deref;

use serde::{Serialize, Serializer};

use crate::error::Error;

/// A result for each entry of a batched call. In JSON, it is a list of objects with `key` and
/// either `value` or `error`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Results<K, V>(pub BTreeMap<K, Result<V, Error>>);

impl<K: Ord, V> Results<K, V> {
    /// All values, or the first error.
    pub fn all(self) -> Result<BTreeMap<K, V>, Error> {
        let entries = self.0.into_iter();
        entries.map(|(key, it)| Ok((key, it?))).collect()
    }

    /// The values and the errors.
    pub fn split(self) -> (BTreeMap<K, V>, BTreeMap<K, Error>) {
        let (mut values, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for (key, result) in self.0 {
            match result {
                Ok(value) => _ = values.insert(key, value),
                Err(error) => _ = errors.insert(key, error),
            }
        }
        (values, errors)
    }
}

impl<K, V> Default for Results<K, V> {
    fn default() -> Self {
        Results(BTreeMap::new())
    }
}

impl<K, V> Deref for Results<K, V> {
    type Target = BTreeMap<K, Result<V, Error>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K, V> IntoIterator for Results<K, V> {
    type Item = (K, Result<V, Error>);
    type IntoIter = btree_map::IntoIter<K, Result<V, Error>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum Entry<'a, K, V> {
    Value { key: &'a K, value: &'a V },
    Error { key: &'a K, error: Failure<'a> },
}

#[derive(Serialize)]
struct Failure<'a> {
    code: Option<&'static str>,
    message: &'a str,
}

impl<K: Serialize, V: Serialize> Serialize for Results<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.0.iter().map(|(key, result)| match result {
            Ok(value) => Entry::Value { key, value },
            Err(error) => {
                let (code, message) = (error.code(), error.message());
                let error = Failure { code, message };
                Entry::Error { key, error }
            }
        }))
    }
}
