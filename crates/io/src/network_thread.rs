//! The loop of a network thread. It takes orders from the machine's thread, makes the calls on its
//! connections, and reports their results. Each pass takes one lock in each direction, and wakes the
//! machine's thread at most once.
//!
//! - Order: orders are carried out in the order given.
//! - Panics: a panic is reported, so that the machine stops. Until then the loop discards its
//!   orders, because the machine may be waiting for a catch-up.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use ottla_driver::CallId;
use ottla_machine::Conn;
use ottla_machine::limits::TURN_BYTES;

use crate::connections::Connections;
use crate::files::Finished;
use crate::notifier::{CatchUp, Notifier, locked};
use crate::panics::panic_message;
use crate::socket::{Gate, Link};
use crate::stream::{Detached, attach};
use crate::transfer::Transfer;

pub(crate) enum Order {
    Adopt(Conn, Link<Detached>, Arc<Gate>),
    Call(Conn, CallId, Transfer),
    Close(Conn),
    /// Polls all sockets, reports the results, and then drops the reference.
    CatchUp(Arc<CatchUp>),
    /// Closes all connections and ends the loop.
    Stop,
}

/// The orders for one thread.
#[derive(Default)]
pub(crate) struct Orders {
    pub(crate) list: Mutex<Vec<Order>>,
    pub(crate) notifier: Arc<Notifier>,
}

/// The results of all of a machine's network threads.
#[derive(Default)]
pub(crate) struct Results {
    pub(crate) finished: Vec<Finished>,
    /// The message of a thread that panicked.
    pub(crate) panic: Option<String>,
}

/// The way back to the machine's thread.
pub(crate) struct Reports {
    pub(crate) results: Mutex<Results>,
    pub(crate) notifier: Arc<Notifier>,
}

struct NetworkThread {
    connections: Connections,
    orders: Vec<Order>,
    finished: Vec<Finished>,
    /// The requests from the previous pass. The runtime has polled the sockets since then.
    catching_up: Vec<Arc<CatchUp>>,
}

/// Runs until it gets [`Order::Stop`].
pub(crate) async fn run(orders: Arc<Orders>, reports: Arc<Reports>) {
    let mut thread = NetworkThread {
        connections: Connections::new(orders.notifier.clone()),
        orders: Vec::new(),
        finished: Vec::new(),
        catching_up: Vec::new(),
    };
    let mut has_panicked = false;
    poll_fn(|context| {
        orders.notifier.register(context.waker());
        std::mem::swap(&mut *locked(&orders.list), &mut thread.orders);
        let stops = matches!(thread.orders.last(), Some(Order::Stop));
        if !has_panicked
            && let Err(payload) = catch_unwind(AssertUnwindSafe(|| thread.pass(&reports)))
        {
            has_panicked = true;
            locked(&reports.results).panic = Some(panic_message(&*payload));
            reports.notifier.notify();
        }
        if has_panicked {
            thread.orders.clear();
            thread.catching_up.clear();
        } else if thread.connections.is_ready() || !thread.catching_up.is_empty() {
            context.waker().wake_by_ref();
        }
        if stops {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

impl NetworkThread {
    fn pass(&mut self, reports: &Reports) {
        let caught_up = std::mem::take(&mut self.catching_up);
        for order in self.orders.drain(..) {
            match order {
                Order::Adopt(conn, Link { stream, session }, gate) => {
                    // If this fails, the connection's calls report a reset.
                    if let Ok(stream) = attach(stream) {
                        let link = Link { stream, session };
                        self.connections.insert(conn, link, Some(gate));
                    }
                }
                Order::Call(conn, id, call) => {
                    let finished = self.connections.submit(conn, id, call);
                    self.finished.extend(finished);
                }
                Order::Close(conn) => self.connections.close(conn),
                Order::CatchUp(pending) => self.catching_up.push(pending),
                Order::Stop => return,
            }
        }
        self.connections.start_turn();
        let mut bytes = 0;
        while (bytes < TURN_BYTES || !caught_up.is_empty())
            && let Some((_, count)) = self.connections.poll_next(&mut self.finished)
        {
            bytes += count;
        }
        if !self.finished.is_empty() {
            locked(&reports.results).finished.append(&mut self.finished);
            reports.notifier.notify();
        }
        drop(caught_up);
    }
}
