//! A lane is a thread that makes one class of calls for one log directory, in order. The thread
//! starts with the first call.
//!
//! - L1: a lane makes calls in the order in which they were submitted.
//! - L2: consecutive queued syncs are combined when [`Together`] allows it.
//! - L3: a lane exits once its queue is empty and closed.
//! - L4: the completion of a truncation is delayed by [`BREATH`], and completions are at least that
//!   far apart. This paces the slices in which removed files are truncated.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ottla_driver::{CallDone, CallId, Errno, Fd, FileCall};

use crate::bell::{Bell, locked};
use crate::descriptors::{PAUSE, Patience};
use crate::files::Threads;
use crate::log_dir::LogDir;
use crate::perform::{Place, perform, plain};
use crate::together::Together;
use crate::trouble::Trouble;

/// The maximum number of syncs that are combined.
const MOST: usize = 1024;

/// The pause after each slice of a removed file, which leaves the disk free for other I/O.
///
/// A disk mounted with `discard` processes freed space in bursts. In measurements, unlinking 1 GB
/// delayed a concurrent `fdatasync` by 600 ms. Slices of 1 MiB every 2 ms delayed it by 150 ms, and
/// every 30 ms by 20 ms.
const BREATH: Duration = Duration::from_millis(30);

/// A call and the descriptor that it operates on.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) id: CallId,
    pub(crate) call: FileCall,
    pub(crate) file: Option<Arc<OwnedFd>>,
}

/// The result of a call. A newly opened descriptor still has to be stored in its slot.
#[derive(Debug)]
pub(crate) struct Made {
    pub(crate) id: CallId,
    pub(crate) done: CallDone,
    pub(crate) opened: Option<(Fd, OwnedFd)>,
    pub(crate) trouble: Option<Trouble>,
}

/// The queue through which lanes return their results.
#[derive(Debug, Default)]
pub(crate) struct Tray {
    made: Mutex<Vec<Made>>,
    bell: Mutex<Option<Arc<Bell>>>,
}

impl Tray {
    pub(crate) fn wake_by(&self, bell: Arc<Bell>) {
        *locked(&self.bell) = Some(bell);
    }

    pub(crate) fn take(&self, into: &mut Vec<Made>) {
        into.append(&mut locked(&self.made));
    }

    fn put(&self, made: impl IntoIterator<Item = Made>) {
        locked(&self.made).extend(made);
        let bell = locked(&self.bell).clone();
        if let Some(bell) = bell {
            bell.ring();
        }
    }
}

#[derive(Debug)]
struct Running {
    orders: Sender<Order>,
    ended: Receiver<()>,
    thread: JoinHandle<()>,
}

#[derive(Debug)]
pub(crate) struct LaneThread {
    name: String,
    root: Arc<LogDir>,
    tray: Arc<Tray>,
    running: Option<Running>,
}

impl LaneThread {
    pub(crate) fn new(name: String, root: Arc<LogDir>, tray: Arc<Tray>) -> LaneThread {
        LaneThread {
            name,
            root,
            tray,
            running: None,
        }
    }

    /// Submits a call. Returns an error result immediately if the thread is unavailable.
    pub(crate) fn hand(&mut self, order: Order) -> Option<CallDone> {
        let running = match &mut self.running {
            Some(running) => running,
            none => match start(&self.name, self.root.clone(), self.tray.clone()) {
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
            drop(running.orders);
            threads.list.push((running.ended, running.thread));
        }
    }
}

fn start(name: &str, root: Arc<LogDir>, tray: Arc<Tray>) -> io::Result<Running> {
    let (orders, inbox) = channel::<Order>();
    let (end, ended) = channel();
    let thread = thread::Builder::new().name(name.into()).spawn(move || {
        let mut lane = Lane::new(root, tray);
        let mut next = None;
        while let Some(order) = next.take().or_else(|| lane.next(&inbox)) {
            if is_sync(&order) {
                let mut syncs = vec![order];
                next = more_syncs(&inbox, &mut syncs);
                lane.sync(syncs);
            } else {
                lane.make(order);
            }
        }
        // Whoever waits sees this, or the channel closed: the same.
        let _ = end.send(());
    })?;
    Ok(Running {
        orders,
        ended,
        thread,
    })
}

pub(crate) fn is_open(call: &FileCall) -> bool {
    matches!(call, FileCall::Openat { .. })
}

fn is_sync(order: &Order) -> bool {
    matches!(
        order.call,
        FileCall::Fdatasync { .. } | FileCall::FsyncDir { .. }
    )
}

/// Appends consecutive queued syncs to `syncs`. Returns the first other call, if it dequeued one.
fn more_syncs(inbox: &Receiver<Order>, syncs: &mut Vec<Order>) -> Option<Order> {
    while syncs.len() < MOST {
        match inbox.try_recv() {
            Ok(order) if is_sync(&order) => syncs.push(order),
            other => return other.ok(),
        }
    }
    None
}

/// The state of a lane's thread.
struct Lane {
    root: Arc<LogDir>,
    tray: Arc<Tray>,
    together: Together,
    patience: Patience,
    /// Delayed completions and their due times (L4).
    held: VecDeque<(Instant, Made)>,
}

impl Lane {
    fn new(root: Arc<LogDir>, tray: Arc<Tray>) -> Lane {
        Lane {
            together: Together::new(&root),
            root,
            tray,
            patience: Patience::default(),
            held: VecDeque::new(),
        }
    }

    /// Waits for the next call, and delivers delayed completions as they become due.
    fn next(&mut self, inbox: &Receiver<Order>) -> Option<Order> {
        while let Some((due, _)) = self.held.front() {
            let left = due.saturating_duration_since(Instant::now());
            if !left.is_zero() {
                match inbox.recv_timeout(left) {
                    Err(RecvTimeoutError::Timeout) => {}
                    order => return order.ok(),
                }
            }
            self.tray.put(self.held.pop_front().map(|(_, made)| made));
        }
        inbox.recv().ok()
    }

    fn make(&mut self, order: Order) {
        let Order { id, call, file } = order;
        let place = Place {
            file: file.as_deref(),
            root: &self.root,
            other: &self.root,
        };
        let shortened = matches!(call, FileCall::Ftruncate { .. });
        if let FileCall::Openat { again, .. } = call {
            // Whoever had it open counts on it.
            while !self.patience.wait_for_file(&self.root) && again {
                thread::sleep(PAUSE);
            }
        }
        let (done, opened, trouble) = perform(call, place);
        // The last holder closes: before it is said to be done.
        drop(file);
        let made = Made {
            id,
            done,
            opened,
            trouble,
        };
        if shortened {
            let last = self.held.back().map(|(due, _)| *due);
            let from = last.map_or_else(Instant::now, |last| last.max(Instant::now()));
            self.held.push_back((from + BREATH, made));
        } else {
            self.tray.put([made]);
        }
    }

    fn sync(&mut self, orders: Vec<Order>) {
        let made = |id, done, trouble| Made {
            id,
            done,
            opened: None,
            trouble,
        };
        if self.together.whole(orders.len()) {
            let all = orders
                .into_iter()
                .map(|order| made(order.id, CallDone::Plain(Ok(())), None));
            self.tray.put(all);
            return;
        }
        for Order { id, call, file } in orders {
            let Some(file) = file else {
                self.make(Order { id, call, file });
                continue;
            };
            let done = plain(self.together.one(&file));
            let trouble = Trouble::of(&done, (&*file, None));
            // As in `make`.
            drop(file);
            self.tray.put([made(id, done, trouble)]);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::sync::Arc;

    use ottla_driver::{CallDone, CallId, Fd, FileCall, Path};
    use ottla_machine::Dir;

    use super::{Lane, Order, Tray};
    use crate::log_dir::LogDir;

    #[test]
    fn syncs_that_wait_together_are_all_answered_in_order() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = std::fs::File::open(directory.path()).expect("it opens");
        let root = Arc::new(LogDir::new(root.into()));
        let tray = Arc::new(Tray::default());
        let mut lane = Lane::new(root, tray.clone());
        let here = || Path {
            root: Dir(0),
            rest: "".into(),
        };
        for count in [1, 3, 40] {
            let orders = (0..count).map(|n| {
                if n % 3 == 2 {
                    return Order {
                        id: CallId(n),
                        call: FileCall::FsyncDir { path: here() },
                        file: None,
                    };
                }
                let path = directory.path().join(n.to_string());
                std::fs::write(&path, "bytes").expect("written");
                let file = std::fs::File::open(path).expect("it opens");
                Order {
                    id: CallId(n),
                    call: FileCall::Fdatasync { file: Fd(n as u32) },
                    file: Some(Arc::new(OwnedFd::from(file))),
                }
            });
            lane.sync(orders.collect());
            let mut made = Vec::new();
            tray.take(&mut made);
            let said: Vec<CallId> = made.iter().map(|it| it.id).collect();
            assert_eq!(said, (0..count).map(CallId).collect::<Vec<_>>());
            assert!(made.iter().all(|it| it.done == CallDone::Plain(Ok(()))));
        }
    }
}
