//! DescribeGroups: a classic group and its members.

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Emit, Ticket};

use super::classic::{ClassicGroups, Membership};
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
    let foreign = turn.stored(group).is_some_and(StoredGroup::is_modern);
    let described = look(classic, turn, group).map(Box::new);
    let described = described.ok_or(match foreign {
        true => DescribeError::OtherKind,
        false => DescribeError::NotFound,
    });
    turn.answer_of(group, ticket, Response::Described(described));
}

fn look<E>(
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
    let membership = classic.by_id.get(group);
    let none = ClassicGroupDescription {
        state,
        protocol_type: Arc::default(),
        protocol: Arc::default(),
        members: Vec::new(),
    };
    Some(match (state, membership) {
        // The log says all there is to say.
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
        (_, Some(membership)) => ClassicGroupDescription {
            protocol_type: Arc::clone(&membership.protocol_type),
            members: membership
                .members
                .iter()
                .map(|(id, member)| DescribedMember {
                    id: Arc::clone(id),
                    instance: member.instance.clone(),
                    client_id: Arc::clone(&member.client_id),
                    client_host: Arc::clone(&member.client_host),
                    metadata: Default::default(),
                    assignment: assigned_before(metadata, membership, state, id),
                })
                .collect(),
            ..none
        },
    })
}

/// A member keeps the assignment of the generation before until the next one is assigned. A rebalance that follows on one that never came so
/// far takes it away.
fn assigned_before(
    metadata: Option<&ClassicGroupMetadata>,
    membership: &Membership,
    state: ClassicGroupState,
    id: &str,
) -> Bytes {
    let before = match state {
        ClassicGroupState::CompletingRebalance => membership.generation - 1,
        _ => membership.generation,
    };
    let metadata = metadata.filter(|it| it.generation == before);
    let member = metadata.and_then(|it| it.members.iter().find(|member| &*member.id == id));
    member.map(|it| it.assignment.clone()).unwrap_or_default()
}
