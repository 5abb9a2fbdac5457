//! The store as the requests of one node use it. All of this runs on the server's thread.
//!
//! One task reads the topic, in numbered rounds. A request waits for a round that starts after it
//! has arrived, so concurrent requests share rounds. Changes take turns, and one that loses to
//! another node is decided again.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::ListTopics;
use ottla_client::{Admin, Error as ClientError, ErrorCode, Level, Producer};
use ottla_protocol::Uuid;
use ottla_web::Log;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::partition::{self, Location, is_permanent};
use super::replica::{Outcome, Position, Proposal, Replica};
use super::requests::{Append, Fetch};
use super::topic::{self, TOPIC};
use crate::error::{Code, Error, Result};
use crate::limits::{IDLE_INTERVAL, READ_TIMEOUT, STALE_AFTER, WRITE_TIMEOUT};
use crate::model::{Record, State};
use crate::rules::Decision;

const FIRST_BACKOFF: Duration = Duration::from_millis(5);
const LAST_BACKOFF: Duration = Duration::from_millis(500);
/// After this many writes in a row, a node pauses for as long as two writes take. Otherwise the
/// node closest to the leader would win every race.
const STREAK: u32 = 16;

/// The results of the rounds, by their numbers.
#[derive(Default)]
struct Progress {
    succeeded: u64,
    /// The last round, if it has failed.
    failed: Option<(u64, ClientError)>,
}

/// The state of the change whose turn it is.
#[derive(Default)]
struct Writer {
    /// The topic whose configs have been checked.
    checked: Uuid,
    /// The number of writes in a row, and the time before which another one continues them.
    streak: Option<(u32, Instant)>,
}

pub struct Store {
    admin: Admin,
    log: Log,
    replica: RefCell<Replica>,
    location: RefCell<Option<Location>>,
    started: Cell<u64>,
    wanted: Notify,
    progress: watch::Sender<Progress>,
    writer: Mutex<Writer>,
}

fn failure(error: &ClientError) -> Error {
    Code::Store.with(format!("The registry cannot use its topic: {error}"))
}

fn timed_out(what: &str, cause: Option<&ClientError>) -> Error {
    let cause = cause.map_or("the cluster is too slow".into(), ToString::to_string);
    Code::Timeout.with(format!("Timed out {what}: {cause}"))
}

async fn back_off(backoff: &mut Duration) {
    *backoff = (*backoff * 2).clamp(FIRST_BACKOFF, LAST_BACKOFF);
    sleep(*backoff).await;
}

impl Store {
    pub fn new(admin: Admin, log: Log) -> Store {
        Store {
            admin,
            log,
            replica: RefCell::default(),
            location: RefCell::default(),
            started: Cell::new(0),
            wanted: Notify::new(),
            progress: watch::Sender::default(),
            writer: Mutex::default(),
        }
    }

    /// The background work, which never ends.
    pub async fn run(&self) {
        tokio::join!(self.read_on_demand(), self.maintain());
    }

    async fn read_on_demand(&self) {
        loop {
            self.wanted.notified().await;
            let (since, mut backoff, mut has_warned) = (Instant::now(), Duration::ZERO, false);
            loop {
                let round = self.started.get() + 1;
                self.started.set(round);
                let Err(error) = self.read().await else {
                    self.progress.send_replace(Progress {
                        succeeded: round,
                        failed: None,
                    });
                    break;
                };
                if !has_warned && (is_permanent(&error) || READ_TIMEOUT < since.elapsed()) {
                    (self.log)(
                        Level::Warn,
                        &format!("the schema registry is unavailable: {error}"),
                    );
                    has_warned = true;
                }
                self.progress
                    .send_modify(|it| it.failed = Some((round, error)));
                back_off(&mut backoff).await;
            }
            if has_warned {
                (self.log)(Level::Info, "the schema registry is available again");
            }
        }
    }

    /// One round.
    async fn read(&self) -> Result<(), ClientError> {
        let known = self.location.borrow().clone();
        let is_current = match known {
            Some(known) => partition::catch_up(&self.admin, &known, &self.replica)
                .await
                .is_ok(),
            None => false,
        };
        if !is_current {
            self.location.take();
            let found = partition::locate(&self.admin).await?;
            match &found {
                Some(found) => partition::catch_up(&self.admin, found, &self.replica).await?,
                None => self.replica.borrow_mut().replace(Replica::default()),
            }
            self.location.replace(found);
        }
        if let Some((count, why)) = self.replica.borrow_mut().skipped.take() {
            let message = format!(
                "the schema registry ignores {count} records of topic {TOPIC}, the first at {why}"
            );
            (self.log)(Level::Warn, &message);
        }
        Ok(())
    }

    /// Keeps the state recent for the time when the cluster is down, and replaces void records.
    async fn maintain(&self) {
        loop {
            // `read_on_demand` reports a failed read.
            if self.current().await.is_ok()
                && self.replica.borrow().repair().is_some()
                && let Err(error) = self
                    .commit(Instant::now(), async |_| Ok(Decision::unchanged(())), None)
                    .await
            {
                (self.log)(
                    Level::Warn,
                    &format!("cannot repair topic {TOPIC}: {}", error.message),
                );
            }
            sleep(IDLE_INTERVAL).await;
        }
    }

    /// The topics that exist, as far as the registry's own principal may describe them.
    pub async fn topic_names(&self) -> Result<Vec<String>> {
        let topics = self.admin.run(ListTopics { internal: true }).await;
        let failed = |why| Code::Store.with(format!("The registry cannot list the topics: {why}"));
        Ok(topics
            .map_err(failed)?
            .into_iter()
            .map(|it| it.name)
            .collect())
    }

    /// The state that the node has read so far.
    pub fn cached(&self) -> Arc<State> {
        self.replica.borrow().state.clone()
    }

    /// Waits for a round that starts after this call.
    async fn refresh(&self) -> Result<()> {
        let round = self.started.get() + 1;
        self.wanted.notify_one();
        let mut progress = self.progress.subscribe();
        loop {
            match &*progress.borrow_and_update() {
                Progress { succeeded, .. } if round <= *succeeded => return Ok(()),
                Progress {
                    failed: Some((last, error)),
                    ..
                } if round <= *last && is_permanent(error) => {
                    return Err(failure(error));
                }
                _ => {}
            }
            progress.changed().await.expect("the store has the sender");
        }
    }

    fn read_failure(&self) -> Option<ClientError> {
        self.progress
            .borrow()
            .failed
            .as_ref()
            .map(|it| it.1.clone())
    }

    /// A state with every change that any node had acknowledged before this call.
    pub async fn current(&self) -> Result<Arc<State>> {
        let result = timeout(READ_TIMEOUT, self.refresh()).await;
        result.map_err(|_| {
            timed_out(
                &format!("reading topic {TOPIC}"),
                self.read_failure().as_ref(),
            )
        })??;
        Ok(self.cached())
    }

    /// Like `current`, but returns `None` soon if the topic is unavailable.
    pub async fn current_if_available(&self) -> Option<Arc<State>> {
        let is_available = self.progress.borrow().failed.is_none();
        let is_current = is_available && timeout(STALE_AFTER, self.refresh()).await == Ok(Ok(()));
        is_current.then(|| self.cached())
    }

    /// Decides a change and appends it. `decide` runs again if the state has changed meanwhile.
    pub async fn change<T>(
        &self,
        decide: impl AsyncFn(Arc<State>) -> Result<Decision<T>>,
    ) -> Result<T> {
        let start = Instant::now();
        self.current().await?;
        // The first decision is the expensive one, so it does not hold up other changes.
        let position = self.replica.borrow().position;
        let decision = decide(self.cached()).await?;
        match decision.records.is_empty() {
            true => Ok(decision.response),
            false => self.commit(start, decide, Some((position, decision))).await,
        }
    }

    async fn commit<T>(
        &self,
        start: Instant,
        decide: impl AsyncFn(Arc<State>) -> Result<Decision<T>>,
        mut decided: Option<(Position, Decision<T>)>,
    ) -> Result<T> {
        let cause = RefCell::new(None);
        let attempts = async {
            let mut writer = self.writer.lock().await;
            loop {
                self.prepare_topic(&mut writer, &cause).await?;
                let (position, repair) = (
                    self.replica.borrow().position,
                    self.replica.borrow().repair(),
                );
                let state = self.cached();
                if let Some(repair) = repair {
                    self.append(propose(state, position, &repair)?, &cause)
                        .await?;
                    continue;
                }
                let decision = match decided.take() {
                    Some((at, decision)) if at == position => decision,
                    _ => decide(state.clone()).await?,
                };
                if decision.records.is_empty() {
                    return Ok(decision.response);
                }
                crate::audit::note_write();
                let sent = Instant::now();
                if self
                    .append(propose(state, position, &decision.records)?, &cause)
                    .await?
                {
                    writer.pause_after_streak(sent).await;
                    return Ok(decision.response);
                }
                writer.streak = None;
            }
        };
        timeout_at(start + WRITE_TIMEOUT, attempts)
            .await
            .unwrap_or_else(|_| {
                let what =
                    format!("writing to topic {TOPIC}, and the change may still take effect");
                Err(timed_out(
                    &what,
                    self.read_failure().or(cause.take()).as_ref(),
                ))
            })
    }

    /// Creates the topic or checks its configs, once.
    async fn prepare_topic(
        &self,
        writer: &mut Writer,
        cause: &RefCell<Option<ClientError>>,
    ) -> Result<()> {
        let mut backoff = Duration::ZERO;
        loop {
            let id = self.replica.borrow().position.topic;
            let result = if id.is_zero() {
                topic::create(&self.admin).await
            } else if id == writer.checked {
                return Ok(());
            } else {
                topic::require_compaction(&self.admin).await.map(|replaced| {
                    writer.checked = id;
                    if let Some(policy) = replaced {
                        let message = format!("changed cleanup.policy of topic {TOPIC} from {policy} to compact, so that schemas never expire");
                        (self.log)(Level::Warn, &message);
                    }
                })
            };
            match result {
                Ok(()) => {}
                Err(error) if error.is_denial() => return Err(failure(&error)),
                Err(error) => {
                    cause.replace(Some(error));
                    back_off(&mut backoff).await;
                }
            }
            self.refresh().await?;
        }
    }

    /// Sends the proposal until a batch is committed at its position. Returns whether it has won.
    async fn append(
        &self,
        proposal: Proposal,
        cause: &RefCell<Option<ClientError>>,
    ) -> Result<bool> {
        let mut backoff = Duration::ZERO;
        loop {
            let view = self.location.borrow().as_ref().map(|it| it.view.clone());
            let Position { topic, offset, .. } = proposal.position;
            if let Some(view) = view {
                let append = Append {
                    leader: view.leader,
                    topic,
                    batch: proposal.batch.clone(),
                };
                let mut result = self.admin.run(append).await;
                if let Err(error) = &result
                    && error.is(ErrorCode::OutOfOrderSequenceNumber)
                {
                    // Another node's batch is at the position. Wait until it is committed.
                    cause.replace(Some(error.clone()));
                    result = self
                        .admin
                        .run(Fetch::<true> {
                            view,
                            offset,
                            last_epoch: None,
                        })
                        .await
                        .map(drop);
                }
                match result {
                    Ok(()) => {}
                    Err(error) if error.is(ErrorCode::MessageTooLarge) => {
                        return Err(Code::TooLarge.with(format!(
                            "The change is too large: raise max.message.bytes of topic {TOPIC}"
                        )));
                    }
                    Err(error) if error.is_denial() => return Err(failure(&error)),
                    Err(error) => drop(cause.replace(Some(error))),
                }
            }
            self.refresh().await?;
            let outcome = self.replica.borrow().outcome(&proposal);
            match outcome {
                Outcome::Pending => back_off(&mut backoff).await,
                Outcome::Won => return Ok(true),
                Outcome::Lost => return Ok(false),
                Outcome::Unknown => {
                    return Err(Code::Store
                        .with("The change may or may not have taken effect: send it again"));
                }
            }
        }
    }
}

/// Takes the state by value, because replay has to copy a state that is still shared.
fn propose(state: Arc<State>, position: Position, records: &[Record]) -> Result<Proposal> {
    let token = getrandom::u64()
        .map_err(|why| Code::Store.with(format!("Cannot generate a token: {why}")))?;
    Ok(Proposal::new(
        &state,
        position,
        records,
        token,
        Producer::now_ms(),
    ))
}

impl Writer {
    async fn pause_after_streak(&mut self, sent: Instant) {
        let pause = (sent.elapsed() * 2).min(LAST_BACKOFF);
        let count = self
            .streak
            .filter(|it| sent < it.1)
            .map_or(1, |it| it.0 + 1);
        self.streak = Some((count % STREAK, Instant::now() + pause));
        if count == STREAK {
            sleep(pause).await;
        }
    }
}
