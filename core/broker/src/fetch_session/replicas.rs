//! Follower sessions. Their fetches wait only briefly after an election.
//!
//! A follower has one fetch in flight per leader. While that waits for other partitions, the
//! follower cannot add one that this node has just started to lead. `acks=all` would then wait up
//! to `replica.fetch.wait.max.ms` after every failover and for every new topic.

use ottla_machine::Time;
use ottla_shard::{Follower, Isolation, ShardCommand};

use super::{Session, Sessions};
use crate::limits;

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
        if now < self.brief_until
            && let Some(session) = self.session(index)
        {
            session.wait_briefly(now);
        }
    }

    /// The command that tells the shard of a follower's fetch, which does not read idle partitions.
    pub fn report_follower(&self, index: u32) -> Option<ShardCommand> {
        let session = self.sessions.get(index as usize)?;
        let is_lasting = session.id != 0 && session.follower().is_some();
        is_lasting.then_some(ShardCommand::FollowerFetched(session.generation))
    }

    /// Handles this node's election as leader of a partition that has other replicas.
    pub fn on_elected(&mut self, now: Time) {
        let until = now.after_ms(limits::AFTER_ELECTION_MS);
        if now < std::mem::replace(&mut self.brief_until, until) {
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
