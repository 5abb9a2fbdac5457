//! Quotas and connection limits: the accounting only. `request_context/throttling` charges
//! requests, and `connections` mutes and rejects connections.
//!
//! - Long-run rate: a bucket drains at its quota, and a client waits until its excess has drained.
//!   What producers sent before the quota window is forgotten, as in Kafka.
//! - No eviction: a bucket is dropped only when it is empty, so other clients cannot reset it.

mod bucket;
mod clients;
mod connection_limits;
pub(crate) mod cost;
mod mutations;
pub(crate) mod throttle_field;

pub(crate) use clients::{Account, ClientQuotas, Payer, Throttle};
pub(crate) use connection_limits::{ConnectionLimits, Verdict};
pub(crate) use mutations::Mutations;
