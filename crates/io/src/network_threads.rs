//! The machine's side of its network threads. It assigns connections to threads, collects the calls
//! of a turn, and hands them over with one lock and at most one wakeup per thread.
//!
//! - One owner: a connection that has moved to a thread stays there.
//! - Immediate close: nothing is sent on a connection after [`NetworkThreads::close`] returns,
//!   although its thread closes the socket later.
//! - Lazy start: a thread starts when a connection would otherwise have to share one.
//! - Cleanup: dropping this waits until all threads have closed their connections and ended.

use std::sync::{Arc, Mutex};

use ottla_driver::CallId;
use ottla_machine::Conn;

use crate::connections::{ByConn, Connections};
use crate::event_thread::EventThread;
use crate::files::Finished;
use crate::network_thread::{Order, Orders, Reports, run};
use crate::notifier::{CatchUp, Notifier, locked};
use crate::socket::{Gate, Link};
use crate::stream::detach;
use crate::transfer::Transfer;

struct Running {
    orders: Arc<Orders>,
    /// The orders that have not been handed over yet.
    collected: Vec<Order>,
    connections: usize,
    _thread: EventThread,
}

impl Running {
    fn dispatch(&mut self) {
        if !self.collected.is_empty() {
            locked(&self.orders.list).append(&mut self.collected);
            self.orders.notifier.notify();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.collected.push(Order::Stop);
        self.dispatch();
    }
}

pub(crate) struct NetworkThreads {
    name: String,
    most: usize,
    threads: Vec<Running>,
    /// The index of each connection's thread, and its gate.
    owners: ByConn<(usize, Arc<Gate>)>,
    reports: Arc<Reports>,
}

impl NetworkThreads {
    /// Allows up to `most` threads, named `<name><n>`. They call `notifier` when calls complete.
    pub(crate) fn new(name: String, most: usize, notifier: Arc<Notifier>) -> NetworkThreads {
        let results = Mutex::default();
        NetworkThreads {
            name,
            most,
            threads: Vec::new(),
            owners: ByConn::default(),
            reports: Arc::new(Reports { results, notifier }),
        }
    }

    /// The number of connections on all threads.
    pub(crate) fn connections(&self) -> usize {
        self.owners.len()
    }

    /// Moves a connection and its pending calls to the thread with the fewest connections. It stays
    /// where it is if no thread is available. A new thread needs descriptors, so one starts only if
    /// `may_start` allows it.
    pub(crate) fn take(
        &mut self,
        conn: Conn,
        from: &mut Connections,
        may_start: impl Fn() -> bool,
    ) {
        let all_in_use = self.threads.iter().all(|thread| thread.connections > 0);
        if all_in_use && self.threads.len() < self.most && may_start() {
            self.start();
        }
        let threads = self.threads.iter_mut().enumerate();
        let Some((index, thread)) = threads.min_by_key(|(_, thread)| thread.connections) else {
            return;
        };
        let Some((Link { stream, session }, calls)) = from.remove(conn) else {
            return;
        };
        let gate = Arc::new(Gate::default());
        // If this fails, the connection's calls report a reset.
        if let Ok(stream) = detach(stream) {
            let order = Order::Adopt(conn, Link { stream, session }, gate.clone());
            thread.collected.push(order);
        }
        let calls = calls.into_iter();
        let calls = calls.map(|(id, call)| Order::Call(conn, id, call));
        thread.collected.extend(calls);
        thread.connections += 1;
        self.owners.insert(conn, (index, gate));
    }

    fn start(&mut self) {
        let orders = Arc::new(Orders::default());
        let name = format!("{}{}", self.name, self.threads.len());
        // If this fails, the existing threads do the work.
        if let Ok(thread) = EventThread::start(name, run(orders.clone(), self.reports.clone())) {
            self.threads.push(Running {
                orders,
                collected: Vec::new(),
                connections: 0,
                _thread: thread,
            });
        }
    }

    /// Collects a call for the connection's thread, or returns it if the connection has none.
    pub(crate) fn submit(&mut self, conn: Conn, id: CallId, call: Transfer) -> Option<Transfer> {
        let Some((index, _)) = self.owners.get(&conn) else {
            return Some(call);
        };
        let order = Order::Call(conn, id, call);
        self.threads[*index].collected.push(order);
        None
    }

    /// Closes the connection, if a thread has it.
    pub(crate) fn close(&mut self, conn: Conn) {
        if let Some((index, gate)) = self.owners.remove(&conn) {
            gate.close();
            self.threads[index].connections -= 1;
            self.threads[index].collected.push(Order::Close(conn));
        }
    }

    /// Hands over the collected orders.
    pub(crate) fn dispatch(&mut self) {
        self.threads.iter_mut().for_each(Running::dispatch);
    }

    /// Makes each thread that has connections poll them.
    pub(crate) fn catch_up(&mut self, pending: &Arc<CatchUp>) {
        for thread in self.threads.iter_mut().filter(|it| it.connections > 0) {
            thread.collected.push(Order::CatchUp(pending.clone()));
        }
        self.dispatch();
    }

    /// Appends the completed calls to `into`. Panics if a thread has panicked.
    pub(crate) fn reap(&mut self, into: &mut Vec<Finished>) {
        let mut results = locked(&self.reports.results);
        into.append(&mut results.finished);
        if let Some(message) = results.panic.take() {
            panic!("a network thread panicked: {message}");
        }
    }
}

#[cfg(test)]
#[path = "network_threads/tests.rs"]
mod tests;
