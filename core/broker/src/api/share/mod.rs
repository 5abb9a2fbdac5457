//! The APIs of share groups (KIP-932), and the requests that share partitions make for their state
//! and their dead letters.

pub(crate) mod alter_share_group_offsets;
pub(crate) mod dead_letters;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod share_group_requests;
pub(crate) mod share_group_state;
pub(crate) mod share_progress;
pub(crate) mod share_requests;
pub(crate) mod share_state;
