//! Admin calls. Each is a struct, of one of two kinds:
//!
//! - An [`Operation`] succeeds or fails as a whole. It names its destination, builds its request
//!   and reads the response. The client routes it, retries it until `default.api.timeout.ms`, and
//!   merges the responses if several brokers are involved.
//! - A batched call returns [`Results`], with a value or an error for each topic, partition, group
//!   or broker. An entry that is offline or denied does not fail the others.
//!
//! The structs and their outputs support serde, which is how other languages use them.

mod acls;
mod batch;
mod calls;
mod cluster;
mod committed;
mod configs;
mod destinations;
mod features;
mod group_descriptions;
mod group_offsets;
mod groups;
mod holes;
mod lag;
mod log_dirs;
mod operation;
mod partition_offsets;
mod producers;
mod quorum;
mod quotas;
mod replicas;
mod results;
mod running;
mod share_offsets;
mod tiered;
mod topics;
mod transactions;
mod users;

pub use acls::*;
pub use cluster::*;
pub use committed::*;
pub use configs::*;
pub use features::*;
pub use group_descriptions::*;
pub use group_offsets::*;
pub use groups::*;
pub use holes::*;
pub use lag::*;
pub use log_dirs::*;
pub use operation::{Expected, Next, Operation, Raw, Route};
pub use partition_offsets::*;
pub use producers::*;
pub use quorum::*;
pub use quotas::*;
pub use replicas::*;
pub use results::Results;
pub(crate) use running::Admin;
pub use running::{AdminCall, Options, Prepared};
pub use share_offsets::*;
pub use tiered::*;
pub use topics::*;
pub use transactions::*;
pub use users::*;

pub use crate::cluster::{Body, Request};
