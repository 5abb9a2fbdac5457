//! A replica's slot in the shard: its metadata, its lifecycle stage and its waiters. Slots are
//! reused, and a generation distinguishes their occupants.
//!
//! | stage | event | next |
//! |---|---|---|
//! | (free slot) | the image assigns the partition to this node | AwaitingName |
//! | AwaitingName | no other partition has the directory's name, on disk or in a checkpoint | Queued |
//! | Queued | its turn, there is a directory, or it had records | Checking (the topic id) |
//! | Queued | its turn, there is none; or Checking has ended | HasLog (opening, then open) |
//! | Queued | its turn, and it may be in a log directory that is absent | Unusable |
//! | HasLog, opening | the disk cannot read the end of the log | Corrupt |
//! | HasLog, open | other replicas' batches do not fit, or its directory is missing | Corrupt |
//! | Corrupt | its directory was missing, and no other replica can lead | Queued |
//! | Corrupt, Unusable | other nodes have the partition, and this replica is in no ISR or ELR | Checking, then AwaitingName (`opener::lost`) |
//! | HasLog, Corrupt | the topic is deleted | HasLog, leaving (its log removes itself), then (free slot) |
//! | AwaitingName, Queued, Unusable | the topic is deleted, no directory of its own | (free slot) |
//! | Queued, Checking, HasLog and opening | the topic is deleted | the same, leaving |
//!
//! Invariants
//! - A completion for an earlier generation of the slot is dropped.
//! - Partitions never share a directory name, unless all but one are AwaitingName.

pub(crate) mod append;
mod append_queue;
mod check;
pub(crate) mod coordinator;
pub(crate) mod directory;
pub(crate) mod divergence;
mod fetch_times;
mod holes;
mod idle_followers;
mod offsets;
pub(crate) mod placement;
pub(crate) mod query;
pub(crate) mod read;
pub(crate) mod remote;
mod role;
mod slots_by_id;
mod standby;
pub(crate) mod sync;
mod table;
pub(crate) mod traffic;
pub(crate) mod truncation;
pub(crate) mod verification;
mod watches;
pub(crate) mod write_backlogs;

use std::sync::Arc;

use ottla_log::{Log, LogPhase, RemoteState, UncommittedMarkers};
use ottla_machine::{Emit, LeaderEpoch, Level, Name, Names, NodeId, Offset, Time};
use ottla_metadata::Partition as Metadata;
use ottla_protocol::ErrorCode;
use ottla_replica::integrity::Integrity;
use ottla_replica::{Leader, Promise, Replica};

use crate::log_dirs::log_dir::LogDirs;
use crate::log_dirs::stored_inventory::CheckpointKey;
use crate::state::progress::Progress;
use crate::state::settings::TopicSettings;
use crate::{PartitionId, ShardEffects, limits};
use append_queue::AppendQueue;
use coordinator::Coordinator;
use directory::DirectoryCheck;
use query::PendingQuery;
use sync::Unflushed;
pub(crate) use table::Partitions;
use traffic::Traffic;
use truncation::Truncation;
use verification::Verifications;
use watches::Watches;

/// A replica's lifecycle stage.
#[derive(Clone, Debug)]
pub(crate) enum PartitionStage {
    /// Its directory's name is not free yet.
    AwaitingName,
    /// It waits for its turn to open.
    Queued,
    /// Its directory is being checked or renamed.
    Checking(DirectoryCheck),
    /// It has a log, in any phase.
    HasLog(Box<Replica>),
    /// Its directory may be on a disk that is absent.
    Unusable,
    /// Its log is out of service. The files are left unchanged, but are known to be its own.
    Corrupt(Box<Replica>),
}

/// The event that a parked query waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The log opens.
    Open,
    /// The records below this offset are flushed.
    Flushed(Offset),
    /// The segment with this base offset becomes readable.
    Warm(Offset),
    /// This save of the checkpoints is durable.
    Saved(u64),
    /// Every in-sync replica starts at or after this offset.
    Deleted(Offset),
    /// A manifest or another object has been downloaded.
    Remote,
}

/// The in-memory commit state of a replica whose log was closed for truncation or relocation.
/// Without it, the high watermark would fall back to its checkpoint, and the last stable offset
/// could pass a transaction whose marker is not committed.
#[derive(Clone, Debug)]
pub(crate) struct CommitState {
    pub high_watermark: Offset,
    pub markers: UncommittedMarkers,
}

/// One replica and its waiters.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub id: PartitionId,
    pub topic: Arc<str>,
    /// This node.
    pub node: NodeId,
    /// The index of its log directory.
    pub dir: usize,
    /// The name of its own directory.
    pub dir_name: Name,
    pub stage: PartitionStage,
    /// The handles for its files, which its log takes when it opens.
    pub names: Names,
    pub metadata: Arc<Metadata>,
    /// The leader epoch in which the partition was created.
    first_epoch: LeaderEpoch,
    pub settings: Arc<TopicSettings>,
    pub appends: AppendQueue,
    /// Transactions that are about to start here.
    pub verifications: Verifications,
    pub unflushed: Unflushed,
    /// Readers at the end of the log.
    pub watches: Watches,
    /// Queries that wait for this replica.
    pub parked: Vec<(Wait, PendingQuery)>,
    /// Whether the metadata has taken the partition from this node.
    pub leaving: bool,
    pub truncation: Option<Truncation>,
    /// The state with which the log continues after that truncation, if it has remote records.
    pub remote_state: Option<Box<RemoteState>>,
    /// The last leader epoch in which this process has led, followed in sync, or compared the log
    /// with the object store.
    pub current_in: LeaderEpoch,
    /// Whether the object store has records that this leader lacks. New ones would replace them.
    pub is_behind_store: bool,
    /// The first offset that a leader may have assigned without knowing the manifest, until this
    /// one has claimed that.
    pub unchecked_from: Option<Offset>,
    /// The state of its closed log, until that has been reopened.
    pub before_reopening: Option<CommitState>,
    /// A follower's durable log start offset, until this save makes a newer one durable.
    pub durable_start: Option<(u64, Offset)>,
    /// Whether its log has finished opening at least once.
    pub has_opened: bool,
    /// The log start offset that is durable, or that `durable_start` waits for. As the leader, the
    /// replica may have raised the real one since, in memory only.
    pub followed_start: Offset,
    /// When it left the ISR of the current leader, if this process has seen that.
    pub left_isr_at: Option<Time>,
    /// The flushed offset in the replica's entry in the inventory.
    pub recorded_end: Offset,
    /// Its trust and holes.
    pub integrity: Integrity,
    /// The consecutive attempts to open it in which a read has failed.
    pub failed_openings: u8,
    /// Whether the scrubber has verified it to its end in this process.
    pub is_scrubbed: bool,
    /// Whether it is about to open in another log directory. Appends wait until then.
    pub relocating: bool,
    /// The earliest time at which a promoted leader aborts copied transactions again.
    pub next_aborts: Time,
    /// Whether it counts toward [`crate::limits::OPENING`].
    pub opening: bool,
    /// The bytes of cached recent batches, as last counted.
    pub cached: usize,
    /// The shard's append count at its last append.
    pub appended_at: u64,
    /// The value of `appended_at` by which the tail budget orders it.
    pub counted_at: u64,
    /// The problem last logged for it, so that retries do not repeat the message.
    pub last_report: String,
    pub traffic: Traffic,
    pub progress: Progress,
    /// The coordinator whose log this is, while this node leads it.
    pub coordinator: Option<Box<Coordinator>>,
    /// Whether it is queued to settle.
    dirty: bool,
    /// Whether it is queued for the next checkpoint.
    offsets_changed: bool,
    /// Whether the `flush.ms` timer is set.
    flush_timer: bool,
}

impl Partition {
    /// Creates a replica that waits for its directory name.
    pub fn new(
        id: PartitionId,
        topic: Arc<str>,
        node: NodeId,
        (dir, dir_name, names): (usize, Name, Names),
        metadata: Arc<Metadata>,
        first_epoch: LeaderEpoch,
        settings: Arc<TopicSettings>,
    ) -> Partition {
        Partition {
            id,
            topic,
            node,
            dir,
            dir_name,
            stage: PartitionStage::AwaitingName,
            names,
            metadata,
            first_epoch,
            settings,
            appends: AppendQueue::default(),
            verifications: Verifications::default(),
            unflushed: Unflushed::default(),
            watches: Watches::default(),
            parked: Vec::new(),
            leaving: false,
            truncation: None,
            remote_state: None,
            current_in: LeaderEpoch::NONE,
            is_behind_store: false,
            unchecked_from: None,
            before_reopening: None,
            durable_start: None,
            has_opened: false,
            followed_start: Offset(0),
            left_isr_at: None,
            recorded_end: Offset(0),
            integrity: Integrity::default(),
            failed_openings: 0,
            is_scrubbed: false,
            relocating: false,
            next_aborts: Time::ZERO,
            opening: false,
            cached: 0,
            appended_at: 0,
            counted_at: 0,
            last_report: String::new(),
            traffic: Traffic::default(),
            progress: Progress::default(),
            coordinator: None,
            dirty: false,
            offsets_changed: false,
            flush_timer: false,
        }
    }

    /// The replica, once there is a log.
    pub fn replica(&self) -> Option<&Replica> {
        match &self.stage {
            PartitionStage::HasLog(replica) => Some(replica),
            _ => None,
        }
    }

    pub fn replica_mut(&mut self) -> Option<&mut Replica> {
        match &mut self.stage {
            PartitionStage::HasLog(replica) => Some(replica),
            _ => None,
        }
    }

    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        self.replica_mut()?.leader_mut()
    }

    /// The log's phase; `None` if there is no log yet.
    pub fn phase(&self) -> Option<LogPhase> {
        self.replica().map(|replica| replica.log().phase())
    }

    /// Whether the log accepts appends and queries.
    pub fn is_open(&self) -> bool {
        !self.opening && !self.leaving && self.phase() == Some(LogPhase::Open)
    }

    /// The log, if it accepts appends and queries.
    pub fn open_log(&self) -> Option<&Log> {
        self.is_open().then(|| self.replica().map(Replica::log))?
    }

    pub fn open_log_mut(&mut self) -> Option<&mut Log> {
        match self.is_open() {
            true => self.replica_mut().map(Replica::log_mut),
            false => None,
        }
    }

    /// Counts an attempt to open it in which a read has failed. Returns whether to try again.
    pub fn count_failed_opening(&mut self) -> bool {
        self.failed_openings = self.failed_openings.saturating_add(1);
        self.failed_openings < limits::OPEN_ATTEMPTS
    }

    /// Whether the replica is unavailable until it is replaced or an operator repairs its files.
    pub fn is_damaged(&self) -> bool {
        matches!(
            self.stage,
            PartitionStage::Unusable | PartitionStage::Corrupt(_)
        )
    }

    /// Whether the replica can serve requests, now or once it is open.
    pub fn is_available(&self, dirs: &LogDirs) -> bool {
        !dirs[self.dir].offline && !self.is_damaged()
    }

    /// Whether other nodes have replicas.
    pub fn is_replicated(&self) -> bool {
        self.metadata.replicas.len() > 1
    }

    /// Whether the log is empty and may have to continue remote records: the topic is restored, or
    /// an earlier leader had a disk that is lost. It must not assign offsets until that is known.
    pub fn awaits_restore(&self) -> bool {
        let Some(tiering) = self.settings.tiering.as_ref().filter(|it| it.is_enabled) else {
            return false;
        };
        let epoch = self.metadata.leader_epoch;
        let may_continue = |log: &Log| match tiering.source {
            Some(_) => log.assigned() == log.start_offset(),
            None => log.assigned() == Offset(0) && !self.is_in_first_epoch(),
        };
        let candidate = self.replica().filter(|it| it.leader().is_none());
        self.current_in != epoch && candidate.is_some_and(|it| may_continue(it.log()))
    }

    /// Whether the replica reads the manifest before it leads, because the object store may have
    /// records that it lacks. After a restart, its files may come from a backup.
    pub fn awaits_manifest(&self) -> bool {
        let is_restarted = self.current_in == LeaderEpoch::NONE && !self.is_in_first_epoch();
        let is_candidate = self.replica().is_some_and(|it| it.leader().is_none());
        let may_be_stale = is_restarted || self.is_elected_uncleanly();
        self.awaits_restore() || self.settings.log.tiered && is_candidate && may_be_stale
    }

    /// Whether it may stop waiting for the manifest, because its log is probably complete, or its
    /// topic prefers availability.
    pub fn may_lead_without_manifest(&self) -> bool {
        let prefers_records =
            self.is_elected_uncleanly() && !self.settings.allows_unclean_elections;
        !self.awaits_restore() && !prefers_records
    }

    /// Whether the replica has not been current since an unclean election.
    fn is_elected_uncleanly(&self) -> bool {
        let written_in = self.replica().map(|it| it.log().latest_epoch());
        self.current_in.max(written_in.unwrap_or(LeaderEpoch::NONE)) < self.metadata.unclean_epoch
    }

    /// Checks that an append would not take an offset that the object store has.
    pub fn validate_against_store(&self) -> Result<(), ErrorCode> {
        match self.is_behind_store && self.settings.log.tiered {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(()),
        }
    }

    pub fn has_unflushed_records(&self) -> bool {
        self.replica()
            .is_some_and(|it| it.log().flushed() < it.high_watermark())
    }

    pub fn key(&self) -> CheckpointKey {
        (self.topic.to_string(), self.id.index)
    }

    /// Requests a sync of the records below `end`, if promises need one (`flush.on.ack`).
    pub fn request_promise(&mut self, end: Offset) {
        // The inventory has to list this batch, and lists only synced ones.
        if let Some(gap_end) = self.replica().and_then(Replica::final_gap_end) {
            self.unflushed.want(gap_end);
        }
        if self
            .replica()
            .is_some_and(|it| it.promise() == Promise::Flushed)
        {
            self.unflushed.want(end);
        }
    }

    /// Applies the topic's configuration. Returns whether it has changed.
    pub fn update_settings(&mut self, settings: Arc<TopicSettings>) -> bool {
        if self.settings == settings {
            return false;
        }
        self.settings = settings;
        let config = self.settings.log_config(self.id);
        let durability = self.settings.durability;
        let Some(replica) = self.replica_mut() else {
            return true;
        };
        replica.log_mut().update(config);
        let was_relaxed = replica.promise() == Promise::Written;
        replica.set_durability(durability);
        let end = replica.log().assigned();
        // Neither the earlier records nor the producers that are waiting have requested a sync.
        if was_relaxed && self.is_open() {
            self.request_promise(end);
        }
        true
    }

    pub fn mark_corrupt(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, PartitionStage::Unusable) {
            PartitionStage::HasLog(replica) => PartitionStage::Corrupt(replica),
            other => other,
        };
    }

    /// Whether there are files to check or remove before the slot can be freed. `found` is whether
    /// an unopened directory has its name.
    pub fn has_own_files(&self, found: bool) -> bool {
        match self.stage {
            PartitionStage::AwaitingName | PartitionStage::Unusable => false,
            PartitionStage::Queued => found,
            PartitionStage::Checking(_)
            | PartitionStage::HasLog(_)
            | PartitionStage::Corrupt(_) => true,
        }
    }

    /// Starts removing an open or corrupt log, and returns whether it did. Any other log is removed
    /// when it has opened.
    pub fn remove_log(&mut self, fx: &mut ShardEffects) -> bool {
        let mut replica = match std::mem::replace(&mut self.stage, PartitionStage::Unusable) {
            PartitionStage::Corrupt(replica) => replica,
            PartitionStage::HasLog(mut replica) if replica.log().phase() == LogPhase::Open => {
                let mut released = Vec::new();
                replica.resign(fx, &mut released);
                assert!(
                    released.is_empty(),
                    "waiters are failed before their log is removed"
                );
                replica
            }
            other => {
                self.stage = other;
                return false;
            }
        };
        replica.log_mut().remove(fx);
        self.stage = PartitionStage::HasLog(replica);
        true
    }

    /// Logs a problem, unless it is the one that was logged last.
    pub fn report_once(&mut self, level: Level, text: String, fx: &mut ShardEffects) {
        if self.last_report != text {
            self.last_report.clone_from(&text);
            fx.note(level, text);
        }
    }

    /// Logs corruption that a reader has met, once however often the reader retries.
    pub fn report_unreadable(&mut self, why: &str, fx: &mut ShardEffects) {
        let (level, remedy) = match self.is_replicated() {
            true => (Level::Warn, " until it is repaired"),
            false => (Level::Error, "; see ottla topic repair"),
        };
        let text = format!(
            "{}/{why}: consumers cannot read past this point{remedy}",
            self.dir_name
        );
        self.report_once(level, text, fx);
    }

    /// Logs why the replica is out of service.
    pub fn report_unusable(&self, why: &str, fx: &mut ShardEffects) {
        let (level, effect) = match self.is_replicated() {
            true => (
                Level::Warn,
                "a replica is unusable, and will be fetched again once another node leads its \
                 partition. You need to act only if no other replica is intact",
            ),
            false => (Level::Error, "a partition is offline and is not served"),
        };
        fx.note(level, format!("{effect}: {why}"));
    }
}
