//! The steps of one move: copying, closing the log and renaming directories. See the table in
//! [`super`].

use ottla_log::files::aside_name;
use ottla_machine::{DiskOp, DiskOutput, Effects, Emit, Fault, Level, Now, Time};

use ottla_replica::{Leader, Replica};

use super::{Relocation, Stage};
use crate::checkpoints::Known;
use crate::directory_copy::{Copying, DirectoryCopy};
use crate::operations::OpKind;
use crate::{Shard, Timer, limits};

impl Shard {
    pub(super) fn begin_relocation(&mut self, slot: u32, to: usize, fx: &mut Effects<Shard>) {
        let partition = &self.partitions[slot];
        let (id, from, name) = (partition.id, partition.dir, partition.dir_name.clone());
        let future = aside_name(&name, &self.drawn(), "future");
        let text = format!("{name} moves to {}", self.dirs[to].name);
        fx.note(Level::Info, text);
        let (from_dir, to_dir) = (self.dirs[from].dir, self.dirs[to].dir);
        let (copy, op) = DirectoryCopy::begin((from_dir, name), (to_dir, future), &mut self.names);
        self.relocations.current = Some(Relocation {
            id,
            slot,
            generation: self.partitions.generation(slot),
            from,
            to,
            stage: Stage::Copying,
            copy,
            next: None,
            cancelled: false,
            away: None,
        });
        self.move_on(op, fx);
    }

    /// For the name of a directory: what has an earlier one may still be on its way out.
    fn drawn(&mut self) -> [u8; 16] {
        let start = self.start.as_mut();
        start
            .expect("a shard that serves was started")
            .rng
            .next_16()
    }

    pub(super) fn move_on(&mut self, op: DiskOp, fx: &mut Effects<Shard>) {
        let number = self.number();
        self.disk(OpKind::Relocation, number, op, fx);
    }

    /// An operation of a move has ended.
    pub(crate) fn on_relocation_done(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        // The next start removes what was copied.
        let Some(mut it) = self.relocations.current.take() else {
            return;
        };
        if self.stage != crate::Stage::Running {
            return;
        }
        let gone = !self.partitions.lives(it.slot, it.generation);
        let offline = self.dirs[it.from].offline || self.dirs[it.to].offline;
        let cancelled = it.cancelled && it.stage == Stage::Copying;
        if it.stage == Stage::GivingUp {
            return self.end_relocation(now);
        }
        if gone || offline || cancelled {
            if matches!(it.stage, Stage::Copying | Stage::Finishing) {
                let _ = it.copy.on_done(result, &mut self.names); // it knows which files are open
            }
            return self.give_relocation_up(now, it, None, fx);
        }
        match it.stage {
            Stage::Copying | Stage::Finishing => match it.copy.on_done(result, &mut self.names) {
                Copying::Next(op, bytes) => {
                    let until = self.throttle_relocation(now, bytes);
                    it.next = Some(op);
                    self.relocations.current = Some(it);
                    match until {
                        Some(until) => self.rest_relocation(until),
                        None => self.relocate_some(now, fx),
                    }
                }
                Copying::Over(bytes) => self.on_pass(now, it, bytes, fx),
                Copying::Failed(fault) => self.give_relocation_up(now, it, Some(fault), fx),
            },
            _ => match result {
                Ok(_) => self.name_relocated(now, it, fx),
                Err(fault) if matches!(it.stage, Stage::Naming) => {
                    self.give_relocation_up(now, it, Some(fault), fx);
                }
                // Two equal directories: the next start keeps one of them.
                Err(fault) => {
                    let why = format!("a partition's directory cannot be renamed ({fault:?})");
                    self.offline(it.from, why, fx);
                    self.end_relocation(now);
                }
            },
        }
    }

    fn on_pass(&mut self, now: Now, mut it: Relocation, bytes: u64, fx: &mut Effects<Shard>) {
        if it.stage == Stage::Finishing {
            let known = self.known_of(it.slot);
            let key = self.partitions[it.slot].key();
            let checkpoints = &mut self.dirs[it.to].checkpoints;
            checkpoints.put(&key, known);
            it.stage = Stage::Saving(checkpoints.next_save());
            self.schedule.checkpointing = true;
            let (at, saved) = (it.to, it.stage == Stage::Saving(None));
            self.relocations.current = Some(it);
            if saved {
                self.relocation_saved(now, at, fx);
            }
            return;
        }
        if bytes > limits::COPY_REST_BYTES {
            let op = it.copy.again(false);
            self.relocations.current = Some(it);
            return self.move_on(op, fx);
        }
        let until = now.mono.after_ms(limits::DRAINING_MS);
        self.partitions[it.slot].relocating = true;
        it.stage = Stage::Draining(until);
        self.relocations.current = Some(it);
        self.drain(now, until, fx);
    }

    /// Nothing is appended any more. Who waits for other replicas is answered first.
    pub(super) fn drain(&mut self, now: Now, until: Time, fx: &mut Effects<Shard>) {
        let Some(it) = &mut self.relocations.current else {
            return;
        };
        let slot = it.slot;
        if !self.partitions.lives(slot, it.generation) || !self.partitions[slot].is_open() {
            let it = self.relocations.current.take().expect("it was just seen");
            return self.give_relocation_up(now, it, None, fx);
        }
        let partition = &mut self.partitions[slot];
        let known = partition.metadata.partition_epoch;
        let replica = partition.replica_mut().expect("an open one has a log");
        // The leader begins again as the image says: whoever is in sync must be so there.
        let settled = |leader: &Leader| !leader.proposes() && leader.partition_epoch() <= known;
        if Replica::awaited(replica).is_none() && replica.leader().is_none_or(settled) {
            it.stage = Stage::Closing;
            replica.log_mut().stop(now, fx);
            self.follow_nobody(slot);
            return self.mark_dirty(slot);
        }
        if until <= now.mono {
            partition.relocating = false;
            it.stage = Stage::Copying;
            it.next = Some(it.copy.again(false));
            self.rest_relocation(now.mono.after_ms(limits::RELOCATION_PAUSE_MS));
            return self.validate_appends(now, slot, fx);
        }
        self.schedule.timers.set(Timer::Relocation, Some(until));
    }

    /// The log that moves is closed, and everybody who waited for it was answered.
    pub(crate) fn finish_relocation(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let current = self.relocations.current.as_mut();
        let Some(it) = current.filter(|it| it.slot == slot && it.stage == Stage::Closing) else {
            return self.open_in_place(slot);
        };
        it.stage = Stage::Finishing;
        let op = it.copy.again(true);
        self.move_on(op, fx);
    }

    /// Checkpoints of a log directory are durable.
    pub(crate) fn relocation_saved(&mut self, now: Now, at: usize, fx: &mut Effects<Shard>) {
        if !self.relocations.saves(at) {
            return;
        }
        let ended = self.dirs[at].checkpoints.ended();
        let Some(it) = self.relocations.current.take() else {
            return;
        };
        if let Stage::Saving(Some(save)) = it.stage
            && save > ended
        {
            self.relocations.current = Some(it);
            self.schedule.checkpointing = true;
            return;
        }
        self.name_relocated(now, it, fx);
    }

    /// The names of the two directories, each durable before the next step (Z1).
    fn name_relocated(&mut self, now: Now, mut it: Relocation, fx: &mut Effects<Shard>) {
        let name = self.partitions[it.slot].dir_name.clone();
        let (from, to) = (self.dirs[it.from].dir, self.dirs[it.to].dir);
        let (stage, op) = match it.stage {
            Stage::Saving(_) => {
                let from = it.copy.place().clone();
                let to = (to, name);
                (Stage::Naming, DiskOp::Rename { from, to })
            }
            Stage::Naming => (Stage::Named, DiskOp::SyncDir(to)),
            Stage::Named => {
                let away = aside_name(&name, &self.drawn(), "delete");
                it.away = Some(away.clone());
                let rename = DiskOp::Rename {
                    from: (from, name),
                    to: (from, away),
                };
                (Stage::Leaving, rename)
            }
            Stage::Leaving => (Stage::Left, DiskOp::SyncDir(from)),
            _ => {
                it.away
                    .take()
                    .into_iter()
                    .for_each(|away| self.dirs[it.from].remove_later(away));
                self.remove_deleted(it.from, fx);
                return self.relocated(now, &it, fx);
            }
        };
        it.stage = stage;
        self.relocations.current = Some(it);
        self.move_on(op, fx);
    }

    fn relocated(&mut self, now: Now, it: &Relocation, fx: &mut Effects<Shard>) {
        let partition = &mut self.partitions[it.slot];
        partition.dir = it.to;
        let (key, leaving) = (partition.key(), partition.leaving);
        let text = format!(
            "{} lies in {} now",
            partition.dir_name, self.dirs[it.to].name
        );
        fx.note(Level::Info, text);
        self.dirs[it.from].replicas -= 1;
        self.dirs[it.to].replicas += 1;
        self.dirs[it.from].checkpoints.forget(&key);
        if leaving {
            self.dirs[it.to].checkpoints.forget(&key); // its topic was deleted meanwhile
        }
        self.open_in_place(it.slot);
        self.end_relocation(now);
    }

    /// What was copied goes, and the log opens where it was.
    pub(super) fn give_relocation_up(
        &mut self,
        now: Now,
        mut it: Relocation,
        fault: Option<Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let (dir, name) = it.copy.place().clone();
        if let Some(fault) = fault {
            let text = format!(
                "{name} could not be made ({fault:?}): the partition stays where it is; ask for its move again"
            );
            fx.note(Level::Warn, text);
        }
        if self.partitions.lives(it.slot, it.generation) {
            let partition = &mut self.partitions[it.slot];
            let key = partition.key();
            if matches!(
                it.stage,
                Stage::Finishing | Stage::Saving(_) | Stage::Naming
            ) {
                self.dirs[it.to].checkpoints.forget(&key);
                self.open_in_place(it.slot);
            } else {
                partition.relocating = false;
                self.validate_appends(now, it.slot, fx);
            }
        } else if self.by_id.contains_key(&it.id) && !it.cancelled {
            // Its log was cut meanwhile.
            self.relocations.wanted.entry(it.id).or_insert(it.to);
        }
        if self.dirs[it.to].offline {
            return self.end_relocation(now);
        }
        for file in it.copy.open_files() {
            let number = self.number();
            self.disk(OpKind::Close, number, DiskOp::Close(file), fx);
        }
        it.stage = Stage::GivingUp;
        self.relocations.current = Some(it);
        self.move_on(DiskOp::Remove { dir, name }, fx);
    }

    fn end_relocation(&mut self, now: Now) {
        self.rest_relocation(now.mono);
    }

    /// What the checkpoints are to say of a closed log.
    fn known_of(&self, slot: u32) -> Known {
        let replica = self.partitions[slot]
            .replica()
            .expect("a closed log is kept");
        let log = replica.log();
        Known {
            recovery_point: log.recovery_point(),
            high_watermark: replica.high_watermark(),
            log_start: log.start_offset(),
            cleaned: log.cleaned(),
        }
    }
}
