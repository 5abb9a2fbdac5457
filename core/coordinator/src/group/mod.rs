//! The group coordinator: membership and committed offsets.
//!
//! The modules form layers, and each imports only from the rows below it:
//!
//! | Layer | Modules |
//! |---|---|
//! | Dispatch | `coordinator`, and `soft`, which combines the soft state of the modules below |
//! | Operations on groups of any type | `offsets`, `describe`, `list`, `delete`, `restore` |
//! | Queries across protocols | `status` |
//! | Protocols | `classic`, `consumer` |
//! | Shared by consumer, share and streams groups | `modern` |
//! | The context of one decision | `turn` |
//! | Hard state | `groups`, `stored` |
//! | Data | `record`, `messages`, `view`, `limits` |
//!
//! A new group protocol is a directory beside `classic`. It owns its soft state and its handlers,
//! and is wired into `coordinator`, `restore` and `status`.

mod classic;
mod consumer;
mod coordinator;
mod delete;
mod describe;
mod groups;
pub mod limits;
mod list;
mod messages;
mod modern;
mod offsets;
mod record;
mod restore;
mod soft;
mod status;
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
