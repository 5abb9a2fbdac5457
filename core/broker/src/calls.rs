//! The requests that this node makes for its partitions ([`ottla_shard::PartitionCall`]), until
//! they have a response. `api/partition_calls` creates them and handles the responses.

pub(crate) mod markers;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_coordinator::transaction::Markers;
use ottla_machine::{Conn, NodeId, Time};
use ottla_protocol::{ApiKey, data};
use ottla_shard::CallId;

use self::markers::{Decision, MarkerQueue, decision};
use crate::connection::Reply;
use crate::peers::transactions::TransactionRequest;
use crate::pending_request::{self, ReplyTarget, RequestId};

/// The purpose of an in-flight request.
#[derive(Clone, Debug)]
pub(crate) enum CallPurpose {
    /// AddPartitionsToTxn, for this call of the shard.
    Verification(CallId),
    /// WriteTxnMarkers to this broker, with one part of each decision.
    Markers(NodeId, Vec<Decision>),
}

impl CallPurpose {
    /// The purpose of a request with these parts.
    pub fn markers(leader: NodeId, parts: &[Markers]) -> CallPurpose {
        CallPurpose::Markers(leader, parts.iter().map(decision).collect())
    }

    /// The API of the request.
    pub fn key(&self) -> ApiKey {
        match self {
            CallPurpose::Verification(_) => ApiKey::AddPartitionsToTxn,
            CallPurpose::Markers(..) => ApiKey::WriteTxnMarkers,
        }
    }
}

/// The calls that are not complete.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionCalls {
    /// The markers that remain to be written.
    pub markers: MarkerQueue,
    /// The requests that have no response yet.
    pub in_flight: BTreeMap<RequestId, CallPurpose>,
    /// Requests to this node, to be served in this step.
    pub own: VecDeque<pending_request::ApiCall>,
    /// Requests to other nodes, to be sent in this step.
    pub others: VecDeque<(NodeId, RequestId, TransactionRequest)>,
    /// Responses of this node.
    pub local_responses: VecDeque<(RequestId, Reply)>,
    /// For each other broker, the newest connection on which it has sent markers to this one.
    pub marker_senders: BTreeMap<NodeId, Conn>,
    requests: u64,
}

impl PartitionCalls {
    /// Sends a request to another node.
    pub fn send(&mut self, node: NodeId, purpose: CallPurpose, request: TransactionRequest) {
        let id = self.register(purpose);
        self.others.push_back((node, id, request));
    }

    /// Submits a request to this node, as if it had arrived on a connection.
    pub fn submit(&mut self, now: Time, purpose: CallPurpose, request: &TransactionRequest) {
        let (key, version) = (request.key(), local_version(request.key()));
        let body = data(|w| request.encode(w, version));
        let body = body.expect("values from a request or a record fit a request");
        let reply_to = ReplyTarget::PartitionCall(self.register(purpose));
        self.own.push_back(pending_request::ApiCall {
            reply_to,
            caller: crate::caller::Caller::this_node(),
            key,
            version,
            since: now,
            correlation_id: 0,
            listener: 0,
            head: Bytes::new(),
            pins: body.len(),
            body,
        });
    }

    fn register(&mut self, purpose: CallPurpose) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.in_flight.insert(id, purpose);
        id
    }

    /// When the next retry is due.
    pub fn deadline(&self) -> Option<Time> {
        self.markers.deadline()
    }
}

/// The version in which this node serves its own requests.
pub(crate) fn local_version(key: ApiKey) -> i16 {
    *ottla_protocol::versions(key).end()
}
