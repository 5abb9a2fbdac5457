//! Looks up the committed offsets of given partitions, with their metadata.

use ottla_machine::quoted;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use ottla_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use serde::{Deserialize, Serialize};

use super::operation::{Operation, Route, check, check_partition, in_versions};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::{TopicPartition, by_topic};

/// An offset that a group has committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct CommittedOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The string that was committed with it.
    pub metadata: String,
}

/// Looks up a group's offsets, sorted by partition. It leaves out the partitions without one, and
/// waits for transactions that replace one.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeGroupOffsets {
    /// The group id.
    pub group: String,
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
}

impl Operation for DescribeGroupOffsets {
    type Output = Vec<CommittedOffset>;

    fn describe(&self) -> String {
        format!("look up the offsets of group {}", quoted(&self.group))
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let partitions = self.partitions.iter().map(|id| (id, id.partition));
        let request = OffsetFetchRequest {
            group_id: owned(&self.group),
            topics: Some(by_topic(partitions, |name, partition_indexes| {
                OffsetFetchRequestTopic {
                    name: name.into(),
                    partition_indexes,
                }
            })),
            require_stable: true,
            groups: Vec::new(),
        };
        in_versions(request, 7..=7)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(OffsetFetchResponse::decode)?;
        check(response.error_code, None)?;
        for topic in &response.topics {
            for it in &topic.partitions {
                check_partition(&topic.name, it.partition_index, it.error_code, None)?;
                output.extend((0 <= it.committed_offset).then(|| CommittedOffset {
                    topic: topic.name.to_string(),
                    partition: it.partition_index,
                    offset: it.committed_offset,
                    metadata: it.metadata.as_deref().unwrap_or_default().into(),
                }));
            }
        }
        output.sort();
        Ok(())
    }
}
