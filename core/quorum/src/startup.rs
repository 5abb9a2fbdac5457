//! Startup: reads the state that the previous run left, then runs the election of a single-voter
//! quorum.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::{Load, Loading, Log, LogConfig, Progress, Rewrite, Start};
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Emit, Fault, Kind, LeaderEpoch, Name, Now, Offset, Owner,
    sometimes,
};
use ottla_protocol::Uuid;
use ottla_record::{Batch, control_kind};

use crate::committed::Anchor;
use crate::snapshot::{SnapshotId, SnapshotReader};
use crate::{CommittedBatch, PROMISE_FILE, Quorum, QuorumEvent, QuorumState, disk_error, limits};

/// The quorum's lifecycle stage. The crate documentation lists the transitions.
#[derive(Clone, Debug)]
pub(crate) enum QuorumStage {
    Idle,
    CreatingDir,
    ReadingPromise(Load),
    ReadingState(Load),
    /// A corrupt `quorum-state` is being renamed.
    MovingState,
    ListingSnapshots,
    /// The snapshot that is being read, and the older candidates.
    ReadingSnapshot(Load, SnapshotId, VecDeque<SnapshotId>),
    ValidatingSnapshot(Box<SnapshotReader>, SnapshotId, VecDeque<SnapshotId>),
    ReplayingSnapshot(VecDeque<Bytes>, SnapshotId),
    /// The log of a node with peers is being read before it opens.
    Verifying,
    /// The log is corrupt and closed. This node votes, and looks for a leader to repair it from.
    Corrupt,
    /// The corrupt files are being moved into a subdirectory.
    SettingAside,
    OpeningLog,
    /// The log is empty, so no partition directory may exist.
    CheckingForPartitions,
    Voting(Rewrite),
    /// The log is open and this node is not the leader. Its role determines what it does.
    Member,
    /// A snapshot from the leader is replacing the log.
    InstallingSnapshot(SnapshotInstall),
    /// The log of a multi-node quorum is being closed in order to be opened again.
    Reopening(ReopenReason),
    Leading,
    Closing,
    Closed,
    Offline,
}

/// The progress of replacing the log with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotInstall {
    pub(crate) id: SnapshotId,
    pub(crate) step: InstallStep,
}

/// A step of a snapshot installation. `raft::snapshot_install` lists the transitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InstallStep {
    Listing,
    /// The number of outstanding removals.
    Removing(usize),
    SyncingRemovals,
    Renaming,
    SyncingRename,
}

/// The reason for closing and reopening the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReopenReason {
    /// The log is truncated to this offset.
    Truncate(Offset),
    /// The log is empty, and must start at the end of the newest snapshot.
    StartAtSnapshot,
    /// The leader's snapshot replaces the log.
    InstallSnapshot(SnapshotId),
}

pub(crate) const DIR: &str = "__cluster_metadata-0";
const STATE: &str = QuorumState::FILE;
/// The end of every error about metadata that no other voter can restore.
pub(crate) const REPAIR: &str = "run `ottla log repair` on the data directory, which shows what \
                                 would be lost, or restore the directory from a backup";

impl Quorum {
    /// Starts reading the directory.
    pub fn start(&mut self, fx: &mut impl Emit) {
        assert!(
            matches!(self.stage, QuorumStage::Idle),
            "a quorum starts once"
        );
        self.raft.switch = fx.switch();
        self.disk(
            fx,
            DiskOp::MakeDir {
                dir: self.place.root,
                name: name(DIR),
                made: self.dir,
            },
        );
        self.stage = QuorumStage::CreatingDir;
    }

    /// Handles a completion for the directory, `quorum-state` or a snapshot that is being loaded.
    pub(crate) fn on_file_done(
        &mut self,
        now: Now,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if self
            .state_write
            .as_ref()
            .is_some_and(|state_write| state_write.owns(seq))
        {
            return self.on_state_write_done(now, seq, result, fx, out);
        }
        match std::mem::replace(&mut self.stage, QuorumStage::Idle) {
            QuorumStage::CreatingDir => match result {
                Ok(_) => self.read_promise(fx),
                Err(fault) => self.offline(format!("cannot open {DIR}: {fault}"), out),
            },
            QuorumStage::ReadingPromise(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.stage = QuorumStage::ReadingPromise(load),
                loaded if self.reads_again(&loaded) => self.read_promise(fx),
                loaded => self.on_promise(&loaded, fx, out),
            },
            QuorumStage::ReadingState(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.stage = QuorumStage::ReadingState(load),
                loaded if self.reads_again(&loaded) => self.read_state(fx),
                loaded => self.on_state(loaded, fx, out),
            },
            // If the rename has failed, the next write replaces the file.
            QuorumStage::MovingState => self.list(None, fx),
            QuorumStage::SettingAside => self.on_set_aside_step(now, result, fx, out),
            QuorumStage::ListingSnapshots => self.on_listed(now, result, fx, out),
            QuorumStage::InstallingSnapshot(install) => {
                self.on_install_step(install, result, fx, out)
            }
            QuorumStage::CheckingForPartitions => self.on_partitions_listed(now, result, fx, out),
            QuorumStage::ReadingSnapshot(mut load, id, older) => match load.on_done(result, fx) {
                Loading::Pending => self.stage = QuorumStage::ReadingSnapshot(load, id, older),
                loaded if self.reads_again(&loaded) => self.read_snapshot(id, older, fx),
                loaded => self.on_snapshot(now, id, older, loaded, fx, out),
            },
            QuorumStage::Voting(mut rewrite) => match rewrite.on_done(seq, result, fx) {
                Progress::Pending => self.stage = QuorumStage::Voting(rewrite),
                progress => self.on_voted(now, progress, fx, out),
            },
            other => self.stage = other,
        }
    }

    /// Whether a load is repeated. A node with peers replaces a file that it cannot read, and a
    /// transient error must not be enough for that.
    fn reads_again(&mut self, loaded: &Loading) -> bool {
        let has_failed = self.raft.multi_node && *loaded == Loading::Failed(Fault::Broken);
        let retries = has_failed && self.failed_reads + 1 < limits::READ_ATTEMPTS;
        self.failed_reads = if retries { self.failed_reads + 1 } else { 0 };
        retries
    }

    fn read_promise(&mut self, fx: &mut impl Emit) {
        let load = self.load(self.place.root, PROMISE_FILE, limits::STATE_BYTES, fx);
        self.stage = QuorumStage::ReadingPromise(load);
    }

    /// A missing or corrupt promise only means that less is known about the previous run.
    fn on_promise(&mut self, loaded: &Loading, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        if let Loading::Failed(fault @ (Fault::Busy | Fault::Full)) = loaded {
            return self.offline(format!("cannot read {PROMISE_FILE}: {fault}"), out);
        }
        if self.raft.settings.controller {
            self.promise.load(loaded, self.identity.directory_id);
        }
        self.read_state(fx);
    }

    fn read_state(&mut self, fx: &mut impl Emit) {
        let load = self.load(self.dir, STATE, limits::STATE_BYTES, fx);
        self.stage = QuorumStage::ReadingState(load);
    }

    fn on_state(&mut self, loaded: Loading, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let unreadable = format!(
            "cannot read {DIR}/{STATE}: {}",
            disk_error::of_load(&loaded)
        );
        let parsed = match &loaded {
            Loading::Done(bytes) => QuorumState::parse(bytes),
            _ => Err(unreadable),
        };
        if let (Loading::Done(bytes), Ok(state)) = (&loaded, &parsed)
            && !QuorumState::has_checksum(bytes)
        {
            self.promise.discard_if_outdated(state);
        }
        self.repair.has_peers = self.had_peers(parsed.as_ref().ok());
        match (loaded, parsed) {
            (Loading::Done(bytes), Ok(_)) => {
                let configured: Vec<_> = self.raft.configured.iter().map(|it| it.id).collect();
                let configured = self.raft.multi_node.then_some(&configured[..]);
                match QuorumState::parse_for(&bytes, self.identity.node, configured) {
                    Ok(state) => self.state = state,
                    Err(why) => return self.offline(why, out),
                }
                self.raft.persisted = self.state;
            }
            (Loading::Failed(Fault::Gone), _) => {
                if self.repair.has_peers && self.promise.stored.is_some() {
                    self.restore_state(&format!("{DIR}/{STATE} is missing"), fx);
                } else {
                    self.raft.preformatted = true;
                }
            }
            (Loading::Failed(Fault::Busy | Fault::Full), Err(why)) => {
                return self.offline(why, out);
            }
            (_, Err(why)) if !self.repair.has_peers => {
                return self.offline(format!("{why}: {REPAIR}"), out);
            }
            _ => return self.replace_corrupt_state(fx),
        }
        self.restore_epoch();
        self.list(None, fx);
    }

    fn replace_corrupt_state(&mut self, fx: &mut impl Emit) {
        self.restore_state(&format!("{DIR}/{STATE} is corrupt or unreadable"), fx);
        self.restore_epoch();
        let rename = DiskOp::Rename {
            from: (self.dir, name(STATE)),
            to: (self.dir, name(&format!("{STATE}.corrupt"))),
        };
        self.disk(fx, rename);
        self.stage = QuorumStage::MovingState;
    }

    /// Opens the log. `torn_at` is the end of its intact batches, if others are known to follow.
    pub(crate) fn open_log(&mut self, now: Now, torn_at: Option<Offset>, fx: &mut impl Emit) {
        let (place, config) = self.log_parts();
        // Every start verifies the checksum of every batch. Records that a snapshot covers were
        // durable, and need no new sync. In a multi-node quorum, uncommitted records may be
        // truncated, so they do not count as durable.
        let durable = match self.is_sole_voter() && !self.repair.has_peers {
            true => self.high_watermark.max(self.known_durable().0),
            false => self.high_watermark,
        };
        let start = Start::Recover {
            from: durable,
            log_start: Offset(0),
            show: true,
        };
        self.recovered_to = None;
        self.log = Some(match torn_at {
            Some(end) => Log::open_truncated(place, config, start, end, now, fx),
            None => Log::open(place, config, start, now, fx),
        });
    }

    /// Reopens the closed log, truncated to `end`.
    pub(crate) fn open_log_truncated(&mut self, now: Now, end: Offset, fx: &mut impl Emit) {
        let known = self.log.as_ref().map_or(Offset(0), Log::start_offset);
        let is_empty = self.log().assigned() == Offset(0);
        let (place, config) = self.log_parts();
        let start = Start::Recover {
            from: self.high_watermark,
            log_start: if is_empty { end } else { known },
            show: false,
        };
        self.log = Some(Log::open_truncated(place, config, start, end, now, fx));
    }

    fn log_parts(&mut self) -> (ottla_log::Place, Arc<LogConfig>) {
        let place = ottla_log::Place {
            owner: Owner {
                part: self.place.log_part,
                slot: 0,
                generation: self.raft.generation,
            },
            names: self.names.range(),
            parent: self.place.root,
            dir_name: name(DIR),
            topic_id: Uuid::ONE.0,
        };
        let config = LogConfig {
            segment_bytes: self.settings.segment_bytes,
            segment_ms: self.settings.segment_ms,
            retention_ms: -1,
            retention_bytes: -1,
            delete: false,
            one_epoch_per_run: !self.raft.multi_node,
            owner_checks_end: true,
            saves_every_epoch: true,
            writes_without_preallocation: true,
            was_durable: self.settings.was_durable && self.raft.generation == 0,
            max_message_bytes: limits::BATCH_BYTES + (1 << 20),
            ..LogConfig::default()
        };
        self.stage = QuorumStage::OpeningLog;
        (place, Arc::new(config))
    }

    /// Handles an intact batch that log recovery has found.
    pub(crate) fn on_recovered(&mut self, bytes: Bytes, out: &mut Vec<QuorumEvent>) {
        let below = self.high_watermark;
        let read = CommittedBatch::new(bytes)
            .map_err(|why| why.to_string())
            .and_then(|batch| {
                self.check_for_gap(&batch)?;
                if batch.next_offset > below {
                    self.note_voters(&batch)?;
                }
                Ok(batch)
            });
        match read {
            Ok(batch) if batch.next_offset < below => {} // the snapshot covers it
            Ok(batch) if batch.next_offset == below => self.raft.anchor = Anchor::of(&batch),
            Ok(batch) => self.pending.push_back(batch),
            Err(why) => self.offline(
                format!("{DIR} contains a corrupt batch ({why}): {REPAIR}"),
                out,
            ),
        }
    }

    /// Recovery accepts a gap in the durable part of a log, because compaction leaves such gaps.
    fn check_for_gap(&mut self, batch: &CommittedBatch) -> Result<(), String> {
        let previous = self.recovered_to.replace(batch.next_offset);
        match previous.map(|end| end.max(self.high_watermark)) {
            Some(end) if end < batch.base_offset => Err(format!(
                "it has offset {}, but the records from offset {end} on are missing",
                batch.base_offset
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn read_control(&mut self, bytes: &[u8]) -> Result<(), String> {
        let text = |why: &dyn std::fmt::Display| why.to_string();
        let records = Batch::parse(bytes)
            .and_then(|batch| batch.records(limits::BATCH_DECOMPRESSED_BYTES))
            .map_err(|e| text(&e))?;
        for record in records.iter() {
            let record = record.map_err(|e| text(&e))?;
            let kind = control_kind(record.key).map_err(|e| text(&e))?;
            self.voters
                .read(kind, record.value.unwrap_or_default())
                .map_err(|e| text(&e))?;
        }
        Ok(())
    }

    /// Handles the opened log. A partition's directory is created only after its topic is durable
    /// in this log, so an empty log next to a partition has lost records.
    pub(crate) fn on_log_opened(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        self.scrub.schedule(now, fx);
        if !self.raft.has_joined {
            self.detect_loss(fx);
        }
        if !self.is_sole_voter() {
            return self.on_log_opened_multi_node(now, fx, out);
        }
        let end = self
            .log
            .as_ref()
            .map_or(Offset(0), |log| log.assigned())
            .max(self.high_watermark);
        let (durable, file) = self.known_durable();
        if end < durable {
            let why = format!(
                "{DIR} ends at offset {end}, but its recovery point in {file} is {durable}, so \
                 segments are missing or truncated: {REPAIR}"
            );
            return self.offline(why, out);
        }
        match end {
            Offset(0) => self.check_for_partitions(None, fx),
            _ => self.on_log_complete(now, fx, out),
        }
    }

    /// Whether this node is the only known voter, so that no other node can restore lost records.
    fn is_sole_voter(&self) -> bool {
        !self.raft.multi_node || self.votes_alone()
    }

    /// Continues startup once the only voter's log is known to be complete.
    fn on_log_complete(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        if self.raft.multi_node {
            self.on_log_opened_multi_node(now, fx, out);
        } else {
            self.elect(fx, out);
        }
    }

    fn check_for_partitions(&mut self, after: Option<Name>, fx: &mut impl Emit) {
        let most = limits::LIST.of(fx.switch()) as u32;
        let dir = self.place.root;
        self.disk(fx, DiskOp::List { dir, after, most });
        self.stage = QuorumStage::CheckingForPartitions;
    }

    fn on_partitions_listed(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let entries = match result {
            Ok(DiskOutput::Listed(entries)) => entries,
            other => {
                let why = format!(
                    "cannot list the log directory that contains {DIR}: {}",
                    disk_error::of_result(&other)
                );
                return self.offline(why, out);
            }
        };
        let partition = |entry: &&DirEntry| {
            let number = entry
                .name
                .as_str()
                .rsplit_once('-')
                .map(|(_, number)| number);
            let numbered = number.is_some_and(|number| number.parse::<u32>().is_ok());
            entry.kind == Kind::Dir && entry.name.as_str() != DIR && numbered
        };
        if let Some(entry) = entries.iter().find(partition) {
            let why = format!(
                "{DIR} is empty, but the log directory contains partitions such as {}: {REPAIR}",
                entry.name
            );
            return self.offline(why, out);
        }
        match entries.last() {
            Some(last) if entries.len() == limits::LIST.of(fx.switch()) => {
                self.check_for_partitions(Some(last.name.clone()), fx);
            }
            _ => self.on_log_complete(now, fx, out),
        }
    }

    /// Runs the election of a single-node quorum.
    fn elect(&mut self, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let epoch = match self.validate_log().and_then(|last| {
            self.validate_voters()?;
            self.next_epoch(last)
        }) {
            Ok(epoch) => epoch,
            Err(why) => return self.offline(why, out),
        };
        let begun = self.log.as_ref().map(|log| log.latest_epoch());
        let lost = begun.is_some_and(|begun| self.state.epoch > begun);
        sometimes!(fx, "a single voter's previous epoch never started", if lost);
        self.state = QuorumState {
            epoch,
            voted: Some((self.identity.node, self.identity.directory_id)),
            ..QuorumState::default()
        };
        self.stage = QuorumStage::Voting(self.persist(fx));
    }

    /// Checks that the log continues the snapshot without a gap, and returns its last epoch.
    pub(crate) fn validate_log(&self) -> Result<LeaderEpoch, String> {
        let log = self.log.as_ref().expect("the log has just been opened");
        let (start, end) = (log.start_offset(), log.assigned());
        let (known, claimed) = (self.high_watermark, self.snapshots.claimed);
        if start > known {
            return Err(match &self.snapshots.corrupt {
                Some(corrupt) => format!(
                    "{corrupt}, and no older snapshot reaches the start of {DIR} at offset \
                     {start}: {REPAIR}"
                ),
                None => format!(
                    "{DIR} starts at offset {start}, but its newest snapshot ends at {known}, so \
                     the records in between are missing: {REPAIR}"
                ),
            });
        }
        if end < claimed {
            return Err(format!(
                "{DIR} ends at offset {end}, before its newest snapshot at {claimed}, so segments \
                 are missing: {REPAIR}"
            ));
        }
        Ok(log.latest_epoch())
    }

    fn next_epoch(&self, last: LeaderEpoch) -> Result<LeaderEpoch, String> {
        let next = self.state.epoch.max(last).0.checked_add(1);
        next.map(LeaderEpoch).ok_or_else(|| {
            format!(
                "{DIR}/{STATE} or the log has the maximum leader epoch, so no leader can be \
                 elected: restore the directory from a backup"
            )
        })
    }

    pub(crate) fn validate_voters(&self) -> Result<(), String> {
        let me = &self.identity;
        match self.voters.voters.as_slice() {
            [] => match &self.snapshots.corrupt {
                // The corrupt snapshot may have listed the voters.
                Some(corrupt) => Err(format!("{corrupt}: {REPAIR}")),
                None if self.voters.kraft_version == 0 => Ok(()),
                None => Err(format!("{DIR} lists no voters: {REPAIR}")),
            },
            [only] if only.id == me.node && only.directory_id == me.directory_id => Ok(()),
            [only] => Err(format!(
                "the only voter in {DIR} is node {} with directory id {}, but meta.properties has \
                 node {} with directory id {}, so this node can never become leader: run `ottla \
                 log repair` on all of its log directories to restore the file",
                only.id, only.directory_id, me.node, me.directory_id
            )),
            voters => Err(format!(
                "{DIR} lists {} voters, but this node has no controller listener: configure one \
                 with controller.listener.names and listeners",
                voters.len()
            )),
        }
    }

    /// Handles the synced vote, which is a majority for the only voter. The leader is persisted
    /// too, but nothing waits for that: a leader that forgets it votes in the next epoch.
    fn on_voted(
        &mut self,
        now: Now,
        progress: Progress,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Progress::Failed(fault) = progress {
            return self.offline(not_written(fault), out);
        }
        self.state = QuorumState {
            leader: Some(self.identity.node),
            voted: None,
            ..self.state
        };
        self.state_write = Some(self.persist(fx));
        self.open_epoch(now, fx, out);
    }

    fn on_state_write_done(
        &mut self,
        now: Now,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let progress = self
            .state_write
            .as_mut()
            .map(|state_write| state_write.on_done(seq, result, fx));
        match progress {
            Some(Progress::Pending) | None => return,
            Some(Progress::Failed(Fault::Full | Fault::Busy)) if self.raft.multi_node => {
                self.on_state_disk_full(now);
            }
            Some(Progress::Failed(fault)) => self.offline(not_written(fault), out),
            Some(Progress::Done) if self.raft.multi_node => self.on_state_durable(out),
            Some(Progress::Done) => {}
        }
        self.state_write = None;
    }

    pub(crate) fn persist(&mut self, fx: &mut impl Emit) -> Rewrite {
        let bytes = if self.raft.multi_node && self.voters.kraft_version == 0 {
            let voters: Vec<_> = self.current_voters().iter().map(|voter| voter.id).collect();
            self.state.print_configured(&voters)
        } else if self.voters.kraft_version == 0 {
            self.state.print_static(self.identity.node)
        } else {
            self.state.print()
        };
        let seq = self.seqs();
        Rewrite::begin(
            self.owner(),
            seq,
            self.dir,
            name(STATE),
            Bytes::from(bytes),
            &mut self.names,
            fx,
        )
    }

    pub(crate) fn load(&mut self, dir: Dir, file: &str, most: u32, fx: &mut impl Emit) -> Load {
        let seq = self.seqs();
        Load::begin(
            self.owner(),
            seq,
            dir,
            name(file),
            most,
            &mut self.names,
            fx,
        )
    }
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).expect("the quorum's file names are valid")
}

fn not_written(fault: Fault) -> String {
    format!("cannot write {DIR}/{STATE}, which this node needs in order to vote: {fault}")
}
