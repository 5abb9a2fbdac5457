//! Adds partitions to topics, one topic at a time; all that can be done is written in one batch. Partitions are never taken away.
//!
//! Existing records stay where they are, although their keys may now map to other partitions.

use std::collections::BTreeMap;

use ottla_machine::Rng;
use ottla_metadata::Topic;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRecord;

use crate::draft::Draft;
use crate::internal_topics::is_internal;
use crate::placement::{judge, new_partition, spread};
use crate::soft::ControllerSoftState;
use crate::view::At;
use crate::{ApiError, NewPartitions, limits};

/// What became of each.
pub(crate) fn decide(
    draft: &mut Draft,
    soft: &mut ControllerSoftState,
    at: &At<'_>,
    topics: &[NewPartitions],
) -> Vec<(String, Result<(), ApiError>)> {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in topics {
        *times.entry(&topic.name).or_default() += 1;
    }
    let mut room = limits::PARTITIONS_PER_REQUEST;
    let mut results = Vec::new();
    for topic in topics {
        let result = match times.remove(topic.name.as_str()) {
            Some(1) => add(draft, &mut soft.rng, at, topic, &mut room),
            Some(_) => Err((
                ErrorCode::InvalidRequest,
                "Duplicate topic name.".to_owned(),
            )),
            None => continue,
        };
        results.push((topic.name.clone(), result));
    }
    results
}

fn add(
    draft: &mut Draft,
    rng: &mut Rng,
    at: &At<'_>,
    wanted: &NewPartitions,
    room: &mut usize,
) -> Result<(), ApiError> {
    let name = &wanted.name;
    let Some(topic) = draft.image().topic_named(name).cloned() else {
        let why = "This server does not host this topic-partition.";
        return Err((ErrorCode::UnknownTopicOrPartition, why.to_owned()));
    };
    let more = how_many(&topic, wanted.count)?;
    if is_internal(name) {
        let why = format!(
            "Cannot add partitions to internal topic {name}: keys map to partitions by count, so existing state would be lost."
        );
        return Err((ErrorCode::PolicyViolation, why));
    }
    if more > *room {
        let most = limits::PARTITIONS_PER_REQUEST;
        let why = format!("a request creates at most {most} partitions");
        return Err((ErrorCode::PolicyViolation, why));
    }
    let first = topic.partitions.len() as i32;
    let factor = topic.partitions.first().map_or(1, |it| it.replicas.len());
    let placed = match &wanted.assignments {
        None => spread(
            draft.image(),
            &topic.partitions,
            more,
            factor as i16,
            rng,
            at.view.switch,
        )?,
        Some(given) if given.len() != more => {
            let why = format!(
                "Attempted to add {more} additional partition(s), but only {} assignment(s) were specified.",
                given.len()
            );
            return Err((ErrorCode::InvalidReplicaAssignment, why));
        }
        Some(given) => {
            let numbered = (first..).zip(given.iter().cloned());
            judge(
                draft.image(),
                first,
                Some(factor),
                &numbered.collect::<Vec<_>>(),
            )?
        }
    };
    *room -= placed.len();
    for (index, replicas) in (first..).zip(&placed) {
        let record = new_partition(draft.image(), topic.id, index, replicas);
        draft.push(MetadataRecord::Partition(record));
    }
    Ok(())
}

/// By how many partitions a topic is to grow.
fn how_many(topic: &Topic, wanted: i32) -> Result<usize, ApiError> {
    let name = &topic.name;
    let there = topic.partitions.len();
    let why = match usize::try_from(wanted) {
        Ok(wanted) if wanted > there => return Ok(wanted - there),
        Ok(wanted) if wanted == there => format!("Topic already has {there} partition(s)."),
        _ => format!(
            "The topic {name} currently has {there} partition(s); {wanted} would not be an increase."
        ),
    };
    Err((ErrorCode::InvalidPartitions, why))
}
