//! The oracles of the logs and their files: durability, recovery, repair, retention, compaction and
//! tiering.

pub(super) mod accepted_loss;
pub(super) mod acked_durability;
pub(super) mod alarms;
pub(super) mod compaction;
pub(super) mod deletions;
pub(super) mod disk_retries;
pub(super) mod flushes;
pub(super) mod log_dirs;
pub(super) mod log_files;
pub(super) mod log_truth;
pub(super) mod periodic_work;
pub(super) mod recovery;
pub(super) mod refusal;
pub(super) mod retention;
pub mod sent_bytes;
pub(super) mod surviving_records;
pub(super) mod tiered;
