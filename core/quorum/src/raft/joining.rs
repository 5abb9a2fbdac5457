//! An observing controller becomes a voter once it has caught up
//! (`controller.quorum.auto.join.enable`, KIP-1186). It first replaces the voter for an earlier
//! disk of the same node. A voter whose address differs from its record requests an update.
//!
//! In a static quorum, each voter sends its identity to every new leader, which needs it to write
//! the voters to the log (`upgrading`).

use ottla_machine::{Emit, Now, plant, sometimes};
use ottla_protocol::ErrorCode;

use crate::raft::changing::key_of;
use crate::raft::others::Purpose;
use crate::raft::role::Role;
use crate::{KRAFT_VERSION, PeerRequest, Quorum, QuorumEvent, limits};

impl Quorum {
    /// Requests a voter change from the leader if this node's entry is missing or outdated.
    pub(crate) fn go_on_joining(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Role::Follower(following) = &self.others.role else {
            return;
        };
        let leader = following.leader.clone();
        let waits = following.join_at.is_some_and(|at| at > now.mono);
        let known = self.others.leader_high_watermark;
        let has_all = known == self.high_watermark && self.log().flushed() >= known;
        if waits || !following.has_fetched {
            return;
        }
        // A leader without a majority resigns within 1.5 fetch timeouts. One that outlasts this
        // grace period can commit the removal of the previous disk, even if it does not check.
        let grace = 2 * self.others.settings.fetch_timeout_ms;
        let may_replace = following.since.after_ms(grace) <= now.mono;
        plant!(fx, "voter-removed-without-live-majority" => let may_replace = true);
        let request = match self.voters.kraft_version < KRAFT_VERSION {
            true => (self.is_voter() && !following.is_told).then(|| self.introduction()),
            false => self.wish(may_replace).filter(|_| has_all),
        };
        let Some(request) = request else {
            return;
        };
        sometimes!(fx, "a controller requested a voter change for itself");
        let again = now.mono.after_ms(limits::VOTER_CHANGE_RETRY_MS);
        if let Role::Follower(following) = &mut self.others.role {
            following.join_at = Some(again);
        }
        if !leader
            .id
            .is_some_and(|id| self.is_asked(id, Purpose::Change))
        {
            self.ask(leader, Purpose::Change, request, fx, out);
        }
    }

    /// The UpdateRaftVoter request with this voter's directory id and endpoint.
    fn introduction(&self) -> PeerRequest {
        PeerRequest::UpdateVoter {
            voter: self.me(),
            epoch: self.state.epoch,
            endpoints: vec![self.identity.endpoint.clone()],
        }
    }

    /// Handles the leader's response to a voter change.
    pub(crate) fn on_changed(&mut self, error: ErrorCode) {
        // A leader of an older release does not support the request, so a retry is pointless.
        let heard = matches!(error, ErrorCode::None | ErrorCode::UnsupportedVersion);
        if let Role::Follower(following) = &mut self.others.role {
            following.is_told |= heard;
        }
    }

    fn wish(&self, may_replace: bool) -> Option<PeerRequest> {
        let me = self.me();
        let own = vec![self.identity.endpoint.clone()];
        let mut voters = self.voters.voters.iter();
        let known = voters.find(|voter| voter.id == me.id);
        let settings = &self.others.settings;
        let joins = settings.controller && settings.auto_join && !self.others.removed;
        match known {
            Some(voter) if key_of(voter) == me => {
                let moved = voter.endpoints != own;
                moved.then(|| self.introduction())
            }
            _ if !joins => None,
            Some(old) => may_replace.then(|| PeerRequest::RemoveVoter { voter: key_of(old) }),
            None => Some(PeerRequest::AddVoter {
                voter: me,
                endpoints: own,
                when_committed: false,
            }),
        }
    }
}
