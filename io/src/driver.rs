//! The event loop of one machine. Each turn steps the ready events, settles the machine and
//! performs its effects.
//!
//! - Bounded turns: a turn handles at most `TURN_EVENTS` events or `TURN_BYTES` received bytes, in
//!   at most `TURN_ROUNDS` rounds.
//! - One clock reading: the clock is read once per turn.
//! - Panic isolation: a panic in the machine or its driver core ends only this loop. The effects of
//!   the step that panicked are discarded.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::task::{Context, Poll};

use ottla_driver::{DriverCore, Syscall};
use ottla_machine::limits::{TURN_BYTES, TURN_EVENTS, TURN_ROUNDS};
use ottla_machine::{Effect, Effects, Event, Job, Machine, Note, Now, Output, Switch, Time};
use tokio::time::{Sleep, sleep_until};

use crate::clock::Clock;
use crate::descriptors::held_files;
use crate::files::{Files, Finished, Threads};
use crate::handle::{FromMachine, Gone, Inspection, Product, Shared};
use crate::notifier::locked;
use crate::sockets::Sockets;
use crate::worker::Worker;

/// The sink for a machine's log messages.
pub(crate) type Notes = Box<dyn FnMut(Note) + Send>;

/// The resources and channels that a machine's loop uses for its lifetime.
pub(crate) struct Resources<M: Machine> {
    pub(crate) files: Box<dyn Files>,
    pub(crate) sockets: Box<dyn Sockets>,
    pub(crate) notes: Notes,
    pub(crate) worker: Rc<RefCell<Worker>>,
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared<M>>,
    pub(crate) replies: Sender<FromMachine<M::Reply>>,
    pub(crate) remains: Sender<Threads>,
}

struct Running<M: Machine> {
    machine: M,
    core: DriverCore,
    fx: Effects<M>,
    files: Box<dyn Files>,
    sockets: Box<dyn Sockets>,
    notes: Notes,
    worker: Rc<RefCell<Worker>>,
    commands: VecDeque<M::Command>,
    products: VecDeque<Product<M::Job>>,
    /// The number of outstanding jobs.
    jobs: usize,
    inspections: Vec<Inspection<M>>,
    /// Inspections that wait until the machine is idle.
    idle_inspections: Vec<Inspection<M>>,
    polls_network: bool,
    /// Whether to skip the wait for the next deadline.
    skips_wait: bool,
    finished: Vec<Finished>,
}

/// The event loop, as a future that completes when the machine has stopped.
pub(crate) struct Driver<M: Machine> {
    running: Option<Running<M>>,
    clock: Clock,
    shared: Arc<Shared<M>>,
    replies: Sender<FromMachine<M::Reply>>,
    remains: Sender<Threads>,
    timer: Option<(Time, Pin<Box<Sleep>>)>,
}

impl<M: Machine> Driver<M> {
    pub(crate) fn new(machine: M, resources: Resources<M>) -> Driver<M> {
        let mut core = DriverCore::new(resources.files.roots(), Switch::default());
        core.hold_files(held_files());
        let running = Running {
            machine,
            core,
            fx: Effects::new(),
            files: resources.files,
            sockets: resources.sockets,
            notes: resources.notes,
            worker: resources.worker,
            commands: VecDeque::new(),
            products: VecDeque::new(),
            jobs: 0,
            inspections: Vec::new(),
            idle_inspections: Vec::new(),
            polls_network: true,
            skips_wait: false,
            finished: Vec::new(),
        };
        Driver {
            running: Some(running),
            clock: resources.clock,
            shared: resources.shared,
            replies: resources.replies,
            remains: resources.remains,
            timer: None,
        }
    }

    /// Shuts down the machine and its I/O, and notifies the owner.
    fn end(&mut self, gone: Gone) {
        let Some(running) = self.running.take() else {
            return;
        };
        let inspections = {
            let mut inbox = locked(&self.shared.inbox);
            inbox.gone = true;
            inbox.commands.clear();
            let quiet = std::mem::take(&mut inbox.idle_inspections);
            (std::mem::take(&mut inbox.inspections), quiet)
        };
        drop(inspections);
        let Running {
            machine,
            files,
            sockets,
            ..
        } = running;
        drop(sockets);
        // A second panic while dropping the machine must not hide the first one.
        let dropped = catch_unwind(AssertUnwindSafe(move || drop(machine)));
        let gone = match (gone, dropped) {
            (Gone::Stopped, Err(payload)) => Gone::Panicked(panic_message(&*payload)),
            (gone, _) => gone,
        };
        // The owner may have dropped its handle already.
        let _ = self.replies.send(FromMachine::Gone(gone));
        let _ = self.remains.send(files.close());
    }

    /// Arms the timer for `deadline` and returns whether it has expired.
    fn due(&mut self, context: &mut Context<'_>, deadline: Option<Time>) -> bool {
        let Some(at) = deadline.filter(|at| *at < Time::NEVER) else {
            self.timer = None;
            return false;
        };
        let instant = || self.clock.instant(at);
        let timer = match &mut self.timer {
            Some((set, sleep)) => {
                if *set != at {
                    sleep.as_mut().reset(instant());
                    *set = at;
                }
                sleep
            }
            none => &mut none.insert((at, Box::pin(sleep_until(instant())))).1,
        };
        if timer.as_mut().poll(context).is_ready() {
            self.timer = None;
            return true;
        }
        false
    }
}

impl<M: Machine> Unpin for Driver<M> {}

impl<M: Machine> Future for Driver<M> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let driver = self.get_mut();
        driver.shared.notifier.register(context.waker());
        let Some(running) = &mut driver.running else {
            return Poll::Ready(());
        };
        let ahead_ms = {
            let mut inbox = locked(&driver.shared.inbox);
            if inbox.stop {
                drop(inbox);
                driver.end(Gone::Stopped);
                return Poll::Ready(());
            }
            if inbox.paused {
                return Poll::Pending;
            }
            running.commands.extend(inbox.commands.drain(..));
            running.inspections.append(&mut inbox.inspections);
            running.idle_inspections.append(&mut inbox.idle_inspections);
            running.polls_network = !inbox.network_paused;
            running.skips_wait |= std::mem::take(&mut inbox.skips_wait);
            inbox.ahead_ms
        };
        driver.shared.products.take(&mut running.products);
        let mut now = driver.clock.now();
        now.wall.0 += ahead_ms;
        let (shared, replies) = (&driver.shared, &driver.replies);
        let turn = AssertUnwindSafe(|| running.turn(now, shared, replies));
        match catch_unwind(turn) {
            Err(payload) => {
                driver.end(Gone::Panicked(panic_message(&*payload)));
                return Poll::Ready(());
            }
            Ok(Next::Again) => context.waker().wake_by_ref(),
            Ok(Next::Skip(deadline)) => {
                driver.clock.skip_to(deadline);
                context.waker().wake_by_ref();
            }
            Ok(Next::Sleep(deadline)) => {
                if driver.due(context, deadline) {
                    context.waker().wake_by_ref();
                }
            }
        }
        Poll::Pending
    }
}

impl<M: Machine> Drop for Driver<M> {
    fn drop(&mut self) {
        self.end(Gone::Stopped);
    }
}

/// The next action after a turn.
enum Next {
    /// Work remains: poll for I/O and then run another turn.
    Again,
    /// Advance the clock to this deadline instead of waiting for it.
    Skip(Time),
    /// Wait for I/O or for the deadline.
    Sleep(Option<Time>),
}

impl<M: Machine> Running<M> {
    fn turn(
        &mut self,
        now: Now,
        shared: &Arc<Shared<M>>,
        replies: &Sender<FromMachine<M::Reply>>,
    ) -> Next {
        self.core.turn();
        self.gather();
        let (mut events, mut bytes) = (0, 0);
        for round in 0..TURN_ROUNDS {
            let before = events;
            while events < TURN_EVENTS
                && bytes < TURN_BYTES
                && let Some(event) = self.event(&mut bytes)
            {
                events += 1;
                self.machine.step(now, event, &mut self.fx);
            }
            let due = || self.machine.deadline().is_some_and(|at| at <= now.mono);
            if events == before && !(round == 0 && due()) {
                break;
            }
            self.machine.settle(now, &mut self.fx);
            self.perform(shared, replies);
        }
        for look in self.inspections.drain(..) {
            look(&self.machine);
        }
        let deadline = self.machine.deadline();
        let again = self.core.is_ready()
            || !self.commands.is_empty()
            || !self.products.is_empty()
            || self.polls_network && self.sockets.is_ready()
            || deadline.is_some_and(|at| at <= now.mono);
        let wanted = self.skips_wait || !self.idle_inspections.is_empty();
        if wanted && !again && self.jobs == 0 && !self.core.waits_for_disk() {
            for look in self.idle_inspections.drain(..) {
                look(&self.machine);
            }
            if self.skips_wait
                && let Some(deadline) = deadline.filter(|at| *at < Time::NEVER)
            {
                self.skips_wait = false;
                return Next::Skip(deadline);
            }
        }
        if again {
            Next::Again
        } else {
            Next::Sleep(deadline)
        }
    }

    /// Collects completed file and network calls.
    fn gather(&mut self) {
        self.files.reap(&mut self.finished);
        if self.polls_network {
            self.gather_network();
        }
        for (id, done) in self.finished.drain(..) {
            self.core.back(id, done);
        }
        self.make_calls();
    }

    /// Collects completed network calls and accepts new connections.
    fn gather_network(&mut self) {
        self.sockets
            .reap(&mut *self.files, TURN_BYTES, &mut self.finished);
        while let Some(accepted) = self.sockets.accepted() {
            let conn = self.core.accepted(accepted.listener, accepted.address);
            self.sockets.adopt(accepted.token, conn);
        }
    }

    fn event(&mut self, bytes: &mut usize) -> Option<Event<M>> {
        if let Some(outcome) = self.core.event() {
            *bytes += outcome.bytes();
            return Some(outcome.into());
        }
        if let Some((op, result)) = self.products.pop_front() {
            self.jobs -= 1;
            return match result {
                Ok(product) => Some(Event::Done(op, Ok(Output::Product(product)))),
                Err(message) => panic!("a job panicked: {message}"),
            };
        }
        self.commands.pop_front().map(Event::Command)
    }

    fn perform(&mut self, shared: &Arc<Shared<M>>, replies: &Sender<FromMachine<M::Reply>>) {
        for effect in self.fx.drain() {
            match self.core.take(effect) {
                None => {}
                Some(Effect::Reply(reply)) => {
                    // The machine keeps running if the owner no longer receives replies.
                    let _ = replies.send(FromMachine::Reply(reply));
                }
                Some(Effect::Note(note)) => (self.notes)(note),
                Some(Effect::Work(op, job)) => {
                    self.jobs += 1;
                    let products = shared.products.clone();
                    self.worker.borrow_mut().submit(Box::new(move || {
                        let result = catch_unwind(AssertUnwindSafe(|| job.run()))
                            .map_err(|payload| panic_message(&*payload));
                        products.leave((op, result));
                    }));
                }
                Some(_) => unreachable!("the driver core takes every other effect"),
            }
        }
        self.fx.reset_spent();
        self.make_calls();
    }

    fn make_calls(&mut self) {
        self.make_ready_calls();
        if self.files.lacks_descriptors() | self.sockets.lacks_descriptors() {
            self.core.spare_descriptors();
            self.make_ready_calls();
        }
        while let Some(note) = self.files.note().or_else(|| self.sockets.note()) {
            (self.notes)(note);
        }
    }

    fn make_ready_calls(&mut self) {
        while let Some((id, call)) = self.core.next_call() {
            let done = match call {
                Syscall::File(lane, root, call) => self.files.submit(id, lane, root, call),
                Syscall::Net(call) => self.sockets.submit(id, call, &mut *self.files),
            };
            if let Some(done) = done {
                self.core.back(id, done);
            }
        }
    }
}

/// Extracts the message from a panic payload.
fn panic_message(payload: &(dyn std::any::Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).into()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "(the panic has no message)".into()
    }
}
