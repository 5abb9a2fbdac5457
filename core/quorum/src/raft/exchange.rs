//! Dispatches the requests of other nodes, and their responses to this node's requests.

use ottla_machine::{Emit, NodeId, Now, Ticket, sometimes};
use ottla_protocol::ErrorCode;

use crate::open::Stage;
use crate::raft::election::Candidacy;
use crate::raft::others::{Asked, Piece, Purpose};
use crate::raft::role::{Role, Wanted};
use crate::{
    Peer, PeerRequest, PeerResponse, Quorum, QuorumEvent, ReplicaKey, ResponseBody, Unreachable,
    VoterEndpoint,
};

impl Quorum {
    /// Handles another node's request. [`QuorumEvent::SendResponse`] follows, unless the quorum
    /// closes or goes offline first.
    pub fn on_request(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: PeerRequest,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if !self.is_member() || self.others.keep_at.is_some() {
            // A single-node quorum serves no requests. Neither does a node that is opening its log
            // or cannot persist a vote.
            if !matches!(self.stage, Stage::Closed | Stage::Offline) {
                let refusal = PeerResponse::refusal(self.while_opening(&request));
                out.push(QuorumEvent::SendResponse(ticket, refusal));
            }
            return;
        }
        match request {
            PeerRequest::Vote {
                voter,
                candidate,
                epoch,
                last_epoch,
                end_offset,
                pre_vote,
            } => {
                let asked = Candidacy {
                    voter,
                    candidate,
                    epoch,
                    last_epoch,
                    end_offset,
                    pre_vote,
                };
                self.on_candidacy(now, ticket, asked, fx, out);
            }
            PeerRequest::BeginQuorumEpoch {
                voter,
                leader,
                epoch,
                endpoints,
            } => {
                let error = self.on_leader_said(now, leader, epoch, &endpoints, fx, out);
                let meant = error != ErrorCode::None || self.is_meant(voter);
                let error = if meant {
                    error
                } else {
                    ErrorCode::InvalidVoterKey
                };
                self.answer(ticket, error, ResponseBody::Empty, fx, out);
            }
            PeerRequest::EndQuorumEpoch {
                leader,
                epoch,
                preferred_candidates,
                endpoints,
            } => {
                let error = self.on_leader_said(now, leader, epoch, &endpoints, fx, out);
                if error == ErrorCode::None {
                    self.on_resignation(now, leader, &preferred_candidates);
                }
                self.answer(ticket, error, ResponseBody::Empty, fx, out);
            }
            leaders => self.on_request_to_leader(now, ticket, leaders, fx, out),
        }
        self.act(now, fx, out);
        self.check();
    }

    /// Handles the requests that only a leader can serve.
    fn on_request_to_leader(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: PeerRequest,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        match request {
            PeerRequest::Fetch {
                replica,
                epoch,
                offset,
                last_fetched_epoch,
                high_watermark,
                max_wait_ms,
                max_bytes,
            } => {
                let wanted = Wanted {
                    replica,
                    offset,
                    last_epoch: last_fetched_epoch,
                    high_watermark,
                    max_bytes,
                };
                self.on_fetch(now, (ticket, epoch, max_wait_ms), wanted, fx, out);
            }
            PeerRequest::FetchSnapshot {
                replica,
                epoch,
                snapshot,
                position,
                max_bytes,
            } => {
                let piece = Piece {
                    id: snapshot,
                    position,
                    max_bytes,
                };
                self.on_fetch_snapshot(now, (ticket, epoch, replica), piece, fx, out);
            }
            change => self.on_voter_change(now, ticket, change, fx, out),
        }
    }

    /// Handles the response to the [`QuorumEvent::SendRequest`] with this number. Unknown numbers
    /// are ignored.
    pub fn on_response(
        &mut self,
        now: Now,
        number: u64,
        response: Result<PeerResponse, Unreachable>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(asked) = self.others.asked.remove(&number) else {
            return;
        };
        if self.is_over() {
            return;
        }
        match response {
            Ok(response) if response.error != ErrorCode::BrokerNotAvailable => {
                self.on_peer_answer(now, &asked, response, fx, out);
            }
            _ => self.on_no_answer(now, &asked, fx, out),
        }
        self.act(now, fx, out);
        self.check();
    }

    fn on_no_answer(
        &mut self,
        now: Now,
        asked: &Asked,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if asked.epoch != self.state.epoch {
            return;
        }
        match (asked.purpose, asked.to.id) {
            (Purpose::PreVote | Purpose::Vote, Some(from)) => self.on_vote(now, from, None),
            (Purpose::Fetch(_) | Purpose::FetchSnapshot(..) | Purpose::Compare(_), _) => {
                self.on_fetch_failed(now);
            }
            (Purpose::Survey, Some(from)) => self.on_surveyed(from, None),
            (Purpose::Reach, id) => self.on_reached(now, id, None, fx, out),
            _ => {}
        }
    }

    fn on_peer_answer(
        &mut self,
        now: Now,
        asked: &Asked,
        response: PeerResponse,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let leader = response.leader;
        let leader = leader.and_then(|id| self.named_leader(id, response.leader_endpoint.clone()));
        if asked.purpose == Purpose::Discover {
            return self.on_discovered(now, asked, (response.epoch, leader), fx, out);
        }
        self.hear(now, response.epoch, leader, fx, out);
        if asked.epoch != self.state.epoch || !self.is_member() {
            sometimes!(fx, "a quorum response arrived after its epoch");
            return;
        }
        let from_leader = match &self.others.role {
            Role::Follower(following) => following.leader.id == asked.to.id,
            _ => false,
        };
        match (asked.purpose, &response.body, asked.to.id) {
            (Purpose::PreVote, ResponseBody::Vote { granted }, Some(from)) => {
                if matches!(self.others.role, Role::Prospective(_)) {
                    self.on_vote(now, from, Some(*granted));
                }
            }
            (Purpose::Vote, ResponseBody::Vote { granted }, Some(from)) => {
                if matches!(self.others.role, Role::Candidate(_)) {
                    self.on_vote(now, from, Some(*granted));
                }
            }
            (Purpose::PreVote | Purpose::Vote, _, Some(from)) => self.on_vote(now, from, None),
            (Purpose::Reach, _, id) => self.on_reached(now, id, Some(&response), fx, out),
            (Purpose::Fetch(offset), ..) if from_leader => {
                self.on_fetched(now, offset, response, fx, out);
            }
            (Purpose::Compare(anchor), ..) if from_leader => {
                self.on_compared(now, anchor, response, out);
            }
            (Purpose::Survey, _, Some(from)) => self.on_surveyed(from, Some(&response)),
            (Purpose::Change, ..) if from_leader => self.on_changed(response.error),
            (Purpose::FetchSnapshot(id, position), ..) if from_leader => {
                self.on_snapshot_piece(now, (id, position), response, fx, out);
            }
            _ => {}
        }
    }

    /// The error for a request that cannot be served yet. The sender of a voter change must look
    /// for the leader, which a node is not while it opens its log.
    fn while_opening(&self, request: &PeerRequest) -> ErrorCode {
        match request {
            PeerRequest::AddVoter { .. } | PeerRequest::RemoveVoter { .. } if self.others.any => {
                ErrorCode::NotLeaderOrFollower
            }
            _ => ErrorCode::BrokerNotAvailable,
        }
    }

    /// Handles the leader and epoch in a BeginQuorumEpoch or EndQuorumEpoch request.
    fn on_leader_said(
        &mut self,
        now: Now,
        leader: NodeId,
        epoch: ottla_machine::LeaderEpoch,
        endpoints: &[VoterEndpoint],
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) -> ErrorCode {
        if epoch < self.state.epoch {
            return ErrorCode::FencedLeaderEpoch;
        }
        let endpoint = self.endpoint_of(endpoints);
        // A leader that is no longer a voter is known only to its followers, and Kafka sends
        // EndQuorumEpoch without its address.
        let followed = match &self.others.role {
            Role::Follower(following) => Some(&following.leader),
            _ => None,
        };
        let followed = followed.filter(|peer| peer.id == Some(leader)).cloned();
        let named: Option<Peer> = self.named_leader(leader, endpoint).or(followed);
        if leader.0 >= 0 && self.hear(now, epoch, named, fx, out) {
            ErrorCode::None
        } else {
            ErrorCode::InvalidRequest
        }
    }

    /// Schedules an election after the leader has resigned. The first preferred candidate starts
    /// immediately, and each further one a little later.
    fn on_resignation(&mut self, now: Now, leader: NodeId, preferred: &[ReplicaKey]) {
        let me = self.me();
        let place = preferred.iter().position(|key| key.id == me.id);
        let most = self.others.settings.election_backoff_max_ms.max(0);
        let pause = match place {
            Some(0) => 0,
            Some(place) => {
                let shift = (preferred.len() - place).min(62) as u32;
                most >> shift
            }
            None => most,
        };
        if let Role::Follower(following) = &mut self.others.role
            && following.leader.id == Some(leader)
        {
            following.until = now.mono.after_ms(pause);
            following.has_fetched = false;
        }
    }
}
