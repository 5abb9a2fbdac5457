//! A shard's bounds, each with its why.

use ottla_machine::Limit;

/// Entries asked for per listing of a log directory.
pub const LIST_ENTRIES: Limit = Limit::new("entries of a log directory's listing", 1000, 1);

/// `partition.metadata` is 43 bytes; more than this is something else.
pub const PARTITION_METADATA_BYTES: u32 = 4 << 10;

/// How many logs are opened at once: enough to keep a disk busy. After a crash they go through their slices side by side and wait for each
/// other's bytes to be durable, so each more is a later first answer: with 32, four times later.
pub const OPENING: Limit = Limit::new("logs opened at once", 8, 1);

/// How many logs are stopped at once: each writes a few small files, and those that wait for their syncs together wait once. Each keeps a file
/// open meanwhile, and with `ulimit -n 64` only about so many are left.
pub const STOPPING: Limit = Limit::new("logs stopped at once", 16, 1);

/// How many directories of deleted topics, left by an earlier life, are removed at once: unlinking is slow and holds up others.
pub const REMOVING: Limit = Limit::new("directories removed at once", 2, 1);

/// How many appends wait in a partition's queue, for its log to open or for a job. Their bytes are within the broker's
/// `queued.max.request.bytes`; this bounds the small ones.
pub const APPENDS: usize = 4096;

/// Producers per partition whose lowest sequence number is remembered until their first transaction
/// ends. Only a producer that gives up after a rejected batch leaves an entry behind.
pub const FIRST_SEQUENCES: usize = 1024;

/// How many questions wait at one partition.
pub const PARKED: usize = 4096;

/// How often a question may lack a block. Each time it comes further; a question that needs more is asking for a scan.
pub const FAULTS: u8 = 8;

/// What the blocks of old data may hold: a few hundred readers of old data at once.
pub const BLOCK_BYTES: Limit = Limit::new("bytes of blocks", 16 << 20, 1 << 20);

/// What the recent batches of all logs may hold together: the full tails of the 512 logs written to last.
pub const TAIL_BYTES: Limit = Limit::new("bytes of all tails", 64 << 20, 1);

/// So many appends, of all logs together, are taken to be of one time when it is asked whose tail is the oldest.
pub const AGE_STEP: u64 = 64;

/// Dirty partitions per settle: half of the grammar's step limit. The rest have their turn in the next settle, at once.
pub const VISITS: Limit = Limit::new(
    "replicas visited",
    ottla_machine::limits::STEP_PARTITIONS / 2,
    1,
);

/// Partitions per settle and kind of long work (image, opening, retention, checkpoints or stop): together the other half.
pub const SLICE: Limit = Limit::new(
    "partitions of a slice",
    ottla_machine::limits::STEP_PARTITIONS / 8,
    1,
);

/// How many stray directories the operator is told by name.
pub const NAMED_DIRECTORIES: usize = 10;

/// How long after a clean stop's start nothing is opened that nobody asks for.
pub const REST_MS: i64 = 1000;

/// How long opening pauses when the system is out of descriptors or memory.
pub const BUSY_PAUSE_MS: i64 = 1000;

/// Retention looks again so soon after a look that found more to drop than could go: a segment that was sealed for it, an index on its way.
pub const RETENTION_PAUSE_MS: i64 = 1000;

/// How long a log that found no room while it was opened waits; the others do not.
pub const FULL_PAUSE_MS: i64 = 1000;

/// Bytes of its log that a coordinator asks for at once: the grammar's step limit, for they are loaded in one step if they are few records.
pub const LOAD_BYTES: Limit = Limit::new(
    "bytes of a log being loaded",
    ottla_machine::limits::STEP_BYTES / 2,
    1,
);

/// Records loaded per settle, but a batch is never split.
pub const LOAD_RECORDS: Limit =
    Limit::new("records loaded", ottla_machine::limits::STEP_RECORDS / 2, 1);

/// What a compressed batch of a coordinator's log may unpack to.
pub const UNPACKED_BYTES: usize = 64 << 20;

/// How long nothing was refused for want of room before the disk is asked whether it has some again.
pub const ROOM_PAUSE_MS: i64 = 2000;

/// How long a leader that does not answer, or has refused something, is left alone; and the controller with an ISR that it has refused.
pub const FETCH_PAUSE_MS: i64 = 100;

/// How long a follower rests when what it has fetched found no room: each attempt costs the network the same bytes again.
pub const NO_ROOM_PAUSE_MS: i64 = 1_000;

/// Bytes of a partition that moves to another log directory, read and written at once.
pub const COPY_BYTES: u64 = 1 << 20;

/// Entries asked for per listing of its directory.
pub const COPY_ENTRIES: u32 = 1000;

/// When a pass over a partition that moves took no more than this, its log is closed for what is left: that is a moment's work.
pub const COPY_REST_BYTES: u64 = 8 << 20;

/// How long appends to a partition that is about to move wait for the answers of those before them.
pub const DRAINING_MS: i64 = 1000;

/// How long a move waits for a log that is not ready for it.
pub const RELOCATION_PAUSE_MS: i64 = 500;

/// How long the metadata have to say where a copy lies, before they are told again.
pub const PLACE_AGAIN_MS: i64 = 1000;

/// The most topics that a scrape reports traffic and sizes for. The largest ones are chosen.
pub const SHOWN_TOPICS: usize = 500;

/// The most series that a scrape reports for a metric with a `partition` label.
pub const SHOWN_PARTITIONS: usize = 1000;

/// The backoff after a leader has sent a message of format 0 or 1. Only an operator or retention can
/// remove it, and each attempt transfers a full fetch.
pub const OLD_FORMAT_BACKOFF_MS: i64 = 5_000;
