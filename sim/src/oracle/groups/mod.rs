//! The oracles of classic, consumer and streams groups, and of their committed offsets.

pub(super) mod commits;
pub(super) mod consumer_and_streams;
pub(super) mod forgotten;
pub(super) mod generations;
pub(super) mod membership;
pub(super) mod ownership;
pub(super) mod rebalances;
pub(super) mod replay;

use std::sync::Arc;

use super::{Oracles, Scope};
use crate::history::groups::Who;

/// A group, and a member id or static id.
type MemberKey = (Arc<str>, Arc<str>);

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<replay::GroupsReplay>(Scope::Clients);
    oracles.add::<ownership::Ownership>(Scope::ClassicGroups);
    oracles.add::<generations::Generations>(Scope::ClassicGroups);
    oracles.add::<membership::Membership>(Scope::ClassicGroups);
    oracles.add::<rebalances::Rebalances>(Scope::ClassicGroups);
}

/// The key of this id in the group of `who`.
fn member_key(who: &Who, id: &Arc<str>) -> MemberKey {
    (Arc::clone(&who.group), Arc::clone(id))
}

/// The key of a static member's `group.instance.id`.
fn static_key(who: &Who) -> Option<MemberKey> {
    who.instance.as_ref().map(|id| member_key(who, id))
}
