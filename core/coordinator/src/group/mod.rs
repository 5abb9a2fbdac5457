//! The group coordinator: membership and committed offsets.
//!
//! `groups` is the replicated state and dispatches requests. `stored` is a group's state in the
//! log, `classic` handles live membership and rebalances, `consumers` describes KIP-848 groups from
//! their records, and `offsets` handles commits. Each request type has its own file.

mod classic;
mod consumers;
mod delete;
mod describe;
mod groups;
pub mod limits;
mod list;
mod messages;
mod offsets;
mod record;
mod soft;
mod stored;
mod turn;
mod view;

pub use groups::Groups;
pub use messages::*;
pub use record::{ClassicGroupMetadata, CommittedOffset, GroupType, Record, StoredMember};
pub use soft::GroupSoftState;
pub use stored::StoredGroup;
pub use view::{GroupCoordinatorConfig, GroupView, Timer};

/// The `__consumer_offsets` partition of a group: Java's hash of the name, made positive, modulo
/// `partitions`.
pub fn partition_of(group: &str, partitions: i32) -> i32 {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}
