//! ConsumerGroupDescribe: a consumer group and its members.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};

use super::draft::Draft;
use crate::group::messages::{
    ConsumerGroupDescription, ConsumerGroupMember, DescribeError, Response,
};
use crate::group::record::{ConsumerMember, Partitions};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;

pub(in crate::group) fn describe<E: Emit>(
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    let described = match turn.stored(group).map(|it| it.consumer.as_deref()) {
        None => Err(DescribeError::NotFound),
        Some(None) => Err(DescribeError::OtherKind),
        Some(Some(consumers)) => Ok(Box::new(description(turn, group, consumers))),
    };
    turn.respond_after_group(group, ticket, Response::ConsumersDescribed(described));
}

fn description<E: Emit>(
    turn: &Turn<'_, E>,
    id: &Arc<str>,
    group: &ConsumerGroup,
) -> ConsumerGroupDescription {
    let members = group.membership.members.iter();
    ConsumerGroupDescription {
        state: group.state(),
        epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        assignor: Draft::new(id, group).assignor(turn.view),
        members: members.map(|(id, it)| member(group, id, it)).collect(),
    }
}

fn member(group: &ConsumerGroup, id: &Arc<str>, member: &ConsumerMember) -> ConsumerGroupMember {
    let current = group.membership.currents.get(id);
    // The member is responsible for a partition until it has acknowledged the revocation.
    let held = current.map(|it| it.held());
    let lists = |partitions: Option<&Partitions>| {
        let topics = partitions.into_iter().flatten();
        topics
            .map(|(id, it)| (*id, it.iter().copied().collect()))
            .collect()
    };
    ConsumerGroupMember {
        id: Arc::clone(id),
        instance: member.instance.clone(),
        rack: member.rack.clone(),
        epoch: current.map_or(0, |it| it.epoch),
        client_id: Arc::clone(&member.client_id),
        client_host: Arc::clone(&member.client_host),
        topics: member.topics.iter().cloned().collect(),
        pattern: member.regex.clone(),
        is_classic: member.classic.is_some(),
        assigned: lists(held.as_ref()),
        target: lists(group.membership.targets.get(id).map(|it| &**it)),
    }
}
