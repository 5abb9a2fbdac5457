//! Decodes and validates the responses of consumer and streams groups.

use std::sync::Arc;

use ottla_protocol::Reader;
use ottla_protocol::messages::{
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatResponse, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatResponse,
};

use super::{Decoded, invalid};
use crate::history::consumer_and_streams::{Held, ModernRequest, ModernResponse, Protocol, units};

pub(super) fn response(
    reader: &mut Reader<'_>,
    version: i16,
    request: &ModernRequest,
) -> Decoded<ModernResponse> {
    match request {
        ModernRequest::Heartbeat(it) if it.protocol == Protocol::Consumer => {
            let it = ConsumerGroupHeartbeatResponse::decode(reader, version)?;
            Ok(ModernResponse {
                api: "ConsumerGroupHeartbeat",
                error: it.error_code,
                epoch: it.member_epoch,
                interval_ms: it.heartbeat_interval_ms,
                assignment: (it.assignment).map(|it| Held::active(units!(it.topic_partitions))),
                ..ModernResponse::default()
            })
        }
        ModernRequest::Heartbeat(_) => streams_heartbeat(reader, version),
        ModernRequest::Describe(Protocol::Consumer, _) => {
            let response = ConsumerGroupDescribeResponse::decode(reader, version)?;
            let group = only(&response.groups)?;
            let members = group.members.iter().map(|it| {
                let held = Held::active(units!(it.assignment.topic_partitions));
                (Arc::from(&*it.member_id), it.member_epoch, held)
            });
            Ok(ModernResponse {
                api: "ConsumerGroupDescribe",
                error: group.error_code,
                epoch: group.group_epoch,
                members: members.collect(),
                ..ModernResponse::default()
            })
        }
        ModernRequest::Describe(Protocol::Streams, _) => {
            let response = StreamsGroupDescribeResponse::decode(reader, version)?;
            let group = only(&response.groups)?;
            let members = group.members.iter().map(|it| {
                let held = Held {
                    active: units!(tasks it.assignment.active_tasks),
                    standby: units!(tasks it.assignment.standby_tasks),
                };
                (Arc::from(&*it.member_id), it.member_epoch, held)
            });
            Ok(ModernResponse {
                api: "StreamsGroupDescribe",
                error: group.error_code,
                epoch: group.group_epoch,
                members: members.collect(),
                ..ModernResponse::default()
            })
        }
    }
}

fn streams_heartbeat(reader: &mut Reader<'_>, version: i16) -> Decoded<ModernResponse> {
    let it = StreamsGroupHeartbeatResponse::decode(reader, version)?;
    let assignment = match (it.active_tasks, it.standby_tasks, it.warmup_tasks) {
        (Some(active), Some(standby), Some(_)) => Some(Held {
            active: units!(tasks active),
            standby: units!(tasks standby),
        }),
        (None, None, None) => None,
        _ => return invalid("only some of its task lists are null".to_owned()),
    };
    Ok(ModernResponse {
        api: "StreamsGroupHeartbeat",
        error: it.error_code,
        epoch: it.member_epoch,
        interval_ms: it.heartbeat_interval_ms,
        assignment,
        statuses: it
            .status
            .iter()
            .flatten()
            .map(|it| it.status_code)
            .collect(),
        members: Vec::new(),
    })
}

fn only<T>(groups: &[T]) -> Decoded<&T> {
    match groups {
        [group] => Ok(group),
        _ => invalid(format!("it has {} groups, expected one", groups.len())),
    }
}
