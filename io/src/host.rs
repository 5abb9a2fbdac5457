//! A host is a thread with an event loop that runs any number of machines, each as one future.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ottla_machine::{Machine, Note};
use tokio::runtime::{Builder, Runtime};
use tokio::task::{LocalSet, spawn_local, unconstrained};

use crate::bell::{Bell, locked};
use crate::clock::Clock;
use crate::driver::{Driver, World};
use crate::files::{Files, Threads};
use crate::handle::{FromMachine, Gone, Handle, Shared};
use crate::signals;
use crate::sockets::OpenSockets;
use crate::worker::Worker;

/// How long a host's shutdown waits for a DNS lookup in progress.
const RESOLVER_PATIENCE: Duration = Duration::from_secs(1);

type Order = Box<dyn FnOnce(&Rc<RefCell<Worker>>, Clock) + Send>;

#[derive(Default)]
struct Orders {
    list: Vec<Order>,
    end: bool,
}

#[derive(Default)]
struct OrderBook {
    orders: Mutex<Orders>,
    bell: Bell,
}

/// The I/O resources of a machine.
pub struct Setup {
    /// The network backend, such as [`tcp`](crate::tcp).
    pub sockets: OpenSockets,
    /// The file backend, which contains the log directories.
    pub files: Box<dyn Files + Send>,
    /// The sink for log messages.
    pub notes: Box<dyn FnMut(Note) + Send>,
}

/// A thread that runs machines. Dropping the host stops all of them.
pub struct Host {
    book: Arc<OrderBook>,
    thread: Option<JoinHandle<()>>,
}

impl Host {
    /// Starts a host thread called `name`. Its worker thread is called `<name>-work`.
    pub fn start(name: &str) -> io::Result<Host> {
        let runtime = Builder::new_current_thread()
            .enable_io()
            .enable_time()
            // Sockets are looked at between any two turns.
            .event_interval(1)
            .thread_name(format!("{name}-names"))
            .build()?;
        let book = Arc::new(OrderBook::default());
        let (orders, work) = (book.clone(), format!("{name}-work"));
        let thread = thread::Builder::new()
            .name(name.into())
            .spawn(move || run(runtime, &orders, work))?;
        Ok(Host {
            book,
            thread: Some(thread),
        })
    }

    /// Starts a machine.
    pub fn add<M>(&self, machine: M, setup: Setup) -> Handle<M>
    where
        M: Machine + Send + 'static,
        M::Command: Send,
        M::Reply: Send,
    {
        let shared = Arc::new(Shared::new());
        let (replies, told) = channel();
        let (remains, remaining) = channel();
        let handle = Handle::new(shared.clone(), told, remaining);
        let order: Order = Box::new(move |worker, clock| {
            begin(machine, setup, (shared, replies, remains), worker, clock);
        });
        locked(&self.book.orders).list.push(order);
        self.book.bell.ring();
        handle
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        locked(&self.book.orders).end = true;
        self.book.bell.ring();
        if let Some(thread) = self.thread.take() {
            // A loop that panicked has dropped its machines, and they told their owners.
            let _ = thread.join();
        }
    }
}

type Ends<M> = (
    Arc<Shared<M>>,
    Sender<FromMachine<<M as Machine>::Reply>>,
    Sender<Threads>,
);

/// Starts running a machine. Called on the host's thread.
fn begin<M>(
    machine: M,
    setup: Setup,
    (shared, replies, remains): Ends<M>,
    worker: &Rc<RefCell<Worker>>,
    clock: Clock,
) where
    M: Machine + 'static,
{
    let mut files = setup.files;
    files.wake_by(shared.bell.clone());
    let sockets = match (setup.sockets)(shared.bell.clone()) {
        Ok(sockets) => sockets,
        Err(error) => {
            locked(&shared.inbox).gone = true;
            let words = format!("cannot listen: {error}");
            // The owner may be gone already.
            let _ = replies.send(FromMachine::Gone(Gone::Panicked(words)));
            let _ = remains.send(files.close());
            return;
        }
    };
    let world = World {
        files,
        sockets,
        notes: setup.notes,
        worker: worker.clone(),
        clock,
        shared,
        replies,
        remains,
    };
    // The loop yields by itself after each turn.
    spawn_local(unconstrained(Driver::new(machine, world)));
}

fn run(runtime: Runtime, book: &OrderBook, work: String) {
    signals::block_pipe().expect("SIGPIPE is a signal that can be blocked");
    let worker = Rc::new(RefCell::new(Worker::new(work)));
    let clock = Clock::start();
    let machines = LocalSet::new();
    machines.block_on(
        &runtime,
        poll_fn(|context| {
            book.bell.look(context.waker());
            let (list, end) = {
                let mut orders = locked(&book.orders);
                (std::mem::take(&mut orders.list), orders.end)
            };
            for order in list {
                order(&worker, clock);
            }
            if end { Poll::Ready(()) } else { Poll::Pending }
        }),
    );
    {
        // Sockets are given back to the loop they came from.
        let _entered = runtime.enter();
        drop(machines);
    }
    drop(worker);
    runtime.shutdown_timeout(RESOLVER_PATIENCE);
}
