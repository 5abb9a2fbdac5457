//! The log directories as a whole: their checks at startup, and the detection of stalled disks.
//! The shard owns the logs in them.

pub(crate) mod boot;
pub(crate) mod stall_detector;
