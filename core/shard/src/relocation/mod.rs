//! Moves replicas between local log directories while they are written to (AlterReplicaLogDirs),
//! one at a time. As in Kafka, the new directory's name ends in `-future`. If startup finds such a
//! directory, the move restarts.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Copying | a pass that copied much | Copying, the new data |
//! | Copying | a pass that copied little | Draining: appends wait in their queue |
//! | Draining | no producer waits for other replicas | Closing; Copying again after a pause, if that takes long |
//! | Closing | the log is closed | Finishing: what is missing is copied |
//! | Finishing | done | Saving: the checkpoints of the new log directory list the partition |
//! | Saving | durable | Naming: the new directory has the partition's name |
//! | Naming | durable | Leaving: the old one has a name that ends in `-delete` |
//! | Leaving | durable | (done: the log opens in its new place) |
//! | any but the last two | a fault | GivingUp: the copy is removed, the log opens where it was |
//!
//! - Z1: there is always one complete directory with the partition's name, or two identical ones.

mod stages;

use std::collections::BTreeMap;

use ottla_log::files::aside_name;
use ottla_machine::{Dir, DiskOp, Effects, Emit, Level, Name, Now, Time};
use ottla_protocol::ErrorCode;

use crate::directory_copy::DirectoryCopy;
use crate::operations::OpKind;
use crate::{PartitionId, Shard, Timer, limits};

/// What moves, and what is to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relocations {
    /// Where to, by index of the log directory.
    wanted: BTreeMap<PartitionId, usize>,
    /// Where partitions begin that are not here yet.
    preferred: BTreeMap<PartitionId, usize>,
    /// Directories of moves that an earlier life had begun, by the partition's directory: in which log directory, and its name.
    found: BTreeMap<Name, (usize, Name)>,
    current: Option<Relocation>,
    /// Not before this.
    rests_until: Option<Time>,
}

#[derive(Clone, Debug)]
struct Relocation {
    id: PartitionId,
    slot: u32,
    generation: u32,
    from: usize,
    to: usize,
    stage: Stage,
    copy: DirectoryCopy,
    /// The next operation, which waits for its turn.
    next: Option<DiskOp>,
    /// Somebody wants it to stay, or to go elsewhere.
    cancelled: bool,
    /// What the old directory is called when it has made way.
    away: Option<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Copying,
    Draining(Time),
    Closing,
    Finishing,
    Saving(Option<u64>),
    Naming,
    Named,
    Leaving,
    Left,
    GivingUp,
}

impl Relocations {
    /// Registers the directory of a move from an earlier run.
    pub fn found(&mut self, at: usize, name: Name) {
        let partition = name
            .as_str()
            .rsplit_once('.')
            .map(|(partition, _)| partition);
        if let Some(Ok(partition)) = partition.map(Name::new) {
            self.found.insert(partition, (at, name));
        }
    }

    /// Where a partition is to begin.
    pub fn preferred(&self, id: &PartitionId) -> Option<usize> {
        self.preferred.get(id).copied()
    }

    /// It has begun somewhere.
    pub fn forget_preferred(&mut self, id: &PartitionId) {
        self.preferred.remove(id);
    }

    /// Whether the files of this partition are being copied: nothing but its end may change.
    pub fn takes(&self, slot: u32) -> bool {
        self.current.as_ref().is_some_and(|it| it.slot == slot)
    }

    /// Whether a move waits for these checkpoints.
    pub fn saves(&self, at: usize) -> bool {
        let saves = |it: &Relocation| matches!(it.stage, Stage::Saving(_)) && it.to == at;
        self.current.as_ref().is_some_and(saves)
    }

    /// Handles the rollback of a log's latest writes.
    pub fn on_undone(&mut self, slot: u32) {
        if let Some(current) = self.current.as_mut().filter(|it| it.slot == slot) {
            current.copy.forget_end();
        }
    }

    /// The target log directory of a move, and the bytes copied.
    pub fn future(&self, id: &PartitionId) -> Option<(Dir, u64)> {
        let current = self.current.as_ref().filter(|it| it.id == *id)?;
        Some((current.copy.place().0, current.copy.size()))
    }
}

impl Shard {
    /// Somebody wants a partition in this log directory. One that is not here yet will begin there.
    pub(crate) fn relocate(&mut self, id: PartitionId, to: Dir) -> Result<(), ErrorCode> {
        let at = self.dirs.iter().position(|dir| dir.dir == to);
        let at = at.ok_or(ErrorCode::LogDirNotFound)?;
        if self.dirs[at].offline {
            return Err(ErrorCode::KafkaStorageError);
        }
        let Some(slot) = self.by_id.get(&id) else {
            self.relocations.preferred.insert(id, at);
            return Err(ErrorCode::ReplicaNotAvailable);
        };
        let current = self.relocations.current.as_mut();
        if let Some(current) = current.filter(|it| it.id == id) {
            current.cancelled = current.to != at;
            if !current.cancelled {
                return Ok(());
            }
            self.relocations.rests_until = None;
        }
        match self.partitions[*slot].dir == at {
            // It stays, or does not go where it was to.
            true => self.relocations.wanted.remove(&id),
            false => self.relocations.wanted.insert(id, at),
        };
        Ok(())
    }

    /// A log is open: a move that an earlier life had begun goes on.
    pub(crate) fn relocate_again(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let partition = &self.partitions[slot];
        let (id, dir) = (partition.id, partition.dir);
        let Some((at, name)) = self.relocations.found.remove(&partition.dir_name) else {
            return;
        };
        self.dirs[at].remove_later(name);
        self.remove_deleted(at, fx);
        if at != dir {
            self.relocations.wanted.insert(id, at);
        }
    }

    /// A partition has several directories: one is served, the others get other names.
    pub(crate) fn put_doubles_aside(
        &mut self,
        id: &PartitionId,
        name: &Name,
        metadata: &ottla_metadata::Partition,
        fx: &mut Effects<Shard>,
    ) {
        let assigned = self.assigned(metadata);
        let assigned = self.dirs.iter().position(|dir| Some(dir.id) == assigned);
        for at in self.opener.keep_one(name, assigned) {
            let away = aside_name(name, &id.topic_id.0, "stray");
            let text = format!(
                "{name} lies in another log directory, too: the one in {} is {away} now and is not used",
                self.dirs[at].name
            );
            fx.note(Level::Warn, text);
            let dir = self.dirs[at].dir;
            let rename = DiskOp::Rename {
                from: (dir, name.clone()),
                to: (dir, away),
            };
            let number = self.number();
            self.disk(OpKind::Aside, number, rename, fx);
        }
    }

    /// Whether a move can begin or go on at once.
    pub(crate) fn relocation_goes_on(&self) -> bool {
        let rests = self.relocations.rests_until.is_some();
        let waits = self.relocations.current.is_none() && !self.relocations.wanted.is_empty();
        self.stage == crate::Stage::Running && waits && !rests
    }

    /// The time has come.
    pub(crate) fn wake_relocation(&mut self) {
        self.relocations.rests_until = None;
    }

    fn rest_relocation(&mut self, until: Time) {
        self.relocations.rests_until = Some(until);
        self.schedule.timers.set(Timer::Relocation, Some(until));
    }

    /// What a move waits for may never come: its log is gone, or a log directory has failed.
    fn leave_lost(&mut self, now: Now, fx: &mut Effects<Shard>) {
        let lost = |it: &mut Relocation| {
            let [from, to] = [it.from, it.to].map(|at| self.dirs[at].offline);
            let gone = from || !self.partitions.lives(it.slot, it.generation);
            match it.stage {
                Stage::Closing => gone,
                Stage::Saving(_) => gone || to,
                _ => false,
            }
        };
        if let Some(it) = self.relocations.current.take_if(lost) {
            self.give_relocation_up(now, it, None, fx);
        }
    }

    /// Begins a move, or looks whether one can go on.
    pub(crate) fn relocate_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if self.stage != crate::Stage::Running || self.relocations.rests_until.is_some() {
            return;
        }
        self.leave_lost(now, fx);
        if let Some(current) = &mut self.relocations.current {
            if current.cancelled && matches!(current.stage, Stage::Draining(_)) {
                let it = self.relocations.current.take().expect("it was just seen");
                return self.give_relocation_up(now, it, None, fx);
            }
            if let Some(op) = current.next.take() {
                return self.move_on(op, fx);
            }
            if let Stage::Draining(until) = current.stage {
                self.drain(now, until, fx);
            }
            return;
        }
        let Some((id, to)) = self.relocations.wanted.pop_first() else {
            return;
        };
        let slot = self.by_id.get(&id).copied();
        let Some(slot) = slot.filter(|slot| self.partitions[*slot].dir != to) else {
            return;
        };
        let ready = self.partitions[slot].is_open() && !self.is_compacting(slot);
        if !ready {
            self.relocations.wanted.insert(id, to);
            return self.rest_relocation(now.mono.after_ms(limits::RELOCATION_PAUSE_MS));
        }
        self.begin_relocation(slot, to, fx);
    }
}
