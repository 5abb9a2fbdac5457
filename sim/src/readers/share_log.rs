//! Replays `__share_group_state`, one offset at a time. It shares only the codecs with the broker.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_protocol::messages::ShareRecord;

use crate::ids::Partition;

/// The share coordinator's internal topic.
pub const TOPIC: &str = "__share_group_state";
/// Exceeds the number of offsets that any simulated share partition has in flight.
pub const MAX_IN_FLIGHT: i64 = 100_000;

/// The delivery state of a record that can be acquired.
pub const AVAILABLE: i8 = 0;
/// The delivery state of an accepted record.
pub const ACKNOWLEDGED: i8 = 2;
/// The delivery state of a record whose dead letter is being produced.
pub const ARCHIVING: i8 = 3;
/// The delivery state of any other finished record.
pub const ARCHIVED: i8 = 4;

/// Leaders add this to the stored delivery count of an archived record, and of an available one
/// that is in fact Archiving.
const GIVEN_UP: i16 = 1_000;

/// A share partition: a group and a partition.
pub type Key = (Arc<str>, Partition);
/// A delivery count and a delivery state. Of two for the same offset, the greater one applies.
pub type Mark = (i16, i8);

/// The stored state of a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The state epoch.
    pub epoch: i32,
    /// The start offset, or -1.
    pub start: i64,
    /// The delivery complete count, as it is stored.
    pub complete: i32,
    /// The offsets from the start offset on.
    pub marks: BTreeMap<i64, Mark>,
}

/// A record of the log.
#[derive(Clone, Debug)]
pub enum Change {
    /// Replaces the state.
    Snapshot {
        /// The new state.
        state: State,
        /// Whether the coordinator has written it without a request, to allow pruning.
        is_idle: bool,
    },
    /// Adds to the state. Its epoch has no meaning.
    Update(State),
    /// Deletes the state.
    Tombstone,
}

impl State {
    /// A state with these ranges. Fails if they overlap or are out of order.
    pub fn new(
        (epoch, start, complete): (i32, i64, i32),
        ranges: impl Iterator<Item = (RangeInclusive<i64>, Mark)>,
    ) -> Result<State, String> {
        let (mut marks, mut next) = (Vec::new(), 0);
        for (range, mark) in ranges {
            let (first, last) = range.into_inner();
            if first < next || !(0..MAX_IN_FLIGHT).contains(&(last - first)) {
                return Err(format!("{first}..={last} is invalid after offset {next}"));
            }
            next = last + 1;
            let mark = match mark {
                (count @ GIVEN_UP.., AVAILABLE) => (count - GIVEN_UP, ARCHIVING),
                (count @ GIVEN_UP.., state) => (count - GIVEN_UP, state),
                plain => plain,
            };
            marks.extend((first.max(start)..next).map(|offset| (offset, mark)));
        }
        Ok(State {
            epoch,
            start,
            complete,
            marks: marks.into_iter().collect(),
        })
    }

    /// Applies an update.
    pub fn update(&mut self, update: &State) {
        if update.start != -1 {
            self.start = update.start;
        }
        self.complete = update.complete;
        for (offset, mark) in &update.marks {
            let known = self.marks.entry(*offset).or_insert(*mark);
            *known = (*known).max(*mark);
        }
        self.marks = self.marks.split_off(&self.start);
    }

    /// The mark of an offset at or above the start offset.
    pub fn mark(&self, offset: i64) -> Mark {
        self.marks.get(&offset).copied().unwrap_or((0, AVAILABLE))
    }

    /// Whether the record at this offset will not be delivered again.
    pub fn is_final(&self, offset: i64) -> bool {
        offset < self.start || self.mark(offset).1 != AVAILABLE
    }

    /// The number of finished offsets from the start offset on.
    pub fn count_complete(&self) -> i64 {
        let is_complete = |mark: &&Mark| matches!(mark.1, ACKNOWLEDGED | ARCHIVED);
        self.marks.values().filter(is_complete).count() as i64
    }

    /// Whether this state has all the progress of an earlier one.
    pub fn includes(&self, earlier: &State) -> bool {
        let mut marks = earlier.marks.range(self.start..);
        earlier.start <= self.start && marks.all(|(offset, mark)| *mark <= self.mark(*offset))
    }
}

/// Decodes a record, and also returns its leader epoch or -1.
pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<(Key, Change, i32), String> {
    macro_rules! key {
        ($key:expr) => {{
            (
                Arc::from(&*$key.group_id),
                Partition::new($key.topic_id.0, $key.partition),
            )
        }};
    }
    macro_rules! state {
        ($value:expr, $epoch:expr) => {
            State::new(
                ($epoch, $value.start_offset, $value.delivery_complete_count),
                $value.state_batches.iter().map(|it| {
                    let mark = (it.delivery_count, it.delivery_state);
                    (it.first_offset..=it.last_offset, mark)
                }),
            )?
        };
    }
    let record = ShareRecord::decode(key, value).map_err(|why| why.to_string())?;
    Ok(match record {
        ShareRecord::ShareSnapshot(key, Some(value)) => {
            let state = state!(value, value.state_epoch);
            let is_idle = value.create_timestamp != value.write_timestamp;
            let change = Change::Snapshot { state, is_idle };
            (key!(key), change, value.leader_epoch)
        }
        ShareRecord::ShareSnapshot(key, None) => (key!(key), Change::Tombstone, -1),
        ShareRecord::ShareUpdate(key, Some(value)) => (
            key!(key),
            Change::Update(state!(value, 0)),
            value.leader_epoch,
        ),
        _ => return Err("a record has an unknown type".to_owned()),
    })
}
