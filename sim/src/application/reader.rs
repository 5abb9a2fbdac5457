//! The calls of a consumer that do not depend on how its program processes records: polls, changes
//! of the subscription, seeks, pauses and commits. Consumers, pools and processors all use it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::{
    Batch, Error, ErrorCode, ErrorKind, Polled, Rebalance, Recovery, Start, TopicPartition,
};

use super::handle::{Env, FOREVER, Handle};
use super::oracle::logs::{id_of, is_volatile};
use crate::script::applications::{Action, Naming, Program, SeekTarget, Topic};
use crate::script::{Nanos, SECOND};

/// The timeout for closing a consumer that has failed, which the application then restarts.
pub fn on_failed(env: &Env, error: &Error) -> Option<Nanos> {
    env.trace(|| format!("fails: {error:?}"));
    // A delayed JoinGroup without a member id replaces a static member.
    if !error.is(ErrorCode::FencedInstanceId) {
        env.oracles().on_unexpected("a consumer", error);
    }
    Some(SECOND)
}

/// The topics whose bits are set in `mask`, or all of them if that would leave none.
pub fn select(topics: &[Topic], mask: u8) -> Vec<Topic> {
    let selected = topics
        .iter()
        .zip(0u8..)
        .filter(|it| (mask >> it.1) & 1 == 1);
    let selected: Vec<Topic> = selected.map(|it| *it.0).collect();
    match selected.is_empty() {
        true => topics.to_vec(),
        false => selected,
    }
}

fn describe(batch: &Batch) -> String {
    let slices = batch.slices().iter().map(|slice| {
        let offsets: Vec<i64> = slice.entries().iter().map(|it| it.offset).collect();
        format!("{} {offsets:?}", slice.chunk().partition())
    });
    slices.collect::<Vec<_>>().join(", ")
}

/// A consumer, and what its program remembers about it.
pub struct Reader<'a> {
    handle: &'a Handle,
    /// The topics that it has to read in the end.
    topics: Vec<Topic>,
    /// The topics that it reads now. There are none after `unsubscribe`.
    current: Vec<Topic>,
    naming: Naming,
    /// When to read all topics again.
    restore_at: Option<Nanos>,
    /// The partitions that it owns according to the rebalance events, if it listens for them.
    announced: Option<BTreeSet<TopicPartition>>,
    /// When to resume each paused partition.
    paused: BTreeMap<TopicPartition, Nanos>,
    /// How many records of the next batch to keep.
    kept: Option<usize>,
    fails_rebalance: bool,
}

impl<'a> Reader<'a> {
    /// The first [`Reader::refresh`] subscribes to the topics or assigns them.
    pub fn new(handle: &'a Handle, topics: Vec<Topic>, listens: bool) -> Reader<'a> {
        if listens {
            handle.with(|it| it.consumer().listen_for_rebalances());
        }
        Reader {
            handle,
            topics,
            current: Vec::new(),
            naming: match handle.env.script.is_member() {
                true => Naming::Topics,
                false => Naming::Partitions,
            },
            restore_at: Some(0),
            announced: listens.then(BTreeSet::new),
            paused: BTreeMap::new(),
            kept: None,
            fails_rebalance: false,
        }
    }

    /// Whether records are finished one by one, instead of by the next poll.
    fn is_pool(&self) -> bool {
        matches!(self.handle.env.script.program, Program::Pool(_))
    }

    fn owned(&self) -> Vec<TopicPartition> {
        self.handle.with(|it| it.consumer().assignment())
    }

    /// Ends the pauses and subscriptions whose time is over, and assigns new partitions.
    pub fn refresh(&mut self) -> Result<(), Error> {
        let now = self.handle.env.now();
        if self.restore_at.take_if(|at| *at <= now).is_some() {
            self.subscribe(self.topics.clone())?;
        } else if self.naming == Naming::Partitions {
            self.assign()?;
        }
        let owned = self.owned();
        for (id, _) in self.paused.extract_if(.., |_, until| *until <= now) {
            if owned.contains(&id) {
                (self.handle).with(|it| it.consumer().set_paused(&[id], false))?;
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, topics: Vec<Topic>) -> Result<(), Error> {
        let handle = self.handle;
        let names: Vec<&str> = topics.iter().map(|it| it.name()).collect();
        self.current = topics;
        match self.naming {
            Naming::Topics => handle.with(|it| it.consumer().subscribe(names))?,
            Naming::Pattern => {
                handle.with(|it| it.consumer().subscribe_pattern(&names.join("|")))?
            }
            Naming::Partitions => self.assign()?,
        }
        self.on_subscribed();
        Ok(())
    }

    /// Assigns the partitions of the current topics that exist.
    fn assign(&self) -> Result<(), Error> {
        let oracles = self.handle.env.oracles();
        let partitions = self.current.iter().flat_map(|it| oracles.logs.of(*it));
        let mut all: Vec<_> = partitions.map(|it| it.0.clone()).collect();
        all.sort();
        if all == self.owned() {
            return Ok(());
        }
        let starts = all.into_iter().map(|id| (id, Start::Committed));
        self.handle.with(|it| it.consumer().assign(starts))
    }

    fn unsubscribe(&mut self) -> Result<(), Error> {
        let handle = self.handle;
        handle.with(|it| it.consumer().unsubscribe())?;
        self.current.clear();
        handle.env.oracles().consumers.on_unsubscribed(handle.key);
        self.on_subscribed();
        Ok(())
    }

    fn on_subscribed(&self) {
        let owned = self.owned();
        let mut oracles = self.handle.env.oracles();
        oracles.consumers.on_subscribed(self.handle.key, &owned);
    }

    /// Waits for up to `most` records. The batch is empty after a timeout or a rebalance.
    pub async fn poll(&mut self, most: usize, timeout: Nanos) -> Result<Batch, Error> {
        let handle = self.handle;
        let env = &handle.env;
        if !self.is_pool() {
            env.oracles().consumers.on_finished(handle.key, false);
        }
        let poll = || handle.with(|it| it.consumer().poll_batch(most));
        match handle.until("poll", timeout, poll).await {
            Ok(Some(Polled::Records(batch))) => {
                self.on_records(&batch);
                return Ok(batch);
            }
            Ok(Some(Polled::Rebalance(event))) => self.on_rebalance(event),
            Ok(None) => {}
            Err(error) => self.on_poll_error(error)?,
        }
        Ok(Batch::default())
    }

    fn on_records(&self, batch: &Batch) {
        let handle = self.handle;
        let env = &handle.env;
        handle.count_calls(batch.len());
        let oracles = &mut *env.oracles();
        oracles.trace(env.script.id, || format!("polls {}", describe(batch)));
        let verdict = (oracles.consumers).on_records(&oracles.logs, handle.key, batch);
        oracles.note(verdict);
        if env.script.setting("isolation.level") != Some("read_uncommitted") {
            let mut ids = batch.iter().filter_map(|it| id_of(it.value()));
            let verdict = ids.try_for_each(|id| oracles.deliveries.on_read(id));
            oracles.note(verdict);
        }
        let mut partitions = batch.slices().iter().map(|it| it.chunk().partition());
        if let Some(announced) = &self.announced
            && let Some(id) = partitions.find(|it| !announced.contains(it))
        {
            let what = format!("a poll returned records of {id}, which no event has assigned");
            oracles.fire("client-ownership", what);
        }
    }

    /// Handles a change of the assignment, or fails to.
    pub fn on_rebalance(&mut self, event: Rebalance) {
        let handle = self.handle;
        let fails = std::mem::take(&mut self.fails_rebalance);
        handle
            .env
            .trace(|| format!("handles {event:?}, fails: {fails}"));
        if fails {
            handle.with(|it| it.consumer().fail_rebalance(event.clone()));
        }
        let announced = self.announced.as_mut().expect("the consumer listens");
        match event {
            Rebalance::Assigned(_) if fails => {}
            Rebalance::Assigned(partitions) => announced.extend(partitions),
            Rebalance::Revoked(partitions) | Rebalance::Lost(partitions) => {
                announced.retain(|it| !partitions.contains(it))
            }
        }
    }

    /// Seeks to the start of a partition that `auto.offset.reset` has left without a position.
    fn on_poll_error(&self, error: Error) -> Result<(), Error> {
        let env = &self.handle.env;
        let Some((topic, index)) = error.partition() else {
            return Err(error);
        };
        let id = TopicPartition::new(topic, index);
        let is_trimmed = 0 < env.oracles().logs.deleted_below(&id);
        let is_out_of_range = is_trimmed && error.is(ErrorCode::OffsetOutOfRange);
        let is_expected = match env.script.setting("auto.offset.reset") {
            None => is_out_of_range,
            Some("none") => is_out_of_range || error.kind() == ErrorKind::Invalid,
            Some(_) => false,
        };
        match is_expected {
            true => self.seek(&id, SeekTarget::Earliest),
            false => Err(error),
        }
    }

    /// Gives back the end of the last poll's batch, if a step has asked for that. Returns the
    /// number of records that the program keeps.
    pub fn put_back(&mut self, batch: &Batch) -> usize {
        let handle = self.handle;
        let env = &handle.env;
        let Some(kept) = self.kept.take_if(|_| !batch.is_empty()) else {
            return batch.len();
        };
        let kept = kept % batch.len();
        let unread = batch.after(kept);
        let repeats = env.random(1) == 0;
        env.trace(|| format!("puts back all but {kept} records, as unfinished: {repeats}"));
        handle.with(|it| match repeats {
            true => it.consumer().repeat_unfinished(Some(&unread)),
            false => it.consumer().put_back(&unread),
        });
        let consumers = &mut env.oracles().consumers;
        consumers.on_put_back(handle.key, unread.len());
        if repeats && !self.is_pool() {
            consumers.on_finished(handle.key, false);
        }
        kept
    }

    /// Takes a step that is not specific to the program.
    pub async fn perform(&mut self, action: Action) -> Result<(), Error> {
        let handle = self.handle;
        let env = &handle.env;
        handle.count_calls(1);
        match action {
            Action::Stall(lasts) => env.sleep(lasts).await,
            Action::PutBack(kept) => self.kept = Some(kept as usize),
            Action::FailRebalance => self.fails_rebalance = true,
            Action::Commit
            | Action::CancelCommit(_)
            | Action::CommitNowait
            | Action::CommitOffset { .. } => self.commit(action).await?,
            Action::Seek { nth, to } => {
                if let Some(id) = self.partition(nth).filter(|it| !is_volatile(it)) {
                    self.seek(&id, to)?;
                }
            }
            Action::Pause { nth, lasts } => {
                if let Some(id) = self.partition(nth) {
                    self.paused.insert(id.clone(), env.now() + lasts);
                    handle.with(|it| it.consumer().set_paused(&[id], true))?;
                }
            }
            Action::Subscribe {
                mask,
                naming,
                lasts,
            } => {
                self.change_naming(naming)?;
                self.subscribe(select(&self.topics, mask))?;
                self.restore_at = Some(env.now() + lasts);
            }
            Action::Unsubscribe(lasts) => {
                self.unsubscribe()?;
                self.restore_at = Some(env.now() + lasts);
            }
            Action::AwaitReady(timeout) => {
                let is_ready = || handle.with(|it| Ok(it.consumer().is_ready()?.then_some(())));
                handle.until("be ready", timeout, is_ready).await?;
            }
            other => panic!("a consumer cannot perform {other:?}"),
        }
        Ok(())
    }

    /// A group has either members, or one consumer that assigns its partitions.
    fn change_naming(&mut self, naming: Naming) -> Result<(), Error> {
        let script = &self.handle.env.script;
        if (naming == Naming::Partitions) != (self.naming == Naming::Partitions) {
            if script.setting("group.id").is_some() {
                return Ok(());
            }
            self.unsubscribe()?;
        }
        self.naming = naming;
        Ok(())
    }

    fn partition(&self, nth: u32) -> Option<TopicPartition> {
        let owned = self.owned();
        owned.get(nth as usize % owned.len().max(1)).cloned()
    }

    async fn commit(&self, action: Action) -> Result<(), Error> {
        let handle = self.handle;
        let env = &handle.env;
        let mut offsets = None;
        if !self.is_pool() {
            env.oracles().consumers.on_finished(handle.key, true);
            if let Action::CommitOffset { nth, back } = action
                && let Some(id) = self.partition(nth)
                && let Some(position) = handle.with(|it| it.consumer().position(&id))?
            {
                let offset = (position - i64::from(back)).max(0);
                offsets = Some(vec![(id, offset.into())]);
            }
        }
        // A consumer without a subscription cannot subscribe while a commit is queued.
        let may_leave_queued = !self.current.is_empty();
        let timeout = match action {
            Action::CommitNowait if may_leave_queued => {
                return handle.with(|it| it.consumer().commit_nowait(None));
            }
            Action::CancelCommit(after) if may_leave_queued => after,
            _ => FOREVER,
        };
        let ticket = handle.with(|it| match offsets {
            Some(offsets) => it.consumer().commit_offsets(offsets),
            None => it.consumer().commit(),
        })?;
        if let Err(error) = handle.result(ticket, timeout).await
            && error.recovery() != Recovery::Retry
            && !error.is_rebalance()
            && !error.is(ErrorCode::FencedInstanceId)
            && !self.is_explained_by_deletion(&error)
        {
            env.oracles().on_unexpected("commit", &error);
        }
        Ok(())
    }

    /// Whether a commit has failed while the recreated topic did not exist.
    fn is_explained_by_deletion(&self, error: &Error) -> bool {
        let partition = format!("{}-", Topic::Recreated.name());
        error.is(ErrorCode::UnknownTopicOrPartition) && error.message().contains(&partition)
    }

    fn seek(&self, id: &TopicPartition, to: SeekTarget) -> Result<(), Error> {
        let handle = self.handle;
        let env = &handle.env;
        let position = handle.with(|it| it.consumer().position(id))?;
        let start = match (to, position) {
            (SeekTarget::Back(by), Some(at)) => Start::Offset((at - i64::from(by)).max(0)),
            (SeekTarget::Forward(by), Some(at)) => {
                // A deposed leader would report a later offset as out of range.
                let fetch = handle.with(|it| it.consumer().last_fetch(id));
                let end = fetch.map_or(at, |it| it.high_watermark.max(at));
                Start::Offset(end.min(at + i64::from(by)))
            }
            (SeekTarget::Back(_) | SeekTarget::Forward(_) | SeekTarget::Earliest, _) => {
                Start::Earliest
            }
            (SeekTarget::Ago(ms), _) => Start::Timestamp(env.oracles().wall - i64::from(ms)),
            (SeekTarget::Latest, _) => Start::Latest,
            (SeekTarget::Committed, _) => Start::Committed,
        };
        let result = handle.with(|it| it.consumer().seek([(id.clone(), start)]));
        env.trace(|| format!("seeks {id} to {start:?}: {result:?}"));
        match result {
            // The consumer rejects a seek while its handlers have records of the partition.
            Err(error) if error.kind() == ErrorKind::Invalid && env.script.runs_jobs() => {
                return Ok(());
            }
            result => result?,
        }
        let now = env.now();
        let consumers = &mut env.oracles().consumers;
        consumers.on_seek(now, handle.key, id, start);
        if let (Start::Offset(to), Some(from)) = (start, position) {
            // Without marks, the consumer may commit the new position immediately.
            let first = if self.is_pool() { from } else { 0 };
            consumers.on_skipped(handle.key, id, first..to);
        }
        Ok(())
    }
}

/// Closes a consumer, early if there is a `timeout`. Returns whether the application has finished.
pub async fn close(handle: Handle, timeout: Option<Nanos>) -> bool {
    // The program handles each of the last rebalance events by doing nothing.
    while let Some(event) = handle.with(|it| it.consumer().rebalance_before_close()) {
        handle
            .env
            .trace(|| format!("handles {event:?} before it closes"));
    }
    handle.close(timeout.unwrap_or(FOREVER)).await;
    timeout.is_none()
}
