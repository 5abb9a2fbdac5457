//! Finds a replica's slot by its partition id. Every batch and every read needs this lookup, so a
//! topic's slots are an array by partition index.
//!
//! Invariants
//! - A topic's array starts and ends with an occupied entry.

use std::collections::{BTreeMap, VecDeque};

use ottla_protocol::Uuid;

use crate::PartitionId;

/// The slots of the local replicas.
#[derive(Clone, Debug, Default)]
pub(super) struct SlotsById {
    topics: BTreeMap<Uuid, TopicSlots>,
}

#[derive(Clone, Debug)]
struct TopicSlots {
    /// The partition index of the first entry.
    first: i32,
    slots: VecDeque<Option<u32>>,
}

impl TopicSlots {
    fn position(&self, index: i32) -> Option<usize> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        (position < self.slots.len()).then_some(position)
    }
}

impl SlotsById {
    pub fn get(&self, id: PartitionId) -> Option<u32> {
        let topic = self.topics.get(&id.topic_id)?;
        topic.slots[topic.position(id.index)?]
    }

    pub fn insert(&mut self, id: PartitionId, slot: u32) {
        let topic = self.topics.entry(id.topic_id).or_insert(TopicSlots {
            first: id.index,
            slots: VecDeque::new(),
        });
        while topic.first > id.index {
            topic.slots.push_front(None);
            topic.first -= 1;
        }
        let position = (id.index - topic.first) as usize;
        if topic.slots.len() <= position {
            topic.slots.resize(position + 1, None);
        }
        topic.slots[position] = Some(slot);
    }

    pub fn remove(&mut self, id: PartitionId) {
        let Some(topic) = self.topics.get_mut(&id.topic_id) else {
            return;
        };
        if let Some(position) = topic.position(id.index) {
            topic.slots[position] = None;
        }
        while topic.slots.pop_back_if(|it| it.is_none()).is_some() {}
        while topic.slots.pop_front_if(|it| it.is_none()).is_some() {
            topic.first += 1;
        }
        if topic.slots.is_empty() {
            self.topics.remove(&id.topic_id);
        }
    }

    /// The slots of one topic, by partition index.
    pub fn of_topic(&self, topic_id: Uuid) -> impl Iterator<Item = u32> {
        let topic = self.topics.get(&topic_id).into_iter();
        topic.flat_map(|topic| topic.slots.iter().flatten().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_found_after_insertions_and_removals_in_any_order() {
        let topic_id = Uuid([1; 16]);
        let id = |index| PartitionId { topic_id, index };
        let mut slots = SlotsById::default();
        for index in [5, 9, 2, 7] {
            slots.insert(id(index), 100 + index as u32);
        }
        for index in [2, 3, 9, 11] {
            slots.remove(id(index));
        }
        assert_eq!(Vec::from_iter(slots.of_topic(topic_id)), [105, 107]);
        let found = [i32::MIN, 2, 5, 6, 7, 9].map(|index| slots.get(id(index)));
        assert_eq!(found, [None, None, Some(105), None, Some(107), None]);
        slots.remove(id(5));
        slots.remove(id(7));
        assert!(slots.topics.is_empty());
    }
}
