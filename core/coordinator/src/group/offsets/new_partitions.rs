//! A consumer with `auto.offset.reset=latest` skips the records that reach a new partition before
//! its rebalance. The coordinator therefore gives such a partition the offset 0.
//!
//! A missing offset does not prove that a partition is new, because many clients commit nothing for
//! an idle one. So each commit stores how many partitions of its topic the group knows, and a group
//! without commits stores that in a placeholder. Every consumer sends OffsetFetch before it reads a
//! partition, and that request compares the count with the metadata. It does not matter when the
//! topic changed, or which coordinator led then.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, sometimes};
use ottla_metadata::Topic;

use crate::group::classic::{SubscribedTopics, last_assigned};
use crate::group::messages::NewCommit;
use crate::group::record::{CommittedOffset, Record};
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;

pub(super) fn partition_count(topic: &Topic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// How many partitions of a topic the group knows. All higher ones are new to it. Returns `None`
/// if the topic itself is new, and the client's own policy decides where the group starts.
pub(super) fn known_partitions(stored: &StoredGroup, topic: &Topic) -> Option<i32> {
    let mut known = None;
    for commit in stored.topics.get(&topic.name)?.values().rev() {
        let count = match commit.is_of(topic.id) {
            true => commit.known_partitions,
            // The topic was recreated.
            false => commit.known_partitions.map(|_| 0),
        };
        known = known.max(count);
        if known >= Some(partition_count(topic)) {
            break;
        }
    }
    known
}

/// The topic in which a committed position lies, according to its leader epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The recreated topic.
    Successor,
    /// The deleted topic with this name.
    Predecessor,
    Unknown,
}

pub(super) fn origin<E>(turn: &Turn<'_, E>, group: &str, commit: &NewCommit) -> Origin {
    let image = &turn.view.image;
    let first = image.first_epoch_of(commit.topic_id, commit.partition).0;
    if first == 0 || commit.leader_epoch < 0 {
        return Origin::Unknown;
    }
    if first <= commit.leader_epoch {
        return Origin::Successor;
    }
    // Some tools always send epoch 0, so the group must also have yet to fetch its new offsets.
    let known = turn.stored(group).zip(image.topic(commit.topic_id));
    match known.and_then(|(stored, topic)| known_partitions(stored, topic)) {
        Some(0) => Origin::Predecessor,
        _ => Origin::Unknown,
    }
}

/// The count to store in a client's commit.
pub(super) fn count_for_commit<E>(turn: &Turn<'_, E>, group: &str, topic: &str) -> Option<i32> {
    let topic = turn.view.image.topic_named(topic)?;
    let known = turn
        .stored(group)
        .and_then(|it| known_partitions(it, topic));
    let count = known.unwrap_or(partition_count(topic));
    turn.view.reads_new_partitions(group).then_some(count)
}

/// Commits offset 0 for the new partitions of these topics, and returns those partitions by topic.
pub(in crate::group) fn initialize<'t, E: Emit>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    names: impl Iterator<Item = &'t Arc<str>>,
) -> BTreeMap<&'t str, Range<i32>> {
    let mut new = BTreeMap::new();
    // A share group has its offsets in the share coordinators.
    if stored.share.is_some() || !turn.view.reads_new_partitions(group) {
        return new;
    }
    // Each record counts only the partitions up to its own, so every prefix of them is valid.
    turn.decision.atomic = false;
    // Parsing the subscriptions is linear in the members, and few requests need it.
    let classic = LazyCell::new(|| SubscribedTopics::stored(stored.metadata.as_deref()));
    let image = &*turn.view.image;
    for name in names {
        let Some(topic) = image.topic_named(name) else {
            continue;
        };
        let known = known_partitions(stored, topic);
        if known >= Some(partition_count(topic)) {
            continue;
        }
        if !stored.is_modern_subscriber(name) && !classic.names(name) {
            // The offsets would show a lag that no member works off.
            continue;
        }
        let offsets = TopicOffsets {
            group,
            stored,
            topic,
        };
        match known {
            Some(known) => {
                offsets.commit_zeros(turn, known);
                new.insert(&**name, known..partition_count(topic));
            }
            None => offsets.store_count(turn),
        }
    }
    new
}

/// The offsets of one group in one topic.
struct TopicOffsets<'a> {
    group: &'a Arc<str>,
    stored: &'a StoredGroup,
    topic: &'a Topic,
}

impl TopicOffsets<'_> {
    fn committed(&self, partition: i32) -> Option<&CommittedOffset> {
        let commit = self.stored.commit(&self.topic.name, partition);
        commit.filter(|it| it.is_of(self.topic.id) && !it.is_placeholder())
    }

    /// Whether a record for this partition would override the offset of an open transaction.
    fn is_pending<E>(&self, turn: &Turn<'_, E>, partition: i32) -> bool {
        (turn.hard).has_pending(self.group, &self.topic.name, partition)
    }

    fn write<E>(&self, turn: &mut Turn<'_, E>, partition: i32, commit: CommittedOffset) {
        turn.append(Record::Commit {
            group: Arc::clone(self.group),
            topic: Arc::clone(&self.topic.name),
            partition,
            commit: Some(commit),
        });
    }

    /// Stores the first count of the topic: in a commit from Kafka or an earlier release, or else
    /// in a placeholder.
    fn store_count<E>(&self, turn: &mut Turn<'_, E>) {
        let count = partition_count(self.topic);
        let mut free = (0..count).filter(|it| !self.is_pending(turn, *it));
        let mut commits = free
            .clone()
            .filter_map(|it| Some((it, self.committed(it)?)));
        if let Some((partition, commit)) = commits.find(|(_, it)| it.can_store_count()) {
            let commit = CommittedOffset {
                topic_id: self.topic.id,
                known_partitions: Some(count),
                ..commit.clone()
            };
            self.write(turn, partition, commit);
        } else if let Some(partition) = free.find(|it| self.committed(*it).is_none()) {
            let placeholder = CommittedOffset::placeholder(self.topic.id, count, turn.wall());
            self.write(turn, partition, placeholder);
        }
    }

    /// Commits offset 0 for the partitions from `known` on that have no offset.
    fn commit_zeros<E: Emit>(&self, turn: &mut Turn<'_, E>, known: i32) {
        let mut first_pending = None;
        for partition in known..partition_count(self.topic) {
            if self.committed(partition).is_some() {
                continue;
            }
            if self.is_pending(turn, partition) {
                // The transaction may abort, so the partition must still count as new.
                first_pending.get_or_insert(partition);
                continue;
            }
            sometimes!(turn.fx, "a new partition got the offset 0");
            let count = first_pending.unwrap_or(partition + 1);
            let zero = CommittedOffset {
                offset: 0,
                ..CommittedOffset::placeholder(self.topic.id, count, turn.wall())
            };
            self.write(turn, partition, zero);
        }
    }
}

/// The new partitions that a classic group's leader has assigned, but that this node's metadata does
/// not have yet. The leader may have got its metadata from another broker.
pub(super) fn ahead_of_image<'a, E>(
    turn: &Turn<'a, E>,
    group: &str,
) -> BTreeMap<&'a str, RangeInclusive<i32>> {
    let stored = turn.stored(group);
    let Some(stored) = stored.filter(|_| turn.view.reads_new_partitions(group)) else {
        return BTreeMap::new();
    };
    let assigned = stored.metadata.as_deref().and_then(last_assigned);
    let ahead = assigned.into_iter().flatten().filter_map(|(name, last)| {
        let topic = turn.view.image.topic_named(&name)?;
        known_partitions(stored, topic)?;
        Some((&*topic.name, partition_count(topic)..=last))
    });
    ahead.collect_btree()
}
