//! Finds lost or corrupt metadata at the start of a node that has peers, and fetches it again.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Verifying | the log is intact, or only its unpromised tail is torn | OpeningLog |
//! | Verifying | durable data is corrupt, unreadable or has a gap | Corrupt (the log stays closed) |
//! | Corrupt | a leader responds | SettingAside (the log's files move to `corrupt-<time>`) |
//! | SettingAside | moved and synced | OpeningLog (an empty log after the newest intact snapshot) |
//!
//! A node that is Corrupt, or whose log ends before its promise, has a [`Loss`] until it has fetched
//! as much as it had, or everything that the leader has committed.
//!
//! - Votes as promised: with a loss, a node does not run for election, and votes as if it still had
//!   the records. Every leader therefore has all committed records, however many voters are corrupt.
//! - No change without a leader: corrupt files stay in place until a leader can replace them. If
//!   no voter can be elected, the operator finds them as they were.

use std::collections::VecDeque;

use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, LeaderEpoch, Level, Name, Now, Offset, plant, sometimes,
};
use ottla_protocol::ErrorCode;

use crate::promise::{OtherVoters, Tail};
use crate::raft::role::RaftRole;
use crate::startup::{DIR, QuorumStage, name};
use crate::verifier::{EpochOrder, Report, Scope, is_log_file};
use crate::{
    PROMISE_FILE, PeerResponse, Quorum, QuorumEvent, QuorumState, ResponseBody, SnapshotId, limits,
};

/// The records that this node had before it lost some.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    /// An upper bound of what it has acknowledged.
    pub(crate) tail: Tail,
    /// The other voters at that time. The remaining log may list earlier ones.
    pub(crate) other_voters: OtherVoters,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SetAsideStep {
    /// Creating the target directory, listing the files or moving one.
    Moving,
    SyncingTarget,
    SyncingSource,
}

/// The move of corrupt files into a subdirectory.
#[derive(Clone, Debug)]
struct SetAside {
    target: Dir,
    step: SetAsideStep,
    files: VecDeque<Name>,
    /// The last name that was listed.
    after: Option<Name>,
    is_listed: bool,
}

/// The state of the repair.
#[derive(Clone, Debug, Default)]
pub(crate) struct Repair {
    /// Whether other nodes have the metadata too. Otherwise corruption fails the start.
    pub(crate) has_peers: bool,
    pub(crate) loss: Option<Loss>,
    set_aside: Option<SetAside>,
    /// The number of repairs that this run has completed.
    pub(crate) completed: u64,
}

impl Quorum {
    /// Whether this node has lost metadata, and has not fetched it again yet.
    pub fn has_lost_metadata(&self) -> bool {
        self.repair.loss.is_some()
    }

    /// The number of repairs of corrupt or missing metadata files since the start.
    pub fn repairs(&self) -> u64 {
        self.repair.completed
    }

    /// Whether this node had peers, judging by its promise or else by `state`, if that is intact.
    pub(crate) fn had_peers(&self, state: Option<&QuorumState>) -> bool {
        let settings = &self.raft.settings;
        let had_peers = match (self.promise.stored, state) {
            _ if !settings.controller => true,
            (Some(promise), _) => promise.other_voters != OtherVoters::None,
            // The only voter stores no committed offset.
            (None, Some(state)) => state.committed > Offset(0) || settings.voters.len() > 1,
            (None, None) => settings.voters.len() > 1 || !settings.bootstrap_servers.is_empty(),
        };
        self.raft.multi_node && had_peers
    }

    /// Replaces a missing or corrupt `quorum-state`.
    pub(crate) fn restore_state(&mut self, why: &str, fx: &mut impl Emit) {
        sometimes!(fx, "a lost quorum-state was restored");
        let outcome = match self.promise.stored {
            _ if !self.raft.settings.controller => "a broker does not need it",
            Some(_) => "this controller does not vote again in its last epoch",
            None => "this controller does not vote until it has caught up",
        };
        fx.note(Level::Warn, format!("{why}; replacing it: {outcome}"));
        let is_unknown = self.promise.stored.is_none_or(|it| it.catching_up);
        self.state.committed = self.promise.stored.map_or(Offset(0), |it| it.committed);
        self.state.catching_up = is_unknown && self.raft.settings.controller;
        self.repair.completed += 1;
    }

    /// Adopts the promised epoch if `quorum-state` lacks it. The vote in that epoch is unknown, so
    /// it counts as cast.
    pub(crate) fn restore_epoch(&mut self) {
        let promised = self.promise.stored.map_or(LeaderEpoch(0), |it| it.epoch);
        if self.repair.has_peers && promised > self.state.epoch {
            self.raise_epoch(promised);
            self.state.voted = Some((self.identity.node, self.identity.directory_id));
        }
    }

    /// The offset up to which the only voter's log was durable, and the file that records it.
    pub(crate) fn known_durable(&self) -> (Offset, &'static str) {
        let promised = self.promise.stored.map_or(Offset(0), |it| it.tail.1);
        if promised > self.settings.durable && !self.repair.has_peers && !self.raft.has_joined {
            return (promised, PROMISE_FILE);
        }
        (self.settings.durable, RECOVERY_POINTS)
    }

    /// Opens the log. At the start of a node with peers, it is verified first.
    pub(crate) fn verify_and_open_log(&mut self, now: Now, fx: &mut impl Emit) {
        if !self.repair.has_peers || self.raft.has_joined {
            return self.open_log(now, None, fx);
        }
        // Without a promise, `quorum-state` may be outdated or new.
        let promise = self.promise.stored;
        let latest_epoch = promise.map_or(LeaderEpoch(i32::MAX), |_| self.state.epoch);
        let scope = Scope {
            snapshot: None,
            from: Offset(0),
            until: Offset(i64::MAX),
            epochs: EpochOrder::new(latest_epoch, promise.map(|it| it.tail)),
            reads_indexes: true,
        };
        self.stage = QuorumStage::Verifying;
        self.verify(scope, fx);
    }

    /// Handles the verification at startup.
    pub(crate) fn on_log_verified(
        &mut self,
        now: Now,
        report: &Report,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Some(fault) = report.interrupted {
            return self.offline(format!("cannot read {DIR}: {fault}"), out);
        }
        let Some(corruption) = self.corruption_in(report) else {
            let torn_at = report.flaw.as_ref().map(|_| report.end);
            return self.open_log(now, torn_at, fx);
        };
        sometimes!(fx, "a node with peers found its metadata log corrupt");
        let text = format!(
            "{DIR} is corrupt: {corruption}. It is intact up to offset {}, and was committed up \
             to at least {}. This node fetches the metadata again as soon as the other voters \
             have a leader, and leaves the files unchanged until then",
            self.intact_end(report),
            self.state.committed
        );
        fx.note(Level::Error, text);
        self.repair.loss = Some(self.promised_loss());
        self.state.catching_up |= self.raft.preformatted && self.raft.settings.controller;
        self.await_leader(now, fx, out);
    }

    /// The offset up to which the newest intact snapshot and the log have every record.
    fn intact_end(&self, report: &Report) -> Offset {
        match report.start {
            Some(start) if start <= self.high_watermark => report.end.max(self.high_watermark),
            _ => self.high_watermark,
        }
    }

    /// Describes a state of the files that no crash explains, and that the log cannot open.
    fn corruption_in(&self, report: &Report) -> Option<String> {
        let claimed = self.snapshots.claimed;
        let promised = self.promise.stored.map_or(Offset(0), |it| it.tail.1);
        let durable = promised.max(self.state.committed).max(claimed);
        let is_durable = self.settings.was_durable || report.end < durable;
        if report.flaw.is_some() && (is_durable || report.is_unreadable) {
            return report.flaw.clone();
        }
        let start = report.start.unwrap_or(self.high_watermark);
        let end = report.start.map_or(start, |_| report.end);
        if start <= self.high_watermark && claimed <= end {
            return None;
        }
        let mut text = format!(
            "the log has offsets {start} to {end}, which do not continue the newest intact \
             snapshot at {}",
            self.high_watermark
        );
        if let Some(snapshot) = &self.snapshots.corrupt {
            text = format!("{snapshot}, and {text}");
        }
        Some(text)
    }

    /// What this node may have acknowledged. A promise below the committed offset is outdated,
    /// as when its newer slot is corrupt.
    fn promised_loss(&self) -> Loss {
        let promise = self.promise.stored;
        if let Some(promise) = promise.filter(|it| it.tail.1 >= self.state.committed) {
            return Loss {
                tail: promise.tail,
                other_voters: promise.other_voters,
            };
        }
        let is_pair = self.voters.voters.is_empty() && self.raft.settings.voters.len() == 2;
        Loss {
            tail: (self.state.epoch, Offset(i64::MAX)),
            other_voters: match is_pair {
                true => OtherVoters::One,
                false => OtherVoters::Several,
            },
        }
    }

    /// Checks whether the log that was just opened ends earlier than it once did.
    pub(crate) fn detect_loss(&mut self, fx: &mut impl Emit) {
        let (epoch, end) = self.tail();
        let tail = (epoch, end.max(self.high_watermark));
        // A snapshot from the leader may have replaced a longer log of another epoch.
        let promised = self.promise.stored.map(|it| it.tail);
        let is_short = promised.is_some_and(|it| it > tail && it.1 > self.high_watermark);
        plant!(fx, "shortened-metadata-log-is-trusted" => let is_short = false);
        let has_lost = is_short || tail.1 < self.state.committed;
        if !self.repair.has_peers || self.repair.loss.is_some() || !has_lost {
            return;
        }
        sometimes!(fx, "a node with peers had lost the end of its metadata log");
        let text = format!(
            "{DIR} has lost durable records: it ends at offset {}, and was committed up to at \
             least {}. This node fetches them again as soon as the other voters have a leader",
            tail.1, self.state.committed
        );
        fx.note(Level::Error, text);
        self.repair.loss = Some(self.promised_loss());
    }

    /// Whether a candidate's log has every record that this node has lost and may have committed.
    pub(crate) fn covers_loss(&self, candidate: Tail) -> bool {
        self.repair.loss.is_none_or(|loss| {
            let has_all = candidate >= loss.tail || loss.other_voters == OtherVoters::One;
            has_all && candidate.1 >= self.state.committed
        })
    }

    /// Ends the repair once the log is complete again.
    pub(crate) fn poll_repair(&mut self, fx: &mut impl Emit) {
        let (Some(loss), Some(log)) = (self.repair.loss, &self.log) else {
            return;
        };
        let tail = self.tail();
        let has_all = tail >= loss.tail && log.flushed() == tail.1;
        if tail.1 >= self.state.committed && (has_all || self.has_leaders_high_watermark()) {
            self.repair.loss = None;
            self.repair.completed += 1;
            let text = format!("repaired {DIR}: it is complete up to offset {}", tail.1);
            fx.note(Level::Warn, text);
        }
    }

    /// Goes offline, and returns `true`, if the leader lacks committed records that this node has
    /// lost. Their batches can no longer be compared, so this offset is the only evidence.
    pub(crate) fn rejects_leader(&mut self, leaders: Offset, out: &mut Vec<QuorumEvent>) -> bool {
        let is_behind = Offset(0) <= leaders && leaders < self.state.committed;
        if self.repair.loss.is_none() || !is_behind {
            return false;
        }
        self.reject_history(&format!("its high watermark is {leaders}"), out);
        true
    }

    fn await_leader(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        self.stage = QuorumStage::Corrupt;
        self.become_unattached(now, out);
        if std::mem::take(&mut self.raft.stopping) {
            self.stop(now, fx, out);
        }
    }

    /// Queries the leader that another node has named, until it responds or times out.
    pub(crate) fn query_leader(&mut self, now: Now, out: &mut Vec<QuorumEvent>) {
        let RaftRole::Follower(follower) = &self.raft.role else {
            return;
        };
        if follower.until <= now.mono {
            self.become_unattached(now, out);
        } else if follower.retry_at.is_none_or(|at| at <= now.mono) {
            let leader = follower.leader.clone();
            self.pause_fetching(now, 0);
            if !self.expects_fetch_from(&leader) {
                self.send_discovery_fetch(leader, out);
            }
        }
    }

    /// Sets the corrupt files aside if this response to a discovery fetch is the leader's.
    pub(crate) fn repair_from(
        &mut self,
        now: Now,
        response: &PeerResponse,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let ResponseBody::Fetch { high_watermark, .. } = response.body else {
            return;
        };
        let is_leaders = response.error == ErrorCode::None && response.epoch == self.state.epoch;
        let is_ready = matches!(self.stage, QuorumStage::Corrupt) && self.is_promise_durable();
        if !is_leaders || !is_ready || self.rejects_leader(high_watermark, out) {
            return;
        }
        let target = self.names.dir();
        let subdirectory = format!("corrupt-{}", now.wall.0);
        let text = format!(
            "moving the corrupt metadata log to {DIR}/{subdirectory}, and fetching it from the \
             leader. Check the disk"
        );
        fx.note(Level::Warn, text);
        let create = DiskOp::MakeDir {
            dir: self.dir,
            name: name(&subdirectory),
            made: target,
        };
        self.disk(fx, create);
        self.stage = QuorumStage::SettingAside;
        self.repair.set_aside = Some(SetAside {
            target,
            step: SetAsideStep::Moving,
            files: VecDeque::new(),
            after: None,
            is_listed: false,
        });
    }

    /// Handles a step of the move. After a crash in between, the next start finds a gap or a short
    /// log, and repairs that.
    pub(crate) fn on_set_aside_step(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let mut aside = self.repair.set_aside.take().expect("files are being moved");
        let most = limits::LIST.of(fx.switch());
        match result {
            Err(Fault::Full | Fault::Busy) if aside.step == SetAsideStep::Moving => {
                self.await_leader(now, fx, out);
                let until = now.mono.after_ms(limits::ERROR_BACKOFF_MS);
                self.raft.role = RaftRole::Unattached { until };
                return;
            }
            Err(fault) => {
                let why = format!("cannot set the corrupt files of {DIR} aside: {fault}");
                return self.offline(why, out);
            }
            Ok(DiskOutput::Listed(entries)) => {
                aside.is_listed = entries.len() < most;
                aside.after = entries.last().map(|entry| entry.name.clone());
                let names = entries.into_iter().map(|entry| entry.name);
                aside.files = names.filter(|it| self.is_replaced(it.as_str())).collect();
            }
            Ok(_) => {}
        }
        let op = match (aside.step, aside.files.pop_front()) {
            (_, Some(file)) => DiskOp::Rename {
                from: (self.dir, file.clone()),
                to: (aside.target, file),
            },
            (SetAsideStep::Moving, None) if !aside.is_listed => DiskOp::List {
                dir: self.dir,
                after: aside.after.clone(),
                most: most as u32,
            },
            (SetAsideStep::Moving, None) => {
                aside.step = SetAsideStep::SyncingTarget;
                DiskOp::SyncDir(aside.target)
            }
            (SetAsideStep::SyncingTarget, None) => {
                aside.step = SetAsideStep::SyncingSource;
                DiskOp::SyncDir(self.dir)
            }
            (SetAsideStep::SyncingSource, None) => return self.on_set_aside(now, fx),
        };
        self.disk(fx, op);
        self.stage = QuorumStage::SettingAside;
        self.repair.set_aside = Some(aside);
    }

    /// Whether the repair replaces this file: the whole log, and the snapshots that were skipped.
    fn is_replaced(&self, file: &str) -> bool {
        is_log_file(file) || SnapshotId::parse(file) > self.snapshots.newest
    }

    fn on_set_aside(&mut self, now: Now, fx: &mut impl Emit) {
        let newest = self.snapshots.newest;
        self.snapshots.older.retain(|id| Some(*id) < newest);
        self.snapshots.claimed = self.high_watermark;
        self.snapshots.corrupt = None;
        self.open_log(now, None, fx);
    }
}
