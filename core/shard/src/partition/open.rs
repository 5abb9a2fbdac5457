//! Opens replicas with bounded concurrency: requested ones first, the rest in the background. After
//! a clean shutdown, background opening is delayed. There is nothing to recover, and the first
//! clients would otherwise share the disk with thousands of opening logs.
//!
//! - O1: at most [`limits::OPENING`] replicas are opening.
//! - O2: a log is opened only in its own directory (`look`), or without a directory if no
//!   checkpoint lists a predecessor.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_log::{Log, LogConfig, Place, Start};
use ottla_machine::{Effects, Emit, Fault, Level, Name, Now, Owner, Spend, Time, plant, sometimes};
use ottla_replica::{Promise, Replica};

use crate::checkpoints::Known;
use crate::partition::directory::{Checked, DirectoryCheck};
use crate::partition::{Partition, Stage};
use crate::settings::jitter;
use crate::{LOGS, Shard, Timer, limits};

/// Who is to be opened, and what directories there were.
#[derive(Clone, Debug, Default)]
pub(crate) struct Opener {
    /// Directories found at start whose replica was not opened yet, with their log directory.
    found: BTreeMap<Name, usize>,
    /// Those that were found in more than one log directory: a move was ended by a crash, or an operator has copied one.
    doubles: BTreeMap<Name, Vec<usize>>,
    urgent: VecDeque<u32>,
    queued: VecDeque<u32>,
    /// Replicas that wait for a save of the checkpoints.
    unsaved: BTreeSet<u32>,
    opening: usize,
    /// Nobody has asked for them, and they can rest until then.
    resting: VecDeque<u32>,
    rest: Option<Time>,
    /// The system was short of something: not before then.
    pause: Option<Time>,
    /// Who found no room on its disk: not before then.
    waiting: BTreeMap<u32, Time>,
    /// Whether the operator was told of it.
    told_full: bool,
}

impl Opener {
    /// A partition's directory was found at start.
    pub fn found(&mut self, name: Name, at: usize) {
        if let Some(other) = self.found.insert(name.clone(), at) {
            self.doubles.entry(name).or_default().push(other);
        }
    }

    /// For a partition found in multiple log directories, selects the one in the metadata, or else
    /// the first, so that every startup selects the same. Returns the others.
    pub fn keep_one(&mut self, name: &Name, assigned: Option<usize>) -> Vec<usize> {
        let (Some(mut all), Some(home)) = (self.doubles.remove(name), self.home(name)) else {
            return Vec::new();
        };
        all.push(home);
        let first = all.iter().min().copied();
        let kept = assigned.filter(|at| all.contains(at)).or(first);
        self.found.insert(name.clone(), kept.unwrap_or(home));
        all.retain(|at| Some(*at) != kept);
        all
    }

    /// Until `until`, opens only requested partitions and those with coordinators.
    pub fn rest_until(&mut self, until: Time) {
        self.rest = Some(until);
    }

    /// Queues a log that was closed for truncation, ahead of others.
    pub fn cut(&mut self, name: Name, dir: usize, slot: u32) {
        self.found.insert(name, dir);
        self.urgent.push_back(slot);
    }

    /// In which log directory a partition's directory was found.
    pub fn home(&self, name: &Name) -> Option<usize> {
        self.found.get(name).copied()
    }

    /// The directories that were found and not opened yet, in order.
    pub fn unopened(&self, from: Bound<Name>) -> impl Iterator<Item = &Name> {
        let range = self.found.range((from, Bound::Unbounded));
        range.map(|(name, _)| name)
    }

    /// Whether no replica is opening or waiting to open.
    pub fn is_idle(&self) -> bool {
        self.opening == 0
            && self.urgent.is_empty()
            && self.queued.is_empty()
            && self.resting.is_empty()
            && self.unsaved.is_empty()
            && self.waiting.is_empty()
    }

    /// When opening goes on.
    fn next(&self) -> Option<Time> {
        let waiting = self.waiting.values().copied();
        waiting.chain(self.pause).chain(self.rest).min()
    }

    /// Forgets a slot that is being reused.
    pub fn forget(&mut self, slot: u32) {
        self.waiting.remove(&slot);
    }

    /// How many are being opened.
    pub fn opening(&self) -> usize {
        self.opening
    }
}

impl Shard {
    /// Whether a settle would open more at once.
    pub(crate) fn can_open(&self) -> bool {
        let waits = !self.opener.urgent.is_empty() || !self.opener.queued.is_empty();
        waits
            && self.stage == crate::Stage::Running
            && self.opener.pause.is_none()
            && self.opener.opening < limits::OPENING.of(self.switch)
    }

    /// Somebody asks for this replica: it is opened before others.
    pub(crate) fn open_next(&mut self, slot: u32) {
        if let Some(partition) = self.partitions.get(slot)
            && matches!(partition.stage, Stage::Queued)
            && !self.opener.waiting.contains_key(&slot)
            && self.opener.urgent.back() != Some(&slot)
        {
            self.opener.urgent.push_back(slot);
        }
    }

    /// The replica takes its directory's name and joins the queue, unless the name has to become free first (O2).
    pub(crate) fn try_name(&mut self, slot: u32) {
        let named = |partition: &&Partition| matches!(partition.stage, Stage::Named);
        let Some(partition) = self.partitions.get(slot).filter(named) else {
            return; // it has one, or its topic was deleted
        };
        let (name, dir, key) = (partition.dir_name.clone(), partition.dir, partition.key());
        if self
            .directories
            .owners
            .get(&name)
            .is_some_and(|holder| *holder != slot)
        {
            self.directories.waiting.insert(name, slot);
            return;
        }
        let lost = self.is_lost(partition);
        let checkpoints = &mut self.dirs[dir].checkpoints;
        if self.opener.home(&name).is_none() && !lost {
            checkpoints.forget(&key);
        }
        if checkpoints.is_stale(&key) && !self.dirs[dir].offline {
            self.opener.unsaved.insert(slot);
            self.schedule.checkpointing = true;
            return;
        }
        self.directories.waiting.remove(&name);
        // One that was moved has no leader until it is told where it is.
        let moved = self.was_moved(partition);
        // And one that others keep, too, may lack what they have.
        let may_rest = !moved && !partition.others_keep_it();
        let rests = may_rest && self.opener.rest.is_some() && self.opener.home(&name).is_some();
        self.directories.owners.insert(name, slot);
        if rests && !self.has_coordinator(slot) {
            self.opener.resting.push_back(slot);
        } else {
            self.opener.queued.push_back(slot);
        }
        if let Some(partition) = self.partitions.get_mut(slot) {
            partition.stage = Stage::Queued;
            if !partition.parked.is_empty() || !partition.appends.is_empty() {
                self.open_next(slot);
            }
        }
    }

    /// A save of checkpoints is durable: names may be free now.
    pub(crate) fn retry_names(&mut self) {
        for slot in std::mem::take(&mut self.opener.unsaved) {
            self.try_name(slot);
        }
    }

    /// Opens replicas while there is room (O1).
    pub(crate) fn open_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if !self.can_open() {
            return;
        }
        for _ in 0..limits::SLICE.of(self.switch) {
            if !self.can_open() {
                return;
            }
            let urgent = self.opener.urgent.pop_front();
            let Some(slot) = urgent.or_else(|| self.opener.queued.pop_front()) else {
                return;
            };
            // It may have been opened by the other queue, or be gone.
            let queued = |partition: &&mut Partition| matches!(partition.stage, Stage::Queued);
            let Some(partition) = self.partitions.get_mut(slot).filter(queued) else {
                continue;
            };
            fx.spend(Spend::Partitions, 1);
            sometimes!(fx, "somebody asked for a log while others rested", if !self.opener.resting.is_empty());
            let (at, name) = (partition.dir, partition.dir_name.clone());
            if self.dirs[at].offline {
                self.mark_dirty(slot);
                continue;
            }
            partition.opening = true;
            self.opener.opening += 1;
            let lost = self.partitions.get(slot).is_some_and(|e| self.is_lost(e));
            if self.partitions[slot].anew {
                self.open_log(now, slot, Start::Absent, fx);
            } else if self.opener.found.contains_key(&name) {
                self.look(slot, fx);
            } else if lost {
                let why = format!(
                    "{name} is missing, but {RECOVERY_POINTS} says that there were records; restore \
                     the directory from a backup, or delete the topic"
                );
                self.on_damaged(now, slot, &why, fx);
            } else if self
                .partitions
                .get(slot)
                .is_some_and(|e| self.is_elsewhere(e))
            {
                self.note_elsewhere(slot);
                self.give_up(now, slot, fx);
            } else {
                self.open_log(now, slot, Start::Absent, fx);
            }
        }
    }

    /// Whether a clean stop had left records of this partition, of which nothing was found. (After a crash a checkpoint may still speak of an
    /// earlier topic of this name.)
    fn is_lost(&self, partition: &Partition) -> bool {
        let clean = self.start.as_ref().is_some_and(|start| start.clean);
        let known = self.dirs[partition.dir].checkpoints.known(&partition.key());
        let found = self.opener.home(&partition.dir_name).is_some();
        clean && !found && known.recovery_point > known.log_start
    }

    fn on_damaged(&mut self, now: Now, slot: u32, why: &str, fx: &mut Effects<Shard>) {
        self.tell_refusal(slot, why, fx);
        self.give_up(now, slot, fx);
    }

    /// The partition is not served.
    fn give_up(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        if let Some(partition) = self.partitions.get_mut(slot) {
            partition.stage = Stage::Damaged;
        }
        self.opened(slot);
        self.mark_dirty(slot);
        self.replace_lost(now, slot, fx);
    }

    fn look(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let owner = self.log_owner(slot);
        if let Some(partition) = self.partitions.get_mut(slot) {
            let parent = self.dirs[partition.dir].dir;
            let name = partition.dir_name.clone();
            let id = partition.id.topic_id.0;
            partition.stage = Stage::Looking(DirectoryCheck::begin(
                owner,
                parent,
                name,
                id,
                &mut partition.names,
                fx,
            ));
        }
    }

    pub(crate) fn log_owner(&self, slot: u32) -> Owner {
        Owner {
            part: LOGS,
            slot,
            generation: self.partitions.generation(slot),
        }
    }

    pub(crate) fn on_looked(
        &mut self,
        now: Now,
        slot: u32,
        looked: Checked,
        fx: &mut Effects<Shard>,
    ) {
        let partition = &mut self.partitions[slot];
        let (at, name, key) = (partition.dir, partition.dir_name.clone(), partition.key());
        match looked {
            Checked::Going => {}
            // Its files stay as they are.
            Checked::Ours if self.stage != crate::Stage::Running => {}
            Checked::Ours => {
                self.opener.found.remove(&name);
                let known = self.dirs[at].checkpoints.known(&key);
                let log_start = known.log_start;
                // What was moved here may come from a disk that was not left cleanly.
                let moved = self.was_moved(&self.partitions[slot]);
                let clean = self.start.as_ref().is_some_and(|start| start.clean);
                let reopening = self.partitions[slot].reopening.is_some();
                let relocated = std::mem::take(&mut self.partitions[slot].relocating);
                let start = if relocated || (clean && !moved && !reopening) {
                    let end = known.recovery_point;
                    Start::Clean { log_start, end }
                } else {
                    let from = known.recovery_point;
                    plant!(fx, "durable-corruption-truncated" => let from = log_start);
                    Start::Recover {
                        from,
                        log_start,
                        show: false,
                    }
                };
                self.open_log(now, slot, start, fx);
            }
            Checked::Strayed(away) => {
                partition.stage = Stage::Named;
                let whose = match partition.anew {
                    true => "is what is left of a copy that is fetched anew",
                    false => "belongs to an earlier topic of this name",
                };
                self.opener.found.remove(&name);
                self.opened(slot);
                let text =
                    format!("the directory {name} {whose}: it is {away} now and is not used");
                fx.note(Level::Warn, text);
                self.dirs[at].checkpoints.forget(&key);
                if leaves(self.partitions.get(slot)) {
                    self.free(slot);
                } else {
                    self.try_name(slot);
                }
            }
            Checked::Damaged(why) => {
                let why = format!(
                    "{name}/partition.metadata cannot be used ({why}): put back the file, or move the directory away"
                );
                self.on_damaged(now, slot, &why, fx);
            }
            Checked::Failed(Fault::Broken) => {
                let why = format!("{name} cannot be read");
                self.offline(at, why, fx);
            }
            Checked::Failed(fault) => self.open_later(now, slot, fault, fx),
        }
    }

    /// The system is short of something: this one begins anew later. Where there is no room on its disk, it waits alone; descriptors and
    /// memory are everybody's, and opening pauses.
    pub(crate) fn open_later(
        &mut self,
        now: Now,
        slot: u32,
        fault: Fault,
        fx: &mut Effects<Shard>,
    ) {
        self.opened(slot);
        self.log_lost(slot);
        self.partitions.renew(slot);
        let partition = &mut self.partitions[slot];
        partition.stage = Stage::Queued;
        partition.names = self.log_names.range();
        // It was found, or it would not have been read.
        let name = partition.dir_name.clone();
        self.opener.found.insert(name.clone(), partition.dir);
        if fault == Fault::Full {
            let until = now.mono.after_ms(limits::FULL_PAUSE_MS);
            self.opener.waiting.insert(slot, until);
            self.tell_full(&name, fx);
        } else {
            sometimes!(fx, "a log could not be opened for want of descriptors");
            self.opener.queued.push_back(slot);
            let pause = now.mono.after_ms(limits::BUSY_PAUSE_MS);
            self.opener.pause = Some(pause);
        }
        self.schedule.timers.set(Timer::Opening, self.opener.next());
    }

    fn tell_full(&mut self, name: &Name, fx: &mut Effects<Shard>) {
        sometimes!(fx, "a log could not be opened for want of room");
        if !std::mem::replace(&mut self.opener.told_full, true) {
            let text = format!(
                "{name} cannot be opened, because its disk is full; it is tried again every second, as are others that this happens to"
            );
            fx.note(Level::Warn, text);
        }
    }

    /// Who has waited long enough is opened again.
    pub(crate) fn open_again(&mut self, now: Now) {
        let opener = &mut self.opener;
        opener.pause = opener.pause.filter(|until| *until > now.mono);
        opener.rest = opener.rest.filter(|until| *until > now.mono);
        if opener.rest.is_none() {
            opener.queued.append(&mut opener.resting);
        }
        opener.waiting.retain(|slot, until| {
            let waits = *until > now.mono;
            if !waits {
                opener.queued.push_back(*slot);
            }
            waits
        });
        self.schedule.timers.set(Timer::Opening, self.opener.next());
    }

    fn open_log(&mut self, now: Now, slot: u32, start: Start, fx: &mut Effects<Shard>) {
        let owner = self.log_owner(slot);
        let flushed = self.start.as_ref().is_some_and(|start| start.flush_on_ack);
        let partition = &mut self.partitions[slot];
        let dir = &self.dirs[partition.dir];
        let place = Place {
            owner,
            names: partition.names.clone(),
            parent: dir.dir,
            dir_name: partition.dir_name.clone(),
            topic_id: partition.id.topic_id.0,
        };
        let known = match start {
            Start::Absent => Known::default(),
            _ => dir.checkpoints.known(&partition.key()),
        };
        partition.anew = false;
        let config = log_config(partition);
        let mut log = match &mut partition.reopening {
            Some(reopening) => {
                reopening.begun = true;
                Log::open_truncated(place, config, start, reopening.end, now, fx)
            }
            None => Log::open(place, config, start, now, fx),
        };
        log.set_cleaned(known.cleaned);
        let promise = if flushed {
            Promise::Flushed
        } else {
            Promise::Written
        };
        partition.stage = Stage::Held(Box::new(Replica::new(log, promise, known.high_watermark)));
        self.mark_dirty(slot);
    }

    /// It no longer counts among those being opened.
    pub(crate) fn opened(&mut self, slot: u32) {
        if let Some(partition) = self.partitions.get_mut(slot)
            && std::mem::take(&mut partition.opening)
        {
            self.opener.opening -= 1;
        }
    }
}

/// What a replica's log is told: its topic's settings, and when it rolls.
pub(crate) fn log_config(partition: &Partition) -> std::sync::Arc<LogConfig> {
    let config = &partition.settings.log;
    // More would roll a segment for every batch.
    let most = config.segment_jitter_ms.min(config.segment_ms);
    if most <= 0 {
        return config.clone();
    }
    let drawn = jitter(&partition.id.topic_id.0, partition.id.index, most);
    std::sync::Arc::new(LogConfig {
        segment_jitter_ms: drawn,
        ..LogConfig::clone(config)
    })
}

fn leaves(partition: Option<&Partition>) -> bool {
    partition.is_none_or(|partition| partition.leaving)
}
