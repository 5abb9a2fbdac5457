//! Queries a leader's log start and end offsets for replicas whose fetch was out of range. It sends
//! two ListOffsets requests in sequence, and then the fetch completes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{CollectBTree, NodeId, Offset};
use ottla_metadata::Image;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Uuid, Writer};
use ottla_shard::{Fetched, is_out_of_range};

/// The versions that support the earliest local offset.
pub(super) const VERSIONS: RangeInclusive<i16> = 8..=11;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;

/// A fetch some of whose partitions were out of range.
#[derive(Clone, Debug)]
pub(crate) struct LogBounds {
    /// The leader.
    pub leader: NodeId,
    /// The shard's number for the fetch.
    pub number: u64,
    /// This node's id.
    replica: NodeId,
    fetched: Vec<Fetched>,
    names: BTreeMap<Uuid, Arc<str>>,
    /// The special timestamp of the current query.
    wanted: i64,
    /// Whether this node can read remote records, so that its logs may start before the leader's
    /// files do.
    tiers: bool,
}

impl LogBounds {
    /// Starts the queries, or returns the fetch result if no partition was out of range.
    pub fn new(
        (leader, number): (NodeId, u64),
        replica: NodeId,
        mut fetched: Vec<Fetched>,
        image: &Image,
        tiers: bool,
    ) -> Result<LogBounds, Vec<Fetched>> {
        for part in fetched.iter_mut().filter(|it| is_moved(it)) {
            part.log_start = Offset(-1);
        }
        let lost = fetched
            .iter()
            .filter(|it| it.error.is_some_and(is_out_of_range));
        let topics = lost.filter_map(|it| image.topic(it.partition.topic_id));
        let names: BTreeMap<Uuid, Arc<str>> = topics
            .map(|topic| (topic.id, topic.name.clone()))
            .collect_btree();
        if names.is_empty() {
            return Err(fetched);
        }
        Ok(LogBounds {
            leader,
            number,
            replica,
            fetched,
            names,
            wanted: LATEST,
            tiers,
        })
    }

    pub(super) fn write_request(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let topics = self.names.iter().map(|(id, name)| {
            let lost = self
                .fetched
                .iter()
                .filter(|it| it.partition.topic_id == *id && it.error.is_some_and(is_out_of_range));
            let partitions = lost.map(|it| ListOffsetsPartition {
                partition_index: it.partition.index,
                current_leader_epoch: it.leader_epoch.0,
                timestamp: match self.wanted {
                    EARLIEST if is_moved(it) => EARLIEST_LOCAL,
                    wanted => wanted,
                },
            });
            ListOffsetsTopic {
                name: (&**name).into(),
                partitions: partitions.collect(),
            }
        });
        let request = ListOffsetsRequest {
            replica_id: self.replica.0,
            topics: topics.collect(),
            ..ListOffsetsRequest::default()
        };
        request.encode(w, version)
    }

    /// Handles a response, or `None` if the request failed. Returns the next query, or the
    /// completed fetch as `Err`.
    pub(super) fn read_response(
        mut self,
        answer: Option<(i16, Bytes)>,
    ) -> Result<LogBounds, Vec<Fetched>> {
        let Some((version, body)) = answer else {
            return Err(self.fetched);
        };
        let Ok(response) = ListOffsetsResponse::decode(&mut Reader::new(&body), version) else {
            return Err(self.fetched);
        };
        for topic in &response.topics {
            for entry in topic
                .partitions
                .iter()
                .filter(|entry| entry.error_code == 0)
            {
                let found = self.fetched.iter_mut().find(|it| {
                    let name = self.names.get(&it.partition.topic_id);
                    it.partition.index == entry.partition_index
                        && name.is_some_and(|name| **name == *topic.name)
                });
                match found {
                    Some(found) if self.wanted == LATEST => found.log_end = Offset(entry.offset),
                    Some(found) => found.log_start = Offset(entry.offset),
                    None => {}
                }
            }
        }
        match self.wanted {
            LATEST => Ok(LogBounds {
                wanted: if self.tiers { EARLIEST } else { EARLIEST_LOCAL },
                ..self
            }),
            _ => Err(self.fetched),
        }
    }
}

fn is_moved(part: &Fetched) -> bool {
    part.error == Some(ErrorCode::OffsetMovedToTieredStorage)
}
