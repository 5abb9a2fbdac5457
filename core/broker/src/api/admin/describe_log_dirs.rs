//! DescribeLogDirs: key 35, versions 1 to 5.
//!
//! Returns this node's log directories with their partitions and sizes, using one shard query per
//! partition and one per directory for disk space. A partition that is moving also appears in its
//! target directory as a future replica. An offline directory gets KAFKA_STORAGE_ERROR and no
//! partitions. Partitions that are not served are omitted.
//!
//! Version notes: 4: disk space. 5: whether a directory is cordoned (KIP-1066).

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{CollectBTree, Dir, Now};
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{PartitionId, Query, ShardCommand};

use crate::api::{Access, Api, ApiOutcome, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeLogDirs,
    advertised: 1,
    first: 1,
    last: 5,
    access: Access::Cluster(Operation::Describe),
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DescribeLogDirsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let partitions = wanted(context, &request);
    let pending = context.pending.open(call, None);
    let dirs: Vec<Dir> = context.log_dirs.iter().map(|(dir, _)| *dir).collect();
    for dir in dirs {
        let ticket = context.pending.expect(pending);
        context
            .shard_commands
            .push_back(ShardCommand::DiskSpace(ticket, dir));
    }
    for partition in partitions {
        submit(context, pending, Ok(partition), Ok(Query::Location));
    }
    Ok(when_complete(context, now, pending))
}

/// The requested partitions that have a replica on this node.
fn wanted(context: &RequestContext, request: &DescribeLogDirsRequest<'_>) -> BTreeSet<PartitionId> {
    let node = context.config.node_id;
    let image = &context.image;
    let is_here = |id: &PartitionId| {
        let partition = image.partition(id.topic_id, id.index);
        partition.is_some_and(|partition| partition.replicas.contains(&node))
    };
    let all: Vec<PartitionId> = match &request.topics {
        None => {
            let numbered = |topic: &std::sync::Arc<ottla_metadata::Topic>| {
                let topic_id = topic.id;
                let indexes = 0..topic.partitions.len() as i32;
                indexes.map(move |index| PartitionId { topic_id, index })
            };
            image.topics().flat_map(numbered).collect()
        }
        Some(topics) => {
            let named = topics.iter().filter_map(|topic| {
                let topic_id = image.topic_named(&topic.topic)?.id;
                let indexes = topic.partitions.iter();
                Some(indexes.map(move |index| PartitionId {
                    topic_id,
                    index: *index,
                }))
            });
            named.flatten().collect()
        }
    };
    all.into_iter().filter(is_here).collect_btree()
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let dirs = context.log_dirs.clone();
    let mut results = results.into_iter().flatten();
    let rooms: Vec<PartResult> = results.by_ref().take(dirs.len()).collect();
    // By directory, then by topic.
    let mut found: BTreeMap<(Dir, String), Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for outcome in results {
        let PartResult::Shard(ottla_shard::Answer::Location(place)) = outcome else {
            continue;
        };
        let here = (place.dir, place.size, false);
        let future = place.future.map(|(dir, size)| (dir, size, true));
        for (dir, size, is_future_key) in future.into_iter().chain([here]) {
            let of_topic = found.entry((dir, place.topic.to_string()));
            of_topic.or_default().push(DescribeLogDirsPartition {
                partition_index: place.index,
                partition_size: i64::try_from(size).unwrap_or(i64::MAX),
                // A move tracks only bytes, so the exact number of missing records is unknown.
                offset_lag: i64::from(is_future_key),
                is_future_key,
            });
        }
    }
    let layers = cluster::layers(context, None);
    let running = context.config.statics.running(&layers);
    let cordoned: Vec<bool> = dirs.iter().map(|(_, name)| running.cordons(name)).collect();
    let mut response = DescribeLogDirsResponse::default();
    for (((dir, name), room), is_cordoned) in dirs.iter().zip(rooms).zip(cordoned) {
        let mut entry = DescribeLogDirsResult {
            log_dir: name.to_string().into(),
            is_cordoned,
            ..DescribeLogDirsResult::default()
        };
        if let PartResult::Shard(ottla_shard::Answer::DiskSpace { free, total }) = room {
            entry.total_bytes = i64::try_from(total).unwrap_or(i64::MAX);
            entry.usable_bytes = i64::try_from(free).unwrap_or(i64::MAX);
            let there = found.range((*dir, String::new())..);
            let there = there.take_while(|((of, _), _)| of == dir);
            entry.topics = there
                .map(|((_, topic), partitions)| DescribeLogDirsTopic {
                    name: topic.clone().into(),
                    partitions: partitions.clone(),
                })
                .collect();
        } else {
            entry.error_code = ErrorCode::KafkaStorageError.code();
            context
                .counters
                .error(call.key, ErrorCode::KafkaStorageError);
        }
        response.results.push(entry);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
