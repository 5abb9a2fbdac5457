//! Reports a full disk to the operator once when it fills and once when it recovers, rather than
//! for each rejected append.
//!
//! | a log directory | event | next |
//! |---|---|---|
//! | (has space) | appends were rolled back for lack of space | full: logged |
//! | full | no recent rejection, and the rejected appends would fit | (has space): logged |

use ottla_machine::{
    Dir, DiskOp, DiskOutput, Effects, Emit, Fault, Level, Now, Ticket, Time, sometimes,
};
use ottla_protocol::ErrorCode;

use crate::operations::OpKind;
use crate::partition::read::refused;
use crate::question::Asker;
use crate::{Answer, Shard, Stage, Timer, limits};

/// What is kept back of a disk for names and checkpoints: so much, or this part of it. Appends get none of it.
const RESERVE: u64 = 4 << 20;
const SHARE: u64 = 64;

/// Appends are refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Full {
    /// Since when none was.
    quiet_since: Time,
    /// The largest batch among them, bytes.
    wanted: u64,
}

impl Shard {
    /// Whether any log directory rejects appends for lack of space.
    pub fn is_full(&self) -> bool {
        self.dirs.iter().any(|dir| dir.full.is_some())
    }

    /// What was appended to a log has found no room.
    pub(crate) fn on_no_room(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get(slot) else {
            return;
        };
        let dir = &mut self.dirs[partition.dir];
        let before = dir.full.replace(Full {
            quiet_since: now.mono,
            wanted: partition
                .traffic
                .last
                .max(dir.full.map_or(0, |full| full.wanted)),
        });
        if before.is_none() {
            let text = "the disk is full: appends are refused until there is room; delete topics or records, or make room otherwise";
            fx.note(Level::Warn, text.to_owned());
            let at = now.mono.after_ms(limits::ROOM_PAUSE_MS);
            self.schedule.timers.set(Timer::Room, Some(at));
        }
    }

    /// Asks the disks that were full.
    pub(crate) fn look_for_room(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if self.stage != Stage::Running || !self.is_full() {
            return;
        }
        for at in 0..self.dirs.len() {
            let dir = &self.dirs[at];
            let quiet = |full: crate::room::Full| {
                full.quiet_since.after_ms(limits::ROOM_PAUSE_MS) <= now.mono
            };
            if dir.full.is_some_and(quiet) && !dir.offline {
                let op = OpKind::Room(at).owner().op(0);
                fx.disk(op, DiskOp::Space(dir.dir));
            }
        }
        let again = now.mono.after_ms(limits::ROOM_PAUSE_MS);
        self.schedule.timers.set(Timer::Room, Some(again));
    }

    /// Somebody wants to know how much room is on the disk of a log directory.
    pub(crate) fn on_room_asked(&mut self, ticket: Ticket, dir: Dir, fx: &mut Effects<Shard>) {
        let at = self.dirs.iter().position(|it| it.dir == dir);
        let Some(at) = at.filter(|at| !self.dirs[*at].offline) else {
            let answer = refused(ErrorCode::KafkaStorageError, None);
            return self.answer(Asker::Now(ticket), answer, fx);
        };
        let number = self.number();
        let claim = self.tickets.park(ticket);
        self.asks_for_room.insert(number, claim);
        self.disk(OpKind::Room(at), number, DiskOp::Space(dir), fx);
    }

    /// A disk has said how much room it has.
    pub(crate) fn on_space(
        &mut self,
        now: Now,
        at: usize,
        seq: u64,
        result: &Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        if let Some(claim) = self.asks_for_room.remove(&seq) {
            let answer = match *result {
                Ok(DiskOutput::Space { free, total }) => Answer::DiskSpace { free, total },
                _ => refused(ErrorCode::KafkaStorageError, None),
            };
            return self.answer(Asker::Waits(claim), answer, fx);
        }
        let Ok(DiskOutput::Space { free, total }) = *result else {
            return; // it is asked again
        };
        let dir = &mut self.dirs[at];
        let Some(full) = dir.full else {
            return;
        };
        let quiet = full.quiet_since.after_ms(limits::ROOM_PAUSE_MS) <= now.mono;
        let needed = full.wanted.saturating_add(RESERVE.min(total / SHARE));
        if quiet && free >= needed {
            sometimes!(fx, "a full disk had room again");
            dir.full = None;
            fx.note(
                Level::Warn,
                "the disk has room again: appends are taken".to_owned(),
            );
        }
    }
}
