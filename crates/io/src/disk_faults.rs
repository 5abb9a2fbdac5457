//! Fault injection for testing applications: makes a disk slow or full on demand.
//!
//! - Lane order: calls in the same lane of a log directory stay in order, so a delayed call delays
//!   all later ones.
//! - Reserve: a full disk still has its reserve. Directory operations, writes to files without
//!   preallocated space (small files), and all writes in one exempt directory still succeed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ottla_driver::{CallDone, CallId, Errno, Fd, FileCall, Lane};
use ottla_machine::{Dir, Note};

use crate::files::{Files, Finished, Range, Threads};
use crate::notifier::Notifier;

/// The faults injected into a disk. The owner can change them at any time.
#[derive(Clone, Debug)]
pub struct DiskFaults {
    /// The subdirectory of each log directory that is exempt from a full disk.
    exempt: &'static str,
    full: Arc<AtomicBool>,
    slow_us: Arc<AtomicU64>,
}

impl DiskFaults {
    /// Creates a set with no active faults. The subdirectory `exempt` of each log directory stays
    /// writable even when the disk is full.
    pub fn new(exempt: &'static str) -> DiskFaults {
        DiskFaults {
            exempt,
            full: Arc::default(),
            slow_us: Arc::default(),
        }
    }

    /// Sets whether the disk is full.
    pub fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Release);
    }

    /// Sets the extra latency of syncs and reads.
    pub fn set_slow(&self, by: Duration) {
        let us = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.slow_us.store(us, Ordering::Release);
    }

    /// Wraps `files` so that these faults apply to them.
    pub fn on(&self, files: Box<dyn Files + Send>) -> Box<dyn Files + Send> {
        Box::new(FaultyFiles {
            files,
            faults: self.clone(),
            exempt: BTreeSet::new(),
            preallocated: BTreeSet::new(),
            held: VecDeque::new(),
            notifier: None,
        })
    }

    fn delay(&self, call: &FileCall) -> Duration {
        let waits = matches!(
            call,
            FileCall::Fdatasync { .. } | FileCall::FsyncDir { .. } | FileCall::Pread { .. }
        );
        let us = if waits {
            self.slow_us.load(Ordering::Acquire)
        } else {
            0
        };
        Duration::from_micros(us)
    }
}

struct DelayedCall {
    until: Instant,
    id: CallId,
    lane: Lane,
    root: Dir,
    call: FileCall,
}

struct FaultyFiles {
    files: Box<dyn Files + Send>,
    faults: DiskFaults,
    /// Files that are exempt from a full disk.
    exempt: BTreeSet<Fd>,
    /// Files for which preallocation was requested.
    preallocated: BTreeSet<Fd>,
    held: VecDeque<DelayedCall>,
    notifier: Option<Arc<Notifier>>,
}

impl FaultyFiles {
    /// Returns the error that a full disk gives for `call`, or hands the call back in `Err`.
    fn fail_if_full(&mut self, call: FileCall) -> Result<CallDone, FileCall> {
        let full = self.faults.full.load(Ordering::Acquire);
        match &call {
            FileCall::Openat {
                file,
                path,
                again: false,
                ..
            } => {
                let (file, dir) = (*file, path.rest.split('/').next());
                self.preallocated.remove(&file);
                self.exempt.remove(&file);
                if dir == Some(self.faults.exempt) {
                    self.exempt.insert(file);
                }
            }
            FileCall::Fallocate { file, .. } if !self.exempt.contains(file) => {
                self.preallocated.insert(*file);
                if full {
                    return Ok(CallDone::Plain(Err(Errno::NoSpace)));
                }
            }
            FileCall::Pwritev { file, .. } if full && self.preallocated.contains(file) => {
                let FileCall::Pwritev { bufs, .. } = call else {
                    unreachable!("the call was just matched as a write");
                };
                let result = Err(Errno::NoSpace);
                return Ok(CallDone::Written { bufs, result });
            }
            _ => {}
        }
        Err(call)
    }

    /// The time until which a call is delayed, if it is.
    fn waits(&self, lane: Lane, root: Dir, call: &FileCall) -> Option<Instant> {
        if matches!(lane, Lane::Inline | Lane::Write) {
            return None;
        }
        let behind = self.held.iter().rev();
        let mut behind = behind.filter(|held| held.lane == lane && held.root == root);
        let behind = behind.next().map(|held| held.until);
        let delay = self.faults.delay(call);
        let now = Instant::now();
        match (behind, delay.is_zero()) {
            (None, true) => None,
            (behind, _) => Some(behind.unwrap_or(now).max(now) + delay),
        }
    }

    fn wake_at(&self, until: Instant) {
        let Some(notifier) = self.notifier.clone() else {
            return;
        };
        tokio::task::spawn_local(async move {
            tokio::time::sleep_until(until.into()).await;
            notifier.notify();
        });
    }
}

impl Files for FaultyFiles {
    fn roots(&self) -> Vec<Dir> {
        self.files.roots()
    }

    fn held_files(&self) -> usize {
        self.files.held_files()
    }

    fn wake_by(&mut self, notifier: Arc<Notifier>) {
        self.notifier = Some(notifier.clone());
        self.files.wake_by(notifier);
    }

    fn submit(&mut self, id: CallId, lane: Lane, root: Dir, call: FileCall) -> Option<CallDone> {
        let call = match self.fail_if_full(call) {
            Ok(refused) => return Some(refused),
            Err(call) => call,
        };
        let Some(until) = self.waits(lane, root, &call) else {
            return self.files.submit(id, lane, root, call);
        };
        self.wake_at(until);
        self.held.push_back(DelayedCall {
            until,
            id,
            lane,
            root,
            call,
        });
        None
    }

    fn promote(&mut self, root: Dir, file: Fd) {
        self.files.promote(root, file);
    }

    fn dispatch(&mut self, into: &mut Vec<Finished>) {
        self.files.dispatch(into);
    }

    fn reap(&mut self, into: &mut Vec<Finished>) {
        if !self.held.is_empty() {
            let now = Instant::now();
            let healed = self.faults.slow_us.load(Ordering::Acquire) == 0;
            let held = std::mem::take(&mut self.held);
            for held in held {
                if held.until > now && !healed {
                    self.held.push_back(held);
                    continue;
                }
                let done = self.files.submit(held.id, held.lane, held.root, held.call);
                into.extend(done.map(|done| (held.id, done)));
            }
        }
        self.files.reap(into);
    }

    fn note(&mut self) -> Option<Note> {
        self.files.note()
    }

    fn lacks_descriptors(&mut self) -> bool {
        self.files.lacks_descriptors()
    }

    fn range(&mut self, file: Fd, at: u64, len: u32) -> Result<Range, Errno> {
        self.files.range(file, at, len)
    }

    fn close(self: Box<Self>) -> Threads {
        self.files.close()
    }
}
