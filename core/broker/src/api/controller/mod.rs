//! The APIs with which other nodes reach the quorum and the controller.

pub(crate) mod controller_apis;
pub(crate) mod envelope;
pub(crate) mod raft;
