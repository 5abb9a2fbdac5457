//! The state machine of a classic consumer group member, modeled on Kafka's clients.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | Out | the script joins | Joining |
//! | Joining | MEMBER_ID_REQUIRED | Joining, with the id |
//! | Joining | JoinGroup succeeds | Syncing, after the script's delay |
//! | Syncing | SyncGroup succeeds | In |
//! | In | REBALANCE_IN_PROGRESS, or a new subscription | Joining |
//! | Joining, Syncing, In | ILLEGAL_GENERATION | Joining |
//! | Joining, Syncing, In | UNKNOWN_MEMBER_ID | Joining, without an id |
//! | Joining, Syncing, In | fencing or another fatal error | Out |
//! | any but Out | the script leaves | Leaving |
//! | Leaving | a response, or too many failures | Out |
//!
//! The member finds its coordinator first, and has one request in flight at a time. It heartbeats
//! while it delays SyncGroup, like a client with a heartbeat thread. Once finishing, it skips all
//! delays, and a leader rejoins once after the dead members have had time to expire.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::groups::{
    Assignment, GroupResponse, MemberDescription, NO_GENERATION, Owned, Subscription, Who,
};
use crate::script::{Assignor, MS, Nanos, Place};

pub(super) const NOT_COORDINATOR: i16 = 16;
pub(super) const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER_ID: i16 = 25;
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;

/// The maximum number of LeaveGroup attempts.
const LEAVE_ATTEMPTS: u32 = 3;

/// After this many of the longest timeouts, the coordinator has expired every dead member.
const RENEWAL: u64 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Out,
    Joining,
    Syncing,
    In,
    Leaving,
}

/// The member's next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    FindCoordinator,
    Join,
    Sync,
    /// OffsetFetch for its assigned partitions.
    Fetch,
    Heartbeat,
    Leave,
}

/// The configuration with which it joins.
#[derive(Clone, Debug)]
pub(crate) struct JoinConfig {
    pub group: Arc<str>,
    pub instance: Option<Arc<str>>,
    pub topics: Vec<Arc<str>>,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    pub assignors: Vec<Assignor>,
    pub dawdle: Nanos,
}

/// A client's group membership.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub state: State,
    pub config: Option<JoinConfig>,
    pub id: Arc<str>,
    pub generation: i32,
    /// The assignor that the coordinator has selected.
    pub assignor: Option<Assignor>,
    /// The group's members, if this one is the leader.
    pub led: Vec<MemberDescription>,
    pub owned: Vec<Owned>,
    /// Its positions in its assigned partitions.
    pub positions: BTreeMap<Place, i64>,
    /// The offsets that it has committed as a non-member, by group.
    pub standalone: BTreeMap<(u32, Place), i64>,
    /// Whether a request is in flight.
    pub busy: bool,
    /// The end of the backoff.
    pub not_before: Nanos,
    /// The earliest time for SyncGroup.
    sync_at: Nanos,
    /// The client is suspended until this time.
    pub frozen: Nanos,
    /// The number of consecutive failures.
    pub failures: u32,
    found: bool,
    fetched: bool,
    beat_at: Nanos,
    finishing: bool,
    /// When it started finishing. Only later heartbeats prove its membership.
    since: Nanos,
    proven: bool,
    /// Whether it has started the leader's final rebalance.
    renewed: bool,
}

impl Member {
    pub fn new() -> Member {
        Member {
            generation: NO_GENERATION,
            ..Member::default()
        }
    }

    /// Drops any previous membership, and joins.
    pub fn join(&mut self, now: Nanos, config: JoinConfig) {
        self.vanish();
        self.config = Some(config);
        self.state = State::Joining;
        self.not_before = now;
    }

    /// Changes the subscription.
    pub fn subscribe(&mut self, topics: Vec<Arc<str>>) {
        if let Some(config) = &mut self.config {
            config.topics = topics;
            if let State::Syncing | State::In = self.state {
                self.rejoin();
            }
        }
    }

    pub fn leave(&mut self) {
        match self.state {
            State::Out | State::Leaving => {}
            State::Joining if self.id.is_empty() => self.vanish(),
            _ => {
                self.state = State::Leaving;
                self.failures = 0;
            }
        }
    }

    /// Drops the membership without notifying the coordinator.
    pub fn vanish(&mut self) {
        *self = Member {
            busy: self.busy,
            frozen: self.frozen,
            standalone: std::mem::take(&mut self.standalone),
            finishing: self.finishing,
            since: self.since,
            ..Member::new()
        };
    }

    /// Cancels all delays, so that a live member gets into its group.
    pub fn finish(&mut self, now: Nanos) {
        self.finishing = true;
        self.frozen = self.frozen.min(now);
        self.not_before = self.not_before.min(now);
        self.sync_at = 0;
        self.since = now;
        self.proven = false;
        self.renewed = false;
    }

    /// Whether it is not a member, or a heartbeat has proven its membership since `finish`.
    pub fn is_idle(&self) -> bool {
        match self.state {
            State::Out => true,
            State::In => self.proven && (self.renewed || self.led.is_empty()),
            State::Joining | State::Syncing | State::Leaving => false,
        }
    }

    /// Whether it needs a connection.
    pub fn is_active(&self) -> bool {
        self.state != State::Out
    }

    pub fn who(&self) -> Option<Who> {
        let config = self.config.as_ref()?;
        Some(Who {
            group: Arc::clone(&config.group),
            generation: self.generation,
            member: Arc::clone(&self.id),
            instance: config.instance.clone(),
        })
    }

    /// The time of its next request.
    pub fn wake_at(&self) -> Option<Nanos> {
        if self.busy || self.state == State::Out {
            return None;
        }
        let at = match self.state {
            State::In if self.found && self.fetched => self.beat_at,
            State::Syncing if self.found => self.sync_at.min(self.beat_at),
            _ => 0,
        };
        Some(at.max(self.not_before).max(self.frozen))
    }

    /// The request that is due now, if any.
    pub fn next(&self, now: Nanos) -> Option<Step> {
        if self.wake_at().is_none_or(|at| at > now) {
            return None;
        }
        Some(match self.state {
            State::Out => return None,
            _ if !self.found => Step::FindCoordinator,
            State::Joining => Step::Join,
            State::Syncing if self.sync_at <= now => Step::Sync,
            State::Syncing => Step::Heartbeat,
            State::In if !self.fetched => Step::Fetch,
            State::In => Step::Heartbeat,
            State::Leaving => Step::Leave,
        })
    }

    pub fn subscription(&self, assignor: Assignor) -> Subscription {
        let topics = self.config.as_ref().map(|config| config.topics.clone());
        let keeps = assignor == Assignor::Cooperative;
        Subscription {
            topics: topics.unwrap_or_default(),
            owned: if keeps {
                self.owned.clone()
            } else {
                Vec::new()
            },
        }
    }

    /// The topics that the group subscribes to, if this member is the leader.
    pub fn led_topics(&self) -> BTreeSet<Arc<str>> {
        let members = self.led.iter();
        let subscriptions = members.filter_map(|it| Subscription::read(&it.bytes).ok());
        subscriptions.flat_map(|it| it.topics).collect()
    }

    /// Computes each member's assignment, with `mark` as its user data.
    pub fn assign(
        &self,
        partitions: &BTreeMap<Arc<str>, i32>,
        mark: &bytes::Bytes,
    ) -> Vec<(Arc<str>, bytes::Bytes)> {
        let read = |it: &MemberDescription| Subscription::read(&it.bytes).unwrap_or_default();
        let subscriptions: Vec<Subscription> = self.led.iter().map(read).collect();
        let assignor = self.assignor.unwrap_or(Assignor::Range);
        let assigned = assignor.assign(&subscriptions, partitions);
        let assigned = self.led.iter().zip(assigned).map(|(member, owned)| {
            let mark = mark.clone();
            let bytes = Assignment { owned, mark }.bytes();
            (Arc::clone(&member.member), bytes)
        });
        assigned.collect()
    }

    fn rejoin(&mut self) {
        self.state = State::Joining;
        self.led.clear();
        self.proven = false;
        if self.assignor != Some(Assignor::Cooperative) {
            self.owned.clear();
        }
    }

    fn rejoin_as_new(&mut self) {
        self.id = Arc::from("");
        self.generation = NO_GENERATION;
        self.owned.clear();
        self.rejoin();
    }

    /// Whether `who` is the member's current identity.
    pub fn is(&self, who: &Who) -> bool {
        self.state != State::Out && self.who().as_ref() == Some(who)
    }

    /// Handles an error in any response. Returns whether to retry after a backoff.
    pub fn on_error(&mut self, error: i16) -> bool {
        let has_moved = matches!(error, COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR);
        self.found &= !has_moved;
        match error {
            _ if has_moved || super::is_retriable(error) => return true,
            _ if self.state == State::Leaving => self.vanish(),
            REBALANCE_IN_PROGRESS | ILLEGAL_GENERATION => self.rejoin(),
            UNKNOWN_MEMBER_ID => self.rejoin_as_new(),
            _ => self.vanish(),
        }
        false
    }

    pub fn on_found(&mut self) {
        self.found = true;
        self.failures = 0;
    }

    /// Handles a JoinGroup response with no error or MEMBER_ID_REQUIRED.
    pub fn on_joined(&mut self, now: Nanos, response: &GroupResponse) {
        let GroupResponse::Join {
            error,
            generation,
            protocol,
            leader,
            member,
            skip_assignment,
            members,
        } = response
        else {
            unreachable!("not a JoinGroup response");
        };
        self.failures = 0;
        self.id = Arc::clone(member);
        if *error == MEMBER_ID_REQUIRED {
            return;
        }
        self.generation = *generation;
        self.assignor = protocol.as_deref().and_then(Assignor::named);
        let leads = leader == member && !skip_assignment;
        self.led = if leads { members.to_vec() } else { Vec::new() };
        self.state = State::Syncing;
        let dawdle = self.config.as_ref().map_or(0, |config| config.dawdle);
        self.sync_at = if self.finishing { 0 } else { now + dawdle };
        self.beat(now);
    }

    pub fn on_synced(&mut self, now: Nanos, assignment: Assignment) {
        self.failures = 0;
        let kept = |owned: &Owned| assignment.owned.contains(owned);
        let revokes = self.assignor == Some(Assignor::Cooperative) && !self.owned.iter().all(kept);
        self.owned = assignment.owned;
        self.state = State::In;
        self.fetched = self.owned.is_empty();
        self.beat(now);
        if revokes {
            // Other members are waiting for the partitions that it has revoked.
            self.rejoin();
        }
    }

    /// Sets the positions to the committed offsets.
    pub fn on_fetched(&mut self, committed: impl Iterator<Item = (Place, i64)>) {
        self.failures = 0;
        self.fetched = true;
        self.positions.clear();
        self.positions.extend(committed);
    }

    /// Handles the success of a heartbeat that was sent at `sent_at`.
    pub fn on_heartbeat(&mut self, sent_at: Nanos, now: Nanos) {
        self.failures = 0;
        self.proven |= self.finishing && sent_at >= self.since && self.state == State::In;
        self.beat(now);
        let due = self.finishing && now >= self.since + RENEWAL * self.longest();
        if due && self.state == State::In && !self.led.is_empty() && !self.renewed {
            self.renewed = true;
            self.rejoin();
        }
    }

    fn beat(&mut self, now: Nanos) {
        self.beat_at = now + self.session() / 3;
    }

    fn session(&self) -> Nanos {
        let session = self.config.as_ref().map_or(0, |config| config.session_ms);
        u64::from(session.unsigned_abs()) * MS
    }

    /// The longest that the coordinator waits for a member with this configuration.
    fn longest(&self) -> Nanos {
        let rebalance = self.config.as_ref().map_or(0, |config| config.rebalance_ms);
        let rebalance = u64::from(rebalance.unsigned_abs()) * MS;
        rebalance.max(2 * self.session())
    }

    /// Backs off until `not_before`.
    pub fn failed(&mut self, not_before: Nanos) {
        self.failures += 1;
        self.not_before = self.not_before.max(not_before);
        if self.state == State::Leaving && self.failures >= LEAVE_ATTEMPTS {
            self.vanish();
        }
    }
}

/// Whether a JoinGroup response with this error carries a member id.
pub(crate) fn takes_id(error: i16) -> bool {
    error == 0 || error == MEMBER_ID_REQUIRED
}
