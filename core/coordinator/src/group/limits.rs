//! Group coordinator limits and the reason for each.

use ottla_machine::Limit;

/// The timeout of a new member's join, in milliseconds, as in Kafka. The member cannot send
/// heartbeats while it waits, so its failure would go unnoticed.
pub const NEW_MEMBER_MS: i64 = 5 * 60 * 1000;

/// The delay before a record that no client retries is appended again, in milliseconds.
pub const RETRY_MS: i64 = 1_000;

/// The interval at which sessions restart while their SyncGroup responses wait for a commit, in
/// milliseconds. A session can be this much shorter than its timeout.
pub const ASSIGNMENT_CHECK_MS: i64 = 100;

/// Groups restored per slice when a leader term starts.
pub const RESTORED: Limit = Limit::new("groups revived", 256, 1);

/// Groups scanned per slice of one listing. ListGroups starts a listing on each local coordinator.
pub const LISTED: Limit = Limit::new("groups listed in one go", 256, 1);

/// Offsets checked for expiration per slice.
pub const EXPIRY_COMMITS: Limit = Limit::new("commits looked at for expiry", 1024, 1);

/// Groups checked for expiration per slice.
pub const EXPIRY_GROUPS: Limit = Limit::new("groups looked at for expiry", 256, 1);

/// The heartbeat interval of a share group's member whose first partitions are being initialized,
/// in milliseconds. With the usual interval, a new queue would be idle for 5 seconds.
pub const SHARE_STARTUP_HEARTBEAT_MS: i64 = 100;

/// The admin requests that may wait for one share group's call to the share coordinators.
pub const SHARE_ADMIN_QUEUE: usize = 16;

/// How far a share group's epoch advances after FENCED_STATE_EPOCH. State that an earlier group of
/// the same name has left behind can have any epoch.
pub const SHARE_FENCED_EPOCH_STEP: i32 = 1_000;

/// How long a consumer group does without a new target assignment or a downgrade after the log has
/// rejected one, in milliseconds. It exceeds [`RETRY_MS`], so a member's removal gets through.
pub const REWRITE_BACKOFF_MS: i64 = 2 * RETRY_MS;

/// The passes of the uniform assignor over a heterogeneous group, multiplied by the subscribers that
/// each visits. It bounds one assignment to tens of milliseconds.
pub const BALANCING_STEPS: usize = 1 << 20;

/// The length of a subscribed regular expression, in bytes. A record key holds no more.
pub const REGEX_BYTES: usize = i16::MAX as usize;

/// The elements of a regular expression that a match can be at simultaneously, with counted
/// repetitions expanded. Matching the longest topic name then takes about one slice.
pub const REGEX_ELEMENTS: usize = 4_096;

/// The memory of a compiled regular expression. It suffices for [`REGEX_BYTES`] of literal text.
pub const REGEX_COMPILED_BYTES: usize = 3 << 20;

/// The nested groups of a regular expression. The parser and the compiler are recursive.
pub const REGEX_DEPTH: usize = 32;

/// Topics matched against a regular expression per slice.
pub const REGEX_TOPICS: Limit = Limit::new("topics matched per slice", 1024, 1);

/// The worst-case matching steps of all searches in one turn: a few milliseconds.
pub const REGEX_STEPS: usize = 1 << 20;

/// The pause after a search for matching topics, in milliseconds per slice that it took. A small
/// cluster finds new topics sooner than Kafka, and a large one does not search continuously.
pub const REGEX_PAUSE_MS: i64 = 1_000;

/// The longest pause between searches, which is Kafka's fixed one.
pub const MAX_REGEX_PAUSE_MS: i64 = 10_000;
