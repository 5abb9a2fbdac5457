//! A consumer's positions and fetch sessions (KIP-227).
//!
//! | Session | Event | Next state |
//! |---|---|---|
//! | none | a full fetch returns an id | open, epoch 1 |
//! | open | an incremental fetch succeeds | open, next epoch |
//! | open | a fetch fails or is lost | broken: the next fetch is full and closes it |
//! | open | id 0, or FETCH_SESSION_ID_NOT_FOUND | none |

use std::collections::BTreeMap;

use crate::history::ledger::same;
use crate::history::{Fetched, Named};
use crate::script::Place;

const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;

/// The first Fetch version with both the current leader epoch and the last fetched epoch.
const EPOCHS_SINCE: i16 = 12;

/// The position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The next offset.
    pub offset: i64,
    /// The epoch of the last batch that was read, or -1.
    pub epoch: i32,
    /// Whether an offset reset is in progress.
    pub pending: bool,
}

const START: Position = Position {
    offset: 0,
    epoch: -1,
    pending: false,
};

/// A partition in a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchTarget {
    pub place: Place,
    pub named: Named,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// -1 if unknown.
    pub last_epoch: i32,
    pub max_bytes: i32,
}

/// The content of a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub session: (i32, i32),
    pub send: Vec<FetchTarget>,
    pub forget: Vec<Named>,
    /// All that the broker must serve, including the partitions that the session caches.
    pub all: Vec<FetchTarget>,
}

/// The fetch session with one broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct Session {
    id: i32,
    /// 0 if the next fetch is full.
    epoch: i32,
    version: i16,
    cached: Vec<FetchTarget>,
    /// A fetch of the session is in flight.
    pub is_fetching: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Reader {
    positions: BTreeMap<Place, Position>,
}

impl Reader {
    pub fn position(&self, place: Place) -> Option<Position> {
        self.positions.get(&place).copied()
    }

    pub fn seek(&mut self, place: Place, offset: i64) {
        self.positions.insert(place, Position { offset, ..START });
    }

    pub fn start_reset(&mut self, places: &[Place]) {
        for place in places {
            self.positions.entry(*place).or_insert(START).pending = true;
        }
    }

    /// Abandons an offset reset, and keeps the old position.
    pub fn cancel_reset(&mut self, place: Place) {
        if let Some(position) = self.positions.get_mut(&place) {
            position.pending = false;
        }
    }

    /// Applies the response to a fetch from `from`. Returns whether the position needs a reset.
    pub fn advance(&mut self, place: Place, from: i64, fetched: &Fetched) -> bool {
        const OFFSET_OUT_OF_RANGE: i16 = 1;
        let Some(position) = self.positions.get_mut(&place) else {
            return false;
        };
        // The position may have moved since the request.
        if position.offset != from || position.pending {
            return false;
        }
        if fetched.error == OFFSET_OUT_OF_RANGE {
            position.pending = true;
            return true;
        }
        if let Some((epoch, end)) = fetched.diverging {
            position.offset = position.offset.min(end.max(0));
            position.epoch = epoch;
        }
        for batch in &fetched.batches {
            if batch.last_offset >= position.offset {
                position.offset = batch.last_offset + 1;
                position.epoch = batch.leader_epoch;
            }
        }
        false
    }
}

impl Session {
    /// The partitions that it caches.
    pub fn cached(&self) -> impl Iterator<Item = Place> {
        self.cached.iter().map(|target| target.place)
    }

    /// Its entry for a partition whose position has not moved. Returns `None` in versions that
    /// might be unable to encode it.
    pub fn unmoved(&self, target: &FetchTarget, version: i16) -> Option<FetchTarget> {
        if version < EPOCHS_SINCE {
            return None;
        }
        let unmoved = |cached: &&FetchTarget| {
            (cached.place, cached.offset) == (target.place, target.offset)
                && cached.named == target.named
        };
        self.cached.iter().find(unmoved).cloned()
    }

    /// Its Fetch version, if it is open.
    pub fn version(&self) -> Option<i16> {
        (self.epoch != 0).then_some(self.version)
    }

    /// Plans a sessionless fetch. With `closing`, it also closes this session.
    pub fn sessionless(&mut self, targets: Vec<FetchTarget>, closing: bool) -> Plan {
        let id = if closing { std::mem::take(self).id } else { 0 };
        Plan {
            session: (id, -1),
            all: targets.clone(),
            send: targets,
            forget: Vec::new(),
        }
    }

    /// Plans a fetch after which the session holds exactly these partitions.
    pub fn in_session(&mut self, targets: Vec<FetchTarget>, version: i16) -> Plan {
        self.is_fetching = true;
        let mut cached = std::mem::replace(&mut self.cached, targets.clone());
        if self.epoch == 0 {
            self.version = version;
            cached.clear();
        }
        let is_dropped = |old: &&FetchTarget| {
            let new = targets.iter().find(|target| target.place == old.place);
            // By name, a recreated topic is the same; forgetting it would drop its new entry.
            new.is_none_or(|new| !same(&new.named, &old.named))
        };
        let dropped = cached.iter().filter(is_dropped);
        let changed = targets.iter().filter(|target| !cached.contains(target));
        Plan {
            session: (self.id, self.epoch),
            send: changed.cloned().collect(),
            forget: dropped.map(|old| old.named.clone()).collect(),
            all: targets,
        }
    }

    pub fn on_response(&mut self, session: (i32, i32), error: i16, id: i32) {
        self.is_fetching = false;
        match error {
            0 if id == 0 => *self = Session::default(),
            0 => {
                self.id = id;
                self.epoch = session.1.checked_add(1).unwrap_or(1);
            }
            FETCH_SESSION_ID_NOT_FOUND => *self = Session::default(),
            _ => self.invalidate(),
        }
    }

    /// Marks the broker's state of the session as unknown.
    pub fn invalidate(&mut self) {
        *self = Session {
            id: self.id,
            ..Session::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(partition: i32, id: u8, offset: i64) -> FetchTarget {
        FetchTarget {
            place: Place::new(1, partition),
            named: Named {
                topic: "t1".into(),
                id: [id; 16],
                by_id: true,
                index: partition,
            },
            offset,
            leader_epoch: -1,
            last_epoch: -1,
            max_bytes: 1_000,
        }
    }

    #[test]
    fn incremental_fetch_sends_only_changes() {
        let mut session = Session::default();
        let plan = session.in_session(vec![target(0, 1, 0), target(1, 1, 0)], 13);
        assert_eq!(
            (plan.session, plan.send.len(), plan.forget.len()),
            ((0, 0), 2, 0)
        );
        session.on_response(plan.session, 0, 77);
        assert_eq!(session.version(), Some(13));

        // One position has advanced, and the other has not.
        let plan = session.in_session(vec![target(0, 1, 5), target(1, 1, 0)], 13);
        assert_eq!(plan.session, (77, 1));
        assert_eq!(plan.send, [target(0, 1, 5)]);
        assert_eq!(plan.all.len(), 2);
        session.on_response(plan.session, 0, 77);

        // One partition is removed, and the other's topic was recreated.
        let plan = session.in_session(vec![target(1, 2, 0)], 13);
        assert_eq!(plan.session, (77, 2));
        let forgotten = plan.forget.iter().map(|named| (named.id[0], named.index));
        let forgotten: Vec<_> = forgotten.collect();
        assert_eq!(forgotten, [(1, 0), (1, 1)]);
        assert_eq!(plan.send, [target(1, 2, 0)]);
        session.on_response(plan.session, 71, 0);

        // After the error, the next fetch is full and closes the session.
        let plan = session.in_session(vec![target(1, 2, 0)], 13);
        assert_eq!((plan.session, plan.send.len()), ((77, 0), 1));
        session.invalidate();
        assert_eq!(session.in_session(vec![], 13).session, (77, 0));
        session.on_response((77, 0), FETCH_SESSION_ID_NOT_FOUND, 0);
        assert_eq!(session.in_session(vec![], 13).session, (0, 0));
    }
}
