//! The open files, and the order of the operations in flight on each.
//!
//! - The changes (writes and truncations) of a file take effect and complete in the order issued.
//! - A sync starts after every earlier change and allocation has taken effect.
//! - The machine must not overwrite a range that is queued for sending. The disk guards sent ones.
//! - An inode stays open while it has a handle, an operation in flight or a queued range.

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{DiskOutput, Fault, File, Op};
use ottla_media::{Media, Node};

use super::ready::{Coming, Line, Ready};
use super::slots::Slots;
use crate::script::Nanos;

/// The result of an operation.
pub(super) type DiskResult = Result<DiskOutput, Fault>;

/// The state of one file handle.
#[derive(Clone, Debug)]
pub(super) struct OpenFile {
    pub node: Node,
    pub path: Box<str>,
    /// The key of its random choices: the hash of the path that opened it.
    pub entity: u64,
    /// The counter of its random choices.
    n: u64,
    /// Space is allocated up to here.
    pub granted: u64,
    pub writable: bool,
    /// The reference count: operations in flight, queued ranges, and the handle itself.
    uses: u32,
    /// When the last change takes effect, and how many are pending.
    changes: (Nanos, u32),
    /// The same, including allocations.
    covered: (Nanos, u32),
    /// The number of outstanding syncs, and how many of them overlap a failed one.
    syncs: u32,
    failing_syncs: u32,
    /// The changes that are not reported yet, oldest first, with their results.
    unreported: VecDeque<Option<(Op, u64, DiskResult)>>,
    /// The number of the first of them.
    first: u64,
    line: Line,
    /// Queued ranges: end, start, and how often.
    queued: BTreeMap<(u64, u64), u32>,
}

impl OpenFile {
    pub(super) fn new(node: Node, path: String, entity: u64, n: u64, writable: bool) -> OpenFile {
        OpenFile {
            node,
            path: path.into(),
            entity,
            n,
            granted: 0,
            writable,
            uses: 1,
            changes: (0, 0),
            covered: (0, 0),
            syncs: 0,
            failing_syncs: 0,
            unreported: VecDeque::new(),
            first: 0,
            line: Line::default(),
            queued: BTreeMap::new(),
        }
    }

    /// Advances the counter of random choices.
    pub(super) fn count(&mut self) -> u64 {
        self.n += 1;
        self.n
    }

    /// Registers a change. Returns its start time, `requested` or later, and its number.
    pub(super) fn change_begins(&mut self, requested: Nanos) -> (Nanos, u64) {
        self.unreported.push_back(None);
        let number = self.first + self.unreported.len() as u64 - 1;
        (after(self.changes, requested), number)
    }

    /// Records when a change will take effect.
    pub(super) fn change_at(&mut self, at: Nanos) {
        self.changes = (at, self.changes.1 + 1);
        self.allocation_at(at);
    }

    /// Records when an allocation will take effect.
    pub(super) fn allocation_at(&mut self, at: Nanos) {
        self.covered = (self.covered.0.max(at), self.covered.1 + 1);
    }

    /// The start time of a sync, `requested` or later.
    pub(super) fn sync_begins(&mut self, requested: Nanos) -> Nanos {
        self.syncs += 1;
        after(self.covered, requested)
    }

    /// Ends a sync, and returns whether it shares the failure of another one.
    pub(super) fn sync_ends(&mut self) -> bool {
        self.syncs -= 1;
        let fails = 0 < self.failing_syncs;
        self.failing_syncs -= u32::from(fails);
        fails
    }

    pub(super) fn fail_outstanding_syncs(&mut self) {
        self.failing_syncs = self.syncs;
    }

    pub(super) fn change_took_effect(&mut self) {
        self.changes.1 -= 1;
        self.allocation_took_effect();
    }

    pub(super) fn allocation_took_effect(&mut self) {
        self.covered.1 -= 1;
    }

    /// Completes a change, and reports the completed ones in order.
    pub(super) fn change_ended(
        &mut self,
        number: u64,
        completion: (Op, u64, DiskResult),
        ready: &mut Ready,
    ) {
        self.unreported[(number - self.first) as usize] = Some(completion);
        while let Some(Some(_)) = self.unreported.front() {
            let front = self.unreported.pop_front().flatten();
            let (op, drawn, result) = front.expect("the first change has completed");
            self.first += 1;
            ready.push_in(&mut self.line, drawn, Coming::Done(op, result));
        }
    }

    /// Panics if these bytes are queued for sending.
    pub(super) fn may_change(&self, from: u64, to: u64) {
        let beyond = self.queued.range((from + 1, 0)..);
        let touched = beyond.map(|((_, start), _)| *start).any(|start| start < to);
        assert!(
            !touched,
            "bytes {from} to {to} of {} are queued for sending",
            self.path
        );
    }
}

/// `requested`, or a time after the pending operations if that is later.
fn after((last, pending): (Nanos, u32), requested: Nanos) -> Nanos {
    if pending > 0 {
        requested.max(last + 1)
    } else {
        requested
    }
}

/// All open files.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    slots: Slots<OpenFile>,
    by_identity: BTreeMap<File, u32>,
}

impl Files {
    /// Binds a handle to an open file.
    pub(super) fn open(&mut self, file: File, open: OpenFile) {
        let slot = self.slots.insert(open);
        let before = self.by_identity.insert(file, slot);
        assert!(before.is_none(), "handle {file:?} is already in use");
    }

    /// The slot of an open file.
    pub(super) fn find(&self, file: File) -> Option<u32> {
        self.by_identity.get(&file).copied()
    }

    /// The file in a slot.
    pub(super) fn at(&mut self, slot: u32) -> &mut OpenFile {
        self.slots.at(slot)
    }

    /// Drops a handle.
    pub(super) fn forget(&mut self, file: File, media: &mut Media) {
        let slot = self.by_identity.remove(&file);
        self.release(slot.expect("the handle is open"), media);
    }

    /// Adds a reference.
    pub(super) fn keep(&mut self, slot: u32) {
        self.at(slot).uses += 1;
    }

    /// Drops a reference, and closes the inode with the last one.
    pub(super) fn release(&mut self, slot: u32, media: &mut Media) {
        let open = self.at(slot);
        open.uses -= 1;
        if open.uses == 0 {
            media.close(open.node);
            self.slots.remove(slot);
        }
    }

    /// Pins a range that is queued for sending.
    pub(super) fn queue(&mut self, slot: u32, from: u64, to: u64) {
        self.keep(slot);
        *self.at(slot).queued.entry((to, from)).or_default() += 1;
    }

    /// Unpins a range that was sent, except for its last `unsent` bytes.
    pub(super) fn unqueue(
        &mut self,
        slot: u32,
        (from, to): (u64, u64),
        unsent: u64,
        media: &mut Media,
    ) {
        let marked = media.mark_sent(self.at(slot).node, from, to.saturating_sub(unsent));
        marked.expect("the file is open");
        let queued = &mut self.at(slot).queued;
        let times = queued.get_mut(&(to, from)).expect("the range is queued");
        *times -= 1;
        if *times == 0 {
            queued.remove(&(to, from));
        }
        self.release(slot, media);
    }
}
