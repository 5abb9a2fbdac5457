//! Reads the logs on the simulated disks independently of the broker, so that oracles and faults
//! know what is stored and what is committed.

pub mod group_log;
pub(crate) mod journal;
pub mod observer;
pub mod on_disk;
pub mod share_log;
pub mod transaction_log;
