//! The APIs that write, read and delete records, and Metadata, which finds their leaders.

pub(crate) mod append_standby;
pub(crate) mod delete_records;
pub(crate) mod fetch;
pub(crate) mod list_offsets;
pub(crate) mod metadata;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod phases;
pub(crate) mod produce;
