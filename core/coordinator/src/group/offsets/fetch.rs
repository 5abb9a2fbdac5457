//! OffsetFetch: returns committed offsets, except those of deleted or recreated topics.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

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
    let is_unstable =
        |topic: &str, partition| require_stable && turn.hard.has_pending(group, topic, partition);
    let result_for = |topic: &str, partition, commit: Option<&CommittedOffset>| {
        if is_unstable(topic, partition) {
            return (partition, Err(ErrorCode::UnstableOffsetCommit));
        }
        (
            partition,
            Ok(commit.map_or_else(FetchedOffset::none, fetched)),
        )
    };
    let of_topic = |(topic, partitions): (Arc<str>, Vec<i32>)| {
        let commit = |partition| {
            stored
                .and_then(|it| it.commit(&topic, partition))
                .filter(|commit| is_current(turn.view, &topic, commit))
        };
        let results = partitions.into_iter();
        let results = results.map(|partition| result_for(&topic, partition, commit(partition)));
        let results: Vec<_> = results.collect();
        (topic, results)
    };
    let all: Vec<FetchedTopic> = match topics {
        Some(topics) => topics.into_iter().map(of_topic).collect(),
        None => visible_offsets(turn.view, stored)
            .map(|(topic, commits)| {
                let results = commits.into_iter();
                let results =
                    results.map(|(partition, commit)| result_for(topic, partition, Some(commit)));
                (Arc::clone(topic), results.collect())
            })
            .collect(),
    };
    turn.respond_after_group(group, ticket, Response::Offsets(all));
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

type OfTopic<'a> = (&'a Arc<str>, Vec<(i32, &'a CommittedOffset)>);

/// All offsets of topics that still exist.
fn visible_offsets<'a>(
    view: &'a GroupView,
    stored: Option<&'a StoredGroup>,
) -> impl Iterator<Item = OfTopic<'a>> + 'a {
    let topics = stored.into_iter().flat_map(|it| &it.topics);
    let topics = topics.map(|(topic, partitions)| {
        let commits = partitions.iter();
        let commits = commits.filter(|(_, commit)| is_current(view, topic, commit));
        let commits: Vec<_> = commits.map(|(at, commit)| (*at, commit)).collect();
        (topic, commits)
    });
    topics.filter(|(_, commits)| !commits.is_empty())
}

/// Whether the offset's topic still exists and has not been recreated.
pub(super) fn is_current(view: &GroupView, topic: &str, commit: &CommittedOffset) -> bool {
    let now = view.image.topic_named(topic);
    now.is_some_and(|now| commit.topic_id.is_zero() || commit.topic_id == now.id)
}

fn fetched(commit: &CommittedOffset) -> FetchedOffset {
    FetchedOffset {
        offset: commit.offset,
        leader_epoch: commit.leader_epoch,
        metadata: commit.metadata.clone(),
    }
}
