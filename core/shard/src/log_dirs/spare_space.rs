//! Retention deletes a segment only after a new inventory is stored, and another program may leave
//! no space for that. The empty file `.ottla_spare` therefore holds allocated space, which
//! `checkpoints` releases in that case. Nothing reads the file, so a crash may undo any step.
//!
//! ```text
//! reserve: Opening -> Allocating -> Closing
//! release: Removing -> SyncingRemoval
//! ```

use ottla_machine::{Dir, DiskOp, Fault, File, Mode, Name};

use crate::limits;

pub(super) const FILE: &str = ".ottla_spare";

/// The space to hold for an inventory of this size, which may grow before it needs the space.
pub(super) fn bytes_for(inventory_bytes: usize) -> u64 {
    let doubled = (2 * inventory_bytes as u64).next_power_of_two();
    doubled.max(limits::MIN_SPARE_BYTES)
}

/// A reservation or a release in progress, by its outstanding operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum SpareChange {
    Opening { file: File, bytes: u64 },
    Allocating { file: File, bytes: u64 },
    Closing { allocated: Result<u64, Fault> },
    Removing(Dir),
    SyncingRemoval,
}

/// The state of a change after one of its operations.
pub(super) enum SpareProgress {
    Next(SpareChange, DiskOp),
    /// The bytes that the file now holds.
    Ended(Result<u64, Fault>),
}

impl SpareChange {
    /// Returns a reservation and its first operation.
    pub fn reserve(dir: Dir, file: File, bytes: u64) -> (SpareChange, DiskOp) {
        let open = DiskOp::Open {
            dir,
            name: name(),
            file,
            mode: Mode::Create,
        };
        (SpareChange::Opening { file, bytes }, open)
    }

    /// Returns a release and its first operation.
    pub fn release(dir: Dir) -> (SpareChange, DiskOp) {
        let remove = DiskOp::Remove { dir, name: name() };
        (SpareChange::Removing(dir), remove)
    }

    pub fn on_done(self, result: Result<(), Fault>) -> SpareProgress {
        use SpareProgress::{Ended, Next};
        match (self, result) {
            (Self::Allocating { file, bytes }, result) => {
                let allocated = result.map(|()| bytes);
                Next(Self::Closing { allocated }, DiskOp::Close(file))
            }
            (_, Err(fault)) => Ended(Err(fault)),
            (Self::Opening { file, bytes }, Ok(())) => {
                let allocate = DiskOp::Allocate { file, to: bytes };
                Next(Self::Allocating { file, bytes }, allocate)
            }
            (Self::Closing { allocated }, Ok(())) => Ended(allocated),
            // A file system reuses the blocks only once the removal is durable.
            (Self::Removing(dir), Ok(())) => Next(Self::SyncingRemoval, DiskOp::SyncDir(dir)),
            (Self::SyncingRemoval, Ok(())) => Ended(Ok(0)),
        }
    }
}

fn name() -> Name {
    Name::new(FILE).expect("the constant is a valid file name")
}
