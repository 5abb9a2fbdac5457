//! Follower sessions. A follower's fetch shows liveness for all its partitions, and waits only
//! briefly after an election.
//!
//! A follower has one fetch in flight per leader. While that waits for other partitions, the
//! follower cannot add one that this node has just started to lead. `acks=all` would then wait up
//! to `replica.fetch.wait.max.ms` after every failover and for every new topic.

use ottla_machine::Time;
use ottla_shard::{Follower, Isolation};

use super::{Session, Sessions};
use crate::config::BrokerConfig;
use crate::limits;

/// When followers' sessions are read in full, and how long their fetches wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replicas {
    sweep_ms: i64,
    /// Until this time, their fetches wait at most [`limits::BRIEF_WAIT_MS`].
    brief_until: Time,
}

impl Replicas {
    pub fn new(config: &BrokerConfig) -> Replicas {
        Replicas {
            sweep_ms: config.statics.integer("replica.lag.time.max.ms") / limits::SWEEPS,
            brief_until: Time::ZERO,
        }
    }
}

impl Session {
    /// The follower that owns the session, or `None` for a consumer.
    pub(super) fn follower(&self) -> Option<Follower> {
        match self.isolation {
            Isolation::Replica(follower) => Some(follower),
            Isolation::ReadUncommitted | Isolation::ReadCommitted => None,
        }
    }

    fn wait_briefly(&mut self, now: Time) {
        if let Some(round) = &mut self.round {
            round.fetch.until = round.fetch.until.min(now.after_ms(limits::BRIEF_WAIT_MS));
        }
    }
}

impl Sessions {
    /// Handles the start of a fetch in a follower's session.
    pub(super) fn on_replica_fetch(&mut self, now: Time, index: u32) {
        let replicas = self.replicas;
        let Some(session) = self.session(index) else {
            return;
        };
        if session.swept.after_ms(replicas.sweep_ms) <= now {
            session.swept = now;
            session.queue_all();
        }
        if now < replicas.brief_until {
            session.wait_briefly(now);
        }
    }

    /// Handles this node's election as leader of a partition that has other replicas.
    pub fn on_elected(&mut self, now: Time) {
        let until = now.after_ms(limits::AFTER_ELECTION_MS);
        if now < std::mem::replace(&mut self.replicas.brief_until, until) {
            return; // their waits are already short
        }
        for (index, session) in &mut self.sessions {
            if session.follower().is_some() {
                session.wait_briefly(now);
                self.deadlines.set(index as u32, session.parked_until());
            }
        }
    }
}
