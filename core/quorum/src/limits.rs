//! The quorum's bounds.

use ottla_machine::Limit;
use ottla_machine::limits::{STEP_BYTES, STEP_RECORDS};

/// A metadata batch is at most this long, as Kafka's writer has it.
pub const BATCH_BYTES: usize = 8 << 20;

/// A metadata batch unpacks to at most this much: Kafka's own are not packed, foreign ones may be.
pub const BATCH_UNPACKED: usize = 40 << 20;

/// A snapshot is read whole up to this length. Ten times what a hundred thousand partitions take.
pub const SNAPSHOT_BYTES: u32 = 256 << 20;

/// A snapshot is read so many bytes at a time, and what is left of a batch.
pub const SLICE_BYTES: Limit = Limit::new("bytes of a metadata snapshot", STEP_BYTES, 1);

/// And told so many records at a time.
pub const SLICE_RECORDS: Limit = Limit::new("records of a metadata snapshot", STEP_RECORDS, 1);

/// `quorum-state` is a line of JSON.
pub const STATE_BYTES: u32 = 64 << 10;

/// Directory entries listed at a time.
pub const LIST: Limit = Limit::new("entries of the quorum's listing", 1000, 1);

/// How long a fetch may wait at the leader for news, milliseconds: a quarter of the time after which a follower gives the leader up.
pub const FETCH_WAIT_MS: i32 = 500;

/// What an answer to a fetch of the metadata log may hold: as much as the longest batch.
pub const FETCH_BYTES: Limit = Limit::new(
    "bytes of an answer to a fetch of metadata",
    BATCH_BYTES,
    256,
);

/// And a piece of a snapshot.
pub const PIECE_BYTES: Limit =
    Limit::new("bytes of a piece of a metadata snapshot", BATCH_BYTES, 4096);

/// Who only follows, and has not fetched for so long, is forgotten: Kafka's five minutes, milliseconds.
pub const OBSERVER_MS: u64 = 300_000;

/// What a disk had no room for, or came damaged from the leader, is tried again so much later, milliseconds.
pub const TROUBLE_MS: i64 = 500;

/// What is remembered of the places of old records, for followers that are far behind: a few of the log's index intervals each.
pub const BLOCKS_BYTES: usize = 256 << 10;

/// So many replicas of the metadata log are told apart; who comes then is answered, and not shown.
pub const REPLICAS: usize = 10_000;

/// A node that wants another place among the voters asks for it so often, milliseconds: others may be before it.
pub const JOIN_AGAIN_MS: i64 = 200;

/// A voter that starts and knows of no leader stands so much later at most, milliseconds. Of voters that start together mostly one is the first; Apache Kafka's
/// wait for a whole election timeout (`controller.quorum.election.timeout.ms`), and as long again by chance.
pub const FIRST_MS: u64 = 250;

/// The committed offset in `quorum-state` is rewritten at most this often, in milliseconds.
pub const COMMITTED_PAUSE_MS: i64 = 100;
