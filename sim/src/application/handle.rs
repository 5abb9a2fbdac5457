//! What a program can do: call its clients and wait, as with `crates/client/src/link.rs`.
//!
//! A program is a future. It is resumed only at its own timeout, or after the client that it waits
//! for has reported progress. If a wait succeeds only because it has timed out, the client has lost
//! a wakeup (`client-wakeups`).

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use ottla_client_core::{Client, Config, Error, Role, Ticket};

use super::hosted::Hosted;
use super::oracle::Oracles;
use crate::draw::Stream;
use crate::oracle::Verdict;
use crate::script::applications::{Action, Application};
use crate::script::{MS, Nanos, SECOND, Script};

/// The timeout of a wait that must end by itself. It exceeds the time that a run has to finish.
pub const FOREVER: Nanos = 1_000 * SECOND;

/// The state of a process that its program can change.
pub struct State {
    pub clients: BTreeMap<u64, Hosted>,
    /// When to resume the program.
    pub resume_at: Nanos,
    /// The client whose progress resumes it earlier.
    pub awaited: Option<u64>,
    /// The index of the first step that the program has not taken.
    pub next_step: usize,
    pub started_clients: u64,
    pub random: Stream,
}

/// The surroundings of a program.
#[derive(Clone)]
pub struct Env {
    pub run: Arc<Script>,
    pub script: Rc<Application>,
    pub oracles: Rc<RefCell<Oracles>>,
    pub state: Rc<RefCell<State>>,
}

impl Env {
    pub fn oracles(&self) -> RefMut<'_, Oracles> {
        self.oracles.borrow_mut()
    }

    pub fn now(&self) -> Nanos {
        self.oracles().now
    }

    pub fn trace(&self, line: impl FnOnce() -> String) {
        self.oracles().trace(self.script.id, line);
    }

    /// Runs a check of the oracles, and keeps its verdict.
    pub fn check(&self, check: impl FnOnce(&mut Oracles) -> Verdict) {
        let mut oracles = self.oracles();
        let verdict = check(&mut oracles);
        oracles.note(verdict);
    }

    /// A random number from 0 to `most`.
    pub fn random(&self, most: u64) -> u64 {
        self.state.borrow_mut().random.within(0, most)
    }

    /// Starts a client.
    pub fn start(&self, role: Role) -> Handle {
        let mut state = self.state.borrow_mut();
        state.started_clients += 1;
        let key = u64::from(self.script.id) * 1_000_000 + state.started_clients;
        let (hosted, config) = Hosted::new(&self.run, self.script.clone(), role, key);
        state.clients.insert(key, hosted);
        self.trace(|| format!("starts {role:?} {key}"));
        if role == Role::Consumer {
            self.oracles().consumers.on_started(key, &self.script);
        }
        let env = self.clone();
        Handle { env, key, config }
    }

    /// The index and the time of the program's next step. No step starts after the horizon.
    fn upcoming(&self) -> Option<(usize, Nanos)> {
        let steps = self.script.steps.iter().enumerate();
        let mut steps = steps.skip(self.state.borrow().next_step);
        let (index, step) = steps.find(|it| !it.1.what.is_fault())?;
        (self.now() < self.run.horizon).then_some((index, step.at))
    }

    /// Takes the next step if it is due.
    pub fn take_step(&self) -> Option<Action> {
        let (index, _) = self.upcoming().filter(|it| it.1 <= self.now())?;
        self.state.borrow_mut().next_step = index + 1;
        let action = self.script.steps[index].what.clone();
        self.trace(|| format!("{action:?}"));
        Some(action)
    }

    /// How long the program may wait before it has to look at its steps or the run again.
    pub fn idle_time(&self) -> Nanos {
        let next = self.upcoming().map_or(Nanos::MAX, |it| it.1);
        next.saturating_sub(self.now()).min(400 * MS)
    }

    pub async fn sleep(&self, lasts: Nanos) {
        self.suspend(None, self.now() + lasts).await;
    }

    /// Returns whether `client` has reported progress.
    async fn suspend(&self, client: Option<u64>, until: Nanos) -> bool {
        let mut is_registered = false;
        poll_fn(|_| {
            let mut state = self.state.borrow_mut();
            if std::mem::replace(&mut is_registered, true) {
                return Poll::Ready(state.awaited.take().is_none());
            }
            (state.awaited, state.resume_at) = (client, until);
            Poll::Pending
        })
        .await
    }
}

/// A running client.
pub struct Handle {
    pub env: Env,
    pub key: u64,
    pub config: Config,
}

impl Handle {
    fn hosted(&self) -> RefMut<'_, Hosted> {
        RefMut::map(self.env.state.borrow_mut(), |state| {
            state.clients.get_mut(&self.key).expect("the client runs")
        })
    }

    /// Calls the machine, and gives it a turn if it asks for one.
    pub fn with<T>(&self, call: impl FnOnce(&mut Client) -> T) -> T {
        let mut hosted = self.hosted();
        let result = call(&mut hosted.client);
        hosted.is_woken |= hosted.client.wants_turn();
        result
    }

    /// Counts work of the application, which justifies requests.
    pub fn count_calls(&self, count: usize) {
        self.hosted().count_calls(count);
    }

    /// `default.api.timeout.ms`.
    pub fn api_timeout(&self) -> Nanos {
        self.config.api_timeout_ms as u64 * MS
    }

    /// Waits until `check` returns a value, or returns `None` after the timeout.
    pub async fn until<T>(
        &self,
        what: &str,
        timeout: Nanos,
        mut check: impl FnMut() -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let (deadline, mut is_woken) = (self.env.now() + timeout, true);
        loop {
            let result = check();
            let is_over = !matches!(result, Ok(None));
            if is_over && !is_woken {
                let what = format!("the application could {what}, but the client did not wake it");
                self.env.oracles().fire("client-wakeups", what);
            }
            if is_over || deadline <= self.env.now() {
                return result;
            }
            is_woken = self.env.suspend(Some(self.key), deadline).await;
        }
    }

    /// Like `until`, for a call of the machine. A timeout is an error.
    pub async fn within<T>(
        &self,
        what: &str,
        timeout: Nanos,
        mut check: impl FnMut(&mut Client) -> Result<Option<T>, Error>,
    ) -> Result<T, Error> {
        let found = self.until(what, timeout, || self.with(&mut check)).await?;
        found.ok_or_else(|| Error::timed_out(what, None))
    }

    /// Waits for the result of a commit or an admin call.
    pub async fn result(&self, ticket: Ticket, timeout: Nanos) -> Result<(), Error> {
        self.count_calls(1);
        let result = || Ok(self.hosted().results.get(&ticket).cloned());
        let result = self.until("get a result", timeout, result).await?;
        result.unwrap_or_else(|| Err(Error::timed_out("get a result", None)))
    }

    /// Shuts down in order, and stops after the timeout in any case.
    pub async fn close(self, timeout: Nanos) {
        self.env.oracles().consumers.on_ended(self.key);
        self.with(Client::close);
        let closed = self.within("close", timeout, |it| Ok(it.closed())).await;
        self.env
            .trace(|| format!("closed {}: {closed:?}", self.key));
        if closed.is_ok() {
            self.env.check(|it| it.deliveries.on_flushed(self.key));
        }
        let mut hosted = self.hosted();
        for reply in hosted.client.stop(&Error::closed()) {
            hosted.on_reply(reply, &mut self.env.oracles());
        }
        (hosted.is_woken, hosted.is_stopped) = (true, true);
        self.env.check(|it| it.deliveries.on_flushed(self.key));
    }
}
