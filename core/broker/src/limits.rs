//! The bounds of the broker's queues, each with its why. What an operator may change is in `config.rs`.

use ottla_machine::Limit;

/// Frames are read ahead into at most this many bytes per connection: room for a few batches, small enough to stay in the
/// second-level cache while it is worked on. A larger frame gets exactly the room it announces.
pub const READ_AHEAD: Limit = Limit::new("bytes read ahead", 256 << 10, 4);

/// Behind a frame larger than this only the next one's prefix is read ahead: copying the beginning of a large frame to where
/// the rest of it goes costs more than one more call.
pub const LARGE_FRAME: Limit = Limit::new("a large frame", 64 << 10, 1);

/// Consecutive Produce or OffsetCommit requests of one connection that are in work at once. Who sends each record alone, or commits it
/// alone, pipelines hundreds.
pub const OVERLAP: Limit = Limit::new("requests beside each other", 1024, 1);

/// Bytes handed to a connection but not yet taken by the kernel, past which it starts no further request: one large answer is
/// always allowed, a second only when the first is nearly gone.
pub const UNSENT: Limit = Limit::new("bytes unsent", 1 << 20, 1);

/// Requests started in one step or settle: a buffer full of tiny requests is long work.
pub const REQUESTS_AT_ONCE: Limit = Limit::new("requests at once", 256, 1);

/// Bytes of requests held by all connections together when `queued.max.request.bytes` is -1. Kafka then has no bound at all.
pub const HELD_BYTES: usize = 512 << 20;

/// A frame that was announced, is not complete after this long, and keeps others from being read costs its connection.
pub const FRAME_STALL_MS: i64 = 30_000;

/// How often connections that hold room without filling it are looked for, while others wait for room.
pub const STALL_CHECK_MS: i64 = 1_000;

/// Reads that fetches put to the shard in one step or settle: what the grammar allows partitions to be visited.
pub const READS_AT_ONCE: Limit =
    Limit::new("reads at once", ottla_machine::limits::STEP_PARTITIONS, 1);

/// How long a node that stops waits for others to lead its partitions, milliseconds.
pub const HANDING_OVER_MS: i64 = 30_000;

/// A stop waits so long for requests under way, and never longer than half of the time that it is given: clients wait as long for an
/// answer before they give up by themselves (`request.timeout.ms`).
pub const ANSWERING_MS: i64 = 30_000;

/// So long where there are other brokers: they lead by now what this one did, or will once it is gone, and clients ask them. Who waits for copies that nobody
/// can fetch any more would wait in vain, and everybody else with him.
pub const ANSWERING_AMONG_OTHERS_MS: i64 = 2_000;

/// So long where all brokers stop at once: nobody is left to answer what one of them asks another for its clients. What has only to be synced here is.
pub const ANSWERING_TOGETHER_MS: i64 = 200;

/// How long a node that serves nobody any more waits until the controller lets it go.
pub const LEAVING_MS: i64 = 5_000;

/// What was answered before a stop has so long to leave: a client that reads nothing does not hold the stop up.
pub const DRAINING_MS: i64 = 1_000;

/// Requests of one connection started in a row before those of others: who pipelines thousands must not hold up who asks once.
pub const REQUESTS_IN_A_ROW: Limit = Limit::new("requests in a row", 32, 1);

/// Questions put to the shard in one step or settle: what the grammar allows partitions to be visited.
pub const ASKS_AT_ONCE: Limit = Limit::new(
    "questions at once",
    ottla_machine::limits::STEP_PARTITIONS,
    1,
);

/// Bytes of batches put to the shard in one step or settle, plus one batch: what the grammar allows to look at.
pub const BATCHES_AT_ONCE: Limit = Limit::new(
    "bytes of batches at once",
    ottla_machine::limits::STEP_BYTES,
    1,
);

/// Watches given up per settle, after fetches with many idle partitions.
pub const UNWATCHES_AT_ONCE: Limit = Limit::new("watches given up at once", 256, 1);

/// Partitions in all cached fetch sessions together; past it new sessions are not cached. About 100 MiB.
pub const SESSION_PARTITIONS: usize = 1 << 20;

/// A cached fetch session that was idle this long may be replaced by any other.
pub const SESSION_IDLE_MS: i64 = 120_000;

/// How often in `replica.lag.time.max.ms` a follower's idle partitions are read: its lag is known to that part of the time.
pub const SWEEPS: i64 = 10;

/// So long after an election followers may still be on their way to ask for the partition: they have to hear of it, and to open or cut their log.
pub const AFTER_ELECTION_MS: i64 = 1_000;

/// So long a follower's fetch waits meanwhile: 40 small requests more for each follower.
pub const BRIEF_WAIT_MS: i64 = 25;

/// Topics being created because somebody asked for their metadata; past it the names are only answered as unknown.
pub const CREATING_TOPICS: usize = 1_000;

/// InitProducerId requests that wait for a block of ids; past it they are answered COORDINATOR_LOAD_IN_PROGRESS.
pub const WAITING_PRODUCERS: usize = 1_000;

/// Bytes of the metadata's log, behind its last snapshot, that are worth another one when that is half as long: five thousand records,
/// which a start folds in as many microseconds.
pub const FOLDED_BYTES: Limit =
    Limit::new("bytes of metadata worth a snapshot", 256 << 10, 4 << 10);

/// Records of a metadata snapshot that are printed in one settle, and their bytes: what the grammar allows to look at.
pub const SNAPSHOT_RECORDS: Limit = Limit::new(
    "records of a snapshot at once",
    ottla_machine::limits::STEP_PARTITIONS,
    1,
);

/// The bytes of those.
pub const SNAPSHOT_BYTES: Limit = Limit::new(
    "bytes of a snapshot at once",
    ottla_machine::limits::STEP_BYTES,
    1,
);

/// Lines of the log that a client can cause at will are written once in this time, of each kind.
pub const REPEATED_NOTES_MS: i64 = 60_000;

/// How often a node looks whether it waits for others.
pub const ABSENCES_LOOK_MS: i64 = 1_000;

/// How long a node waits for others without a word: nodes that are started together find one another in less.
pub const ABSENCES_SILENCE_MS: i64 = 5_000;

/// How long a Metadata request waits for the topics that it has created. Longer, and a client that has others to ask about would stand still.
pub const CREATION_MS: i64 = 1_000;

/// How long whoever asks for a leader that has just gone waits for the next one. With a controller at hand it takes a tenth of a second; what the same client
/// asks behind it waits, too.
pub const ELECTION_MS: i64 = 500;

/// How long a fenced broker is still named to clients: until those that it has left have asked who leads now.
pub const NAMED_MS: i64 = 5_000;

/// Metadata requests that wait for one batch of new topics; past it they are answered at once, as unknown.
pub const WAITING_FOR_TOPICS: usize = 1_000;

/// Client ids that are counted by name; the others share one count.
pub const CLIENT_IDS: usize = 100;

/// Clients (a software's name and version, or an id where there is none) whose answers are counted by name, API and version, and how
/// long such a name may be; what the others are answered is counted together.
pub const CLIENTS: usize = 32;

/// Bytes of such a name.
pub const CLIENT_NAME_BYTES: usize = 128;

/// How long another node of the quorum may take to answer, beside what a fetch waits for news (`controller.quorum.request.timeout.ms`).
pub const RAFT_PATIENCE_MS: i64 = 2_000;

/// The most groups, and pairs of group and topic, that a scrape reports.
pub const SHOWN_GROUPS: usize = 1000;

/// The most committed offsets that a scrape computes a lag for. This takes about 10 ms.
pub const SCRAPED_COMMITS: usize = 100_000;

/// How long a scrape waits for end offsets from other brokers, in milliseconds. An end offset that
/// arrived more than this long before the scrape counts as stale.
pub const END_OFFSETS_WAIT_MS: u32 = 1_000;

/// How long a channel to another node is retained without a connection or a request.
pub const UNUSED_CHANNEL_MS: i64 = 300_000;

/// How long the controller may take to answer another node.
pub const CONTROLLER_PATIENCE_MS: i64 = 5_000;

/// How long it may take to answer a client by way of another node (`request.timeout.ms`).
pub const FORWARDED_PATIENCE_MS: i64 = 30_000;

/// How long a leader may take to replicate transaction markers (`request.timeout.ms`). It exceeds
/// the time in which an unresponsive follower is fenced, so that markers are rarely sent twice.
pub const MARKERS_TIMEOUT_MS: i64 = 30_000;

/// The backoff before a request is forwarded again when no node was the controller.
pub const FORWARD_AGAIN_MS: i64 = 50;

/// When a partition's call is made again that could not be done: its partition has no leader, or a log is being loaded.
pub const CALL_AGAIN_MS: i64 = 50;

/// The backoff after a partition has rejected a marker with an error that is not retriable.
pub const REJECTED_MARKER_BACKOFF_MS: i64 = 1_000;

/// How long WriteTxnMarkers waits for replication. It is below the sender's timeout of 30 s, so the
/// sender learns which markers were written and does not have to abandon the request.
pub const MARKER_REPLICATION_TIMEOUT_MS: i64 = 20_000;

/// Markers in one WriteTxnMarkers request to another broker, which appends them in few steps.
pub const MARKERS_PER_REQUEST: usize = 1_000;

/// How many bytes of waiting requests are buffered in order to notice that their sender has closed
/// the connection.
pub const CLOSE_WATCH_BYTES: usize = 256 << 10;

/// Answers whose client waits for nothing are given up after this long (a controller that does not answer).
pub const INTERNAL_TIMEOUT_MS: i64 = 30_000;
