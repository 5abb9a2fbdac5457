//! The share coordinator (KIP-932): stores the delivery state of share partitions in
//! `__share_group_state`.
//!
//! `state` holds one share partition, `batches` combines its ranges, `record` is its log format,
//! and `states` holds all share partitions of one log. `coordinator` dispatches to `operations`,
//! which serves the five RPCs, and to `upkeep`, which keeps the log short.

mod batches;
mod coordinator;
mod key;
pub mod limits;
mod messages;
mod operations;
mod record;
mod soft;
mod state;
mod states;
mod turn;
mod upkeep;
mod view;

pub use batches::StateBatch;
pub use key::SharePartitionKey;
pub use messages::*;
pub use record::Record;
pub use soft::ShareSoftState;
pub use state::{ShareState, StateUpdate};
pub use states::ShareStates;
pub use view::{ShareCoordinatorConfig, ShareView, Timer};
