//! The shard's own in-flight operations, with the purpose and partition of each. Log operations
//! carry their slot and generation themselves ([`crate::LOGS`]).
//!
//! - X1: every operation completes exactly once.

use std::collections::BTreeMap;

use ottla_machine::Owner;

use crate::{OWN, Shard};

/// What an operation is for. A log directory is given by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpKind {
    /// Reading a log directory at the start.
    DirectoryRead(usize),
    /// Making a partition's records durable.
    Sync,
    /// A block of old data.
    BlockRead,
    /// Saving the checkpoints of a log directory.
    Checkpoint(usize),
    /// A job that validates a batch.
    Validation,
    /// Removing what a deleted topic left in an earlier life.
    Removal(usize),
    /// Closing a file that its log does not read any more.
    Close,
    /// A job of a compaction.
    Compaction,
    /// A coordinator reads its log.
    GroupRead,
    /// Asking a log directory that was full for its room.
    Room(usize),
    /// Moving a partition to another log directory.
    Relocation,
    /// Giving a directory another name that nobody waits for.
    Aside,
}

impl OpKind {
    /// The owner that an operation of this kind has in effects and events.
    pub(crate) fn owner(self) -> Owner {
        let (slot, dir) = match self {
            OpKind::DirectoryRead(dir) => (0, dir),
            OpKind::Sync => (1, 0),
            OpKind::BlockRead => (2, 0),
            OpKind::Checkpoint(dir) => (3, dir),
            OpKind::Validation => (4, 0),
            OpKind::Removal(dir) => (5, dir),
            OpKind::Close => (6, 0),
            OpKind::Compaction => (7, 0),
            OpKind::GroupRead => (8, 0),
            OpKind::Room(dir) => (9, dir),
            OpKind::Relocation => (10, 0),
            OpKind::Aside => (11, 0),
        };
        Owner {
            part: OWN,
            slot,
            generation: dir as u32,
        }
    }

    /// What an operation of this owner was for.
    pub(crate) fn of(owner: Owner) -> OpKind {
        let dir = owner.generation as usize;
        match owner.slot {
            0 => OpKind::DirectoryRead(dir),
            1 => OpKind::Sync,
            2 => OpKind::BlockRead,
            3 => OpKind::Checkpoint(dir),
            4 => OpKind::Validation,
            5 => OpKind::Removal(dir),
            6 => OpKind::Close,
            7 => OpKind::Compaction,
            8 => OpKind::GroupRead,
            9 => OpKind::Room(dir),
            10 => OpKind::Relocation,
            11 => OpKind::Aside,
            other => panic!("X1: no operation of the shard has the owner {other}"),
        }
    }
}

/// For which partition an operation was begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BegunFor {
    kind: OpKind,
    /// The partition's slot.
    pub slot: u32,
    pub generation: u32,
    /// The log directory, which a failure is attributed to even if the partition is gone.
    pub dir: usize,
}

/// Operations in flight that were begun for partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct InFlight(BTreeMap<u64, BegunFor>);

impl InFlight {
    /// How many there are of a kind.
    pub(crate) fn count(&self, kind: OpKind) -> usize {
        self.0.values().filter(|begun| begun.kind == kind).count()
    }
}

impl Shard {
    /// The number of an operation that begins now for the partition in this slot.
    pub(crate) fn begin_for(&mut self, slot: u32, kind: OpKind) -> u64 {
        let number = self.number();
        let begun = BegunFor {
            kind,
            slot,
            generation: self.partitions.generation(slot),
            dir: self.partitions[slot].dir,
        };
        self.in_flight.0.insert(number, begun);
        number
    }

    /// An operation has ended that was begun for a partition.
    pub(crate) fn ended(&mut self, number: u64) -> BegunFor {
        let begun = self.in_flight.0.remove(&number);
        begun.expect("X1: an operation ends once")
    }

    /// Whether the partition is still there.
    pub(crate) fn lives(&self, begun: BegunFor) -> bool {
        self.partitions.lives(begun.slot, begun.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::OpKind;

    #[test]
    fn every_kind_is_found_by_its_owner() {
        for kind in [
            OpKind::DirectoryRead(3),
            OpKind::Sync,
            OpKind::BlockRead,
            OpKind::Checkpoint(1),
            OpKind::Validation,
            OpKind::Removal(2),
            OpKind::Close,
            OpKind::Compaction,
            OpKind::GroupRead,
            OpKind::Room(4),
            OpKind::Relocation,
            OpKind::Aside,
        ] {
            assert_eq!(OpKind::of(kind.owner()), kind);
        }
    }
}
