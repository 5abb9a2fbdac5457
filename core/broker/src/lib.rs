//! The node as one machine: what its clients meet (`front`), the partitions it holds ([`ottla_shard::Shard`]), and the metadata node (quorum and
//! controller). This file only carries words between them; it never sees a log.
//!
//! Connection events go to the front; completions go home by the part of their operation; the owner's words go to the stage they
//! begin or end. A turn ends with the front (fetches whose time is up), the shard (group commit), and the front again, which
//! sends what has been answered.
//!
//! K1: after a step or a settle no word is left between the front and the shard: what was asked in it has been carried down,
//! and what was told back has been carried up.
#![forbid(unsafe_code)]

mod api;
mod auth;
mod boot;
mod calls;
mod cluster;
pub mod config;
mod connection;
mod connections;
mod counters;
mod creating;
mod departures;
mod envelope;
mod failure_detector;
mod fetch_session;
mod foreign;
mod forwarding;
mod front;
pub mod limits;
mod messages;
mod metadata_node;
mod metrics;
mod node;
mod partial_refusal;
mod peers;
mod pending_request;
mod producer_ids;
mod quorum_contact;
mod quorum_view;
mod reconfiguration;
mod repeated_notes;
mod request_context;
mod request_faults;
#[cfg(test)]
mod tests;
mod waiter;

pub use boot::{MetaProperties, clean_shutdown};
pub use messages::{BrokerCommand, BrokerReply, Cause, QuorumSettings, StartBroker};
pub use metadata_node::MetadataLogView;
pub use node::Broker;
pub use ottla_log::{Phase, ProducerView};
pub use ottla_shard::{Held, LOGS, PartitionId};
pub use quorum_view::{QuorumNode, QuorumReplica, QuorumView};
pub use request_faults::{Harm, RequestFault, SPARED_CLIENT};
