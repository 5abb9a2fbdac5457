//! A lane is a thread that makes one class of calls for one log directory, in order. The thread
//! starts with the first call.
//!
//! - Order: a lane makes calls in the order in which they were submitted, except that syncs pass
//!   allocations. Evenly loaded files all need space at the same time.
//! - Combined syncs: queued syncs are combined when [`SyncCombiner`] allows it. Otherwise
//!   temporary threads share a backlog, which then completes in any order. A machine can queue
//!   thousands at once, and every later sync waits behind them. Queued syncs of the same directory
//!   always share one call.
//! - Exit: a closed lane discards its queue. Another machine may own the directory by then.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use std::{io, iter};

use ottla_driver::{CallDone, CallId, Errno, Fd, FileCall};

use crate::descriptors::{DescriptorWait, PAUSE, held_files};
use crate::error_log::CallError;
use crate::files::Threads;
use crate::log_dir::LogDir;
use crate::notifier::{Notifier, locked};
use crate::perform::{CallTarget, perform};
use crate::sync_combiner::SyncCombiner;

/// The maximum number of syncs that are combined.
const MAX_COMBINED_SYNCS: usize = 1024;

/// The most threads that share a backlog of syncs.
const MAX_SYNC_THREADS: usize = 16;

/// The syncs that justify starting one of them.
const SYNCS_PER_THREAD: usize = 4;

/// A call and the descriptor that it operates on.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) id: CallId,
    pub(crate) call: FileCall,
    pub(crate) file: Option<Arc<OwnedFd>>,
    /// Set for a sync that may be queued on two lanes.
    pub(crate) claim: Option<Claim>,
}

/// Whether a lane has taken a sync.
pub(crate) type Claim = Arc<AtomicBool>;

impl Submission {
    pub(crate) fn new(id: CallId, call: FileCall, file: Option<Arc<OwnedFd>>) -> Submission {
        Submission {
            id,
            call,
            file,
            claim: None,
        }
    }

    /// Takes the call for this lane. Returns `false` if the other lane has taken it.
    fn claim(&self) -> bool {
        self.claim
            .as_ref()
            .is_none_or(|it| !it.swap(true, Ordering::AcqRel))
    }
}

/// The result of a call. A newly opened descriptor still has to be stored in its slot.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) id: CallId,
    pub(crate) done: CallDone,
    pub(crate) opened: Option<(Fd, OwnedFd)>,
    pub(crate) call_error: Option<CallError>,
}

impl Completion {
    fn plain(id: CallId, done: CallDone) -> Completion {
        Completion {
            id,
            done,
            opened: None,
            call_error: None,
        }
    }
}

/// The queue through which lanes return their results.
#[derive(Debug, Default)]
pub(crate) struct Completions {
    made: Mutex<Vec<Completion>>,
    notifier: Mutex<Option<Arc<Notifier>>>,
}

impl Completions {
    pub(crate) fn wake_by(&self, notifier: Arc<Notifier>) {
        *locked(&self.notifier) = Some(notifier);
    }

    pub(crate) fn take(&self, into: &mut Vec<Completion>) {
        into.append(&mut locked(&self.made));
    }

    /// Blocks [`Completions::put`] while the result lives.
    #[cfg(test)]
    pub(crate) fn block(&self) -> impl Sized {
        locked(&self.made)
    }

    pub(crate) fn put(&self, made: impl IntoIterator<Item = Completion>) {
        locked(&self.made).extend(made);
        let notifier = locked(&self.notifier).clone();
        if let Some(notifier) = notifier {
            notifier.notify();
        }
    }
}

#[derive(Debug)]
struct Running {
    orders: Sender<Submission>,
    is_closed: Arc<AtomicBool>,
    ended: Receiver<()>,
    thread: JoinHandle<()>,
}

#[derive(Debug)]
pub(crate) struct LaneThread {
    name: String,
    root: Arc<LogDir>,
    completions: Arc<Completions>,
    running: Option<Running>,
}

impl LaneThread {
    pub(crate) fn new(
        name: String,
        root: Arc<LogDir>,
        completions: Arc<Completions>,
    ) -> LaneThread {
        LaneThread {
            name,
            root,
            completions,
            running: None,
        }
    }

    /// Submits a call. Returns an error result immediately if the thread is unavailable.
    pub(crate) fn submit(&mut self, order: Submission) -> Option<CallDone> {
        let running = match &mut self.running {
            Some(running) => running,
            none => match start(&self.name, self.root.clone(), self.completions.clone()) {
                Ok(running) => none.insert(running),
                Err(_) => return Some(order.call.failed(Errno::NoMemory)),
            },
        };
        match running.orders.send(order) {
            Ok(()) => None,
            Err(back) => Some(back.0.call.failed(Errno::NoMemory)),
        }
    }

    pub(crate) fn close(self, threads: &mut Threads) {
        if let Some(running) = self.running {
            running.is_closed.store(true, Ordering::Release);
            drop(running.orders);
            threads.list.push((running.ended, running.thread));
        }
    }
}

fn start(name: &str, root: Arc<LogDir>, completions: Arc<Completions>) -> io::Result<Running> {
    let (orders, inbox) = channel::<Submission>();
    let (end, ended) = channel();
    let is_closed = Arc::new(AtomicBool::new(false));
    let closed = is_closed.clone();
    let thread = thread::Builder::new().name(name.into()).spawn(move || {
        let mut lane = Lane::new(root, completions);
        while !closed.load(Ordering::Acquire) && lane.round(&inbox, &closed) {}
        // If the receiver is gone, nothing is waiting for this thread.
        let _ = end.send(());
    })?;
    Ok(Running {
        orders,
        is_closed,
        ended,
        thread,
    })
}

/// Gives a network thread time to drop a canceled send. The last user of a removed file waits for
/// the disk to free its space, and that must be the lane.
fn wait_for_other_users(file: &Arc<OwnedFd>) {
    const MAX_PAUSES: usize = 20;
    for _ in (0..MAX_PAUSES).take_while(|_| Arc::strong_count(file) > 1) {
        thread::sleep(PAUSE);
    }
}

pub(crate) fn is_open(call: &FileCall) -> bool {
    matches!(call, FileCall::Openat { .. })
}

fn is_sync(order: &Submission) -> bool {
    matches!(
        order.call,
        FileCall::Fdatasync { .. } | FileCall::FsyncDir { .. }
    )
}

fn is_allocation(order: &Submission) -> bool {
    matches!(order.call, FileCall::Fallocate { .. })
}

/// The state of a lane's thread.
struct Lane {
    root: Arc<LogDir>,
    completions: Arc<Completions>,
    sync_combiner: SyncCombiner,
    descriptor_wait: DescriptorWait,
    /// The allocations that syncs may pass.
    allocations: VecDeque<Submission>,
}

impl Lane {
    fn new(root: Arc<LogDir>, completions: Arc<Completions>) -> Lane {
        Lane {
            sync_combiner: SyncCombiner::new(&root),
            root,
            completions,
            descriptor_wait: DescriptorWait::default(),
            allocations: VecDeque::new(),
        }
    }

    /// Makes the queued syncs, some allocations, and at most one other call. Returns `false` if the
    /// lane was closed while it waited.
    fn round(&mut self, inbox: &Receiver<Submission>, closed: &AtomicBool) -> bool {
        let mut first = None;
        if self.allocations.is_empty() {
            first = inbox.recv().ok();
            if first.is_none() {
                return false;
            }
        }
        let (mut syncs, mut other) = (Vec::new(), None);
        for order in first.into_iter().chain(inbox.try_iter()) {
            if is_allocation(&order) {
                self.allocations.push_back(order);
            } else if is_sync(&order) {
                syncs.push(order);
            } else {
                other = Some(order);
            }
            if other.is_some() || syncs.len() == MAX_COMBINED_SYNCS {
                break;
            }
        }
        let began = Instant::now();
        self.sync(syncs);
        // Allocations get as much time as the syncs took, so that neither starves.
        let until = Instant::now() + began.elapsed();
        while let Some(order) = self.allocations.pop_front() {
            self.make(order);
            if other.is_none() && Instant::now() >= until {
                break;
            }
        }
        if let Some(order) = other.filter(|_| !closed.load(Ordering::Acquire)) {
            self.make(order);
        }
        true
    }

    fn make(&mut self, order: Submission) {
        if let FileCall::Openat { again, .. } = order.call {
            // A reopen must not fail, because the machine considers the file open.
            while !self.descriptor_wait.wait_for_file(&self.root) && again {
                thread::sleep(PAUSE);
            }
        }
        self.completions.put([complete(order, &self.root)]);
    }

    fn sync(&mut self, orders: Vec<Submission>) {
        if self.sync_combiner.whole(orders.len()) {
            let all = orders.into_iter().filter(Submission::claim);
            let all = all.map(|order| Completion::plain(order.id, CallDone::Plain(Ok(()))));
            // Descriptors must not be closed under the lock of the completions.
            self.completions.put(all.collect::<Vec<_>>());
            return;
        }
        let orders = merge_directory_syncs(orders);
        let threads = sync_threads(orders.len());
        let orders = Mutex::new(orders.into_iter().filter(|(order, _)| order.claim()));
        let next = || locked(&orders).next();
        let (root, completions) = (&*self.root, &*self.completions);
        let make = |(order, merged): (Submission, Vec<CallId>)| {
            let made = complete(order, root);
            let done = made.done.clone();
            let copies = merged
                .into_iter()
                .map(|id| Completion::plain(id, done.clone()));
            completions.put(iter::once(made).chain(copies));
        };
        let help = || iter::from_fn(next).for_each(make);
        thread::scope(|scope| {
            for _ in 1..threads {
                let name = thread::current().name().unwrap_or_default().to_owned();
                let builder = thread::Builder::new().name(name);
                if builder.spawn_scoped(scope, help).is_err() {
                    // The threads that have started make all the syncs.
                    break;
                }
            }
            for order in iter::from_fn(next) {
                let (began, is_file) = (Instant::now(), order.0.file.is_some());
                make(order);
                if is_file {
                    self.sync_combiner.on_file_synced(began.elapsed());
                }
            }
        });
    }
}

/// Keeps the first sync of each directory, with the ids of the later ones.
fn merge_directory_syncs(orders: Vec<Submission>) -> Vec<(Submission, Vec<CallId>)> {
    let mut merged: Vec<(Submission, Vec<CallId>)> = Vec::with_capacity(orders.len());
    let mut first_by_path = BTreeMap::new();
    for order in orders {
        let first = match &order.call {
            FileCall::FsyncDir { path } => {
                *first_by_path.entry(path.clone()).or_insert(merged.len())
            }
            _ => merged.len(),
        };
        match merged.get_mut(first) {
            Some((_, later)) => later.push(order.id),
            None => merged.push((order, Vec::new())),
        }
    }
    merged
}

/// The number of threads for a backlog of syncs, including the lane's own.
fn sync_threads(syncs: usize) -> usize {
    match syncs / SYNCS_PER_THREAD {
        0 | 1 => 1,
        // A directory's sync needs a descriptor, and a low limit leaves few of them.
        threads => threads.min(MAX_SYNC_THREADS).min(held_files() / 32),
    }
}

/// Makes a call. Its descriptor is dropped before the completion is reported, since that may be
/// what closes it.
fn complete(order: Submission, root: &LogDir) -> Completion {
    let Submission { id, call, file, .. } = order;
    let place = CallTarget {
        file: file.as_deref(),
        root,
        other: root,
    };
    let is_close = matches!(call, FileCall::CloseFile { .. });
    let (done, opened, call_error) = perform(call, place);
    if let Some(file) = file.as_ref().filter(|_| is_close) {
        wait_for_other_users(file);
    }
    Completion {
        id,
        done,
        opened,
        call_error,
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::sync::Arc;

    use ottla_driver::{CallDone, CallId, Fd, FileCall, Path};
    use ottla_machine::Dir;

    use super::{Completions, Lane, Submission, merge_directory_syncs};
    use crate::log_dir::LogDir;

    #[test]
    fn queued_syncs_of_one_directory_share_a_call() {
        let orders = (0..).zip(["a", "", "b", "", "a"]).map(|(id, rest)| {
            let (root, rest) = (Dir(0), rest.into());
            let path = Path { root, rest };
            Submission::new(CallId(id), FileCall::FsyncDir { path }, None)
        });
        let merged = merge_directory_syncs(orders.collect()).into_iter();
        let ids: Vec<_> = merged.map(|(first, later)| (first.id.0, later)).collect();
        assert_eq!(
            ids,
            [(0, vec![CallId(4)]), (1, vec![CallId(3)]), (2, vec![])]
        );
    }

    #[test]
    fn queued_syncs_all_complete_once() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = std::fs::File::open(directory.path()).expect("it opens");
        let root = Arc::new(LogDir::new(root.into()));
        let completions = Arc::new(Completions::default());
        let mut lane = Lane::new(root, completions.clone());
        let here = || Path {
            root: Dir(0),
            rest: "".into(),
        };
        for count in [1, 3, 40] {
            let orders = (0..count).map(|n| {
                if n % 3 == 2 {
                    return Submission {
                        id: CallId(n),
                        call: FileCall::FsyncDir { path: here() },
                        file: None,
                        claim: None,
                    };
                }
                let path = directory.path().join(n.to_string());
                std::fs::write(&path, "bytes").expect("written");
                let file = std::fs::File::open(path).expect("it opens");
                Submission {
                    id: CallId(n),
                    call: FileCall::Fdatasync { file: Fd(n as u32) },
                    file: Some(Arc::new(OwnedFd::from(file))),
                    claim: None,
                }
            });
            lane.sync(orders.collect());
            let mut made = Vec::new();
            completions.take(&mut made);
            made.sort_by_key(|it| it.id.0);
            let completed: Vec<CallId> = made.iter().map(|it| it.id).collect();
            assert_eq!(completed, (0..count).map(CallId).collect::<Vec<_>>());
            assert!(made.iter().all(|it| it.done == CallDone::Plain(Ok(()))));
        }
    }
}
