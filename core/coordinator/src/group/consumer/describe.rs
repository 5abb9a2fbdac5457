//! ConsumerGroupDescribe: describes a KIP-848 consumer group from records that another broker
//! wrote.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, GroupRecord,
};

use crate::group::messages::{
    ConsumerGroupDescription, ConsumerGroupMember, ConsumerGroupState, DescribeError, Response,
};
use crate::group::record::GroupType;
use crate::group::stored::{ModernGroup, StoredGroup};
use crate::group::turn::Turn;

pub(in crate::group) fn describe<E: Emit>(
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    let described = match turn.stored(group) {
        None => Err(DescribeError::NotFound),
        Some(stored) => match as_consumer_group(stored) {
            Some(modern) => Ok(Box::new(ConsumerGroupRecords::read(modern).described())),
            None => Err(DescribeError::OtherKind),
        },
    };
    turn.respond_after_group(group, ticket, Response::ConsumersDescribed(described));
}

/// The group's state, if it is a consumer group.
pub(in crate::group) fn state_of(stored: &StoredGroup) -> Option<ConsumerGroupState> {
    Some(ConsumerGroupRecords::read(as_consumer_group(stored)?).progress())
}

fn as_consumer_group(stored: &StoredGroup) -> Option<&ModernGroup> {
    stored
        .modern
        .as_deref()
        .filter(|modern| modern.kind == GroupType::Consumer)
}

/// The code of the member state in which no partition is left to revoke or acquire.
const STABLE: i8 = 0;

/// The decoded records of a group. A member is `None` if its record has a newer version.
/// Assignments of former members are ignored.
#[derive(Default)]
struct ConsumerGroupRecords<'a> {
    epoch: i32,
    assignment_epoch: i32,
    members: BTreeMap<String, Option<ConsumerGroupMemberMetadataValue<'a>>>,
    current: BTreeMap<String, ConsumerGroupCurrentMemberAssignmentValue>,
    target: BTreeMap<String, TopicPartitions>,
}

/// Partitions by topic.
type TopicPartitions = Vec<(ottla_protocol::Uuid, Vec<i32>)>;

impl<'a> ConsumerGroupRecords<'a> {
    fn read(modern: &'a ModernGroup) -> ConsumerGroupRecords<'a> {
        let mut records = ConsumerGroupRecords::default();
        for ((_, key), value) in &modern.records {
            // A value of a newer version is skipped, but its key still shows that a member exists.
            let record = GroupRecord::decode(key, Some(value));
            let Ok(record) = record.or_else(|_| GroupRecord::decode(key, None)) else {
                continue;
            };
            match record {
                GroupRecord::ConsumerGroupMetadata(_, Some(group)) => records.epoch = group.epoch,
                GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, Some(target)) => {
                    records.assignment_epoch = target.assignment_epoch;
                }
                GroupRecord::ConsumerGroupMemberMetadata(key, member) => {
                    records.members.insert(key.member_id.into_owned(), member);
                }
                GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(current)) => {
                    records.current.insert(key.member_id.into_owned(), current);
                }
                GroupRecord::ConsumerGroupTargetAssignmentMember(key, Some(target)) => {
                    let target = target.topic_partitions.into_iter();
                    let target = target.map(|it| (it.topic_id, it.partitions)).collect();
                    records.target.insert(key.member_id.into_owned(), target);
                }
                _ => {}
            }
        }
        records
    }

    fn progress(&self) -> ConsumerGroupState {
        let reconciled = |id: &String| {
            let (state, epoch) = self
                .current
                .get(id)
                .map_or((STABLE, 0), |it| (it.state, it.member_epoch));
            state == STABLE && epoch == self.assignment_epoch
        };
        if self.members.is_empty() {
            ConsumerGroupState::Empty
        } else if self.assignment_epoch < self.epoch {
            ConsumerGroupState::Assigning
        } else if self.members.keys().all(reconciled) {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    /// The assignor that most members prefer. Ties go to the last by name.
    fn assignor(&self) -> Option<Arc<str>> {
        let mut votes = BTreeMap::<&str, usize>::new();
        for name in self
            .members
            .values()
            .filter_map(|it| it.as_ref()?.server_assignor.as_deref())
        {
            *votes.entry(name).or_default() += 1;
        }
        let max = votes.into_iter().max_by_key(|(_, count)| *count);
        max.map(|(name, _)| name.into())
    }

    fn described(mut self) -> ConsumerGroupDescription {
        ConsumerGroupDescription {
            state: self.progress(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor: self.assignor(),
            members: std::mem::take(&mut self.members)
                .into_iter()
                .map(|(id, member)| self.member(&id, member.as_ref()))
                .collect(),
        }
    }

    fn member(
        &mut self,
        id: &str,
        member: Option<&ConsumerGroupMemberMetadataValue<'_>>,
    ) -> ConsumerGroupMember {
        let current = self.current.remove(id).unwrap_or_default();
        let assigned = current.assigned_partitions.into_iter();
        let known = ConsumerGroupMember {
            id: id.into(),
            epoch: current.member_epoch,
            assigned: assigned.map(|it| (it.topic_id, it.partitions)).collect(),
            target: self.target.remove(id).unwrap_or_default(),
            ..ConsumerGroupMember::default()
        };
        let Some(member) = member else {
            return known;
        };
        let topics = member.subscribed_topic_names.iter();
        ConsumerGroupMember {
            instance: member.instance_id.as_deref().map(Into::into),
            rack: member.rack_id.as_deref().map(Into::into),
            client_id: (*member.client_id).into(),
            client_host: (*member.client_host).into(),
            topics: topics.map(|it| (**it).into()).collect(),
            pattern: member.subscribed_topic_regex.as_deref().map(Into::into),
            is_classic: member.classic_member_metadata.is_some(),
            ..known
        }
    }
}
