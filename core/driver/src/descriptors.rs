//! The file descriptor cache. A machine may have more open files than the process has descriptors,
//! so the least recently used files release theirs and are reopened on demand.
//!
//! - Sync before release: a file releases its descriptor only if it has no outstanding calls or
//!   queued ranges and all of its writes are synced. Otherwise, a later writeback error would go
//!   unreported.
//! - Reopen by name: a file without a descriptor can be reopened by name. Before that name is
//!   renamed, replaced or removed, the file gets a descriptor and keeps it.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | held | too many descriptors are held, and the file is idle and synced | closing |
//! | held | too many are held, and the file only needs a sync | held, with a sync issued |
//! | closing | `CloseFile` completes | released |
//! | released | a call, rename or removal needs the descriptor | opening; calls are queued |
//! | opening | `Openat` completes | held; queued calls are issued in order |

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{Dir, Name, Switch};

use crate::call::{CallDone, Errno, FileCall, Lane};
use crate::dirs::NoPath;
use crate::limits::HELD_FILES;
use crate::{Disk, Outcome, Waiting};

/// A file call that is ready to be issued.
pub(crate) type Outgoing = (Waiting, Lane, Dir, FileCall);

/// The state of a file's descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Descriptor {
    Held,
    Closing,
    Released,
    Opening,
}

/// Tracks the files that hold descriptors and the calls that wait for one.
#[derive(Clone, Debug)]
pub(crate) struct Descriptors {
    /// The number of descriptors to cache, whether or not they are in use.
    most: usize,
    held: usize,
    /// The number of files that release their descriptors once they are synced.
    leaving: usize,
    pub(crate) eviction_syncs: u64,
    /// The slot key and last known use of each file that holds a descriptor. May include files that
    /// have since been closed.
    queue: VecDeque<(u64, u64)>,
    time: u64,
    /// Queued calls of files that have no descriptor.
    waiting: BTreeMap<u32, Vec<Outgoing>>,
    /// Files to reopen once the rename of a directory in their path has finished.
    late: Vec<u32>,
    /// Calls that complete without a system call because they need no descriptor or cannot get one,
    /// and their results.
    completed: VecDeque<(Waiting, CallDone)>,
}

impl Descriptors {
    pub(crate) fn new(switch: Switch) -> Descriptors {
        Descriptors {
            most: HELD_FILES.of(switch),
            held: 0,
            leaving: 0,
            eviction_syncs: 0,
            queue: VecDeque::new(),
            time: 0,
            waiting: BTreeMap::new(),
            late: Vec::new(),
            completed: VecDeque::new(),
        }
    }

    /// Lowers the number of cached descriptors to at most `most`.
    pub(crate) fn hold(&mut self, most: usize) {
        self.most = self.most.min(most.max(1));
    }

    /// Records that a file was closed permanently.
    pub(crate) fn closed(&mut self) {
        self.held -= 1;
    }

    fn surplus(&self) -> usize {
        self.held.saturating_sub(self.most + self.leaving)
    }
}

impl Disk {
    /// Takes the next result that was produced without a system call.
    pub(crate) fn completed(&mut self) -> Option<(Waiting, CallDone)> {
        self.descriptors.completed.pop_front()
    }

    /// Records that a file acquired a descriptor, and evicts others if there are too many.
    pub(crate) fn got_descriptor(&mut self, slot: u32) {
        let descriptors = &mut self.descriptors;
        descriptors.held += 1;
        descriptors.time += 1;
        let (key, time) = (self.table.slots.key(slot), descriptors.time);
        self.table.open(slot).used = time;
        descriptors.queue.push_back((key, time));
        if descriptors.queue.len() > 2 * descriptors.held + 64 {
            let slots = &self.table.slots;
            descriptors.queue.retain(|(key, _)| slots.has(*key));
        }
        self.evict(self.descriptors.surplus());
    }

    /// Releases an eighth of the held descriptors, because the process is running out.
    pub(crate) fn spare_descriptors(&mut self) {
        self.evict(self.descriptors.held.div_ceil(8));
    }

    /// Releases up to `count` descriptors, least recently used first.
    fn evict(&mut self, mut count: usize) {
        // The first pass refreshes the entries' last-use times, and the second can rely on them.
        for _ in 0..2 * self.descriptors.queue.len() {
            if count == 0 {
                return;
            }
            let Some((key, used)) = self.descriptors.queue.pop_front() else {
                return;
            };
            if !self.table.slots.has(key) {
                continue;
            }
            let slot = key as u32;
            let file = self.table.open(slot);
            if file.used != used || !file.is_idle() {
                self.descriptors.queue.push_back((key, file.used));
                continue;
            }
            count -= 1;
            if file.is_synced() {
                self.close_for_now(slot);
            } else {
                file.sync_to_close();
                self.descriptors.leaving += 1;
                self.descriptors.eviction_syncs += 1;
                self.runnable.push_back(slot);
            }
        }
    }

    fn close_for_now(&mut self, slot: u32) {
        self.descriptors.held -= 1;
        let file = self.table.open(slot);
        file.descriptor = Descriptor::Closing;
        let call = FileCall::CloseFile { file: file.fd() };
        let waiting = Waiting::Release { slot };
        let root = file.root();
        self.ready.push_back((waiting, Lane::Inline, root, call));
    }

    /// Called after every sync. Continues the eviction if the sync was issued for one.
    pub(crate) fn synced_to_close(&mut self, slot: u32) {
        let file = self.table.open(slot);
        if !std::mem::take(&mut file.leaving) {
            return;
        }
        self.descriptors.leaving -= 1;
        let idle = file.is_idle() && file.is_synced();
        if idle && self.descriptors.surplus() > 0 {
            self.close_for_now(slot);
        } else {
            let key = self.table.slots.key(slot);
            let used = self.table.open(slot).used;
            self.descriptors.queue.push_back((key, used));
        }
    }

    /// Returns the call if its file has a descriptor, and otherwise queues it until it has one.
    pub(crate) fn with_descriptor(&mut self, outgoing: Outgoing) -> Option<Outgoing> {
        let (waiting, .., call) = &outgoing;
        let Some(file) = call.file() else {
            return Some(outgoing);
        };
        let slot = file.0;
        let file = self.table.open(slot);
        if file.descriptor == Descriptor::Held {
            self.descriptors.time += 1;
            file.used = self.descriptors.time;
            return Some(outgoing);
        }
        if matches!(waiting, Waiting::Release { .. }) {
            return Some(outgoing);
        }
        let released = file.descriptor == Descriptor::Released;
        let is_done = match call {
            // A file releases its descriptor only after all of its writes are synced.
            FileCall::Fdatasync { .. } => true,
            FileCall::CloseFile { .. } => released,
            _ => false,
        };
        if is_done {
            let done = CallDone::Plain(Ok(()));
            self.descriptors.completed.push_back((outgoing.0, done));
            return None;
        }
        let waiting = self.descriptors.waiting.entry(slot).or_default();
        waiting.push(outgoing);
        if released {
            self.reopen(slot);
        }
        None
    }

    /// Handles the completion of the `CloseFile` that released a descriptor.
    pub(crate) fn on_released(&mut self, slot: u32) {
        let file = self.table.open(slot);
        file.descriptor = Descriptor::Released;
        if file.keeps {
            self.reopen(slot);
        }
        self.requeue_waiting(slot);
    }

    /// Moves the calls that waited for a descriptor to the front of the ready queue.
    fn requeue_waiting(&mut self, slot: u32) {
        let waiting = self.descriptors.waiting.remove(&slot);
        for outgoing in waiting.into_iter().flatten().rev() {
            self.ready.push_front(outgoing);
        }
    }

    fn reopen(&mut self, slot: u32) {
        let file = self.table.open(slot);
        file.descriptor = Descriptor::Opening;
        let Some((dir, name)) = file.name.clone() else {
            return self.cannot_open(slot, Errno::NotFound);
        };
        let (file, mode) = (file.fd(), file.mode());
        match self.dirs.path(dir) {
            Ok(path) => {
                let (root, path) = (path.root, path.join(name.as_str()));
                self.dirs.pass(dir, true);
                let call = FileCall::Openat {
                    file,
                    path,
                    mode,
                    again: true,
                };
                let waiting = Waiting::Reopen { slot, dir };
                self.ready.push_back((waiting, Lane::Inline, root, call));
            }
            Err(NoPath::Held) => self.descriptors.late.push(slot),
            Err(NoPath::Gone) => self.cannot_open(slot, Errno::NotFound),
        }
    }

    /// Retries deferred reopens, after a rename has finished or been postponed.
    pub(crate) fn open_late(&mut self) {
        for slot in std::mem::take(&mut self.descriptors.late) {
            self.reopen(slot);
        }
    }

    /// Handles the completion of the `Openat` that reopened a file.
    pub(crate) fn on_reopened(
        &mut self,
        (slot, dir): (u32, Dir),
        done: CallDone,
        out: &mut VecDeque<Outcome>,
    ) {
        let CallDone::Opened(result) = done else {
            panic!("Openat returned {done:?}");
        };
        self.dirs.pass(dir, false);
        match result {
            Ok(opened) => {
                let file = self.table.open(slot);
                file.descriptor = Descriptor::Held;
                let (root, before) = (file.root(), file.node);
                file.node = opened.node;
                self.table.nodes.remove(&(root, before, slot));
                self.table.nodes.insert((root, opened.node, slot));
                self.requeue_waiting(slot);
                self.got_descriptor(slot);
            }
            Err(Errno::Interrupted | Errno::NoDescriptors | Errno::NoMemory) => {
                self.reopen(slot);
            }
            Err(errno) => self.cannot_open(slot, errno),
        }
        // A rename may be waiting for this call, or a removal for the descriptor.
        self.retry(out);
    }

    /// Fails the queued calls of a file that cannot be reopened, because it was removed externally
    /// or the disk failed. Later calls fail in the same way.
    fn cannot_open(&mut self, slot: u32, errno: Errno) {
        let file = self.table.open(slot);
        file.descriptor = Descriptor::Released;
        let waiting = self.descriptors.waiting.remove(&slot);
        for (waiting, .., call) in waiting.into_iter().flatten() {
            let done = match call {
                FileCall::CloseFile { .. } => CallDone::Plain(Ok(())),
                call => call.failed(errno),
            };
            self.descriptors.completed.push_back((waiting, done));
        }
        if std::mem::take(&mut self.table.open(slot).keeps) {
            // There is no file left to keep open.
            self.table.unname(slot);
        }
    }

    /// Pins the descriptors of the files named `name` in `dir` and of all files in `below`, which
    /// could not be reopened later. Returns whether all of them already have descriptors.
    pub(crate) fn keep_descriptors(&mut self, dir: Dir, name: &Name, below: &[Dir]) -> bool {
        let mut all = true;
        for slot in self.table.named(&self.dirs.aliases(dir), name) {
            all &= self.keep_descriptor(slot);
        }
        for slot in self.table.below(below) {
            all &= self.keep_descriptor(slot);
        }
        all
    }

    fn keep_descriptor(&mut self, slot: u32) -> bool {
        let file = self.table.open(slot);
        file.keeps = true;
        if file.descriptor == Descriptor::Released {
            self.reopen(slot);
        }
        // A file that cannot be reopened has lost its name.
        let file = self.table.open(slot);
        file.descriptor == Descriptor::Held || file.name.is_none()
    }
}
