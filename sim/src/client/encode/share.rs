//! Encodes the requests of share groups.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_protocol::Uuid;
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest, share_acknowledge_request, share_fetch_request,
};

use super::Frame;
use crate::history::Named;
use crate::history::share::{Acknowledge, SessionRequest, ShareRequest};

/// The topics of ShareFetch or ShareAcknowledge, whose types differ only in their names.
macro_rules! topics {
    ($request:expr, $module:ident, $topic:ident, $partition:ident) => {{
        let partition = |(partition, acks): &(crate::history::Partition, Vec<_>)| {
            let batches = acks.chunk_by(|a: &(i64, _), b| a.0 + 1 == b.0);
            let batches = batches.map(|run| $module::AcknowledgementBatch {
                first_offset: run[0].0,
                last_offset: run[run.len() - 1].0,
                acknowledge_types: types(run),
            });
            $module::$partition {
                partition_index: partition.index,
                acknowledgement_batches: batches.collect(),
            }
        };
        let topics = $request.parts.chunk_by(|a, b| a.0.topic == b.0.topic);
        let topics = topics.map(|parts| $module::$topic {
            topic_id: Uuid(parts[0].0.topic),
            partitions: parts.iter().map(partition).collect(),
        });
        topics.collect()
    }};
}

/// One type per offset, or a single one for all.
fn types(run: &[(i64, Acknowledge)]) -> Vec<i8> {
    let is_uniform = run.iter().all(|it| it.1 == run[0].1);
    let listed = if is_uniform { &run[..1] } else { run };
    listed.iter().map(|it| it.1 as i8).collect()
}

impl Frame {
    pub fn share(self, group: &str, request: &ShareRequest) -> Bytes {
        let group_id = Cow::Borrowed(group);
        match request {
            ShareRequest::Heartbeat {
                member,
                epoch,
                topics,
            } => {
                let names = topics
                    .as_ref()
                    .map(|all| all.iter().map(|it| (**it).into()));
                let request = ShareGroupHeartbeatRequest {
                    group_id,
                    member_id: Cow::Borrowed(member),
                    member_epoch: *epoch,
                    rack_id: None,
                    subscribed_topic_names: names.map(Iterator::collect),
                };
                self.of(|w| request.encode(w, self.version))
            }
            ShareRequest::Session(request) => self.share_session(group, request),
            ShareRequest::DescribeOffsets(parts) => self.describe_share_offsets(group, parts),
            ShareRequest::AlterOffsets(parts) => {
                let partition = |it: &(Named, i64)| AlterShareGroupOffsetsRequestPartition {
                    partition_index: it.0.index,
                    start_offset: it.1,
                };
                let topics = parts.chunk_by(|a, b| a.0.topic == b.0.topic);
                let topics = topics.map(|parts| AlterShareGroupOffsetsRequestTopic {
                    topic_name: Cow::Borrowed(&parts[0].0.topic),
                    partitions: parts.iter().map(partition).collect(),
                });
                let topics = topics.collect();
                let request = AlterShareGroupOffsetsRequest { group_id, topics };
                self.of(|w| request.encode(w, self.version))
            }
            ShareRequest::DeleteOffsets(topic) => {
                let topic_name = Cow::Borrowed(&**topic);
                let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name }];
                let request = DeleteShareGroupOffsetsRequest { group_id, topics };
                self.of(|w| request.encode(w, self.version))
            }
            ShareRequest::DeleteGroup => self.delete_group(group),
        }
    }

    fn share_session(self, group: &str, request: &SessionRequest) -> Bytes {
        let (group_id, member_id) = (Some(group.into()), Some((*request.member).into()));
        let Some(fetch) = &request.fetch else {
            let request = ShareAcknowledgeRequest {
                group_id,
                member_id,
                share_session_epoch: request.epoch,
                is_renew_ack: request.renews(),
                topics: topics!(
                    request,
                    share_acknowledge_request,
                    AcknowledgeTopic,
                    AcknowledgePartition
                ),
            };
            return self.of(|w| request.encode(w, self.version));
        };
        let forgotten = fetch.forgotten.chunk_by(|a, b| a.topic == b.topic);
        let forgotten = forgotten.map(|parts| share_fetch_request::ForgottenTopic {
            topic_id: Uuid(parts[0].topic),
            partitions: parts.iter().map(|it| it.index).collect(),
        });
        let request = ShareFetchRequest {
            group_id,
            member_id,
            share_session_epoch: request.epoch,
            max_wait_ms: fetch.max_wait_ms,
            min_bytes: fetch.min_bytes,
            max_bytes: fetch.max_bytes,
            max_records: fetch.max_records,
            batch_size: fetch.max_records,
            share_acquire_mode: fetch.record_limit.into(),
            is_renew_ack: request.renews(),
            topics: topics!(request, share_fetch_request, FetchTopic, FetchPartition),
            forgotten_topics_data: forgotten.collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }

    fn describe_share_offsets(self, group: &str, parts: &[Named]) -> Bytes {
        let topics = parts.chunk_by(|a, b| a.topic == b.topic);
        let topics = topics.map(|parts| DescribeShareGroupOffsetsRequestTopic {
            topic_name: Cow::Borrowed(&parts[0].topic),
            partitions: parts.iter().map(|it| it.index).collect(),
        });
        let groups = vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: Cow::Borrowed(group),
            // An empty request asks for all of the group's partitions.
            topics: (!parts.is_empty()).then(|| topics.collect()),
        }];
        let request = DescribeShareGroupOffsetsRequest { groups };
        self.of(|w| request.encode(w, self.version))
    }
}
