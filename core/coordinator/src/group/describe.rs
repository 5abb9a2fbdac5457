//! DescribeGroups: a classic group and its members.

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Emit, Ticket};

use super::classic::{ClassicGroup, ClassicGroups};
use super::messages::{
    ClassicGroupDescription, ClassicGroupState, DescribeError, DescribedMember, Response,
};
use super::record::ClassicGroupMetadata;
use super::status::state_of;
use super::stored::StoredGroup;
use super::turn::Turn;

pub(super) fn describe<E: Emit>(
    classic: &ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    let is_modern = turn.stored(group).is_some_and(StoredGroup::is_modern);
    let described = description(classic, turn, group).map(Box::new);
    let described = described.ok_or(match is_modern {
        true => DescribeError::OtherKind,
        false => DescribeError::NotFound,
    });
    turn.respond_after_group(group, ticket, Response::Described(described));
}

fn description<E>(
    classic: &ClassicGroups,
    turn: &Turn<'_, E>,
    group: &str,
) -> Option<ClassicGroupDescription> {
    let stored = turn.hard.group(group);
    if stored.is_some_and(StoredGroup::is_modern) {
        return None;
    }
    let state = state_of(classic, turn, group)?;
    let metadata = stored.and_then(|it| it.metadata.as_deref());
    let live = classic.by_id.get(group);
    let none = ClassicGroupDescription {
        state,
        protocol_type: Arc::default(),
        protocol: Arc::default(),
        members: Vec::new(),
    };
    Some(match (state, live) {
        // The group's record has the complete description.
        (ClassicGroupState::Stable | ClassicGroupState::Empty, _) => {
            let Some(metadata) = metadata else {
                return Some(none);
            };
            let members = metadata
                .members
                .iter()
                .filter(|_| state == ClassicGroupState::Stable);
            ClassicGroupDescription {
                protocol_type: Arc::clone(&metadata.protocol_type),
                protocol: metadata.protocol.clone().unwrap_or_default(),
                members: members
                    .map(|member| DescribedMember {
                        id: Arc::clone(&member.id),
                        instance: member.instance.clone(),
                        client_id: Arc::clone(&member.client_id),
                        client_host: Arc::clone(&member.client_host),
                        metadata: member.subscription.clone(),
                        assignment: member.assignment.clone(),
                    })
                    .collect(),
                ..none
            }
        }
        (_, None) => none,
        (_, Some(live)) => ClassicGroupDescription {
            protocol_type: Arc::clone(&live.protocol_type),
            members: live
                .members
                .iter()
                .map(|(id, member)| DescribedMember {
                    id: Arc::clone(id),
                    instance: member.instance.clone(),
                    client_id: Arc::clone(&member.client_id),
                    client_host: Arc::clone(&member.client_host),
                    metadata: Default::default(),
                    assignment: assigned_before(metadata, live, state, id),
                })
                .collect(),
            ..none
        },
    })
}

/// A member keeps the previous generation's assignment until the next one is stored. It has none if
/// the previous generation was never assigned.
fn assigned_before(
    metadata: Option<&ClassicGroupMetadata>,
    live: &ClassicGroup,
    state: ClassicGroupState,
    id: &str,
) -> Bytes {
    let before = match state {
        ClassicGroupState::CompletingRebalance => live.generation - 1,
        _ => live.generation,
    };
    let metadata = metadata.filter(|it| it.generation == before);
    let member = metadata.and_then(|it| it.members.iter().find(|member| &*member.id == id));
    member.map(|it| it.assignment.clone()).unwrap_or_default()
}
