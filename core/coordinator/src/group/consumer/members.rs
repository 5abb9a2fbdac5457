//! Finds the member that sent a request, and checks that it may act.

use std::sync::Arc;

use ottla_machine::{Emit, Level, quoted};
use ottla_protocol::ErrorCode;

use super::settings;
use crate::group::record::{ConsumerAssignment, ConsumerMember};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;
use crate::group::view::GroupView;

/// The epoch of a static member that has left and will return.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// An error code with its message.
pub(super) type Rejection = (ErrorCode, String);

/// The sender of a request, as it was before the request.
pub(super) struct Sender {
    pub id: Arc<str>,
    /// The id of the static member whose place the sender takes.
    pub replaces: Option<Arc<str>>,
    /// `None` for a new member.
    pub metadata: Option<Arc<ConsumerMember>>,
    pub current: Arc<ConsumerAssignment>,
}

impl Sender {
    /// The member with this id, or a new one.
    fn with_id(group: &ConsumerGroup, id: &Arc<str>) -> Sender {
        let unassigned = || {
            Arc::new(ConsumerAssignment {
                previous_epoch: -1,
                ..ConsumerAssignment::default()
            })
        };
        let current = group.membership.currents.get(id);
        Sender {
            id: Arc::clone(id),
            replaces: None,
            metadata: group.membership.members.get(id).cloned(),
            current: current.map_or_else(unassigned, Arc::clone),
        }
    }

    /// Finds an existing member, which must own the instance id that it names.
    pub fn existing(
        group: &ConsumerGroup,
        id: &Arc<str>,
        instance: Option<&Arc<str>>,
    ) -> Result<Sender, Rejection> {
        if let Some(instance) = instance {
            let Some(owner) = group.static_member(instance) else {
                let message = format!("No member has the instance id {instance}.");
                return Err((ErrorCode::UnknownMemberId, message));
            };
            if owner != id {
                let message = format!("Instance id {instance} belongs to {owner}, not to {id}.");
                return Err((ErrorCode::FencedInstanceId, message));
            }
        }
        let sender = Sender::with_id(group, id);
        if sender.metadata.is_none() {
            let message = format!("Member {id} is not in the group. It must join with epoch 0.");
            return Err((ErrorCode::UnknownMemberId, message));
        }
        Ok(sender)
    }

    /// Finds or creates a joining member. A static one inherits from the owner of its instance id.
    pub fn joining(
        group: &ConsumerGroup,
        id: &Arc<str>,
        instance: Option<&Arc<str>>,
    ) -> Result<Sender, Rejection> {
        let owner = instance.and_then(|it| group.static_member(it));
        let Some(owner) = owner.filter(|owner| *owner != id) else {
            return Ok(Sender::with_id(group, id));
        };
        if group.membership.members.contains_key(id) {
            let message = format!("Member {id} cannot take over the instance id of {owner}.");
            return Err((ErrorCode::FencedInstanceId, message));
        }
        let previous = Sender::with_id(group, owner);
        Ok(Sender {
            id: Arc::clone(id),
            replaces: Some(previous.id),
            metadata: previous.metadata,
            current: Arc::new(ConsumerAssignment {
                epoch: 0,
                previous_epoch: 0,
                ..(*previous.current).clone()
            }),
        })
    }

    /// The id under which the log has the member.
    pub fn stored_id(&self) -> &Arc<str> {
        self.replaces.as_ref().unwrap_or(&self.id)
    }

    pub fn is_classic(&self) -> bool {
        self.metadata
            .as_ref()
            .is_some_and(|it| it.classic.is_some())
    }
}

/// Rejects a member that would make the group larger than `group.consumer.max.size`.
pub(super) fn check_capacity(
    view: &GroupView,
    group: &ConsumerGroup,
    id: &str,
    instance: Option<&Arc<str>>,
) -> Result<(), Rejection> {
    let (members, max) = (&group.membership.members, settings::max_size(view));
    let is_static_member = instance.is_some_and(|it| group.instances.contains(it));
    if members.len() < max || members.contains_key(id) || is_static_member {
        return Ok(());
    }
    let message = format!("The group is full: group.consumer.max.size allows {max} members.");
    Err((ErrorCode::GroupMaxSizeReached, message))
}

/// Logs a membership event, so that the operator can see why the group rebalances.
pub(super) fn log_member<E: Emit>(turn: &mut Turn<'_, E>, group: &str, id: &str, event: &str) {
    let text = format!("group {}: member {} {event}", quoted(group), quoted(id));
    turn.fx.note(Level::Info, text);
}
