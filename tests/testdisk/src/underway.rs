//! Disk operations in flight. Each one is issued, performed and then reported.
//!
//! With a random number generator, they proceed in any order that the driver contract allows.
//! Operations on one file are performed and reported in the order issued, a sync completes at any
//! time after it started, and everything else is unordered. Syncs of one file are reported in
//! completion order, because a failed sync invalidates the results of those that overlapped it.

use std::collections::{BTreeSet, VecDeque};

use ottla_machine::{DiskOp, DiskOutput, Fault, File, Op, Rng};
use ottla_media::{Covered, Node};

use crate::disk::{Disk, file_of};

enum OpStage {
    Issued(DiskOp),
    Syncing(Node, Covered),
    Ended(Queue, Result<DiskOutput, Fault>),
}

/// The queue that orders an operation's result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    File(File),
    Syncs(Node),
    Unordered,
}

/// The operations that were issued and whose results have not been returned yet.
#[derive(Default)]
pub struct Underway {
    pending: VecDeque<(Op, OpStage)>,
}

impl Underway {
    /// Adds an operation that the machine issued.
    pub fn issue(&mut self, op: Op, what: DiskOp) {
        self.pending.push_back((op, OpStage::Issued(what)));
    }

    /// Whether no operation is in flight.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Advances one operation by one stage: the oldest that can proceed, or a random one if `rng`
    /// is given. Returns the result once the operation is ready to be reported.
    pub fn happen(
        &mut self,
        disk: &mut Disk,
        rng: Option<&mut Rng>,
    ) -> Option<(Op, Result<DiskOutput, Fault>)> {
        let possible = self.possible();
        let chosen = rng.map_or(0, |rng| rng.below(possible.len().max(1) as u64));
        let (op, stage) = self.pending.remove(*possible.get(chosen as usize)?)?;
        let next = match stage {
            OpStage::Issued(DiskOp::Sync(file) | DiskOp::SyncAside(file)) => {
                let (node, covered) = disk.sync_begins(file);
                OpStage::Syncing(node, covered)
            }
            OpStage::Issued(what) => {
                let queue = file_of(&what).map_or(Queue::Unordered, Queue::File);
                OpStage::Ended(queue, disk.perform(what))
            }
            OpStage::Syncing(node, covered) => {
                OpStage::Ended(Queue::Syncs(node), disk.sync_ends(node, covered))
            }
            OpStage::Ended(_, result) => return Some((op, result)),
        };
        self.pending.push_back((op, next));
        None
    }

    /// The indexes of the operations that can proceed.
    fn possible(&self) -> Vec<usize> {
        let (mut issued, mut ended) = (BTreeSet::new(), BTreeSet::new());
        let mut possible = Vec::new();
        for (at, (_, stage)) in self.pending.iter().enumerate() {
            let may = match stage {
                OpStage::Issued(what) => file_of(what).is_none_or(|file| issued.insert(file)),
                OpStage::Ended(queue, _) => *queue == Queue::Unordered || ended.insert(*queue),
                OpStage::Syncing(..) => true,
            };
            if may {
                possible.push(at);
            }
        }
        possible
    }
}
