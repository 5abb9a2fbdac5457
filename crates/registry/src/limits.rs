//! The registry's own bounds. `ottla_schemas::limits` has those on schemas.

use std::time::Duration;

/// A request body. The largest schema fits even if every character is escaped.
pub const BODY_BYTES: usize = 4 << 20;
/// A subject's name.
pub const SUBJECT_BYTES: usize = 1024;
/// The JSON of a schema's metadata and rules together, and of one config.
pub const CONTRACT_BYTES: usize = 100 << 10;
/// The `max.message.bytes` of the topic. One change is one batch, and deleting a subject
/// permanently takes about 300 bytes per version.
pub const BATCH_BYTES: usize = 8 << 20;

/// The total text of the parsed schemas in the cache, including their references.
pub const CACHE_BYTES: usize = 16 << 20;
/// What a cached schema counts as at least, which bounds their number.
pub const CACHE_ENTRY_BYTES: usize = 8 << 10;
/// The fingerprints of stored schemas, and the results of compatibility checks, that are remembered.
pub const REMEMBERED: usize = 100_000;
/// How long one request may compare its schema with stored versions.
pub const COMPARE_TIMEOUT: Duration = Duration::from_secs(10);
/// The threads that parse and compare schemas at the same time, for each kind of request.
pub const WORKERS: usize = 2;

/// How long a read waits for the topic. It outlasts the session of a leader that hangs, and ends
/// before Confluent's clients give up.
pub const READ_TIMEOUT: Duration = Duration::from_secs(12);
/// How long a change may take.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a lookup that the node can serve from memory waits for the topic.
pub const STALE_AFTER: Duration = Duration::from_secs(1);
/// How often an idle registry reads the topic.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(5);
