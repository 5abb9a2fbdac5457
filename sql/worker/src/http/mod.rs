//! The worker's HTTP server, on the server of the HTTP API.
//!
//! Invariant: a statement reaches the cluster and the registry only with its caller's credentials.

mod endpoint;
mod lines;
mod metrics;
mod routes;

pub(crate) use endpoint::Endpoint;
