//! Whether this node is in contact with a working metadata quorum, for `/readyz` and metrics.
//!
//! A node has contact while it is the active controller or its metadata fetches succeed. Both imply
//! a live majority, because a leader without one resigns. Knowing a leader is not enough: a voter
//! whose pre-vote fails goes back to following the leader that it cannot reach.

use ottla_machine::Time;
use ottla_protocol::ErrorCode;
use ottla_quorum::{PeerResponse, QuorumSettings, ResponseBody};

#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumContact {
    /// How long contact outlasts the last successful fetch, in milliseconds.
    follower_grace_ms: i64,
    /// How long it outlasts this node's own leadership.
    leader_grace_ms: i64,
    /// When contact counts as lost. `None` while there is none.
    expires: Option<Time>,
    leads: bool,
}

impl QuorumContact {
    /// The grace period covers an election, so that a controller failover does not show: one fetch
    /// timeout to notice the failure, two rounds of voting of up to two election timeouts each, and
    /// another fetch timeout to find the new leader.
    pub fn new(settings: &QuorumSettings) -> QuorumContact {
        let (fetch_ms, voting_ms) = (settings.fetch_timeout_ms, 4 * settings.election_timeout_ms);
        QuorumContact {
            follower_grace_ms: 2 * fetch_ms + voting_ms,
            // A leader has already waited 1.5 fetch timeouts for its majority when it resigns.
            leader_grace_ms: fetch_ms / 2 + voting_ms,
            expires: None,
            leads: false,
        }
    }

    /// Takes note of a response to one of the quorum's requests. Only a leader serves fetches.
    pub fn on_response(&mut self, now: Time, response: &PeerResponse) {
        let is_fetch = matches!(
            response.body,
            ResponseBody::Fetch { .. } | ResponseBody::FetchSnapshot { .. }
        );
        if is_fetch && response.error == ErrorCode::None {
            self.expires = Some(now.after_ms(self.follower_grace_ms));
        }
    }

    /// Ends a turn. `leads` is whether this node is the active controller.
    pub fn settle(&mut self, now: Time, leads: bool) {
        if leads || self.leads {
            self.expires = self.expires.max(Some(now.after_ms(self.leader_grace_ms)));
        }
        self.leads = leads;
        self.expires = self.expires.filter(|at| *at > now);
    }

    /// When `settle` is due. A leader needs no timer, so an idle single node stays asleep.
    pub fn deadline(&self) -> Option<Time> {
        self.expires.filter(|_| !self.leads)
    }

    pub fn is_connected(&self) -> bool {
        self.leads || self.expires.is_some()
    }
}
