//! The threads that perform a machine's operations on its object store. Each operation blocks one
//! thread, and the machine bounds how many are in flight.
//!
//! - On demand: a thread starts only if all others are busy, and exits after a minute without work.
//! - No waiting at exit: a request may hang until its timeout, so a machine that stops leaves its
//!   threads behind. The contract allows their operations to take effect late.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use ottla_machine::{ObjectStore, Op, StoreFault, StoreOp, StoreResult};

use crate::notifier::{Notifier, locked};
use crate::panics::panic_message;

const IDLE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct State {
    queued: VecDeque<(Op, StoreOp)>,
    completed: VecDeque<(Op, StoreResult)>,
    idle: usize,
    is_closed: bool,
}

struct Shared {
    store: Arc<dyn ObjectStore>,
    notifier: Arc<Notifier>,
    state: Mutex<State>,
    has_work: Condvar,
}

pub(crate) struct StoreThreads(Arc<Shared>);

impl StoreThreads {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, notifier: Arc<Notifier>) -> StoreThreads {
        StoreThreads(Arc::new(Shared {
            store,
            notifier,
            state: Mutex::default(),
            has_work: Condvar::new(),
        }))
    }

    pub(crate) fn submit(&self, op: Op, what: StoreOp) {
        let mut state = locked(&self.0.state);
        state.queued.push_back((op, what));
        if state.queued.len() <= state.idle {
            return self.0.has_work.notify_one();
        }
        let (shared, thread) = (
            self.0.clone(),
            thread::Builder::new().name("ottla-store".into()),
        );
        if let Err(error) = thread.spawn(move || shared.work()) {
            state.queued.pop_back();
            let fault = StoreFault::Unknown(format!("cannot start a thread: {error}"));
            state.completed.push_back((op, Err(fault)));
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        !locked(&self.0.state).completed.is_empty()
    }

    pub(crate) fn completion(&self) -> Option<(Op, StoreResult)> {
        locked(&self.0.state).completed.pop_front()
    }
}

impl Drop for StoreThreads {
    fn drop(&mut self) {
        let mut state = locked(&self.0.state);
        state.queued.clear();
        state.is_closed = true;
        self.0.has_work.notify_all();
    }
}

impl Shared {
    fn work(&self) {
        while let Some((op, what)) = self.next() {
            let result = catch_unwind(AssertUnwindSafe(|| self.store.perform(what)));
            let result = result.unwrap_or_else(|it| Err(StoreFault::Unknown(panic_message(&*it))));
            locked(&self.state).completed.push_back((op, result));
            self.notifier.notify();
        }
    }

    fn next(&self) -> Option<(Op, StoreOp)> {
        let mut state = locked(&self.state);
        state.idle += 1;
        let is_idle = |it: &mut State| it.queued.is_empty() && !it.is_closed;
        let woken = self.has_work.wait_timeout_while(state, IDLE, is_idle);
        let (mut state, _) = woken.unwrap_or_else(PoisonError::into_inner);
        state.idle -= 1;
        state.queued.pop_front()
    }
}
