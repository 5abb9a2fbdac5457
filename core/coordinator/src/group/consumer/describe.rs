//! ConsumerGroupDescribe: a consumer group and its members.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};

use crate::group::messages::{
    ConsumerGroupDescription, ConsumerGroupMember, DescribeError, Response,
};
use crate::group::record::ConsumerMember;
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
        Some(Some(consumers)) => Ok(Box::new(description(consumers))),
    };
    turn.respond_after_group(group, ticket, Response::ConsumersDescribed(described));
}

fn description(group: &ConsumerGroup) -> ConsumerGroupDescription {
    let members = group.membership.members.iter();
    let preferred = group.assignors.iter().max_by_key(|(_, votes)| votes.len());
    ConsumerGroupDescription {
        state: group.state(),
        epoch: group.epoch(),
        assignment_epoch: group.membership.assignment_epoch(),
        assignor: preferred.map(|(name, _)| Arc::clone(name)),
        members: members.map(|(id, it)| member(group, id, it)).collect(),
    }
}

fn member(group: &ConsumerGroup, id: &Arc<str>, member: &ConsumerMember) -> ConsumerGroupMember {
    let current = group.membership.currents.get(id);
    let assigned = current.into_iter().flat_map(|it| &it.assigned);
    let target = group
        .membership
        .targets
        .get(id)
        .into_iter()
        .flat_map(|it| it.iter());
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
        assigned: assigned
            .map(|(topic, it)| (*topic, it.keys().copied().collect()))
            .collect(),
        target: target
            .map(|(topic, it)| (*topic, it.iter().copied().collect()))
            .collect(),
    }
}
