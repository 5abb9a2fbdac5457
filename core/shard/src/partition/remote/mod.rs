//! Reads of records that are only in the object store (KIP-405). `tiered` maintains the manifests.
//!
//! A lookup changes nothing. It returns a result, or the [`Miss`] that the caller must resolve
//! before it repeats the lookup.

mod cache;
mod lease;
mod log;

pub(crate) use cache::{CacheSettings, Finished, Miss, RemoteCache};
pub(crate) use log::RemoteLog;
