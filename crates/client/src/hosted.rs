//! The adapter through which the I/O driver runs the shared state machine. It holds the lock only
//! while the machine computes; the driver performs the effects afterwards.

use std::sync::Arc;
use std::time::Instant;

use ottla_client_core::{Client, Error, ErrorKind, Work};
use ottla_machine::{Effect, Effects, Event, Inspect, Machine, Now, Output, Time};

use crate::state::{Shared, State, unlock};

pub(crate) struct Hosted {
    shared: Arc<Shared>,
    fx: Effects<Client>,
    deadline: Option<Time>,
}

impl Hosted {
    pub(crate) fn new(shared: Arc<Shared>) -> Hosted {
        Hosted {
            shared,
            fx: Effects::new(),
            deadline: Some(Time::ZERO),
        }
    }
}

/// Passes the machine's effects on, and stores its replies. Returns whether there is progress.
fn forward(from: &mut Effects<Client>, state: &mut State, to: &mut Effects<Hosted>) -> bool {
    let mut has_progress = false;
    state.is_logging = false;
    for effect in from.drain() {
        match effect {
            Effect::Reply(reply) => has_progress |= state.on_reply(reply),
            Effect::Connect(conn, at, transport) => to.push(Effect::Connect(conn, at, transport)),
            Effect::Receive(conn, want) => to.receive(conn, want),
            Effect::Send(conn, parts) => to.send(conn, parts),
            Effect::Close(conn, mode) => to.close(conn, mode),
            Effect::Work(op, job) => to.work(op, job),
            Effect::Note(note) => {
                state.is_logging = true;
                to.push(Effect::Note(note));
            }
            Effect::Disk(..) | Effect::Store(..) => unreachable!("the client uses no storage"),
        }
    }
    has_progress
}

impl Machine for Hosted {
    type Command = ();
    type Reply = ();
    type Job = Work;

    fn step(&mut self, now: Now, event: Event<Hosted>, _: &mut Effects<Hosted>) {
        let event = match event {
            Event::Opened(conn, peer) => Event::Opened(conn, peer),
            Event::Received(conn, bytes) => Event::Received(conn, bytes),
            Event::Closed(conn, why) => Event::Closed(conn, why),
            Event::Done(op, Ok(Output::Product(product))) => {
                Event::Done(op, Ok(Output::Product(product)))
            }
            Event::Command(()) | Event::Secured(..) | Event::Sent(..) | Event::Done(..) => return,
        };
        if let Ok(mut state) = self.shared.lock() {
            state.is_logging = true;
            state.client.step(now, event, &mut self.fx);
        }
    }

    fn settle(&mut self, now: Now, fx: &mut Effects<Hosted>) {
        let Ok(mut state) = self.shared.lock() else {
            // An application thread has panicked in the machine. Every future now fails.
            self.deadline = None;
            return self.shared.wake_all();
        };
        state.is_woken = false;
        let provider = state.settle(now, &mut self.fx);
        let has_progress = forward(&mut self.fx, &mut state, fx);
        let instant = Instant::now();
        let alarm = state.after_turn(has_progress, instant);
        let alarm = alarm.map(|at| now.mono.after(at.saturating_duration_since(instant)));
        self.deadline = state.client.deadline().into_iter().chain(alarm).min();
        // The driver writes the messages before the next settle, which also sends the records that
        // have left the backlog.
        if state.is_logging || state.client.wants_turn() && state.client.closed().is_none() {
            self.deadline = Some(Time::ZERO);
        }
        state.waiters.woken.extend(provider);
        unlock(state);
    }

    fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    fn inspect(&self, out: &mut dyn Inspect) {
        if let Ok(state) = self.shared.lock() {
            state.client.inspect(out);
        }
    }
}

impl Drop for Hosted {
    /// Makes sure that no future waits for a machine that no longer runs.
    fn drop(&mut self) {
        let why = "the client's thread has failed; please report this bug";
        let error = Error::new(ErrorKind::Broken, why);
        match self.shared.lock() {
            Ok(mut state) => {
                state.stop(&error);
                unlock(state);
            }
            Err(_) => self.shared.wake_all(),
        }
    }
}
