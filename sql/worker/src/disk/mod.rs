//! The files that cache the state of queries and the indexes of lookups. Topics have all of that, so a worker
//! deletes a cache whenever it doubts it.

mod directory;
mod indexes;
mod store;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use directory::StateDirectory;
pub(crate) use indexes::index_stores;
pub(crate) use store::DiskStore;
