//! Consumer groups (KIP-848). The coordinator computes a target assignment, and each member moves
//! towards it with its own heartbeats, independently of the others.
//!
//! Members, epochs and assignments are hard state. A heartbeat decides these steps, and writes them
//! as one batch:
//!
//! | Step | Module |
//! |---|---|
//! | Find the member and check its epoch | `members` |
//! | Store changed metadata, and raise the group epoch if the assignor's input has changed | `draft` |
//! | Compute the target assignment of that epoch | `targets`, `assignor` |
//! | Move the member towards its target | `reconcile` |
//!
//! `classic_members` translates the classic protocol into the same steps, and `migration` converts
//! whole groups.
//!
//! - Exclusive ownership: a member gets a partition only after its previous owner has acknowledged
//!   the revocation, has left, or was fenced.
//! - Committed epochs: a response waits until the epoch and the assignment in it are committed.
//! - No member without a timer: see `timeouts`.

mod assignor;
mod classic_members;
mod describe;
mod draft;
mod embedded;
mod expiry;
mod fencing;
mod heartbeat;
mod members;
mod migration;
mod reconcile;
mod regex;
mod removal;
mod resolver;
mod settings;
mod soft;
mod targets;
mod timeouts;

pub(super) use self::classic_members::{
    classic_heartbeat, classic_join, classic_leave, classic_sync, with_members,
};
pub(super) use self::describe::describe;
pub(super) use self::expiry::{check_members, on_timer, restore};
pub(super) use self::fencing::{is_for_deleted_topic, validate_commit, validate_fetch};
pub(super) use self::heartbeat::heartbeat;
pub use self::regex::TopicRegex;
pub use self::settings::consumer_assignors;
pub(super) use self::soft::{ConsumerGroups, on_topic_deleted};
