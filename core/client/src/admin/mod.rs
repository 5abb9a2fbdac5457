//! Admin calls. Each is a struct that implements [`Operation`]: it names its destination, builds
//! its request and reads the response. The client routes it, retries it until
//! `default.api.timeout.ms`, and merges the responses if several brokers are involved.
//!
//! The structs and their outputs support serde, which is how other languages use them.

mod acls;
mod calls;
mod cluster;
mod configs;
mod group_descriptions;
mod groups;
mod lag;
mod operation;
mod share_offsets;
mod topics;
mod transactions;

pub use acls::*;
pub(crate) use calls::Admin;
pub use cluster::*;
pub use configs::*;
pub use group_descriptions::*;
pub use groups::*;
pub use lag::*;
pub use operation::{Expected, Next, Operation, Raw, Route};
pub use share_offsets::*;
pub use topics::*;
pub use transactions::*;

pub use crate::cluster::{Body, Request};
