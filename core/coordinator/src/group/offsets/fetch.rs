//! OffsetFetch: returns committed offsets, except those of deleted or recreated topics. It
//! also gives new partitions their first offsets.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::new_partitions::{self, partition_count};
use crate::group::messages::{FetchedOffset, FetchedTopic, Response};
use crate::group::record::CommittedOffset;
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;
use crate::group::view::GroupView;
use crate::group::{consumer, streams};

pub(in crate::group) fn fetch<E: Emit>(
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
    member: Option<(Arc<str>, i32)>,
    topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
    require_stable: bool,
) {
    let stored = turn.stored(group);
    if let (Some(stored), Some((id, epoch))) = (stored, member)
        && let Err(error) = validate_member(stored, &id, epoch)
    {
        return turn.respond_after_group(group, ticket, Response::Refused(error));
    }
    let is_listing = topics.is_none();
    let topics = topics.unwrap_or_else(|| all_partitions(turn.view, stored));
    let new = match stored {
        Some(stored) => {
            new_partitions::initialize(turn, group, stored, topics.iter().map(|(name, _)| name))
        }
        None => BTreeMap::new(),
    };
    // This parses all assignments, and few requests need it.
    let ahead = LazyCell::new(|| new_partitions::ahead_of_image(turn, group));
    let is_ahead = |topic: &str, partition: i32| {
        let known = turn.view.image.topic_named(topic);
        known.is_some_and(|it| partition_count(it) <= partition)
            && ahead.get(topic).is_some_and(|it| it.contains(&partition))
    };
    let offset_of = |topic: &str, partition: i32| {
        let commit = stored.and_then(|it| it.commit(topic, partition));
        if let Some(commit) =
            commit.filter(|it| is_current(turn.view, topic, it) && !it.is_placeholder())
        {
            return Some(fetched(commit));
        }
        let is_new =
            new.get(topic).is_some_and(|it| it.contains(&partition)) || is_ahead(topic, partition);
        is_new.then(|| FetchedOffset {
            offset: 0,
            ..FetchedOffset::none()
        })
    };
    let mut all: Vec<FetchedTopic> = Vec::with_capacity(topics.len());
    for (topic, partitions) in &topics {
        let mut results = Vec::with_capacity(partitions.len());
        for &partition in partitions {
            let offset = offset_of(topic, partition);
            if is_listing && offset.is_none() {
                continue;
            }
            let result = match require_stable && turn.hard.has_pending(group, topic, partition) {
                true => Err(ErrorCode::UnstableOffsetCommit),
                false => Ok(offset.unwrap_or_else(FetchedOffset::none)),
            };
            results.push((partition, result));
        }
        if !is_listing || !results.is_empty() {
            all.push((Arc::clone(topic), results));
        }
    }
    turn.respond_when_committed(group, ticket, Response::Offsets(all));
}

/// Classic groups do not check the member.
fn validate_member(stored: &StoredGroup, id: &str, epoch: i32) -> Result<(), ErrorCode> {
    if let Some(group) = &stored.consumer {
        return consumer::validate_fetch(group, id, epoch);
    }
    if let Some(group) = &stored.streams {
        return streams::validate_fetch(group, id, epoch);
    }
    Ok(())
}

/// The partitions that may have an offset: those with a commit, and the new ones.
fn all_partitions(view: &GroupView, stored: Option<&StoredGroup>) -> Vec<(Arc<str>, Vec<i32>)> {
    let Some(stored) = stored else {
        return Vec::new();
    };
    let of_topic = |(name, commits): (&Arc<str>, &BTreeMap<i32, CommittedOffset>)| {
        let mut partitions: BTreeSet<i32> = commits.keys().copied().collect_btree();
        if let Some(topic) = view.image.topic_named(name)
            && let Some(known) = new_partitions::known_partitions(stored, topic)
        {
            partitions.extend(known..partition_count(topic));
        }
        (Arc::clone(name), partitions.into_iter().collect())
    };
    stored.topics.iter().map(of_topic).collect()
}

/// Whether the offset's topic still exists and has not been recreated.
pub(super) fn is_current(view: &GroupView, topic: &str, commit: &CommittedOffset) -> bool {
    let now = view.image.topic_named(topic);
    now.is_some_and(|now| commit.is_of(now.id))
}

fn fetched(commit: &CommittedOffset) -> FetchedOffset {
    FetchedOffset {
        offset: commit.offset,
        leader_epoch: commit.leader_epoch,
        metadata: commit.metadata.clone(),
    }
}
