//! The other nodes of the cluster, as this one asks them: the quorum's requests, what this node wants of the controller, clients' requests
//! that only the controller can serve, and the records that this node's replicas lack. In: a [`PeerCall`] and where it goes; the driver's events of
//! the connections that were asked for here. Out: those connections, and for each call how it ended.
//!
//! Y1: a slow request never delays a vote, a heartbeat or an ISR change: see [`lane`].
//! Y2: every request uses the newest version that both nodes support.

pub(crate) mod bounds;
pub(crate) mod clusters;
pub(crate) mod controller;
pub(crate) mod end_offsets;
mod lane;
pub(crate) mod raft;
mod replica_session;
pub(crate) mod replicas;
pub(crate) mod transactions;
mod voters;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ottla_channel::{Call, Channel, Connections, Ended, Failure, Settings};
use ottla_controller::{Request, Response};
use ottla_machine::{Conn, Effects, Endpoint, NodeId, Now, Offset, Rng, Ticket, Time, Why};
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_protocol::{ApiKey, EncodeError, Writer};
use ottla_quorum::{PeerRequest, PeerResponse, Unreachable};
use ottla_shard::{CallId, FetchRound, Fetched, Follower, PartitionId};

use self::bounds::Bounds;
use self::end_offsets::EndOffsetsRequest;
use self::lane::Lane;
use self::replica_session::{ReplicaFetch, ReplicaSession};
use self::replicas::FetchSettings;
use self::transactions::TransactionRequest;
use crate::Broker;
use crate::boot::founding::Belongs;
use crate::limits;
use crate::pending_request;

/// What is asked of another node.
#[derive(Clone, Debug)]
pub(crate) enum PeerCall {
    /// The quorum's, by its number.
    Raft(u64, PeerRequest),
    /// What this node wants of the controller.
    Controller(Ticket, Request),
    /// A client's request, as it came.
    Forwarded(pending_request::Call),
    /// What a partition of this node wants done there.
    Called(CallId, TransactionRequest),
    /// To which cluster does whoever listens there belong?
    Cluster(Endpoint),
    /// Is this broker there? The question is only whether somebody listens.
    Probe(NodeId),
    /// What partitions of this node lack that the other node leads.
    Replicate(ReplicaFetch, Follower),
    /// Where the log of the other node begins and ends.
    Bounds(Box<Bounds>),
    /// The high watermarks of partitions that the other node leads, for consumer lag.
    EndOffsets(EndOffsetsRequest),
}

/// How it ended.
#[derive(Clone, Debug)]
pub(crate) enum PeerAnswered {
    Raft(u64, Result<PeerResponse, Unreachable>),
    /// Nobody listens where this was fetched from: the leader's process is gone.
    LeaderGone(u64),
    /// Without an answer the controller may be another one by now.
    Controller(Ticket, Option<Response>),
    /// The body of the answer, for the client's version.
    Forwarded(pending_request::Call, Option<Bytes>),
    Replicated(NodeId, u64, Option<Vec<Fetched>>),
    /// Some of a fetch was out of range: the next question about that, or what came of it.
    Bounds(Result<Box<Bounds>, (NodeId, u64, Vec<Fetched>)>),
    /// The high watermarks that a leader has reported; none if the request failed.
    EndOffsets(NodeId, Vec<(PartitionId, Offset)>),
    /// The version and the body of the response.
    Called(CallId, Option<(i16, Bytes)>),
    /// What it says of its cluster, if it says anything.
    Cluster(Endpoint, Option<Belongs>),
    /// Nobody listens where this broker did: its process is gone.
    Gone(NodeId),
    /// It is there, or cannot be reached: its session will tell. Some are worth another look.
    Unclear(Option<NodeId>),
}

/// A call with what every message of the cluster bears.
#[derive(Clone, Debug)]
struct Said {
    what: PeerCall,
    cluster_id: Arc<str>,
    fetches: FetchSettings,
}

impl Call for Said {
    fn key(&self) -> ApiKey {
        match &self.what {
            PeerCall::Raft(_, request) => raft::key(request),
            PeerCall::Controller(_, request) => controller::key(request),
            PeerCall::Forwarded(call) => call.key,
            PeerCall::Called(_, request) => request.key(),
            PeerCall::Replicate(..) => ApiKey::Fetch,
            PeerCall::Cluster(_) => ApiKey::DescribeCluster,
            PeerCall::Bounds(_) | PeerCall::EndOffsets(_) => ApiKey::ListOffsets,
            PeerCall::Probe(_) => ApiKey::ApiVersions,
        }
    }

    fn versions(&self) -> RangeInclusive<i16> {
        match &self.what {
            PeerCall::Raft(_, request) => raft::versions(request),
            PeerCall::Controller(_, request) => controller::versions(request),
            PeerCall::Forwarded(call) => call.version..=call.version,
            PeerCall::Called(_, request) => request.versions(),
            PeerCall::Replicate(..) => replicas::VERSIONS,
            PeerCall::Cluster(_) => clusters::VERSIONS,
            PeerCall::Bounds(_) => bounds::VERSIONS,
            PeerCall::EndOffsets(_) => end_offsets::VERSIONS,
            PeerCall::Probe(_) => 0..=0,
        }
    }

    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        match &self.what {
            PeerCall::Raft(_, request) => {
                raft::write_request(request, &self.cluster_id, w, version)
            }
            PeerCall::Controller(_, request) => {
                controller::write_request(request, &self.cluster_id, w, version)
            }
            PeerCall::Called(_, request) => request.encode(w, version),
            PeerCall::Forwarded(call) => {
                w.raw(&call.body);
                Ok(())
            }
            PeerCall::Replicate(fetch, by) => {
                replicas::write_request(fetch, *by, &self.fetches, w, version)
            }
            PeerCall::Cluster(_) => clusters::write_request(w, version),
            PeerCall::Bounds(bounds) => bounds.write_request(w, version),
            PeerCall::EndOffsets(request) => request.encode(w, version),
            PeerCall::Probe(_) => ApiVersionsRequest::default().encode(w, version),
        }
    }

    fn patience_ms(&self) -> i64 {
        match &self.what {
            PeerCall::Raft(_, PeerRequest::Fetch { max_wait_ms, .. }) => {
                limits::RAFT_PATIENCE_MS + i64::from(*max_wait_ms)
            }
            PeerCall::Raft(_, PeerRequest::AddVoter { .. } | PeerRequest::RemoveVoter { .. }) => {
                limits::RAFT_PATIENCE_MS + i64::from(voters::TIMEOUT_MS)
            }
            PeerCall::Raft(..) | PeerCall::Cluster(_) | PeerCall::Probe(_) => {
                limits::RAFT_PATIENCE_MS
            }
            PeerCall::Controller(..) => limits::CONTROLLER_PATIENCE_MS,
            PeerCall::Forwarded(_) => limits::FORWARDED_PATIENCE_MS,
            PeerCall::Called(_, TransactionRequest::WriteMarkers(_)) => limits::MARKERS_TIMEOUT_MS,
            PeerCall::Called(..) | PeerCall::Bounds(_) | PeerCall::EndOffsets(_) => {
                limits::CONTROLLER_PATIENCE_MS
            }
            PeerCall::Replicate(..) => {
                limits::FORWARDED_PATIENCE_MS + i64::from(self.fetches.wait_max_ms)
            }
        }
    }
}

type Key = (Endpoint, Lane);

/// Connections to the other nodes.
#[derive(Clone)]
pub(crate) struct Peers {
    cluster_id: Arc<str>,
    client_id: Arc<str>,
    fetches: FetchSettings,
    /// By leader.
    sessions: BTreeMap<NodeId, ReplicaSession>,
    channels: BTreeMap<Key, Channel<Said>>,
    by_conn: BTreeMap<Conn, Key>,
    names: Connections,
    ended: Vec<Ended<Said>>,
    rng: Rng,
    /// Spoken to since the last settle.
    stirred: bool,
}

impl Peers {
    /// Nobody is known yet.
    pub fn new(
        cluster_id: Arc<str>,
        client_id: Arc<str>,
        fetches: FetchSettings,
        rng: Rng,
    ) -> Peers {
        Peers {
            cluster_id,
            client_id,
            fetches,
            sessions: BTreeMap::new(),
            channels: BTreeMap::new(),
            by_conn: BTreeMap::new(),
            names: Connections::default(),
            ended: Vec::new(),
            rng,
            stirred: false,
        }
    }

    /// This node belongs to this cluster, and says so from now on.
    pub fn belong(&mut self, cluster_id: Arc<str>) {
        self.cluster_id = cluster_id;
    }

    /// Asks the node that listens there; it is sent when the turn ends.
    pub fn ask(&mut self, now: Now, to: &Endpoint, what: PeerCall) {
        let lane = Lane::of(&what);
        let settings = || Settings {
            to: to.clone(),
            client_id: Arc::clone(&self.client_id),
            software_version: env!("CARGO_PKG_VERSION").into(),
            pipelined: lane.is_pipelined(),
        };
        let label = self.channels.len() as u64;
        let channel = self
            .channels
            .entry((to.clone(), lane))
            .or_insert_with(|| Channel::new(settings(), self.rng.child(label)));
        let said = Said {
            what,
            cluster_id: Arc::clone(&self.cluster_id),
            fetches: self.fetches,
        };
        channel.call(now, said, &mut self.ended);
        self.stirred = true;
    }

    /// The fetch for a round of the shard's, in the session with its leader. No round may be left out: each says only what has changed.
    pub fn fetch_for(&mut self, round: FetchRound) -> ReplicaFetch {
        self.sessions.entry(round.leader).or_default().next(round)
    }

    /// A connection is there.
    pub fn on_opened(&mut self, now: Now, conn: Conn) {
        if let Some(channel) = self.channel(conn) {
            channel.on_opened(now, conn);
        }
    }

    /// Bytes have come.
    pub fn on_received(&mut self, now: Now, conn: Conn, bytes: Bytes, fx: &mut Effects<Broker>) {
        self.stirred = true;
        let Some(key) = self.by_conn.get(&conn) else {
            return;
        };
        if let Some(channel) = self.channels.get_mut(key) {
            channel.on_received(now, conn, bytes, fx, &mut self.ended);
        }
    }

    /// A connection is no more.
    pub fn on_closed(&mut self, now: Now, conn: Conn, why: Why) {
        self.stirred = true;
        let Some(key) = self.by_conn.remove(&conn) else {
            return;
        };
        if let Some(channel) = self.channels.get_mut(&key) {
            channel.on_closed(now, conn, why, &mut self.ended);
        }
    }

    fn channel(&mut self, conn: Conn) -> Option<&mut Channel<Said>> {
        self.stirred = true;
        self.channels.get_mut(self.by_conn.get(&conn)?)
    }

    /// The next call that has ended.
    pub fn answered(&mut self) -> Option<PeerAnswered> {
        let Ended { call, result } = self.ended.pop()?;
        let unreachable = matches!(
            result,
            Err(Failure::Refused | Failure::Lost | Failure::Late)
        );
        Some(match (call.what, result) {
            (PeerCall::Raft(number, PeerRequest::Fetch { .. }), Err(Failure::Refused)) => {
                PeerAnswered::LeaderGone(number)
            }
            (PeerCall::Raft(number, request), result) => {
                let key = raft::key(&request);
                let read = result.ok();
                let read =
                    read.and_then(|(version, body)| raft::read_response(key, version, &body));
                PeerAnswered::Raft(number, read.ok_or(Unreachable))
            }
            (PeerCall::Controller(ticket, request), result) => {
                let read = result.ok();
                let read = read.and_then(|(version, body)| {
                    controller::read_response(&request, version, &body)
                });
                PeerAnswered::Controller(ticket, read.filter(|_| !unreachable))
            }
            (PeerCall::Forwarded(call), result) => {
                PeerAnswered::Forwarded(call, result.ok().map(|(_, body)| body))
            }
            (PeerCall::Called(id, _), result) => PeerAnswered::Called(id, result.ok()),
            (PeerCall::Replicate(fetch, _), result) => {
                let session = self.sessions.entry(fetch.leader).or_default();
                let read = result.ok();
                let read = read.and_then(|(version, body)| {
                    replicas::read_response(&fetch, session, version, &body)
                });
                PeerAnswered::Replicated(fetch.leader, fetch.number, read)
            }
            (PeerCall::Cluster(at), result) => {
                let read = result.ok();
                let read = read.and_then(|(version, body)| clusters::read_response(version, &body));
                PeerAnswered::Cluster(at, read)
            }
            (PeerCall::EndOffsets(request), result) => {
                let offsets = result
                    .ok()
                    .and_then(|(version, body)| request.decode(version, &body));
                PeerAnswered::EndOffsets(request.leader, offsets.unwrap_or_default())
            }
            (PeerCall::Bounds(bounds), result) => {
                let (leader, number) = (bounds.leader, bounds.number);
                let read = bounds.read_response(result.ok());
                PeerAnswered::Bounds(read.map(Box::new).map_err(|all| (leader, number, all)))
            }
            (PeerCall::Probe(node), Err(Failure::Refused)) => PeerAnswered::Gone(node),
            // A process that is just ending takes connections and drops them.
            (PeerCall::Probe(node), Err(Failure::Lost)) => PeerAnswered::Unclear(Some(node)),
            (PeerCall::Probe(_), _) => PeerAnswered::Unclear(None),
        })
    }

    /// Ends a turn: connects, sends, and gives up what is late.
    pub fn settle(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if !self.stirred && self.deadline().is_none_or(|due| due > now.mono) {
            return;
        }
        self.stirred = false;
        for (key, channel) in &mut self.channels {
            let before = channel.conn();
            channel.work(now, &mut self.names, fx, &mut self.ended);
            if let Some(conn) = channel.conn().filter(|conn| Some(*conn) != before) {
                self.by_conn.insert(conn, key.clone());
            }
        }
    }

    /// Why the node there did not answer when it was asked last; `None`: it did, or was not asked.
    pub fn trouble(&self, at: &Endpoint) -> Option<Failure> {
        let channels = Lane::TO_CONTROLLER.map(|lane| self.channels.get(&(at.clone(), lane)));
        let outcomes = channels.into_iter().flatten().filter_map(Channel::outcome);
        let (_, latest) = outcomes.max_by_key(|(at, result)| (*at, result.is_ok()))?;
        latest.err()
    }

    /// When `settle` is due next.
    pub fn deadline(&self) -> Option<Time> {
        if !self.ended.is_empty() {
            return Some(Time::ZERO);
        }
        self.channels.values().filter_map(Channel::deadline).min()
    }
}
