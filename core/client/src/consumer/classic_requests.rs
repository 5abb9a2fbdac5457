//! Builds the requests of a classic group's member, and the leader's assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, quoted};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_protocol::{ErrorCode, Uuid};

use super::assignor::{Member, assign};
use super::classic_protocol::{
    Basis, Share, decode_subscription, encode_share, encode_subscription, hash,
};
use crate::cluster::{Call, Cluster, owned};
use crate::config::{Config, Strategy};
use crate::context::Context;
use crate::limits::LOOKUP_TIMEOUT_MS;
use crate::offsets::{GroupOffsets, check_topic};

const PROTOCOL_TYPE: &str = "consumer";

/// The coordinator holds JoinGroup and SyncGroup until the other members are ready.
fn rebalance_timeout_ms(config: &Config) -> i64 {
    config.consumer.max_poll_interval_ms + config.request_timeout_ms
}

pub(super) fn join(config: &Config, group: &str, member: &Member, offered: &[Strategy]) -> Call {
    let consumer = &config.consumer;
    let protocol = |strategy: &Strategy| {
        let is_cooperative = *strategy == Strategy::CooperativeSticky;
        JoinGroupRequestProtocol {
            name: strategy.name().into(),
            metadata: encode_subscription(member, consumer.rack.as_deref(), is_cooperative).into(),
        }
    };
    let request = JoinGroupRequest {
        group_id: owned(group),
        session_timeout_ms: consumer.session_timeout_ms as i32,
        rebalance_timeout_ms: consumer.max_poll_interval_ms as i32,
        member_id: owned(&member.id),
        group_instance_id: member.instance_id.as_deref().map(owned),
        protocol_type: PROTOCOL_TYPE.into(),
        protocols: offered.iter().map(protocol).collect(),
        reason: None,
    };
    Call::new(request, rebalance_timeout_ms(config))
}

pub(super) fn sync(
    config: &Config,
    member: &GroupOffsets,
    strategy: Strategy,
    shares: Vec<(String, Share)>,
) -> Call {
    let assignment = |(id, share): (String, Share)| SyncGroupRequestAssignment {
        member_id: id.into(),
        assignment: encode_share(&share).into(),
    };
    let request = SyncGroupRequest {
        group_id: owned(&member.group),
        generation_id: member.generation,
        member_id: owned(&member.member_id),
        group_instance_id: member.instance_id.as_deref().map(owned),
        protocol_type: Some(PROTOCOL_TYPE.into()),
        protocol_name: Some(strategy.name().into()),
        assignments: shares.into_iter().map(assignment).collect(),
    };
    Call::new(request, rebalance_timeout_ms(config))
}

pub(super) fn heartbeat(config: &Config, member: &GroupOffsets) -> Call {
    let request = HeartbeatRequest {
        group_id: owned(&member.group),
        generation_id: member.generation,
        member_id: owned(&member.member_id),
        group_instance_id: member.instance_id.as_deref().map(owned),
    };
    // Leave time to find a new coordinator before the session expires.
    Call::new(
        request,
        config
            .request_timeout_ms
            .min(config.consumer.session_timeout_ms / 2),
    )
}

pub(super) fn leave(config: &Config, group: &str, member_id: &str, reason: &str) -> Call {
    let request = LeaveGroupRequest {
        group_id: owned(group),
        members: vec![MemberIdentity {
            member_id: owned(member_id),
            group_instance_id: config.consumer.instance_id.as_deref().map(owned),
            reason: Some(owned(reason)),
        }],
        ..LeaveGroupRequest::default()
    };
    Call::new(request, config.request_timeout_ms.min(LOOKUP_TIMEOUT_MS))
}

/// How to fix a rejected JoinGroup.
pub(super) fn advice(code: i16) -> Option<&'static str> {
    match ErrorCode::from_code(code)? {
        ErrorCode::InconsistentGroupProtocol => Some(
            "set partition.assignment.strategy to an assignor that the other members use; a share or streams group needs another group.id",
        ),
        ErrorCode::InvalidSessionTimeout => Some(
            "session.timeout.ms must be between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms",
        ),
        _ => None,
    }
}

/// The members that the leader assigns to. One whose subscription is malformed gets nothing, so
/// that it cannot stop the group.
pub(super) fn members(cx: &mut Context<'_>, joined: &JoinGroupResponse<'_>) -> Vec<Member> {
    let mut members = Vec::new();
    for it in &joined.members {
        let mut member = decode_subscription(&it.metadata).unwrap_or_else(|why| {
            cx.warn(format!(
                "member {} has a malformed subscription and gets no partitions: {why}",
                quoted(&it.member_id)
            ));
            Member::default()
        });
        member.topics.retain(|topic| check_topic(topic).is_ok());
        member.id = it.member_id.to_string();
        member.instance_id = it.group_instance_id.as_deref().map(String::from);
        members.push(member);
    }
    members
}

/// The id and partition count of a topic. A change of either needs a rebalance.
pub(super) fn shape(cluster: &Cluster, topic: &str) -> (Uuid, usize) {
    let id = cluster.topics.get(topic).map_or(Uuid::ZERO, |it| it.id);
    (id, cluster.topics.count(topic))
}

pub(super) fn partition_total(topics: &BTreeMap<Arc<str>, (Uuid, usize)>) -> u32 {
    topics.values().map(|it| it.1).sum::<usize>() as u32
}

/// The number of partitions that these topics have now.
pub(super) fn partition_count(cluster: &Cluster, topics: &BTreeSet<Arc<str>>) -> u32 {
    topics
        .iter()
        .map(|it| cluster.topics.count(it) as u32)
        .sum()
}

/// Computes each member's share, and records the shapes of the topics that it is based on.
pub(super) fn shares(
    cx: &Context<'_>,
    strategy: Strategy,
    members: &[Member],
    topics: &mut BTreeMap<Arc<str>, (Uuid, usize)>,
) -> Vec<(String, Share)> {
    topics
        .iter_mut()
        .for_each(|(name, it)| *it = shape(cx.cluster, name));
    let counts = topics
        .iter()
        .map(|(name, it)| (name.clone(), it.1))
        .collect_btree();
    let total = partition_total(topics);
    let plan = assign(strategy, members, &counts, cx.fx.switch());
    let share = |(member, partitions): (&Member, _)| {
        let basis = Some(Basis {
            subscription: hash(&member.topics),
            partitions: total,
            subscribed: partition_count(cx.cluster, &member.topics),
        });
        (
            member.id.clone(),
            Share {
                partitions,
                is_partial: plan.is_partial,
                basis,
            },
        )
    };
    members.iter().zip(plan.partitions).map(share).collect()
}
