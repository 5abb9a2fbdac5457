//! One disk operation of the contract host: its timing, its stage and its result.

use ottla_machine::{DiskOp, DiskOutput, Fault, Op};
use ottla_media::{Covered, CoveredNames, MediaError};

use super::files::DiskResult;
use crate::host::Outside;
use crate::host::place::Place;
use crate::script::Nanos;

/// An operation in flight.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub op: Op,
    pub what: DiskOp,
    /// The slot of its file.
    pub slot: Option<u32>,
    /// Its number among its file's changes.
    pub change: Option<u64>,
    pub place: Place,
    /// The index of its log directory.
    pub dir: usize,
    /// When the second half takes effect, if the operation is split.
    pub half_until: Option<Nanos>,
    pub ends: Nanos,
    pub stage: Stage,
}

/// The next stage of an operation.
#[derive(Clone, Debug)]
pub(super) enum Stage {
    Begins,
    /// The second half.
    Rest,
    Ends(Ending),
}

/// The work that remains at the end.
#[derive(Clone, Debug)]
pub(super) enum Ending {
    Result(DiskResult),
    Sync(Covered),
    SyncDir(CoveredNames),
}

pub(super) fn done() -> Stage {
    Stage::Ends(Ending::Result(Ok(DiskOutput::Done)))
}

pub(super) fn ends_with(result: DiskResult) -> Stage {
    Stage::Ends(Ending::Result(result))
}

pub(super) fn fault(error: MediaError) -> Fault {
    match error {
        MediaError::NotFound => Fault::Gone,
        // Something else has the name.
        MediaError::NoSpace | MediaError::Exists => Fault::Full,
        MediaError::NotEmpty | MediaError::WrongKind => Fault::Broken,
    }
}

impl Task {
    pub(super) fn new(
        op: Op,
        what: DiskOp,
        slot: Option<u32>,
        (place, dir): (Place, usize),
        outside: &mut Outside<'_>,
    ) -> Task {
        let is_sync = matches!(
            what,
            DiskOp::Sync(_) | DiskOp::SyncAside(_) | DiskOp::SyncDir(_)
        );
        let mut lasts = place.latency(is_sync, outside);
        lasts +=
            place.stall(place.bits(48, 16), outside) + outside.disk_delay(dir, place.bits(56, 8));
        if matches!(what, DiskOp::Read { .. } | DiskOp::ReadUncached { .. }) {
            lasts += outside.read_delay(place.bits(48, 6));
        }
        Task {
            op,
            what,
            slot,
            change: None,
            place,
            dir,
            half_until: None,
            ends: outside.now + lasts,
            stage: Stage::Begins,
        }
    }

    /// Its preferred start: now, at its end, or between.
    pub(super) fn begins(&self, now: Nanos) -> Nanos {
        match self.place.bits(3, 3) {
            0..=2 => now,
            3 => self.ends,
            _ => now + (self.ends - now) * self.place.bits(8, 8) / 256,
        }
    }

    /// Splits one write or removal in eight into two halves.
    pub(super) fn halve(&mut self, begins: Nanos) {
        let may = matches!(self.what, DiskOp::Write { .. } | DiskOp::Remove { .. });
        if may && self.place.bits(16, 3) == 0 {
            let lasts = self.ends.saturating_sub(begins);
            self.half_until = Some(begins + 1 + lasts * self.place.bits(24, 8) / 256);
        }
    }
}
