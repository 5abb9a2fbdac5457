//! A consumer with `auto.offset.reset=latest` skips the records that reach a new partition before
//! its rebalance. The coordinator therefore gives such a partition the offset 0.
//!
//! A missing offset does not prove that a partition is new, because many clients commit nothing for
//! an idle one. So the group stores a [`KnownTopic`] for each topic that it subscribes to. Every
//! consumer sends OffsetFetch before it reads a partition, and that request compares the record
//! with the metadata. It does not matter when the topic changed, or which coordinator led then.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ottla_machine::{Emit, Offset, sometimes};
use ottla_metadata::Topic;

use super::fetch::is_current;
use crate::group::classic::{SubscribedTopics, is_assigned};
use crate::group::record::{CommittedOffset, KnownTopic, Record};
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;

/// Brings these known topics of a group up to date, and commits offset 0 for their new partitions.
/// Returns those partitions by topic.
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
    // Each known topic follows its offsets, so every prefix of the records is valid.
    turn.decision.atomic = false;
    let view = turn.view;
    // Parsing the subscriptions is linear in the members, and few requests need it.
    let classic = LazyCell::new(|| SubscribedTopics::stored(stored.metadata.as_deref()));
    for name in names {
        let Some(topic) = view.image.topic_named(name) else {
            continue;
        };
        let known = stored.known_topics.get(name).copied();
        let current = KnownTopic::of(topic);
        // The client's own policy decides where a group starts in a topic.
        let added = known.unwrap_or(current).new_partitions(topic);
        if known.is_some() && added.is_empty() {
            continue;
        }
        if !stored.is_modern_subscriber(name) && !classic.names(name) {
            // The offsets would show a lag that no member works off.
            continue;
        }
        new.insert(&**name, added.clone());
        let partitions = commit_zeros(turn, group, stored, topic, added);
        let next = Some(KnownTopic {
            partitions,
            ..current
        });
        if next != known {
            turn.set_known_topic(group, name, next);
        }
    }
    new
}

/// Commits offset 0 for those of the partitions that have no offset. Returns the first partition
/// that may still end up without one.
fn commit_zeros<E: Emit>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    topic: &Topic,
    partitions: Range<i32>,
) -> i32 {
    let mut settled = partitions.end;
    for partition in partitions {
        let commit = stored.commit(&topic.name, partition);
        if commit.is_some_and(|it| is_current(turn.view, &topic.name, it)) {
            continue;
        }
        if turn.hard.has_pending(group, &topic.name, partition) {
            // A later record would override the transaction's offset, but it may also abort.
            settled = settled.min(partition);
            continue;
        }
        sometimes!(turn.fx, "a new partition got the offset 0");
        turn.append(Record::Commit {
            group: Arc::clone(group),
            topic: Arc::clone(&topic.name),
            partition,
            commit: Some(CommittedOffset {
                offset: 0,
                leader_epoch: -1,
                metadata: "".into(),
                commit_timestamp: turn.wall(),
                expire_timestamp: -1,
                topic_id: topic.id,
                at: Offset(-1),
            }),
        });
    }
    settled
}

/// Whether a classic group's leader has assigned a new partition that this node's metadata does not
/// have yet. The leader may have got its metadata from another broker.
pub(super) fn is_ahead_of_image<E>(
    turn: &Turn<'_, E>,
    group: &str,
    topic: &str,
    partition: i32,
) -> bool {
    let stored = turn.stored(group);
    if !stored.is_some_and(|it| it.known_topics.contains_key(topic)) {
        return false;
    }
    let current = turn.view.image.topic_named(topic);
    let metadata = turn.metadata(group);
    current.is_some_and(|it| KnownTopic::of(it).partitions <= partition)
        && turn.view.reads_new_partitions(group)
        && metadata.is_some_and(|it| is_assigned(it, topic, partition))
}
