//! The dead letters of a share group, for `ottla group describe`.

use std::collections::BTreeSet;

use ottla_client::admin::{DescribeConfigs, DescribeTopics, ListPartitionOffsets, Resource};
use ottla_client::{ErrorCode, Start, TopicPartition};
use ottla_formats::dead_letters;
use serde::Serialize;

use crate::context::Context;
use crate::error::Result;
use crate::output::Table;

/// A partition of a dead-letter topic.
#[derive(Serialize)]
pub(crate) struct DeadLetters {
    #[serde(flatten)]
    id: TopicPartition,
    end_offset: i64,
    records: i64,
}

/// The partitions of the dead-letter topics of a group that reads `topics`. A topic that the group
/// names may also have the dead letters of other groups.
pub(crate) fn fetch<'a>(
    group: &str,
    topics: impl Iterator<Item = &'a str>,
    cx: &Context,
) -> Result<Vec<DeadLetters>> {
    let automatic = topics.map(|topic| dead_letters::automatic_topic(group, topic));
    let names = BTreeSet::from_iter(automatic.chain(named_topic(group, cx)));
    let call = DescribeTopics {
        topics: names.into_iter().collect(),
    };
    let (described, errors) = cx.run(call)?.split();
    // An automatic topic exists only after its first dead letter. Kafka has none, and would deny
    // the access to a name that no ACL covers.
    let mut errors = errors.into_values().filter(|it| {
        !it.is(ErrorCode::UnknownTopicOrPartition) && !it.is(ErrorCode::TopicAuthorizationFailed)
    });
    let mut ids = Vec::new();
    for topic in described.values() {
        let partitions = topic.partitions.iter();
        ids.extend(partitions.map(|it| TopicPartition::new(topic.name.as_str(), it.partition)));
    }
    let list = |at| cx.run(ListPartitionOffsets::new(ids.iter().cloned(), at));
    let (starts, start_errors) = list(Start::Earliest)?.split();
    let (ends, end_errors) = list(Start::Latest)?.split();
    let mut offset_errors = start_errors.into_values().chain(end_errors.into_values());
    if let Some(error) = errors.next().or(offset_errors.next()) {
        cx.out
            .warn(format!("some dead letters are unknown: {error}"));
    }
    let partitions = ends.into_iter().filter_map(|(id, end)| {
        Some(DeadLetters {
            records: end.offset - starts.get(&id)?.offset,
            end_offset: end.offset,
            id,
        })
    });
    Ok(partitions.collect())
}

/// The topic that the group names. Describing a group does not imply the right to read its configs.
fn named_topic(group: &str, cx: &Context) -> Option<String> {
    let resource = Resource::Group(group.to_owned());
    let configs = cx.run(DescribeConfigs { resource }).ok()?;
    let entry = (configs.into_iter()).find(|it| it.name == dead_letters::TOPIC_NAME)?;
    entry.value.filter(|it| !it.is_empty())
}

pub(crate) fn table(partitions: &[DeadLetters]) -> Table {
    let header = ["DEAD-LETTER TOPIC", "PARTITION", "END", "RECORDS"];
    Table::of(partitions, header, |it| {
        [
            it.id.topic.to_string(),
            it.id.partition.to_string(),
            it.end_offset.to_string(),
            it.records.to_string(),
        ]
    })
}
