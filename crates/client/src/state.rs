//! The state that the application's threads share with the client's thread: the state machine, the
//! results that it has returned, and the futures that wait for it.

mod backlog;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Instant;

use ottla_client_core::{Client, Delivered, Error, ErrorKind, Outcome, Reply, Ticket};
use ottla_machine::{Effects, Machine, Now};

use crate::security::TokenSupply;
use backlog::Backlog;
pub(crate) use backlog::Waiting;

/// Locks a mutex that is only held to move values, so that poisoning means nothing.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The result of a commit or an admin call.
pub(crate) type Output = Result<Arc<dyn Any + Send + Sync>, Error>;

/// The results of one batch, shared by the deliveries of its records.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) batch: u64,
    pub(crate) results: Mutex<Vec<Delivered>>,
    /// The number of records whose failure the application has seen.
    pub(crate) seen_failures: AtomicU32,
}

impl Completion {
    /// The number of failed records that the application has not seen, and one of the errors.
    fn unseen(&self) -> Option<(u64, Error)> {
        let results = locked(&self.results);
        let mut failed = results.iter().filter(|it| it.result.is_err());
        let count: u32 = failed.clone().map(|it| it.records.len() as u32).sum();
        let count = count.saturating_sub(self.seen_failures.load(Ordering::Relaxed));
        let error = failed.next()?.result.clone().err()?;
        (0 < count).then_some((count.into(), error))
    }
}

/// The delivery failures that `flush` and `close` have to report.
#[derive(Default)]
pub(crate) struct Failures {
    /// Failed batches whose deliveries the application may still look at.
    batches: Vec<Arc<Completion>>,
    /// The length at which `batches` is next pruned.
    prune_at: usize,
    /// The number of other failed records, and the first error.
    unseen: Option<(u64, Error)>,
}

impl Failures {
    fn push(&mut self, completion: Arc<Completion>) {
        self.batches.push(completion);
        if self.prune_at <= self.batches.len() {
            self.fold(|it| Arc::strong_count(it) == 1);
            self.prune_at = 2 * self.batches.len() + 16;
        }
    }

    fn fold(&mut self, mut matches: impl FnMut(&Arc<Completion>) -> bool) {
        for (count, error) in self
            .batches
            .extract_if(.., |it| matches(it))
            .filter_map(|it| it.unseen())
        {
            let may_be_written = error.outcome() == Outcome::Unknown;
            let (earlier, first) = self.unseen.take().unwrap_or((0, error));
            self.unseen = Some((earlier + count, first.unknown_if(may_be_written)));
        }
    }

    /// Reports each failure that the application has not seen, once.
    pub(crate) fn take(&mut self) -> Result<(), Error> {
        self.fold(|_| true);
        match self.unseen.take() {
            None => Ok(()),
            Some((1, error)) => Err(error.within("1 record was not delivered")),
            Some((count, error)) => Err(error.within(&format!(
                "{count} records were not delivered; the first error"
            ))),
        }
    }
}

pub(crate) struct State {
    pub(crate) client: Client,
    pub(crate) tokens: Option<TokenSupply>,
    /// The batches that lack a result, by number.
    completions: BTreeMap<u64, Arc<Completion>>,
    pub(crate) failures: Failures,
    pub(crate) backlog: Backlog,
    /// Whether a commit or the caller reports delivery failures, so that `flush` and `close` need
    /// not.
    pub(crate) skips_failures: bool,
    /// Whether a transaction has yet to read its result, which the next one would overwrite.
    pub(crate) is_ending: bool,
    /// The calls that a future is waiting for.
    pub(crate) calls: BTreeMap<Ticket, Option<Output>>,
    /// The futures to wake when anything changes, by their ids.
    pub(crate) waiters: BTreeMap<u64, Waker>,
    pub(crate) last_waiter: u64,
    /// The earliest timeout of a waiting future.
    pub(crate) alarm: Option<Instant>,
    /// Whether the client's thread has been asked for a turn and has not taken it yet.
    pub(crate) is_woken: bool,
    /// Whether a consumer's polls end instead of returning records.
    pub(crate) is_stopping: bool,
    /// Whether the machine may have emitted messages that have not reached the log. `close` waits
    /// for them, because the process may exit as soon as it returns.
    pub(crate) is_logging: bool,
    /// Whether `close` has been called.
    pub(crate) is_closing: bool,
}

impl State {
    pub(crate) fn new(client: Client, tokens: Option<TokenSupply>) -> State {
        State {
            client,
            tokens,
            completions: BTreeMap::new(),
            failures: Failures::default(),
            backlog: Backlog::default(),
            skips_failures: false,
            calls: BTreeMap::new(),
            waiters: BTreeMap::new(),
            last_waiter: 0,
            alarm: None,
            is_woken: false,
            is_stopping: false,
            is_logging: false,
            is_closing: false,
            is_ending: false,
        }
    }

    #[inline]
    pub(crate) fn completion(&mut self, batch: u64) -> &Arc<Completion> {
        self.completions.entry(batch).or_insert_with(|| {
            Arc::new(Completion {
                batch,
                results: Mutex::default(),
                seen_failures: AtomicU32::new(0),
            })
        })
    }

    /// Stores a result. Returns whether the waiting futures have to be woken.
    pub(crate) fn on_reply(&mut self, reply: Reply) -> bool {
        match reply {
            Reply::Progress => return true,
            Reply::Done(ticket, output) => {
                // The entry is missing if the future has been dropped.
                if let Some(slot) = self.calls.get_mut(&ticket) {
                    *slot = Some(output);
                }
            }
            Reply::Delivered(delivered) => {
                let (batch, is_last) = (delivered.batch, delivered.is_last);
                locked(&self.completion(batch).results).push(delivered);
                if is_last
                    && let Some(completion) = self.completions.remove(&batch)
                    && !self.skips_failures
                    && completion.unseen().is_some()
                {
                    self.failures.push(completion);
                }
            }
        }
        false
    }

    /// Fails all pending work, and returns the futures to wake after unlocking.
    pub(crate) fn stop(&mut self, error: &Error) -> Vec<Waker> {
        self.is_logging = false;
        for reply in self.client.stop(error) {
            self.on_reply(reply);
        }
        let mut waiters = self.take_waiters();
        waiters.extend(self.tokens.as_ref().and_then(|it| it.requester.close()));
        waiters
    }

    /// Runs the state machine's turn. Returns the token provider, if it has to be woken.
    pub(crate) fn settle(&mut self, now: Now, fx: &mut Effects<Client>) -> Option<Waker> {
        if let Some(tokens) = &mut self.tokens {
            tokens.deliver(now, &mut self.client);
        }
        self.client.settle(now, fx);
        let tokens = self.tokens.as_ref();
        tokens
            .filter(|_| self.client.take_token_request())?
            .requester
            .request()
    }

    pub(crate) fn take_waiters(&mut self) -> Vec<Waker> {
        self.alarm = None;
        std::mem::take(&mut self.waiters).into_values().collect()
    }
}

/// The lock around the [`State`].
pub(crate) struct Shared(pub(crate) Mutex<State>);

impl Shared {
    /// Fails if the state machine has panicked, because its state may be inconsistent.
    #[inline]
    pub(crate) fn lock(&self) -> Result<MutexGuard<'_, State>, Error> {
        self.0.lock().map_err(|_| {
            let why = "the client has stopped after a panic; please report this bug";
            Error::new(ErrorKind::Broken, why).unknown_if(true)
        })
    }
}
