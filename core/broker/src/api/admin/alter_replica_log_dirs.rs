//! AlterReplicaLogDirs: key 34, versions 1 to 2.
//!
//! Sends one shard query per partition, and responds once the moves are registered. DescribeLogDirs
//! shows a move in progress as a future replica. A partition that is not on this node gets
//! REPLICA_NOT_AVAILABLE, and will be created in the requested directory.
//!
//! Version notes: 2: flexible.

use ottla_machine::Now;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{PartitionId, Query};

use crate::api::{Access, Api, ApiOutcome, refused, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AlterReplicaLogDirs,
    advertised: 1,
    first: 1,
    last: 2,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

/// The requested moves in request order: log directory, topic and partition index.
fn wanted<'a>(
    request: &'a AlterReplicaLogDirsRequest<'_>,
) -> impl Iterator<Item = (&'a str, &'a str, i32)> {
    request.dirs.iter().flat_map(|dir| {
        dir.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|index| (&*dir.path, &*topic.name, *index))
        })
    })
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = AlterReplicaLogDirsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call, None);
    for (path, topic, index) in wanted(&request) {
        let dir = context.log_dirs.iter().find(|(_, name)| **name == *path);
        let dir = dir.map(|(dir, _)| *dir);
        let dir = dir.ok_or_else(|| refused(ErrorCode::LogDirNotFound, None));
        let found = cluster::find_by_name(&context.image, topic, index);
        let found: Result<PartitionId, ErrorCode> =
            found.map_err(|_| ErrorCode::ReplicaNotAvailable);
        submit(context, pending, found, dir.map(Query::Relocate));
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) =
        AlterReplicaLogDirsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut response = AlterReplicaLogDirsResponse::default();
    for ((path, topic, index), outcome) in wanted(&request).zip(results) {
        let code = match outcome {
            Some(PartResult::Shard(ottla_shard::Answer::Relocating)) => ErrorCode::None,
            Some(PartResult::Shard(ottla_shard::Answer::Refused(refused))) => refused.error,
            _ => ErrorCode::RequestTimedOut,
        };
        if code != ErrorCode::None {
            context.counters.error(call.key, code);
        } else {
            let change = format!("moving {topic}-{index} to {path}");
            context.audit_change(&call, Operation::Alter, Resource::Cluster, &change);
        }
        let entry = AlterReplicaLogDirPartitionResult {
            partition_index: index,
            error_code: code.code(),
        };
        match response
            .results
            .last_mut()
            .filter(|it| it.topic_name == topic)
        {
            Some(last) => last.partitions.push(entry),
            None => response.results.push(AlterReplicaLogDirTopicResult {
                topic_name: topic.to_owned().into(),
                partitions: vec![entry],
            }),
        }
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
