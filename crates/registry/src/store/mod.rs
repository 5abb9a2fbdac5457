//! Keeps the state in `_schemas`, where any node can change it.
//!
//! `replica` has the protocol and does no I/O. `partition` and `requests` talk to the brokers,
//! `topic` creates the topic, and `shared` coordinates the requests of one node.

mod partition;
mod replica;
mod requests;
mod shared;
#[cfg(test)]
mod tests;
mod topic;

pub use shared::Store;
pub use topic::TOPIC;
