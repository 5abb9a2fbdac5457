//! The words between a shard and its owner: what it is asked ([`ShardCommand`]) and what it tells ([`ShardReply`]).
//!
//! W1: every `Append`, `Read`, `Question`, `Coordinate`, `Transact` and `EndTransaction` gets exactly one `Answer` with its ticket, perhaps in the same call,
//! unless it was forgotten first.
//! W3: every [`ShardReply::Call`] gets exactly one [`ShardCommand::Called`].
//! W2: a watch is told at most once; the next `Read` with the same key arms it again.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator as group;
use ottla_coordinator::transaction;
pub use ottla_log::{EndTransaction, ProducerEntry};
use ottla_machine::{Dir, LeaderEpoch, NodeId, Offset, Parts, ProducerId, Rng, Ticket, Time};
use ottla_metadata::Image;
use ottla_protocol::{ErrorCode, Uuid};
pub use ottla_replica::{Follower, IsrAnswer};

/// A partition, by the identity that survives recreation under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index in the topic.
    pub index: i32,
}

/// What a shard is asked.
#[derive(Clone, Debug)]
pub enum ShardCommand {
    /// Take these log directories. Said once, first.
    Start(Box<Start>),
    /// The committed metadata is this now. Replicas are opened, led, deleted by it.
    Image(Arc<Image>),
    /// Append one client's batch.
    Append(Ticket, Append),
    /// Read from an offset.
    Read(Ticket, Read),
    /// A question about a partition.
    Question(Ticket, PartitionId, Question),
    /// How much room is on the disk of a log directory?
    Room(Ticket, Dir),
    /// A request about groups, to the partition of `__consumer_offsets` that has them.
    Coordinate(Ticket, PartitionId, group::Request),
    /// A request about transactions, to the partition of `__transaction_state` that has them.
    Transact(Ticket, PartitionId, transaction::Request),
    /// A transaction ends in this partition.
    EndTransaction(Ticket, PartitionId, EndTransaction),
    /// What a call was for is done, or why not.
    Called(CallId, Result<(), ErrorCode>),
    /// The leader of partitions that are replicated here has answered the fetch of this number, or cannot be reached.
    Fetched(NodeId, u64, Option<Vec<Fetched>>),
    /// What became of the ISR that was wanted in this leader epoch.
    Altered(PartitionId, LeaderEpoch, IsrAnswer),
    /// A fetch response has carried records to a consumer. Only metrics depend on this.
    Delivered(Delivered),
    /// The watch is given up.
    Unwatch(WatchKey, PartitionId),
    /// Nobody waits for this answer any more.
    Forget(Ticket),
    /// No read that was asked before this moment is part of an answer in work: what logs let go before it can be closed.
    ReadsSince(Time),
    /// Do now what retention and the expiry of commits would do at their next look.
    Upkeep,
    /// The node stops: who waits for other members of a group is sent away, for they will not come.
    Dissolve,
    /// Flush, write what a clean start needs, tell `Stopped`.
    Stop,
}

/// The records of one partition in a fetch response to a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: PartitionId,
    /// The size of the batches.
    pub bytes: usize,
    /// The fetch offset.
    pub from: Offset,
    /// The offset after the last record.
    pub next: Offset,
}

/// What a shard begins with.
#[derive(Clone, Debug)]
pub struct Start {
    /// This node.
    pub node: NodeId,
    /// Each log directory with its directory id.
    pub dirs: Vec<(Dir, Uuid)>,
    /// What each of them is called in `cordoned.log.dirs`.
    pub dir_names: Vec<Arc<str>>,
    /// Whether the node has no other log directory, that cannot be used.
    pub has_all_dirs: bool,
    /// Whether the last stop was clean: then logs are believed, else they are recovered.
    pub clean: bool,
    /// `log.flush.on.ack`: whether acknowledged means durable.
    pub flush_on_ack: bool,
    /// `produce.batch.validation=strict`: compressed batches are unpacked before they are believed.
    pub strict_validation: bool,
    /// `log.flush.offset.checkpoint.interval.ms`: how often checkpoints are written, milliseconds.
    pub checkpoint_interval_ms: i64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: i64,
    /// `log.cleaner.enable`: whether compacted topics are compacted.
    pub cleaner_enable: bool,
    /// `log.cleaner.backoff.ms`: how long the cleaner rests when nothing is dirty, milliseconds.
    pub cleaner_backoff_ms: i64,
    /// `log.cleaner.dedupe.buffer.size`: what the keys of one compaction may take, bytes.
    pub cleaner_bytes: usize,
    /// Static broker settings by Kafka's names: the defaults of topic settings (`log.segment.bytes`, ..).
    pub static_config: Arc<std::collections::BTreeMap<String, String>>,
    /// Where ids are drawn from; another stream for each life.
    pub rng: Rng,
}

/// A batch to append.
#[derive(Clone, Debug)]
pub struct Append {
    /// Where to.
    pub partition: PartitionId,
    /// The field `records` of the request: exactly one batch is accepted. Charged: it pins its frame.
    pub records: Bytes,
    /// The size of the buffer that `records` keeps alive, whatever else lies in it; 0 when nothing is known.
    pub pins: usize,
    /// 0 and 1: answered when written; -1: when the high watermark has passed it.
    pub acks: i16,
    /// Whether clients may not write here (internal topics) was validated by the caller; this is the producer's claim of a transaction.
    pub transaction: Option<Transactional>,
}

pub use group::Transactional;

/// Names a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// What a partition wants done elsewhere, perhaps on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// A transaction is decided: every partition of it is to get its marker. Done when all have it.
    WriteMarkers(transaction::Markers),
    /// A transaction is about to begin in a partition: its coordinator is to know of it. Done when it does.
    AddPartition(AddPartition),
}

/// AddPartitionsToTxn, as a partition's leader asks for it (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartition {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: i16,
    /// The partition's topic.
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: i32,
    /// The client has told the coordinator itself; whether it did is the question.
    pub verify_only: bool,
}

/// What a reader may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
    /// All that is written: this node replicates the partition, and has promised to keep everything below what it asks for.
    Replica(Follower),
}

/// What is asked of one leader at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRound {
    /// The leader.
    pub leader: NodeId,
    /// By which the answer is known.
    pub number: u64,
    /// Partitions that are new, or may want something else than in the round before. The others are asked for as they were.
    pub wanted: Vec<Wanted>,
    /// Partitions that are asked for no more. One that is wanted as well has begun to follow anew.
    pub forgotten: BTreeSet<PartitionId>,
}

/// What a replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// Of which partition.
    pub partition: PartitionId,
    /// In which epoch the leader is followed.
    pub leader_epoch: LeaderEpoch,
    /// From here on: everything below is promised.
    pub from: Offset,
    /// The epoch of the record before it; `NONE` when there is none.
    pub last_epoch: LeaderEpoch,
    /// Where this replica begins.
    pub log_start: Offset,
}

/// What a leader has given.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// Of which partition.
    pub partition: PartitionId,
    /// In which epoch it was asked.
    pub leader_epoch: LeaderEpoch,
    /// Why there is nothing.
    pub error: Option<ErrorCode>,
    /// The replica's log has parted from the leader's: epoch and end offset to go back to.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// Where the leader's log begins.
    pub log_start: Offset,
    /// Where it ends, when it has nothing at the offset that was asked for; else -1.
    pub log_end: Offset,
    /// Whole batches, perhaps a torn one at the end.
    pub records: Bytes,
}

/// The ISR that this node wants as the leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrWish {
    /// Of which.
    pub partition: PartitionId,
    /// In which epoch it leads.
    pub leader_epoch: LeaderEpoch,
    /// How many changes of the partition it knows.
    pub partition_epoch: i32,
    /// The members.
    pub isr: Vec<Follower>,
}

/// Whose copy a reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The leader's.
    Leader,
    /// Any (KIP-392). The leader names a nearer one, if there is one in the rack of this node.
    Nearest(Option<NodeId>),
}

/// A read.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// Where from.
    pub partition: PartitionId,
    /// The leader epoch the reader knows; `NONE` is not checked.
    pub current_leader_epoch: LeaderEpoch,
    /// The first offset wanted.
    pub from: Offset,
    /// The epoch of the record before `from`; `NONE` is not checked.
    pub last_fetched_epoch: LeaderEpoch,
    /// Where the log of a replica begins that reads; -1 of others.
    pub log_start: Offset,
    /// At most this many bytes of whole batches ..
    pub max_bytes: usize,
    /// .. but the first batch in any case.
    pub at_least_one: bool,
    /// What may be seen.
    pub isolation: Isolation,
    /// Who may answer.
    pub source: Source,
    /// Tell `Ready` with this key once when there is more to see than now, or another state.
    pub watch: Option<WatchKey>,
}

/// A reader's interest in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchKey {
    /// Which session or pending request.
    pub session: u32,
    /// Which life of it.
    pub generation: u32,
    /// Which of its partitions.
    pub slot: u32,
}

/// A question about one partition.
#[derive(Clone, Copy, Debug)]
pub enum Question {
    /// ListOffsets. `timestamp`: -1 latest, -2 earliest, -3 of the newest timestamp, -4 earliest local, -5 latest tiered, else a time.
    ListOffset {
        /// The leader epoch the asker knows; `NONE` is not checked.
        current_leader_epoch: LeaderEpoch,
        /// Which offset.
        timestamp: i64,
        /// What may be seen.
        isolation: Isolation,
        /// Which replicas may respond.
        source: Source,
    },
    /// OffsetForLeaderEpoch: where did this epoch end?
    EpochEnd {
        /// The leader epoch the asker knows; `NONE` is not checked.
        current_leader_epoch: LeaderEpoch,
        /// The epoch asked about.
        leader_epoch: LeaderEpoch,
    },
    /// DeleteRecords: give up everything below an offset. Answered when no crash brings it back.
    DeleteRecords {
        /// The first offset that stays; -1: the high watermark.
        before: i64,
    },
    /// DescribeProducers: who has written here lately, and whose transaction is open.
    Producers,
    /// In which log directory does it lie, and how large is it?
    Place,
    /// AlterReplicaLogDirs: it is to lie in this log directory. One that is not here yet will begin there.
    Relocate(Dir),
}

/// What a shard tells.
#[derive(Clone, Debug)]
pub enum ShardReply {
    /// The answer to a ticket.
    Answer(Ticket, Answer),
    /// There is more to see.
    Ready(WatchKey),
    /// Another node leads partitions that are replicated here: it is asked for what follows.
    Fetch(FetchRound),
    /// A leader term has begun here for a partition with other replicas: they are about to ask for it.
    Elected,
    /// The controller is to be asked for this.
    Alter(IsrWish),
    /// This is to be done elsewhere.
    Call(CallId, Call),
    /// The directories are read; replicas of the next image will be opened from them.
    Started,
    /// These lie in log directories in which the metadata do not place them, each with its directory's id; or are lost
    /// ([`LOST`](ottla_metadata::Partition::LOST)). Told again until the metadata say so.
    Placed(Vec<(PartitionId, Uuid)>),
    /// A log directory is no longer used, and why, for people.
    Offline(Dir, String),
    /// Everything is flushed, closed and checkpointed; `clean` allows the marker.
    Stopped {
        /// Whether the next start may believe the logs.
        clean: bool,
    },
}

/// An answer.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Of `Append`.
    Appended(Appended),
    /// Of `Read`.
    Read(ReadAnswer),
    /// Of `Question::ListOffset`.
    Offset {
        /// -1 when there is none.
        timestamp: i64,
        /// -1 when there is none.
        offset: Offset,
        /// -1 when there is none.
        leader_epoch: LeaderEpoch,
    },
    /// Of `Question::EpochEnd`.
    EpochEnd {
        /// The largest epoch at or below the one asked for; -1 when there is none.
        leader_epoch: LeaderEpoch,
        /// Its end; -1 when there is none.
        end_offset: Offset,
    },
    /// Of `Question::DeleteRecords`.
    Deleted {
        /// Where the log starts now.
        low_watermark: Offset,
    },
    /// Of `Question::Producers`.
    Producers(Vec<ProducerEntry>),
    /// Of `Question::Place`.
    Place(Place),
    /// Of `Question::Relocate`: it is there, or on its way.
    Relocating,
    /// Of `Room`; bytes.
    Room {
        /// What can still be written.
        free: u64,
        /// The size of the disk.
        total: u64,
    },
    /// Of `Coordinate`.
    Group(group::Response),
    /// Of `Transact`.
    Transaction(transaction::Response),
    /// Of anything.
    Refused(Refused),
}

/// Where a partition lies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its topic's name.
    pub topic: Arc<str>,
    /// Its index in the topic.
    pub index: i32,
    /// Its log directory.
    pub dir: Dir,
    /// The bytes of its segments.
    pub size: u64,
    /// The log directory that it moves to, and how many bytes are there.
    pub future: Option<(Dir, u64)>,
}

/// Where a batch lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The first record's offset.
    pub base_offset: Offset,
    /// -1 for CreateTime (a duplicate answers its batch's timestamp, as Kafka does).
    pub log_append_time_ms: i64,
    /// The log's start.
    pub log_start_offset: Offset,
}

/// What was read.
#[derive(Clone, Debug)]
pub struct ReadAnswer {
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The log's start.
    pub log_start_offset: Offset,
    /// The reader's log has diverged: epoch and end offset to truncate to.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// For `ReadCommitted`: producer id and first offset of aborted transactions in range.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// A nearer copy has it, on this node: nothing was read.
    pub preferred: Option<NodeId>,
    /// For a replica: it is in the ISR and has everything, and all of that is committed. Until its watch fires, reading again shows only that it is alive.
    pub caught_up: bool,
    /// The offset behind what was read.
    pub next: Offset,
    /// Whole batches, perhaps a torn one at the end.
    pub records: Parts,
}

/// Why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// Kafka's code.
    pub error: ErrorCode,
    /// A sentence, where Kafka gives one.
    pub message: Option<String>,
    /// Which records of a batch, with their sentences (batch index).
    pub record_errors: Vec<(i32, Option<String>)>,
    /// The log's start, or -1 when refused before the log.
    pub log_start_offset: Offset,
}
