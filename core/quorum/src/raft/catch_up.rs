//! A controller with an empty disk may have acknowledged records and cast votes that it no longer
//! knows of. It neither votes nor stands until it has caught up (`catchingUp` in `quorum-state`).
//!
//! A voter first surveys the other voters, and does not fetch meanwhile:
//!
//! | the survey finds | the voter |
//! |---|---|
//! | all other voters have empty logs too | may vote: the cluster is new |
//! | enough intact voters to overlap every majority | has learned the current epoch; it follows the leader, and may vote once it reaches the leader's high watermark |
//! | anything else | keeps surveying |
//!
//! The survey uses Kafka's own requests. A pre-vote for an empty log is granted only by a voter
//! whose log is empty, and the response to an anonymous fetch carries the voter's epoch.
//!
//! A log has records only after a majority of the voters has durably left this state. So a crash
//! while a cluster is founded never leaves it without a majority that can vote.

use ottla_machine::{Emit, LeaderEpoch, Level, NodeId, Now, Offset};
use ottla_protocol::ErrorCode;

use crate::raft::election::VoteParams;
use crate::raft::role::RaftRole;
use crate::raft::state::{RequestPurpose, VoterSurvey};
use crate::{PeerRequest, PeerResponse, Quorum, QuorumEvent, ReplicaKey, ResponseBody};

impl Quorum {
    /// Whether this controller abstains from elections because its disk was empty.
    pub fn is_catching_up(&self) -> bool {
        self.state.catching_up
    }

    /// Decides whether the log that was just opened can be trusted.
    pub(crate) fn start_catching_up(&mut self, now: Now) {
        // A log that has lost records may list too few voters.
        let is_small = self.current_voters().len() <= 2;
        let knows_voters = self.is_voter() && !(is_small && self.has_lost_metadata());
        // With two voters, the other one has every committed record and rejects a shorter log.
        let is_harmless = knows_voters && is_small;
        let is_new = self.raft.preformatted && self.tail().1 == Offset(0);
        let is_suspect = self.state.catching_up || is_new;
        self.state.catching_up = is_suspect && self.raft.settings.controller && !is_harmless;
        if self.state.catching_up && knows_voters {
            self.raft.survey = Some(VoterSurvey {
                next_round: now.mono,
                ..VoterSurvey::default()
            });
        }
    }

    /// Continues the survey, and notices when this node has caught up.
    pub(crate) fn poll_catch_up(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(survey) = &self.raft.survey else {
            return self.check_caught_up(fx);
        };
        // This node belongs to the majorities in question, but has lost what it acknowledged.
        let witnesses_needed = self.current_voters().len() - self.majority() + 1;
        if self.is_new_cluster(survey) {
            self.raft.survey = None;
            self.state.catching_up = false;
            if matches!(self.raft.role, RaftRole::Unattached { .. }) {
                self.start_unattached(now);
            }
        } else if survey.witnesses.len() >= witnesses_needed {
            self.raft.survey = None;
        } else if survey.next_round <= now.mono {
            self.survey_voters(now, out);
        }
    }

    /// Whether this node follows a leader, and has everything that the leader has committed.
    pub(crate) fn has_leaders_high_watermark(&self) -> bool {
        let leaders = self.raft.leader_high_watermark;
        let follows = matches!(self.raft.role, RaftRole::Follower(_));
        follows && Offset(0) < leaders && leaders <= self.high_watermark
    }

    fn check_caught_up(&mut self, fx: &mut impl Emit) {
        if !self.has_leaders_high_watermark() {
            return;
        }
        let leaders = self.raft.leader_high_watermark;
        self.raft.was_current = true;
        if std::mem::take(&mut self.state.catching_up) {
            let text =
                format!("this controller has caught up with the metadata log at offset {leaders}");
            fx.note(Level::Info, text);
        }
    }

    /// An operator who runs `kafka-storage.sh format` declares a new cluster. As in Kafka, a
    /// majority is enough then, unless a reachable voter contradicts.
    fn is_new_cluster(&self, survey: &VoterSurvey) -> bool {
        let others = self.current_voters().len() - 1;
        let uncontradicted = survey.tried.len() == others && !survey.found_history;
        let declared = self.raft.preformatted && uncontradicted;
        survey.empty.len() == others || declared && survey.empty.len() + 1 >= self.majority()
    }

    fn survey_voters(&mut self, now: Now, out: &mut Vec<QuorumEvent>) {
        let pause = self.raft.settings.retry_backoff_ms.max(1);
        let (last_epoch, end_offset) = self.tail();
        let had_records = end_offset > Offset(0) || self.has_lost_metadata();
        let has_history = had_records || self.state.leader.is_some();
        if let Some(survey) = &mut self.raft.survey {
            survey.next_round = now.mono.after_ms(pause);
            survey.found_history |= has_history;
        }
        for (voter, peer) in self.other_voters() {
            if self.is_in_flight(voter.id, RequestPurpose::Survey) {
                continue;
            }
            let survey = self.raft.survey.as_ref();
            let is_old = survey.is_some_and(|it| it.without_pre_vote.contains(&voter.id));
            let request = if has_history || is_old {
                self.anonymous_fetch(last_epoch, end_offset)
            } else {
                PeerRequest::Vote {
                    voter,
                    candidate: self.me(),
                    epoch: self.state.epoch,
                    last_epoch,
                    end_offset,
                    pre_vote: true,
                }
            };
            self.send_request(peer, RequestPurpose::Survey, request, out);
        }
    }

    /// A fetch of one batch that acknowledges nothing and does not wait.
    pub(crate) fn anonymous_fetch(&self, last_epoch: LeaderEpoch, offset: Offset) -> PeerRequest {
        PeerRequest::Fetch {
            replica: ReplicaKey::ANONYMOUS,
            epoch: self.state.epoch,
            offset,
            last_fetched_epoch: last_epoch,
            high_watermark: None,
            max_wait_ms: 0,
            max_bytes: 1,
        }
    }

    /// Records a voter's response, or that there was none.
    pub(crate) fn on_surveyed(&mut self, from: NodeId, response: Option<&PeerResponse>) {
        let Some(survey) = &mut self.raft.survey else {
            return;
        };
        survey.tried.insert(from);
        let Some(response) = response else { return };
        match (response.error, &response.body) {
            (ErrorCode::UnsupportedVersion, _) => {
                survey.without_pre_vote.insert(from);
            }
            (ErrorCode::None, ResponseBody::Vote { granted: true }) => {
                survey.empty.insert(from);
            }
            (ErrorCode::None, ResponseBody::Vote { granted: false }) => survey.found_history = true,
            (
                ErrorCode::None | ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownLeaderEpoch,
                _,
            ) => {
                survey.witnesses.insert(from);
            }
            _ => {}
        }
    }

    /// The response to a vote request while this node is catching up.
    pub(crate) fn abstain(&self, vote: &VoteParams) -> (ErrorCode, ResponseBody) {
        let is_empty = self.tail().1 == Offset(0) && !self.has_lost_metadata();
        let both_empty = is_empty && vote.end_offset == Offset(0);
        if both_empty && !vote.pre_vote {
            // The candidate finished its survey first. It retries, and this node's ends soon.
            return (ErrorCode::BrokerNotAvailable, ResponseBody::Empty);
        }
        (
            ErrorCode::None,
            ResponseBody::Vote {
                granted: both_empty,
            },
        )
    }
}
