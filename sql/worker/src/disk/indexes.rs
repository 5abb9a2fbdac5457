//! The stores of the indexes that lookups build. Each lasts only as long as its process.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use ottla_sql_query::Stores;

use super::directory::{INDEX_PREFIX, StateDirectory};
use super::store::DiskStore;

/// `directory` is called only for an index that outgrows its memory.
pub(crate) fn index_stores(
    directory: impl Fn() -> Option<StateDirectory> + Send + Sync + 'static,
) -> Stores {
    Arc::new(move || {
        let directory = directory()?;
        // Only a worker sweeps regularly, and a command that was killed leaves its files.
        directory.sweep(&[]);
        let name = format!("{INDEX_PREFIX}{:016x}", RandomState::new().hash_one(0));
        let store = DiskStore::new(&directory, name);
        store.invalidate();
        Some(Arc::new(store))
    })
}
