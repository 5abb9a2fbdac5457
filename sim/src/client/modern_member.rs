//! The state machine of a consumer or streams group member, modeled on Kafka's Java clients.
//!
//! | Event | Reaction |
//! |---|---|
//! | an assignment that only adds | it holds the assignment, and reports that at once |
//! | an assignment that takes away | it keeps what it holds for the script's revocation time |
//! | a lost request or a retriable error | its next heartbeat has all fields |
//! | FENCED_MEMBER_EPOCH, UNKNOWN_MEMBER_ID | it drops everything, and joins with the same id |
//! | a shutdown status, or the script leaves | it drops everything, and leaves |
//! | any other error | it stops; the oracle decides whether the error was justified |
//!
//! Once finishing, it revokes without delay, but never completes a revocation that lasts forever.

use ottla_protocol::ErrorCode;

use crate::history::consumer_and_streams::{
    Heartbeat, Held, LiveMember, ModernResponse, Protocol, SHUTDOWN,
};
use crate::history::groups::Who;
use crate::script::{FOREVER, MS, Nanos, Subscribed};

/// The maximum number of attempts to leave.
const LEAVE_ATTEMPTS: u32 = 3;

/// One membership, from the script's join until the member stops.
#[derive(Clone, Debug)]
pub(crate) struct ModernMember {
    /// Its identity, subscription and what it holds.
    pub live: LiveMember,
    rebalance_ms: i32,
    revocation: Nanos,
    /// The assignment that it will hold once it has revoked the rest, and when that is.
    revoking: Option<(Nanos, Held)>,
    /// The subscription and the units that the coordinator knows, unless a request has failed.
    reported: Option<(Subscribed, Held)>,
    /// The epoch with which it leaves, once it does.
    leaving: Option<i32>,
    /// The epoch with which it would leave.
    leave_epoch: i32,
    /// Whether it asks the other members to shut down.
    pub shutdown: bool,
    /// Whether it knows its coordinator.
    pub found: bool,
    /// The number of consecutive failures.
    pub failures: u32,
    /// Whether a request is in flight.
    pub busy: bool,
    beat_at: Nanos,
}

impl ModernMember {
    pub fn new(
        who: Who,
        subscribed: Subscribed,
        (rebalance_ms, revocation): (i32, Nanos),
        leave_epoch: i32,
    ) -> ModernMember {
        ModernMember {
            live: LiveMember {
                who,
                subscribed,
                held: Held::default(),
                classic: None,
                statuses: Vec::new(),
            },
            rebalance_ms,
            revocation,
            revoking: None,
            reported: None,
            leaving: None,
            leave_epoch,
            shutdown: false,
            found: false,
            failures: 0,
            busy: false,
            beat_at: 0,
        }
    }

    pub fn leave(&mut self) {
        self.drop_everything();
        self.leaving = Some(self.leave_epoch);
        (self.failures, self.beat_at) = (0, 0);
    }

    pub fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// Cancels all delays that would end by themselves.
    pub fn finish(&mut self) {
        self.revocation = 0;
        if let Some((until, _)) = self.revoking.as_mut().filter(|it| it.0 < FOREVER) {
            *until = 0;
        }
    }

    /// The time of its next request.
    pub fn wake_at(&self) -> Option<Nanos> {
        let revoked = self.revoking.as_ref().filter(|_| self.failures == 0);
        let revoked = revoked.map_or(Nanos::MAX, |(until, _)| *until);
        (!self.busy).then_some(self.beat_at.min(revoked))
    }

    /// Builds its next heartbeat.
    pub fn heartbeat(&mut self, now: Nanos) -> Heartbeat {
        let live = &mut self.live;
        if let Some((_, held)) = self.revoking.take_if(|(until, _)| *until <= now) {
            live.held = held;
        }
        let protocol = live.subscribed.protocol();
        let known = (live.subscribed.clone(), live.held.clone());
        let (subscribed, held) = self.reported.replace(known).unzip();
        // A streams member describes itself only when it joins.
        let may_describe = protocol == Protocol::Consumer || live.who.generation == 0;
        let may_describe = may_describe && self.leaving.is_none();
        let has_changed = subscribed.as_ref() != Some(&live.subscribed);
        Heartbeat {
            protocol,
            who: Who {
                generation: self.leaving.unwrap_or(live.who.generation),
                ..live.who.clone()
            },
            rebalance_ms: (may_describe && subscribed.is_none()).then_some(self.rebalance_ms),
            subscribed: (may_describe && has_changed).then(|| live.subscribed.clone()),
            owned: (held.as_ref() != Some(&live.held)).then(|| live.held.clone()),
            shutdown: self.shutdown,
        }
    }

    /// Handles the response to a heartbeat with this epoch. Returns whether the member continues.
    pub fn on_response(
        &mut self,
        (now, retry_at): (Nanos, Nanos),
        epoch: i32,
        response: &ModernResponse,
    ) -> bool {
        use ErrorCode as E;
        match ErrorCode::from_code(response.error) {
            Some(E::NotCoordinator | E::CoordinatorNotAvailable) => {
                self.found = false;
                return self.on_failure(retry_at);
            }
            Some(E::CoordinatorLoadInProgress) => return self.on_failure(retry_at),
            _ if self.is_leaving() => return epoch >= 0,
            Some(E::None) => self.on_success(now, response),
            Some(E::FencedMemberEpoch | E::UnknownMemberId) => {
                self.drop_everything();
                (self.live.who.generation, self.beat_at) = (0, retry_at);
            }
            _ => return false,
        }
        true
    }

    fn on_success(&mut self, now: Nanos, response: &ModernResponse) {
        self.failures = 0;
        self.beat_at = now + u64::from(response.interval_ms.unsigned_abs()) * MS;
        self.live.who.generation = response.epoch;
        self.live.statuses.clone_from(&response.statuses);
        if let Some(assignment) = response.assignment.clone() {
            let until = self.revoking.take().map(|(until, _)| until);
            // The promotion of a standby task revokes nothing.
            let mut held = self.live.held.clone();
            held.standby.retain(|it| !assignment.active.contains(it));
            if !held.is_subset(&assignment) {
                self.revoking = Some((until.unwrap_or(now + self.revocation), assignment));
            } else if self.live.held != assignment {
                (self.live.held, self.beat_at) = (assignment, now);
            }
        }
        if response.statuses.contains(&SHUTDOWN) {
            self.leave();
        }
    }

    /// Backs off after a lost request or a retriable error. Returns whether the member continues.
    pub fn on_failure(&mut self, retry_at: Nanos) -> bool {
        (self.reported, self.beat_at) = (None, retry_at);
        self.failures += 1;
        !self.is_leaving() || self.failures < LEAVE_ATTEMPTS
    }

    fn drop_everything(&mut self) {
        (self.live.held, self.revoking, self.reported) = (Held::default(), None, None);
    }
}
