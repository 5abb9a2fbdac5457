//! A topic that is deleted and created again keeps its name, but its offsets mean other records.
//! Each partition is therefore bound to a topic id, which its fetches, lookups and commits carry.
//!
//! | The metadata has another id, and the consumer | Result |
//! |---|---|
//! | is a member of a group | It revokes the partition. The group assigns the new one, possibly to another member. |
//! | chooses its own partitions | It restarts the partition, once the application has marked the old records. |

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{CollectBTree, Time, sometimes};
use ottla_protocol::Uuid;

use super::assignment::Assignment;
use crate::context::Context;
use crate::offsets::{Start, TopicPartition, listed};

#[derive(Debug, Default)]
pub(super) struct Recreations {
    metadata_version: u64,
    /// Since when a restart has been waiting for marks.
    waiting_since: Option<Time>,
}

impl Recreations {
    /// Revokes a member's partitions of the topics that have been replaced.
    pub(super) fn revoke(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        self.waiting_since = None;
        let replaced = self.find_replaced(cx, assignment);
        if replaced.is_empty() {
            return;
        }
        sometimes!(cx.fx, "a member gave up a partition of a recreated topic");
        let partitions = listed(replaced.keys());
        cx.warn(format!(
            "giving up {partitions}, because the topic was recreated: the group reads it from the \
             start"
        ));
        assignment.revoke(|id| replaced.contains_key(id));
        cx.notify();
        cx.request_turn();
    }

    /// Restarts the partitions of the topics that have been replaced. If `awaits_marks`, that waits
    /// for the old records, whose marks would otherwise count for the new ones.
    pub(super) fn restart(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        awaits_marks: bool,
    ) {
        let mut replaced = self.find_replaced(cx, assignment);
        let is_busy =
            |id: &TopicPartition| assignment.get(id).is_some_and(|it| !it.undone.is_empty());
        if awaits_marks && replaced.keys().any(is_busy) {
            let since = *self.waiting_since.get_or_insert(cx.now);
            if !cx.is_due(since.after_ms(cx.config.consumer.max_poll_interval_ms)) {
                replaced.retain(|id, _| !is_busy(id));
            }
        } else {
            self.waiting_since = None;
        }
        if replaced.is_empty() {
            return;
        }
        let partitions = listed(replaced.keys());
        cx.warn(format!(
            "reading {partitions} from the start, because the topic was recreated"
        ));
        let mut starts = BTreeMap::new();
        for (id, topic_id) in replaced {
            let partition = &mut assignment.partitions[assignment.slots[&id]];
            let earlier = partition.predecessor.map(|it| it.progress);
            let earlier = earlier.filter(|it| it.topic_id == topic_id);
            let start = match (earlier.and_then(|it| it.position), partition.start) {
                // The last change of the id came from a broker with outdated metadata.
                (Some(position), _) => Start::Offset(position),
                // The group may already have read some of the new topic.
                (None, Some(Start::Committed)) => Start::Committed,
                (None, _) => Start::Earliest,
            };
            partition.replace_topic(topic_id);
            starts.insert(id, start);
        }
        assignment.seek(&starts);
    }

    /// Whether a restart is waiting for the application.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Binds the new partitions to their topics. Returns the others whose topic has a new id.
    fn find_replaced(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
    ) -> BTreeMap<TopicPartition, Uuid> {
        if self.metadata_version != cx.cluster.version || self.is_waiting() {
            self.metadata_version = cx.cluster.version;
            // Any topic id or leader may have changed.
            assignment.partitions.mark_all();
        }
        let (mut unbound, mut replaced) = (Vec::new(), BTreeMap::new());
        assignment.partitions.for_each_marked(|slot, it| {
            let topic = cx.cluster.topics.get(&it.id.topic);
            let topic_id = topic.map_or(Uuid::ZERO, |topic| topic.id);
            if topic_id.is_zero() || topic_id == it.topic_id {
                return;
            }
            if it.topic_id.is_zero() {
                unbound.push((slot, topic_id));
            } else if !it.is_revoked {
                replaced.insert(it.id.clone(), topic_id);
            }
        });
        // The client forgets the metadata of a topic that a pattern has stopped matching.
        let succeeded = unbound.into_iter().filter_map(|(slot, topic_id)| {
            let has_predecessor = assignment.bind(slot, topic_id);
            has_predecessor.then(|| assignment.partitions[slot].id.topic.clone())
        });
        for topic in succeeded.collect_btree::<BTreeSet<_>>() {
            cx.cluster.topics.note_recreated(&topic);
        }
        replaced
    }
}
