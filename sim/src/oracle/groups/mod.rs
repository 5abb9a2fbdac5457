//! The oracles of classic, consumer and streams groups, and of their committed offsets.

pub(super) mod commits;
pub(super) mod consumer_and_streams;
pub(super) mod forgotten;
pub(super) mod generations;
pub(super) mod membership;
pub(super) mod ownership;
pub(super) mod rebalances;
pub(super) mod replay;

use super::{Oracles, Scope};

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<replay::GroupsReplay>(Scope::Clients);
    oracles.add::<ownership::Ownership>(Scope::ClassicGroups);
    oracles.add::<generations::Generations>(Scope::ClassicGroups);
    oracles.add::<membership::Membership>(Scope::ClassicGroups);
    oracles.add::<rebalances::Rebalances>(Scope::ClassicGroups);
}
