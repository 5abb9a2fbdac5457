//! Faults of single calls. Whether the `n`th call of an entity fails is independent of all other
//! calls. If the script lists calls, exactly those fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::draw::{Domain, Draw, mix};
use crate::script::{Chance, Chances, Fired};

impl Chance {
    /// Every fault, with its name in scripts and its description.
    pub const ALL: [(Chance, &'static str, &'static str); 14] = [
        (
            Chance::SyncFailsKeeps,
            "sync-fails-keeps",
            "a sync fails; its data stays readable until a power loss",
        ),
        (
            Chance::SyncFailsReverts,
            "sync-fails-reverts",
            "a sync fails; its data is lost immediately",
        ),
        (
            Chance::SyncDirFails,
            "sync-dir-fails",
            "a sync of a directory fails",
        ),
        (
            Chance::WriteFails,
            "write-fails",
            "a write fails and stores any of its sectors",
        ),
        (Chance::ReadFails, "read-fails", "a read fails"),
        (
            Chance::NamesFail,
            "names-fail",
            "an open, rename, removal or listing fails",
        ),
        (Chance::Busy, "busy", "temporarily out of file descriptors"),
        (Chance::Full, "full", "temporarily out of disk space"),
        (
            Chance::ShortWrite,
            "short-write",
            "a system call writes or sends less than it was given",
        ),
        (
            Chance::ShortRead,
            "short-read",
            "a system call reads or receives less than is available",
        ),
        (
            Chance::Interrupted,
            "interrupted",
            "a system call is interrupted",
        ),
        (
            Chance::SegmentBreaks,
            "segment-breaks",
            "a connection breaks in the middle of a segment",
        ),
        (
            Chance::AcceptRefused,
            "accept-refused",
            "a connection is refused",
        ),
        (Chance::Stall, "stall", "a disk operation takes seconds"),
    ];

    /// Its name in scripts.
    pub fn name(self) -> &'static str {
        let found = Chance::ALL.iter().find(|(chance, ..)| *chance == self);
        found.expect("every chance is listed").1
    }
}

/// Decides which calls fail, and records them.
#[derive(Clone, Debug)]
pub struct Dice {
    draw: Draw,
    node: usize,
    chances: Arc<Chances>,
    stopped: bool,
    /// The next sync of a segment fails.
    armed: bool,
    fired: BTreeSet<Fired>,
}

impl Dice {
    /// The dice of the node with this index.
    pub fn new(draw: Draw, node: usize, chances: Chances) -> Dice {
        Dice {
            draw,
            node,
            chances: Arc::new(chances),
            stopped: false,
            armed: false,
            fired: BTreeSet::new(),
        }
    }

    /// Whether this fault hits the `n`th call of `entity`.
    pub fn fires(&mut self, chance: Chance, entity: u64, n: u64) -> bool {
        if self.stopped {
            return false;
        }
        let node = self.node;
        let place = Fired {
            chance,
            node,
            entity,
            n,
        };
        let wrong = match &self.chances.only {
            Some(only) => only.contains(&place),
            None => {
                let many = self.chances.rates.get(&chance).copied().unwrap_or(0);
                let entity = || mix(entity ^ mix(chance as u64));
                many > 0 && self.draw.one_in(Domain::DiskFault, entity(), n, many)
            }
        };
        if wrong {
            self.fired.insert(place);
        }
        wrong
    }

    /// Makes the next sync of a segment fail, unless faults stop first.
    pub fn arm(&mut self) {
        self.armed = true;
    }

    /// Whether this sync of a segment is the one that fails.
    pub fn fails_armed(&mut self) -> bool {
        std::mem::take(&mut self.armed) && !self.stopped
    }

    /// Stops injecting faults.
    pub fn stop(&mut self) {
        self.stopped = true;
    }

    /// The faults injected so far.
    pub fn fired(&self) -> &BTreeSet<Fired> {
        &self.fired
    }
}
