//! Classic groups: membership and rebalancing. [`ClassicGroup`] is soft state. The group's stored
//! state is its [`ClassicGroupMetadata`](super::record::Metadata).
//!
//! | phase | event | next |
//! |---|---|---|
//! | Empty | a member joins | Preparing, with the initial delay |
//! | Preparing, initial | the delay elapses with no new member | as below |
//! | Preparing | all have joined, or the rebalance timeout | Joined in the next generation; Empty when no member remains |
//! | Joined | a member joins with changes, leaves, times out, or does not sync in time; the leader joins | Preparing |
//!
//! Joined is reported as CompletingRebalance until the log has this generation, then as Stable.
//! Only the log determines whether the assignment is stored.
//!
//! - Generation fencing: a member of an earlier generation is never accepted as a member of the
//!   current one.
//! - No generation reuse: clients never see a generation more than one above the stored one. A
//!   generation number that a client has seen is never reused for a different generation after a
//!   crash.
//! - Unique instance ids: a group instance id maps to one member. Its previous holder is fenced
//!   immediately.
//! - Leader is a member: the leader is a member.

mod check;
mod conversion;
mod groups;
mod heartbeat;
mod join;
mod leave;
mod members;
mod rebalance;
mod subscriptions;
mod sync;
mod timeouts;

pub(super) use conversion::MigratingMember;
pub(super) use groups::ClassicGroups;
pub(super) use heartbeat::heartbeat;
pub(super) use join::{join, validate_join};
pub(super) use leave::leave;
pub(super) use members::ClassicGroup;
pub(super) use subscriptions::{SubscribedTopics, last_assigned};
pub(super) use sync::sync;
pub(super) use timeouts::{assignment_due, join_expired, member_expired, sync_expired};
