//! Opens replicas with bounded concurrency: requested ones first, the rest in the background. After
//! a clean shutdown, background opening is delayed. There is nothing to recover, and the first
//! clients would otherwise share the disk with thousands of opening logs.
//!
//! `names` assigns directory names, `open` opens a log, and `lost` replaces an unusable replica.
//!
//! Invariants
//! - At most [`limits::OPENING`] replicas are opening in each log directory, or
//!   [`limits::TRUNCATING_FACTOR`] times as many while logs are truncated.
//! - A log opens only a directory that belongs to its partition (`partition::directory`).
//! - An eligible replica does not start empty beside records that were set aside as unassigned.
//! - A log without a directory opens only if no checkpoint lists an earlier topic of that name.

mod lost;
mod names;
mod open;
mod spellings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_machine::{Emit, Fault, Level, Name, Names, Now, Switch, Time, sometimes};

use crate::partition::stray::StrayName;
use crate::partition::{Partition, PartitionStage, Partitions};
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{LOGS, ShardEffects, Start, limits};
use spellings::Spellings;

/// The partition directories and their owners, and the replicas that wait to be opened.
#[derive(Clone, Debug)]
pub(crate) struct Opener {
    switch: Switch,
    /// Allocates the file handles of logs.
    file_names: Names,
    /// Existing directories whose replica is not open, with their log directory.
    found: BTreeMap<Name, usize>,
    /// The other log directories that contain the same name, after a crash during a move or after
    /// an operator's copy.
    duplicates: BTreeMap<Name, Vec<usize>>,
    spellings: Spellings,
    /// The slot that owns each directory name, by [`Spellings::key`], as are the successors.
    owners: BTreeMap<Name, u32>,
    /// The slots that wait for the owner of each name. Some may have been freed since.
    successors: BTreeMap<Name, Vec<u32>>,
    /// The key of a name that is taken while its directory is checked (`unassigned`).
    reserved: Option<Name>,
    /// Slots whose directory belongs to an earlier assignment.
    reassigned: BTreeSet<u32>,
    /// The directories that earlier runs have set aside for lack of an assignment.
    unassigned: Vec<StrayName>,
    /// Slots that wait for a save of the checkpoints to free their name.
    unsaved: BTreeSet<u32>,
    urgent: VecDeque<u32>,
    queued: VecDeque<u32>,
    /// Slots that no client has requested, which wait until `deferred_until`.
    deferred: VecDeque<u32>,
    deferred_until: Option<Time>,
    /// The end of the backoff after the process ran out of file descriptors or memory.
    paused_until: Option<Time>,
    /// Slots whose disk was full, each with the end of its backoff.
    disk_full: BTreeMap<u32, Time>,
    reported_disk_full: bool,
    by_dir: Vec<DirOpenings>,
}

/// The replicas that are being opened in one log directory.
#[derive(Clone, Debug, Default)]
struct DirOpenings {
    count: usize,
    /// Slots whose turn came while the directory was at its limit.
    waiting: VecDeque<u32>,
    /// Slots that are closed for truncation. They precede all others.
    truncated: VecDeque<u32>,
}

impl DirOpenings {
    fn has_capacity(&self, switch: Switch) -> bool {
        self.count < limits::OPENING.of(switch)
    }

    fn can_truncate(&self, switch: Switch) -> bool {
        let limit = limits::TRUNCATING_FACTOR * limits::OPENING.of(switch);
        !self.truncated.is_empty() && self.count < limit
    }
}

/// The reason why a replica's log is not being opened.
pub(crate) enum OpenFailure {
    /// Its directory is missing, and may be on a disk that is absent.
    Unusable(String),
    /// It is in a log directory that this node does not have now.
    Elsewhere,
    /// Its topic was deleted, and it has no directory.
    Deleted,
    /// This log directory has failed.
    DiskFailed(usize, String),
    /// A resource is short, or a read has failed: see [`Opener::retry_later`].
    Transient(Fault),
}

impl Default for Opener {
    fn default() -> Opener {
        Opener {
            switch: Switch::default(),
            file_names: Names::new(LOGS),
            found: BTreeMap::new(),
            duplicates: BTreeMap::new(),
            spellings: Spellings::default(),
            owners: BTreeMap::new(),
            successors: BTreeMap::new(),
            reserved: None,
            reassigned: BTreeSet::new(),
            unassigned: Vec::new(),
            unsaved: BTreeSet::new(),
            urgent: VecDeque::new(),
            queued: VecDeque::new(),
            deferred: VecDeque::new(),
            deferred_until: None,
            paused_until: None,
            disk_full: BTreeMap::new(),
            reported_disk_full: false,
            by_dir: Vec::new(),
        }
    }
}

impl Opener {
    pub fn start(&mut self, now: Now, start: &Start, timers: &mut ShardTimers, switch: Switch) {
        self.switch = switch;
        self.by_dir = vec![DirOpenings::default(); start.dirs.len()];
        if start.ignores_case {
            self.spellings = Spellings::Equal(BTreeMap::new());
        }
        if start.clean {
            self.deferred_until = Some(now.mono.after_ms(limits::BACKGROUND_OPEN_DELAY_MS));
            self.schedule(timers);
        }
    }

    /// Allocates a range of file handles for one log.
    pub fn file_names(&mut self) -> Names {
        self.file_names.range()
    }

    /// The number of replicas that are being opened.
    pub fn opening(&self) -> usize {
        self.by_dir.iter().map(|dir| dir.count).sum()
    }

    /// Whether no replica is opening or waiting to open.
    pub fn is_idle(&self) -> bool {
        self.by_dir
            .iter()
            .all(|dir| dir.count == 0 && dir.waiting.is_empty() && dir.truncated.is_empty())
            && self.urgent.is_empty()
            && self.queued.is_empty()
            && self.deferred.is_empty()
            && self.unsaved.is_empty()
            && self.disk_full.is_empty()
    }

    /// Whether another replica can be opened immediately.
    pub fn has_work(&self) -> bool {
        let has_queued = !self.urgent.is_empty() || !self.queued.is_empty();
        let has_work = |dir: &DirOpenings| {
            dir.can_truncate(self.switch)
                || dir.has_capacity(self.switch) && (has_queued || !dir.waiting.is_empty())
        };
        self.paused_until.is_none() && self.by_dir.iter().any(has_work)
    }

    /// Takes the next slot that can be reopened for its truncation.
    fn next_truncated(&mut self) -> Option<u32> {
        let mut dirs = self.by_dir.iter_mut();
        dirs.find(|dir| dir.can_truncate(self.switch))?
            .truncated
            .pop_front()
    }

    /// Takes the next slot that no request waits for.
    fn next_in_background(&mut self) -> Option<u32> {
        let mut free = self
            .by_dir
            .iter_mut()
            .filter(|dir| dir.has_capacity(self.switch));
        free.find_map(|dir| dir.waiting.pop_front())
            .or_else(|| self.queued.pop_front())
    }

    /// Moves a replica that a request waits for ahead of the others.
    pub fn prioritize(&mut self, slot: u32, partition: &Partition) {
        if matches!(partition.stage, PartitionStage::Queued)
            && !self.disk_full.contains_key(&slot)
            && self.urgent.back() != Some(&slot)
        {
            self.urgent.push_back(slot);
        }
    }

    /// Stops counting a replica as opening, whether or not its log has opened.
    pub fn finish_opening(&mut self, partition: &mut Partition) {
        if partition.opening.finish() {
            self.by_dir[partition.dir].count -= 1;
        }
    }

    /// Queues a log that was closed for truncation or relocation, ahead of the others.
    pub fn reopen(&mut self, slot: u32, partitions: &mut Partitions) {
        let partition = &mut partitions[slot];
        partition.prepare_reopening();
        match partition.reopening.is_truncating() {
            true => self.by_dir[partition.dir].truncated.push_back(slot),
            false => self.urgent.push_back(slot),
        }
        self.reset(slot, partitions);
    }

    /// Opens a replica again after a backoff. A full disk delays only this replica. File
    /// descriptors and memory are shared, so a lack of them pauses all opening. A failed read is
    /// tried again without a backoff.
    pub fn retry_later(
        &mut self,
        now: Now,
        slot: u32,
        fault: Fault,
        partitions: &mut Partitions,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        self.finish_opening(&mut partitions[slot]);
        self.reset(slot, partitions);
        if fault == Fault::Full {
            sometimes!(fx, "a log could not be opened on a full disk");
            self.disk_full
                .insert(slot, now.mono.after_ms(limits::DISK_FULL_BACKOFF_MS));
            if !std::mem::replace(&mut self.reported_disk_full, true) {
                let text = format!(
                    "{}: cannot open the log because its disk is full. This and other affected \
                     logs are retried every second; free some disk space",
                    partitions[slot].dir_name
                );
                fx.note(Level::Warn, text);
            }
        } else if fault == Fault::Broken {
            self.queued.push_back(slot);
        } else {
            self.wait_for_descriptors(now, slot, fx);
        }
        self.schedule(timers);
    }

    fn wait_for_descriptors(&mut self, now: Now, slot: u32, fx: &mut ShardEffects) {
        sometimes!(fx, "a log could not be opened for lack of file descriptors");
        self.queued.push_back(slot);
        self.paused_until = Some(now.mono.after_ms(limits::BUSY_BACKOFF_MS));
    }

    /// Drops a replica's log and its operations in flight. Its directory still exists.
    fn reset(&mut self, slot: u32, partitions: &mut Partitions) {
        partitions.renew(slot);
        let partition = &mut partitions[slot];
        partition.stage = PartitionStage::Queued;
        partition.opening.names = self.file_names();
        self.found.insert(partition.dir_name.clone(), partition.dir);
    }

    /// Queues the replicas whose delay or backoff has ended.
    pub fn on_timer(&mut self, now: Now, timers: &mut ShardTimers) {
        self.paused_until = self.paused_until.filter(|until| *until > now.mono);
        self.deferred_until = self.deferred_until.filter(|until| *until > now.mono);
        if self.deferred_until.is_none() {
            self.queued.append(&mut self.deferred);
        }
        let expired = self.disk_full.extract_if(.., |_, until| *until <= now.mono);
        self.queued.extend(expired.map(|(slot, _)| slot));
        self.schedule(timers);
    }

    fn schedule(&self, timers: &mut ShardTimers) {
        let ends = self.disk_full.values().copied();
        timers.set(
            ShardTimer::Opening,
            ends.chain(self.paused_until)
                .chain(self.deferred_until)
                .min(),
        );
    }

    /// Panics if a replica waits for its turn to open, but is in no queue.
    pub fn check_replica(&self, slot: u32, partition: &Partition) {
        if matches!(partition.stage, PartitionStage::Queued) {
            let dir = &self.by_dir[partition.dir];
            let queues = [
                &self.urgent,
                &self.queued,
                &self.deferred,
                &dir.waiting,
                &dir.truncated,
            ];
            assert!(
                queues.iter().any(|it| it.contains(&slot)) || self.disk_full.contains_key(&slot),
                "{}: nothing will open it",
                partition.dir_name
            );
        }
    }
}
