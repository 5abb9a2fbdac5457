//! The interface between the client-facing side ([`crate::front::Front`]) and the local metadata
//! node (quorum and controller).
//!
//! A controller request is queued with its ticket in `Front::requests`, and its response arrives
//! through `Front::on_controller`. Otherwise the front sees only the committed image and this view
//! of the quorum.

use ottla_machine::Endpoint;
use ottla_protocol::Uuid;

/// The metadata quorum, as DescribeQuorum reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumView {
    /// The leader; -1 when none is known.
    pub leader_id: i32,
    /// Its epoch.
    pub leader_epoch: i32,
    /// The committed end of the metadata log.
    pub high_watermark: i64,
    /// The voters.
    pub voters: Vec<QuorumReplica>,
    /// The observers.
    pub observers: Vec<QuorumReplica>,
    /// The finalized kraft.version.
    pub kraft_version: i16,
    /// The voters' endpoints.
    pub nodes: Vec<QuorumNode>,
}

/// One replica of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node id.
    pub id: i32,
    /// The id of its metadata directory.
    pub directory_id: Uuid,
    /// The log end offset, or -1 if it is unknown.
    pub log_end_offset: i64,
    /// The wall time of the last fetch in milliseconds, or -1 if it is unknown.
    pub last_fetch_ms: i64,
    /// The wall time at which it was last caught up in milliseconds, or -1 if it is unknown.
    pub last_caught_up_ms: i64,
}

/// A voter's addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumNode {
    /// The node id.
    pub id: i32,
    /// Name, host and port of each controller listener.
    pub listeners: Vec<(String, String, u16)>,
    /// The address at which this node reaches the voter, if it has one.
    pub endpoint: Option<Endpoint>,
}
