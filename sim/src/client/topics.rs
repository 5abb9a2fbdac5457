//! A client's metadata cache.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | Unknown | Metadata lists the topic | Known |
//! | Unknown | Metadata reports that it does not exist | Missing |
//! | Known, Missing | a retriable error, or a task that waits for the topic | Unknown |
//! | Missing | a timeout | Unknown |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::environment::net::NodeId;
use crate::history::consumer_and_streams;
use crate::history::{Named, TopicId, TopicMetadata};
use crate::script::{MS, Nanos, Place, Script};

/// An unknown topic id.
pub(crate) const NO_ID: TopicId = [0; 16];

/// How long the cache remembers that a topic does not exist.
const MISSING: Nanos = 300 * MS;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_TOPIC: i16 = 17;

#[derive(Clone, Debug, PartialEq, Eq)]
enum TopicState {
    Unknown,
    Missing {
        until: Nanos,
    },
    /// By partition: its leader and that leader's epoch, each -1 if unknown.
    Known(Vec<(i32, i32)>),
}

#[derive(Clone, Debug)]
struct Topic {
    name: Arc<str>,
    id: TopicId,
    state: TopicState,
    /// Whether the script creates it, in which case no client may auto-create it.
    scripted: bool,
    /// Whether the script ever makes it compacted, in which case every record needs a key.
    compacted: bool,
}

/// The result of a topic lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// Metadata is needed first.
    Unknown,
    Missing,
    /// It has this many partitions.
    Known(i32),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topics {
    topics: BTreeMap<u32, Topic>,
    unresolved: BTreeSet<u32>,
    /// Whether the next refresh needs a version with topic ids.
    pub wants_ids: bool,
    /// Whether a refresh is in flight.
    pub pending: bool,
    /// The earliest time of the next refresh.
    pub not_before: Nanos,
}

impl Topics {
    /// Creates a cache that knows only which topics the script creates.
    pub fn new(script: &Script) -> Topics {
        let mut topics = Topics::default();
        for (number, _) in script.created_topics() {
            topics.topic(number).scripted = true;
        }
        for number in script.compacted_topics() {
            topics.topic(number).compacted = true;
        }
        topics
    }

    fn topic(&mut self, number: u32) -> &mut Topic {
        self.topics.entry(number).or_insert_with(|| Topic {
            name: Place::topic_name(number).into(),
            id: NO_ID,
            state: TopicState::Unknown,
            scripted: consumer_and_streams::TOPICS.contains(&number),
            compacted: false,
        })
    }

    pub fn name(&mut self, number: u32) -> Arc<str> {
        Arc::clone(&self.topic(number).name)
    }

    pub fn names(&mut self, numbers: &[u32]) -> Vec<Arc<str>> {
        numbers.iter().map(|number| self.name(*number)).collect()
    }

    /// Whether the topic id of any of these partitions is unknown.
    pub fn lacks_id(&self, mut places: impl Iterator<Item = Place>) -> bool {
        places.any(|place| self.id(place.topic) == NO_ID)
    }

    /// The topic's id, or [`NO_ID`].
    pub fn id(&self, number: u32) -> TopicId {
        self.topics.get(&number).map_or(NO_ID, |topic| topic.id)
    }

    /// Whether every record needs a key.
    pub fn compacted(&self, number: u32) -> bool {
        self.topics
            .get(&number)
            .is_some_and(|topic| topic.compacted)
    }

    /// A partition as a request names it.
    pub fn named(&mut self, place: Place, by_id: bool) -> Named {
        let topic = self.topic(place.topic);
        Named {
            topic: Arc::clone(&topic.name),
            id: topic.id,
            by_id: by_id && topic.id != NO_ID,
            index: place.partition,
        }
    }

    pub fn all_named(&mut self, places: &[Place], by_id: bool) -> Vec<Named> {
        places.iter().map(|it| self.named(*it, by_id)).collect()
    }

    /// Looks up a topic, and schedules a refresh if it is unknown.
    pub fn find(&mut self, now: Nanos, number: u32) -> Found {
        let found = match &self.topic(number).state {
            TopicState::Missing { until } if now < *until => Found::Missing,
            TopicState::Unknown | TopicState::Missing { .. } => Found::Unknown,
            TopicState::Known(epochs) => Found::Known(epochs.len() as i32),
        };
        if found == Found::Unknown {
            self.unresolved.insert(number);
        }
        found
    }

    /// Whether the topic did not exist in the last response, and that arrived since then.
    pub fn is_missing_since(&self, number: u32, since: Nanos) -> bool {
        let state = self.topics.get(&number).map(|it| &it.state);
        matches!(state, Some(TopicState::Missing { until }) if since + MISSING <= *until)
    }

    /// The epoch of a partition's leader, or -1.
    pub fn leader_epoch(&self, place: Place) -> i32 {
        self.partition(place).map_or(-1, |(_, epoch)| epoch)
    }

    /// The leader of a partition, if it is known to have one.
    pub fn leader(&self, place: Place) -> Option<NodeId> {
        self.partition(place)
            .filter(|(leader, _)| *leader >= 0)
            .map(|(leader, _)| NodeId(leader))
    }

    fn partition(&self, place: Place) -> Option<(i32, i32)> {
        match &self.topics.get(&place.topic)?.state {
            TopicState::Known(partitions) => partitions
                .get(usize::try_from(place.partition).ok()?)
                .copied(),
            _ => None,
        }
    }

    /// Requests the topic's metadata again, and keeps using the old one meanwhile.
    pub fn refresh(&mut self, number: u32) {
        self.unresolved.insert(number);
    }

    /// Forgets which partitions this broker leads.
    pub fn forget_leader(&mut self, node: NodeId) {
        for topic in self.topics.values_mut() {
            if let TopicState::Known(partitions) = &mut topic.state {
                partitions
                    .iter_mut()
                    .filter(|(leader, _)| *leader == node.0)
                    .for_each(|(leader, _)| *leader = -1);
            }
        }
    }

    /// Invalidates a topic's metadata. With `id_too`, the refresh must include topic ids.
    pub fn invalidate(&mut self, number: u32, id_too: bool) {
        self.topic(number).state = TopicState::Unknown;
        self.wants_ids |= id_too;
    }

    pub fn invalidate_all(&mut self, places: &[Place]) {
        for place in places {
            self.invalidate(place.topic, false);
        }
    }

    pub fn needs_refresh(&self) -> bool {
        !self.pending && !self.unresolved.is_empty()
    }

    /// The topics of the next refresh, and whether it may auto-create them.
    pub fn next(&mut self) -> (Vec<u32>, bool) {
        let scripted = |number: &u32| self.topics.get(number).is_some_and(|topic| topic.scripted);
        let (by_script, others): (Vec<u32>, Vec<u32>) =
            self.unresolved.iter().copied().partition(scripted);
        let creates = by_script.is_empty();
        (if creates { others } else { by_script }, creates)
    }

    /// Applies a Metadata response, including topics that were not requested.
    pub fn update(&mut self, now: Nanos, topics: &[TopicMetadata]) {
        for topic in topics {
            let Some(number) = Place::topic_number(&topic.name) else {
                continue;
            };
            let known = self.topic(number);
            match topic.error {
                0 if topic.id != NO_ID => known.id = topic.id,
                UNKNOWN_TOPIC_OR_PARTITION => known.id = NO_ID,
                _ => {}
            }
            known.state = match topic.error {
                0 => {
                    let mut epochs = vec![(-1, -1); topic.partitions.len()];
                    for (index, leader, epoch, _) in &topic.partitions {
                        let index = usize::try_from(*index).unwrap_or(usize::MAX);
                        if let Some(known) = epochs.get_mut(index) {
                            *known = (*leader, *epoch);
                        }
                    }
                    TopicState::Known(epochs)
                }
                UNKNOWN_TOPIC_OR_PARTITION | INVALID_TOPIC => TopicState::Missing {
                    until: now + MISSING,
                },
                _ => TopicState::Unknown,
            };
            if known.state != TopicState::Unknown {
                self.unresolved.remove(&number);
            }
        }
    }
}

pub(crate) fn place(named: &Named) -> Option<Place> {
    Some(Place::new(Place::topic_number(&named.topic)?, named.index))
}
