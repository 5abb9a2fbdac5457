//! Replays the records of consumer and streams groups. It shares only the codecs with the broker.
//!
//! The replay fails on every order of records on which Apache Kafka's fails, so it needs a log that
//! has not been compacted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::messages::group_metadata_value::MemberMetadata;
use ottla_protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, GroupRecord,
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
};

use super::{Held, Protocol, Unit, partitions, tasks, units};
use crate::history::groups::Subscription;

/// A member id.
pub type Id = Arc<str>;

/// A member's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub struct Member {
    pub instance: Option<Arc<str>>,
    pub rebalance_ms: i32,
    pub topics: BTreeSet<Arc<str>>,
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    pub process: Option<Arc<str>>,
    pub is_classic: bool,
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Held,
    pub revoking: Held,
    /// The assignment epoch of each active unit, including those being revoked.
    pub since: BTreeMap<Unit, i32>,
}

/// The last value of each record of a modern group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the kinds of record")]
pub struct Records {
    pub epoch: Option<i32>,
    pub target_epoch: Option<i32>,
    pub members: BTreeMap<Id, Member>,
    pub targets: BTreeMap<Id, Held>,
    pub currents: BTreeMap<Id, Current>,
    pub regexes: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    pub has_topology: bool,
}

/// The record of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the record")]
pub struct Classic {
    pub generation: i32,
    pub has_protocol_type: bool,
    pub has_leader: bool,
    pub members: BTreeMap<Id, Member>,
}

/// One record. `None` is a tombstone.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the variants are the kinds of record")]
pub enum Change {
    Epoch(Option<i32>),
    TargetEpoch(Option<i32>),
    Member(Id, Option<Member>),
    Target(Id, Option<Held>),
    Current(Id, Option<Current>),
    Regex(Arc<str>, Option<BTreeSet<Arc<str>>>),
    Topology(bool),
    Classic(Option<Classic>),
}

/// A group according to the log.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The protocol of `records`, unless there are none.
    pub protocol: Option<Protocol>,
    /// Its modern records.
    pub records: Records,
    /// Its classic record.
    pub classic: Option<Classic>,
    /// The members whose current assignment has been deleted, and with `None`, the target epoch.
    deleted: BTreeSet<Option<Id>>,
}

impl Group {
    /// The members under either protocol.
    pub fn members(&self) -> impl Iterator<Item = (&Id, &Member)> {
        let modern = self.records.members.iter();
        modern.chain(self.classic.iter().flat_map(|it| &it.members))
    }

    /// Applies a record. An error says why Kafka would not load the log.
    pub fn apply(&mut self, protocol: Option<Protocol>, change: Change) -> Result<(), String> {
        let records = &mut self.records;
        let is_in_order = match &change {
            Change::Member(id, None) if records.members.contains_key(id) => {
                self.deleted.contains(&Some(id.clone())) && !records.targets.contains_key(id)
            }
            Change::TargetEpoch(None) => records.targets.is_empty(),
            Change::Epoch(None) if self.protocol.is_some() => {
                self.deleted.contains(&None) && records.members.is_empty()
            }
            Change::Classic(_) => self.protocol.is_none(),
            _ => {
                self.protocol.is_none_or(|own| Some(own) == protocol)
                    && self.classic.as_ref().is_none_or(|it| !it.has_protocol_type)
            }
        };
        if !is_in_order {
            return Err(format!("{change:?} comes before a required tombstone"));
        }
        let mut mark = |key, is_deleted| match is_deleted {
            true => self.deleted.insert(key),
            false => self.deleted.remove(&key),
        };
        match change {
            Change::Epoch(epoch) => records.epoch = epoch,
            Change::TargetEpoch(epoch) => {
                mark(None, epoch.is_none());
                records.target_epoch = epoch;
            }
            Change::Member(id, member) => set(&mut records.members, id, member),
            Change::Target(id, target) => set(&mut records.targets, id, target),
            Change::Current(id, current) => {
                mark(Some(id.clone()), current.is_none());
                set(&mut records.currents, id, current);
            }
            Change::Regex(regex, topics) => set(&mut records.regexes, regex, topics),
            Change::Topology(is_present) => records.has_topology = is_present,
            Change::Classic(classic) => self.classic = classic,
        }
        self.protocol = protocol.filter(|_| *records != Records::default());
        Ok(())
    }
}

fn set<V>(map: &mut BTreeMap<Arc<str>, V>, key: Arc<str>, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

/// A record's group, protocol and content, unless it is an offset or belongs to a share group.
pub fn decode(record: GroupRecord<'_>) -> Option<(Arc<str>, Option<Protocol>, Change)> {
    use GroupRecord as R;
    let (group, change) = match record {
        R::GroupMetadata(key, value) => {
            let classic = value.map(|it| Classic {
                generation: it.generation,
                has_protocol_type: !it.protocol_type.is_empty(),
                has_leader: it.leader.is_some(),
                members: (it.members.into_iter()).map(classic_member).collect(),
            });
            return Some((key.group.into(), None, Change::Classic(classic)));
        }
        R::ConsumerGroupMetadata(key, it) => (key.group_id, Change::Epoch(it.map(|it| it.epoch))),
        R::ConsumerGroupTargetAssignmentMetadata(key, it) => {
            let epoch = it.map(|it| it.assignment_epoch);
            (key.group_id, Change::TargetEpoch(epoch))
        }
        R::ConsumerGroupMemberMetadata(key, it) => {
            let member = it.map(consumer_member);
            (key.group_id, Change::Member(key.member_id.into(), member))
        }
        R::ConsumerGroupTargetAssignmentMember(key, it) => {
            let target = it.map(|it| Held::active(units!(it.topic_partitions)));
            (key.group_id, Change::Target(key.member_id.into(), target))
        }
        R::ConsumerGroupCurrentMemberAssignment(key, it) => {
            let current = it.as_ref().map(consumer_current);
            (key.group_id, Change::Current(key.member_id.into(), current))
        }
        R::ConsumerGroupRegularExpression(key, it) => {
            let topics = it.map(|it| it.topics.into_iter().map(Arc::from).collect());
            let regex = key.regular_expression.into();
            (key.group_id, Change::Regex(regex, topics))
        }
        other => return decode_streams(other),
    };
    Some((group.into(), Some(Protocol::Consumer), change))
}

fn decode_streams(record: GroupRecord<'_>) -> Option<(Arc<str>, Option<Protocol>, Change)> {
    use GroupRecord as R;
    let (group, change) = match record {
        R::StreamsGroupMetadata(key, it) => (key.group_id, Change::Epoch(it.map(|it| it.epoch))),
        R::StreamsGroupTargetAssignmentMetadata(key, it) => {
            let epoch = it.map(|it| it.assignment_epoch);
            (key.group_id, Change::TargetEpoch(epoch))
        }
        R::StreamsGroupMemberMetadata(key, it) => {
            let member = it.map(streams_member);
            (key.group_id, Change::Member(key.member_id.into(), member))
        }
        R::StreamsGroupTargetAssignmentMember(key, it) => {
            let target = it.map(|it| Held {
                active: units!(tasks it.active_tasks),
                standby: units!(tasks it.standby_tasks),
            });
            (key.group_id, Change::Target(key.member_id.into(), target))
        }
        R::StreamsGroupCurrentMemberAssignment(key, it) => {
            let current = it.as_ref().map(streams_current);
            (key.group_id, Change::Current(key.member_id.into(), current))
        }
        R::StreamsGroupTopology(key, it) => (key.group_id, Change::Topology(it.is_some())),
        _ => return None,
    };
    Some((group.into(), Some(Protocol::Streams), change))
}

fn classic_member(value: MemberMetadata<'_>) -> (Id, Member) {
    let subscription = Subscription::read(&value.subscription).unwrap_or_default();
    let member = Member {
        instance: value.group_instance_id.map(Arc::from),
        topics: subscription.topics.into_iter().collect(),
        is_classic: true,
        ..Member::default()
    };
    (value.member_id.into(), member)
}

fn consumer_member(value: ConsumerGroupMemberMetadataValue<'_>) -> Member {
    let regex = value.subscribed_topic_regex.filter(|it| !it.is_empty());
    let topics = value.subscribed_topic_names.into_iter();
    Member {
        instance: value.instance_id.map(Arc::from),
        rebalance_ms: value.rebalance_timeout_ms,
        topics: topics.map(Arc::from).collect(),
        regex: regex.map(Arc::from),
        assignor: value.server_assignor.map(Arc::from),
        process: None,
        is_classic: value.classic_member_metadata.is_some(),
    }
}

fn streams_member(value: StreamsGroupMemberMetadataValue<'_>) -> Member {
    Member {
        instance: value.instance_id.map(Arc::from),
        rebalance_ms: value.rebalance_timeout_ms,
        process: Some(value.process_id.into()),
        ..Member::default()
    }
}

/// Without assignment epochs, Kafka assumes the member epoch.
fn epochs(listed: &Option<Vec<i32>>, epoch: i32) -> impl Iterator<Item = i32> {
    let listed = listed.iter().flatten().copied();
    listed.chain(std::iter::repeat(epoch.max(0)))
}

fn consumer_current(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Current {
    let (epoch, revoking) = (value.member_epoch, &value.partitions_pending_revocation);
    let since = value
        .assigned_partitions
        .iter()
        .chain(revoking)
        .flat_map(|it| {
            partitions(it.topic_id, &it.partitions).zip(epochs(&it.assignment_epochs, epoch))
        });
    Current {
        epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: Held::active(units!(value.assigned_partitions)),
        revoking: Held::active(units!(revoking)),
        since: since.collect(),
    }
}

fn streams_current(value: &StreamsGroupCurrentMemberAssignmentValue<'_>) -> Current {
    let (epoch, revoking) = (value.member_epoch, &value.active_tasks_pending_revocation);
    let since = value.active_tasks.iter().chain(revoking).flat_map(|it| {
        tasks(&it.subtopology_id, &it.partitions).zip(epochs(&it.assignment_epochs, epoch))
    });
    Current {
        epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: Held {
            active: units!(tasks value.active_tasks),
            standby: units!(tasks value.standby_tasks),
        },
        revoking: Held {
            active: units!(tasks revoking),
            standby: units!(tasks value.standby_tasks_pending_revocation),
        },
        since: since.collect(),
    }
}
