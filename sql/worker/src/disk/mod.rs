//! The files that cache the state of queries. The state topic has all that they have, so a worker
//! deletes a cache whenever it doubts it.

mod directory;
mod store;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use directory::StateDirectory;
pub(crate) use store::DiskStore;
