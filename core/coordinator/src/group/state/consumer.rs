//! The hard state of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::Uuid;

use super::index::MemberIndex;
use super::membership::{Membership, ModernGroup, set};
use crate::group::messages::ConsumerGroupState;
use crate::group::record::{
    Consumer, ConsumerAssignment, ConsumerExtra, ConsumerMember, ConsumerRecord, MemberState,
    ModernRecord, ResolvedRegex,
};

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConsumerGroup {
    /// Its members, epochs and assignments.
    pub membership: Membership<Consumer>,
    /// The topics that match each regular expression.
    pub resolved: BTreeMap<Arc<str>, Arc<ResolvedRegex>>,
    /// Whether the log has the topic metadata record of Kafka 4.0.
    pub has_topic_metadata: bool,
    /// Members by the topics that they subscribe to by name.
    pub subscribers: MemberIndex<Arc<str>>,
    /// Members by their regular expression.
    pub regexes: MemberIndex<Arc<str>>,
    /// Static members by their group instance id.
    pub instances: MemberIndex<Arc<str>>,
    /// Members by the assignor that they prefer.
    pub assignors: MemberIndex<Arc<str>>,
    /// Members by the partitions that they hold or are still revoking.
    pub owners: MemberIndex<(Uuid, i32)>,
}

/// A new group's epoch and assignment epoch. Kafka writes no record for them.
const INITIAL_EPOCH: i32 = 1;

impl ConsumerGroup {
    /// The group epoch.
    pub fn epoch(&self) -> i32 {
        self.membership.group.map_or(INITIAL_EPOCH, |it| it.epoch)
    }

    /// The group epoch for which the target assignment was computed.
    pub fn assignment_epoch(&self) -> i32 {
        let target = self.membership.target_epoch;
        target.map_or(INITIAL_EPOCH, |it| it.epoch)
    }

    /// The id of the member that has a group instance id.
    pub fn static_member(&self, instance: &str) -> Option<&Arc<str>> {
        self.instances.members(instance).next()
    }

    /// Whether a member holds its whole target, and nothing else.
    pub fn is_reconciled(&self, id: &str) -> bool {
        let (current, epoch) = (self.membership.currents.get(id), self.assignment_epoch());
        current.is_some_and(|it| it.state == MemberState::Stable && it.epoch == epoch)
    }

    /// Whether the topics of a subscribed regular expression are still unknown.
    pub fn has_unresolved_regex(&self) -> bool {
        let mut regexes = self.regexes.iter();
        regexes.any(|(regex, _)| !self.resolved.contains_key(regex))
    }

    /// The group's progress towards its target assignment.
    pub fn state(&self) -> ConsumerGroupState {
        let members = &self.membership.members;
        if members.is_empty() {
            ConsumerGroupState::Empty
        } else if self.assignment_epoch() != self.epoch() {
            ConsumerGroupState::Assigning
        } else if members.keys().all(|id| self.is_reconciled(id)) {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    fn index_member(&mut self, id: &Arc<str>, new: Option<&ConsumerMember>) {
        let old = self.membership.members.get(id).map(|it| &**it);
        let [old_topics, new_topics] =
            [old, new].map(|it| it.into_iter().flat_map(|it| it.topics.iter().cloned()));
        self.subscribers.replace(id, old_topics, new_topics);
        let [old_regex, new_regex] = [old, new].map(|it| it?.regex.clone());
        self.regexes.replace(id, old_regex, new_regex);
        let [old_instance, new_instance] = [old, new].map(|it| it?.instance.clone());
        self.instances.replace(id, old_instance, new_instance);
        let [old_assignor, new_assignor] = [old, new].map(|it| it?.assignor.clone());
        self.assignors.replace(id, old_assignor, new_assignor);
    }
}

impl ModernGroup for ConsumerGroup {
    type Protocol = Consumer;

    fn apply(&mut self, record: &ConsumerRecord) {
        match record {
            ModernRecord::Member(id, member) => self.index_member(id, member.as_deref()),
            ModernRecord::Current(id, new) => {
                let old = self.membership.currents.get(id);
                self.owners.replace(id, held(old), held(new.as_ref()));
            }
            ModernRecord::Extra(ConsumerExtra::Regex(regex, resolved)) => {
                set(&mut self.resolved, regex, resolved);
            }
            ModernRecord::Extra(ConsumerExtra::TopicMetadata(is_present)) => {
                self.has_topic_metadata = *is_present;
            }
            _ => {}
        }
        self.membership.apply(record);
    }

    fn has_no_records(&self) -> bool {
        self.membership.is_empty() && self.resolved.is_empty() && !self.has_topic_metadata
    }

    fn tombstones(&self) -> Vec<ConsumerRecord> {
        let mut records = self.membership.member_tombstones();
        let regexes = self.resolved.keys().cloned();
        let extras = regexes.map(|regex| ConsumerExtra::Regex(regex, None));
        let extras = extras.chain([ConsumerExtra::TopicMetadata(false)]);
        records.extend(extras.map(ModernRecord::Extra));
        records.push(ModernRecord::Group(None));
        records
    }

    fn state_name(&self) -> &'static str {
        self.state().name()
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribers.contains(topic)
            || self.resolved.values().any(|it| it.topics.contains(topic))
    }
}

fn held(current: Option<&Arc<ConsumerAssignment>>) -> impl Iterator<Item = (Uuid, i32)> {
    let topics = current
        .into_iter()
        .flat_map(|it| it.assigned.iter().chain(&it.revoking));
    topics.flat_map(|(topic, epochs)| epochs.keys().map(|partition| (*topic, *partition)))
}
