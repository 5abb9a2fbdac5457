//! A follower's side of its fetch session with one leader (KIP-227). It builds the next fetch from
//! partition changes and the previous response. The fetch lists only what the leader does not know
//! yet, so idle partitions add no cost.
//!
//! | the next fetch is | event | next |
//! |---|---|---|
//! | full | a response with a session id | incremental |
//! | incremental | a response | incremental, the next epoch |
//! | any | no response, an error, a response without a session | full |
//! | any | a partition of the session has a new leader epoch or a reopened log | full |
//!
//! The leader sends each high watermark once, so a replica that may have missed it sends a full
//! fetch.

use ottla_machine::{IdMap, LeaderEpoch, NodeId, Switch, age};
use ottla_shard::{FetchPosition, FetchRound, Fetched, FetcherId, PartitionId};

/// The session epoch of a full fetch. It closes the session that it names, and requests a new one.
const FULL: i32 = 0;
/// The session epoch of a fetch that wants no session.
const SESSIONLESS: i32 = -1;

/// One fetch, as it is sent.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaFetch {
    pub leader: NodeId,
    pub fetcher: FetcherId,
    /// The shard's number for it.
    pub number: u64,
    pub session_id: i32,
    pub session_epoch: i32,
    /// The partitions, in the order in which the leader should serve them.
    pub wanted: Vec<FetchPosition>,
    pub forgotten: Vec<PartitionId>,
}

impl ReplicaFetch {
    /// Whether it names all partitions.
    pub fn is_full(&self) -> bool {
        self.session_epoch == FULL || self.session_epoch == SESSIONLESS
    }
}

/// The follower's state of one fetch session.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaSession {
    /// The session id, or 0 if the leader has not created one.
    id: i32,
    /// The epoch of the next fetch.
    epoch: i32,
    partitions: IdMap<PartitionId, FetchPosition>,
    /// The first partition that last returned records. A full fetch starts after it, because the
    /// leader fills a response in request order and exceeds `replica.fetch.max.bytes` only for the
    /// first partition.
    served: Option<PartitionId>,
    switch: Switch,
}

impl ReplicaSession {
    pub fn new(switch: Switch) -> ReplicaSession {
        ReplicaSession {
            switch,
            ..ReplicaSession::default()
        }
    }

    /// Builds the fetch for this round. The fetch after it is full unless this one gets a response.
    pub fn next(&mut self, round: FetchRound) -> ReplicaFetch {
        if round.fetcher.compares {
            // Each round of a comparison stands alone.
            *self = ReplicaSession::new(self.switch);
        }
        let (mut wanted, mut forgotten) = (round.wanted, round.forgotten);
        forgotten.retain(|partition| self.partitions.remove(partition).is_some());
        let mut epoch = std::mem::replace(&mut self.epoch, FULL);
        wanted.retain(|new| {
            let old = self.partitions.insert(new.partition, *new);
            let elected = old.is_some_and(|old| old.leader_epoch != new.leader_epoch);
            if elected || forgotten.contains(&new.partition) {
                epoch = FULL;
            }
            old != Some(*new)
        });
        if epoch == FULL {
            forgotten.clear();
            wanted = self.partitions.sorted().map(|(_, it)| *it).collect();
            let served = wanted.partition_point(|it| Some(it.partition) <= self.served);
            wanted.rotate_left(served);
        }
        ReplicaFetch {
            leader: round.leader,
            fetcher: round.fetcher,
            number: round.number,
            session_id: self.id,
            session_epoch: if round.fetcher.compares {
                SESSIONLESS
            } else {
                epoch
            },
            wanted,
            forgotten: forgotten.into_iter().collect(),
        }
    }

    /// The leader epoch in which a partition is fetched, or `None` if it is not in the session.
    pub fn leader_epoch(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        Some(self.partitions.get(&partition)?.leader_epoch)
    }

    /// Handles the leader's response, which carries the session id.
    pub fn on_response(&mut self, fetch: &ReplicaFetch, session_id: i32, fetched: &[Fetched]) {
        self.id = session_id;
        if session_id != 0 {
            self.epoch = fetch.session_epoch.checked_add(1).unwrap_or(1);
            age!(self.switch => if fetch.is_full() { self.epoch = i32::MAX - 5 });
        }
        if let Some(first) = fetched.iter().find(|it| !it.records.is_empty()) {
            self.served = Some(first.partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_machine::Offset;
    use ottla_protocol::Uuid;

    use super::*;

    fn partition(index: i32) -> PartitionId {
        let topic_id = Uuid([1; 16]);
        PartitionId { topic_id, index }
    }

    /// Partitions with their fetch offsets, and those that are forgotten.
    fn round(wanted: &[(i32, i64)], forgotten: &[i32]) -> FetchRound {
        let wanted = wanted.iter().map(|(index, from)| FetchPosition {
            partition: partition(*index),
            leader_epoch: LeaderEpoch(1),
            from: Offset(*from),
            last_epoch: LeaderEpoch(1),
            log_start: Offset(0),
        });
        FetchRound {
            leader: NodeId(2),
            fetcher: FetcherId::default(),
            number: 0,
            wanted: wanted.collect(),
            forgotten: forgotten.iter().copied().map(partition).collect(),
        }
    }

    fn named(fetch: &ReplicaFetch) -> Vec<(i32, i64)> {
        let wanted = fetch.wanted.iter();
        wanted.map(|it| (it.partition.index, it.from.0)).collect()
    }

    /// Session 7, of three partitions at offset 0.
    fn opened() -> ReplicaSession {
        let mut session = ReplicaSession::default();
        let first = session.next(round(&[(0, 0), (1, 0), (2, 0)], &[]));
        assert!(first.is_full());
        session.on_response(&first, 7, &[]);
        session
    }

    #[test]
    fn fetch_is_incremental_until_a_response_is_lost() {
        let mut session = opened();
        let lost = session.next(round(&[(0, 0), (1, 5)], &[2, 9]));
        assert_eq!((lost.session_id, lost.session_epoch), (7, 1));
        assert_eq!(named(&lost), [(1, 5)]);
        assert_eq!(lost.forgotten, [partition(2)]);
        let again = session.next(round(&[], &[]));
        assert_eq!((again.session_id, again.session_epoch), (7, FULL));
        assert_eq!(named(&again), [(0, 0), (1, 5)]);
    }

    #[test]
    fn replica_that_may_have_missed_the_high_watermark_sends_a_full_fetch() {
        let reopened = opened().next(round(&[(1, 0)], &[1]));
        assert!(reopened.is_full() && reopened.forgotten.is_empty());
        let mut elected = round(&[(1, 0)], &[]);
        elected.wanted[0].leader_epoch = LeaderEpoch(2);
        assert!(opened().next(elected).is_full());
        assert!(!opened().next(round(&[(3, 0)], &[])).is_full());
    }

    #[test]
    fn sessionless_fetches_rotate_the_first_partition() {
        let mut session = ReplicaSession::default();
        let mut firsts = Vec::new();
        for _ in 0..4 {
            let fetch = session.next(round(&[(0, 0), (1, 0), (2, 0)], &[]));
            let first = Fetched {
                partition: fetch.wanted[0].partition,
                leader_epoch: LeaderEpoch(1),
                error: None,
                diverging: None,
                high_watermark: Offset(0),
                log_start: Offset(0),
                log_end: Offset(-1),
                erased_offset: Some(Offset(0)),
                unconfirmed_end: None,
                partners: None,
                records: Bytes::from_static(b"all that fits"),
            };
            firsts.push(first.partition.index);
            session.on_response(&fetch, 0, &[first]);
        }
        assert_eq!(firsts, [0, 1, 2, 0]);
    }
}
