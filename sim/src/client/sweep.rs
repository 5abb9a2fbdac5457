//! The liveness sweeps: write a batch to every partition, or read every partition in full.
//!
//! A sweep runs one step at a time and retries without limit. It serves the partitions with the
//! fewest failures first.
//!
//! | State | Step | Done when |
//! |---|---|---|
//! | no metadata | Topics | all topics are listed without an error |
//! | writing, no producer id | ProducerId | it has an id |
//! | writing | Produce | each batch is acknowledged |
//! | reading, offsets unknown | List | the start and end offsets are known |
//! | reading | Fetch | it reaches the listed end and the high watermark (or LSO, if allowed) |

use std::collections::BTreeMap;

use super::producer::EncodedBatch;
use super::topics;
use crate::history::{Fetched, FetchedBatch, Listed, Named, Produced, TopicMetadata};
use crate::script::standby::STANDBYS;
use crate::script::{MS, Nanos, Place};

/// The maximum number of partitions per request.
const MAX_PARTITIONS: usize = 20;

/// The backoff after a failed step. It doubles each time all remaining partitions have failed.
const BACKOFF: Nanos = 50 * MS;
const MAX_DOUBLINGS: u32 = 5;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;

/// The next request of a sweep.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Topics,
    ProducerId,
    Produce(Vec<EncodedBatch>),
    List { places: Vec<Place>, timestamp: i64 },
    Fetch(Vec<(Place, i64)>),
}

/// The range of a partition that remains to be read.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    from: Option<i64>,
    end: Option<i64>,
}

#[derive(Clone, Debug)]
enum Work {
    Write {
        producer: Option<(i64, i16)>,
        left: BTreeMap<Place, Option<EncodedBatch>>,
        built: u16,
    },
    Read(BTreeMap<Place, Progress>),
}

/// A write sweep or a read sweep.
#[derive(Clone, Debug)]
pub(crate) struct Sweep {
    /// The operation's number.
    pub op: u32,
    /// The deadline, which applies once the client is finishing.
    pub until: Nanos,
    /// The end of the backoff.
    pub not_before: Nanos,
    /// Whether a step is in flight.
    pub busy: bool,
    has_metadata: bool,
    begun: bool,
    /// The failure count of each partition. One that never succeeds must not block the others.
    failures: BTreeMap<Place, u32>,
    work: Work,
}

impl Sweep {
    fn new(op: u32, until: Nanos, work: Work) -> Sweep {
        Sweep {
            op,
            until,
            not_before: 0,
            busy: false,
            has_metadata: false,
            begun: false,
            failures: BTreeMap::new(),
            work,
        }
    }

    pub fn write(op: u32, until: Nanos) -> Sweep {
        let work = Work::Write {
            producer: None,
            left: BTreeMap::new(),
            built: 0,
        };
        Sweep::new(op, until, work)
    }

    pub fn read(op: u32, until: Nanos) -> Sweep {
        Sweep::new(op, until, Work::Read(BTreeMap::new()))
    }

    /// The partitions that are not done.
    pub fn left(&self) -> Vec<Place> {
        match &self.work {
            Work::Write { left, .. } => left.keys().copied().collect(),
            Work::Read(left) => left.keys().copied().collect(),
        }
    }

    /// The lowest failure count among the remaining partitions.
    fn least(&self) -> u32 {
        let left = self.left();
        let failures = left.iter().map(|place| self.failures.get(place));
        failures.min().flatten().copied().unwrap_or(0)
    }

    /// The next step, or `None` when done. `make` builds a numbered batch for a producer.
    pub fn next(
        &mut self,
        mut make: impl FnMut(Place, u16, (i64, i16)) -> EncodedBatch,
    ) -> Option<Step> {
        if !self.has_metadata {
            return Some(Step::Topics);
        }
        let least = self.least();
        let is_first = |place: &Place| self.failures.get(place).copied().unwrap_or(0) == least;
        match &mut self.work {
            Work::Write { left, .. } if left.is_empty() => None,
            Work::Write { producer: None, .. } => Some(Step::ProducerId),
            Work::Write {
                producer: Some(producer),
                left,
                built,
            } => {
                let first = left.iter_mut();
                let first = first.filter(|(place, _)| is_first(place));
                let batches = first.take(MAX_PARTITIONS).map(|(place, encoded)| {
                    let encoded = encoded.get_or_insert_with(|| {
                        *built += 1;
                        make(*place, *built, *producer)
                    });
                    encoded.clone()
                });
                Some(Step::Produce(batches.collect()))
            }
            Work::Read(left) => {
                let first = || left.iter().filter(|(place, _)| is_first(place));
                let lacks = |of: fn(&Progress) -> bool| {
                    let lacking = first().filter(|(_, progress)| of(progress));
                    let places: Vec<Place> = lacking
                        .take(MAX_PARTITIONS)
                        .map(|(place, _)| *place)
                        .collect();
                    (!places.is_empty()).then_some(places)
                };
                let list = |places, timestamp| Step::List { places, timestamp };
                if let Some(places) = lacks(|progress| progress.from.is_none()) {
                    return Some(list(places, -2));
                }
                if let Some(places) = lacks(|progress| progress.end.is_none()) {
                    return Some(list(places, -1));
                }
                let from = first().take(MAX_PARTITIONS);
                let from = from.map(|(place, progress)| (*place, progress.from.unwrap_or(0)));
                let from: Vec<(Place, i64)> = from.collect();
                (!from.is_empty()).then_some(Step::Fetch(from))
            }
        }
    }

    /// Backs off after a lost or rejected step.
    pub fn failed(&mut self, now: Nanos) {
        self.busy = false;
        self.not_before = now + (BACKOFF << self.least().min(MAX_DOUBLINGS));
    }

    /// The next step's partition has no known leader.
    pub fn lacks_leader(&mut self, now: Nanos) {
        self.has_metadata = false;
        self.failed(now);
    }

    pub fn on_topics(&mut self, now: Nanos, topics: &[TopicMetadata]) {
        let mut places = Vec::new();
        for topic in topics {
            if topic.error != 0 {
                return self.failed(now);
            }
            let Some(number) = Place::topic_number(&topic.name) else {
                continue;
            };
            if STANDBYS.contains(&number) {
                // Their batches were sent to another topic, and the oracle `standby` checks them.
                continue;
            }
            let partitions = topic.partitions.iter();
            places.extend(partitions.map(|(partition, ..)| Place::new(number, *partition)));
        }
        self.has_metadata = true;
        let begun = std::mem::replace(&mut self.begun, true);
        match &mut self.work {
            Work::Write { left, .. } => track(left, &places, begun),
            Work::Read(left) => track(left, &places, begun),
        }
    }

    pub fn on_producer(&mut self, now: Nanos, error: i16, id: i64, epoch: i16) {
        if error != 0 {
            return self.failed(now);
        }
        if let Work::Write { producer, .. } = &mut self.work {
            *producer = Some((id, epoch));
        }
    }

    pub fn on_produced(&mut self, now: Nanos, parts: &[(Named, Produced)]) {
        let Work::Write { producer, left, .. } = &mut self.work else {
            return;
        };
        let mut has_error = false;
        for (named, produced) in parts {
            let Some(place) = topics::place(named) else {
                continue;
            };
            match produced.error {
                0 | DUPLICATE_SEQUENCE_NUMBER => {
                    left.remove(&place);
                }
                error => {
                    has_error = true;
                    *self.failures.entry(place).or_default() += 1;
                    self.has_metadata = false;
                    if !super::is_retriable(error) {
                        *producer = None;
                    }
                }
            }
        }
        if producer.is_none() {
            // The old producer's batches may have been appended, so the next one must not resend
            // them.
            left.values_mut().for_each(|encoded| *encoded = None);
        }
        if has_error {
            self.failed(now);
        }
    }

    pub fn on_listed(&mut self, now: Nanos, timestamp: i64, parts: &[(Named, Listed)]) {
        let Work::Read(left) = &mut self.work else {
            return;
        };
        let mut has_error = false;
        for (named, listed) in parts {
            let place = topics::place(named);
            let Some((place, progress)) =
                place.and_then(|place| Some((place, left.get_mut(&place)?)))
            else {
                has_error = true;
                continue;
            };
            match listed.error {
                0 if timestamp == -2 => progress.from = Some(listed.offset),
                0 => progress.end = Some(listed.offset),
                _ => {
                    has_error = true;
                    *self.failures.entry(place).or_default() += 1;
                }
            }
        }
        if has_error {
            self.has_metadata = false;
            self.failed(now);
        }
    }

    pub fn on_fetched(
        &mut self,
        now: Nanos,
        error: i16,
        parts: &[(Named, Fetched)],
        to_stable: bool,
    ) {
        let Work::Read(left) = &mut self.work else {
            return;
        };
        let mut has_error = error != 0;
        for (named, fetched) in parts {
            let Some(place) = topics::place(named) else {
                continue;
            };
            let Some(progress) = left.get_mut(&place) else {
                continue;
            };
            match fetched.error {
                0 => {
                    let from = progress.from.unwrap_or(0);
                    let next = after(from, fetched);
                    progress.from = Some(next);
                    let end = if to_stable {
                        fetched.last_stable
                    } else {
                        fetched.high_watermark
                    };
                    if next >= end && progress.end.is_some_and(|listed| next >= listed) {
                        left.remove(&place);
                    }
                }
                OFFSET_OUT_OF_RANGE => progress.from = None,
                _ => {
                    has_error = true;
                    *self.failures.entry(place).or_default() += 1;
                    self.has_metadata = false;
                }
            }
        }
        if has_error {
            self.failed(now);
        }
    }
}

/// Drops the partitions that no longer exist. A sweep that has not `begun` adds all that do.
fn track<T: Default>(left: &mut BTreeMap<Place, T>, places: &[Place], begun: bool) {
    left.retain(|place, _| places.contains(place));
    if !begun {
        left.extend(places.iter().map(|place| (*place, T::default())));
    }
}

/// The next fetch offset. A batch that claims to pass the high watermark has a corrupt base offset,
/// which the CRC does not cover; the sweep then advances one offset at a time.
fn after(from: i64, fetched: &Fetched) -> i64 {
    let is_plausible = |batch: &&FetchedBatch| batch.last_offset < fetched.high_watermark;
    let batches = fetched.batches.iter().take_while(is_plausible);
    let next = batches
        .map(|batch| batch.last_offset + 1)
        .fold(from, i64::max);
    let stuck = next == from && !fetched.batches.is_empty();
    next + i64::from(stuck)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig;
    use crate::script::SECOND;

    const STORAGE: i16 = 56;

    fn named(partition: i32) -> Named {
        Named {
            index: partition,
            ..rig::topic("t0", 1)
        }
    }

    /// The partitions of the next ListOffsets step.
    fn lists(sweep: &mut Sweep) -> Vec<i32> {
        match sweep.next(|_, _, _| unreachable!("a read sweep")) {
            Some(Step::List { places, .. }) => places.iter().map(|place| place.partition).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn failing_partitions_do_not_block_others() {
        let mut sweep = Sweep::read(1, SECOND);
        let many = MAX_PARTITIONS as i32 + 2;
        let topic = TopicMetadata {
            partitions: (0..many).map(|index| (index, 1, 0, 0)).collect(),
            ..rig::listed(&named(0))
        };
        sweep.on_topics(0, std::slice::from_ref(&topic));
        let first = lists(&mut sweep);
        assert_eq!(first, (0..many - 2).collect::<Vec<i32>>());
        let rejected = Listed {
            error: STORAGE,
            ..rig::offset(-1, -1)
        };
        let rejected = first.into_iter().map(|index| (named(index), rejected));
        sweep.on_listed(0, -2, &rejected.collect::<Vec<_>>());
        sweep.on_topics(0, &[topic]);
        assert_eq!(lists(&mut sweep), [many - 2, many - 1]);
        assert_eq!(sweep.left().len(), many as usize);
    }
}
