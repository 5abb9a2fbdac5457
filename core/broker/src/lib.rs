//! The node as one machine: the client-facing side (`front`), the partitions
//! ([`ottla_shard::Shard`]) and the metadata node (quorum and controller). This layer only routes
//! messages between them and never accesses a log.
//!
//! Connection events go to the front, completions are routed by the part of their operation, and
//! the owner's commands drive startup and shutdown. A turn ends by settling the front (expired
//! fetches), the shard (group commit), and the front again to send the responses.
//!
//! - Immediate delivery: after a step or a settle, no message between the front and the shard is
//!   undelivered, in either direction.
#![forbid(unsafe_code)]

mod admission;
mod api;
mod auth;
mod authentication;
mod auto_creation;
mod boot;
mod caller;
mod calls;
mod cluster;
pub mod config;
mod connection;
mod connections;
mod counters;
mod departures;
mod envelope;
mod failure_detector;
mod fetch_session;
mod foreign_protocol;
mod forwarding;
mod front;
mod lease;
pub mod limits;
mod log_throttle;
mod loggers;
mod messages;
mod metadata_node;
mod metrics;
mod node;
mod partial_rejection;
mod peers;
mod pending_request;
mod producer_ids;
mod quorum_contact;
mod quorum_view;
mod quota;
mod reconfiguration;
mod request_class;
mod request_context;
mod request_faults;
mod request_header;
mod request_pool;
mod security_config;
mod share;
mod share_state_codec;
mod stall_detector;
mod store_checks;
#[cfg(test)]
mod tests;
mod unsent;
mod waiter;
mod wall_clock;

pub use auth::{AUDIT_PREFIX, RegistryEvent, RegistryOutcome};
pub use boot::{MetaProperties, clean_shutdown};
pub use loggers::{LogLevels, ROOT_LOGGER};
pub use messages::{
    BrokerCommand, BrokerReply, ListenerFallback, QuorumSettings, StartBroker, StopReason,
    VoterEndpoint,
};
pub use metadata_node::MetadataLogView;
pub use node::Broker;
pub use ottla_log::{LogPhase, ProducerView};
pub use ottla_shard::{LOGS, PartitionId, ReplicaView};
pub use quorum_view::{QuorumNode, QuorumReplica, QuorumView};
pub use request_faults::{FAULT_EXEMPT_CLIENT_ID, FaultAction, RequestFault};
pub use security_config::{Destination, Route, SecurityConfig, SecurityProtocol, SecuritySources};
pub use store_checks::StoreCheck;
