//! The program that reads records, in a group or from assigned partitions. After the faults, it must
//! reach the end of its topics and close.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::{
    Batch, Error, ErrorCode, Polled, Rebalance, Recovery, Role, Start, TopicPartition,
};

use super::handle::{Env, FOREVER, Handle};
use super::oracle::logs::id_of;
use crate::script::applications::{Action, Application, SeekTarget, Topic};
use crate::script::{Nanos, SECOND};

/// Finishes the last records, and waits for more. Fails if the consumer has been fenced.
pub async fn poll(consumer: &Handle) -> Result<Option<Polled<Batch>>, Error> {
    let (env, most) = (&consumer.env, consumer.config.max_poll_records);
    env.oracles().consumers.on_finished(consumer.key, false);
    let poll = || consumer.with(|it| it.consumer().poll_batch(most));
    let polled = consumer.until("poll", env.idle_time(), poll).await;
    let oracles = &mut *env.oracles();
    match &polled {
        Ok(Some(Polled::Records(batch))) => {
            consumer.count_calls(batch.len());
            oracles.trace(env.script.id, || format!("polls {}", describe(batch)));
            let verdict = (oracles.consumers).on_records(&oracles.logs, consumer.key, batch);
            oracles.note(verdict);
            if env.script.setting("isolation.level") != Some("read_uncommitted") {
                let mut ids = batch.iter().filter_map(|it| id_of(it.value()));
                let verdict = ids.try_for_each(|id| oracles.deliveries.on_read(id));
                oracles.note(verdict);
            }
        }
        Err(error) if !is_explained(env, error) => oracles.on_unexpected("poll", error),
        Ok(None) => {}
        other => oracles.trace(env.script.id, || format!("polls {other:?}")),
    }
    polled
}

pub fn is_explained(env: &Env, error: &Error) -> bool {
    let strategies = |it: &Application| it.settings.get("partition.assignment.strategy").cloned();
    let members = env.run.applications.iter();
    let mut members = members.filter(|it| it.setting("group.id") == env.script.setting("group.id"));
    // A new coordinator knows only one assignor of each member: the one that the group uses.
    error.is(ErrorCode::InconsistentGroupProtocol)
        && members.any(|it| strategies(it) != strategies(&env.script))
        // A delayed JoinGroup without a member id replaces a static member.
        || error.is(ErrorCode::FencedInstanceId)
}

fn describe(batch: &Batch) -> String {
    let slices = batch.slices().iter().map(|slice| {
        let offsets: Vec<i64> = slice.entries().iter().map(|it| it.offset).collect();
        format!("{} {offsets:?}", slice.chunk().partition())
    });
    slices.collect::<Vec<_>>().join(", ")
}

/// Runs one client. Returns whether the application has finished its work.
pub async fn run(env: Env, topics: Vec<Topic>, listens: bool, work: Nanos) -> bool {
    let handle = env.start(Role::Consumer);
    let mut consumer = Consumer {
        handle: &handle,
        topics,
        announced: listens.then(BTreeSet::new),
        paused: BTreeMap::new(),
        put_back: None,
    };
    let timeout = consumer.work(work).await.unwrap_or(Some(SECOND));
    handle.close(timeout.unwrap_or(FOREVER)).await;
    timeout.is_none()
}

struct Consumer<'a> {
    handle: &'a Handle,
    topics: Vec<Topic>,
    /// The partitions that it owns according to the rebalance events, if it listens for them.
    announced: Option<BTreeSet<TopicPartition>>,
    /// When to resume each paused partition.
    paused: BTreeMap<TopicPartition, Nanos>,
    /// How many records of the next batch to keep.
    put_back: Option<usize>,
}

impl Consumer<'_> {
    /// Returns the timeout of an early close.
    async fn work(&mut self, work: Nanos) -> Result<Option<Nanos>, Error> {
        let (handle, env) = (self.handle, &self.handle.env);
        let is_member = env.script.setting("group.id").is_some();
        if self.announced.is_some() {
            handle.with(|it| it.consumer().listen_for_rebalances());
        }
        if is_member {
            let topics = self.topics.iter().map(|it| it.name());
            handle.with(|it| it.consumer().subscribe(topics))?;
        }
        while !self.has_finished() {
            if !is_member {
                self.assign()?;
            }
            let batch = match poll(handle).await? {
                Some(Polled::Records(batch)) => batch,
                Some(Polled::Rebalance(event)) => self.on_rebalance(event),
                None => Batch::default(),
            };
            self.check_announced(&batch);
            env.sleep(env.random(work)).await;
            if let Some(kept) = self.put_back.take_if(|_| !batch.is_empty()) {
                let kept = kept % batch.len();
                env.trace(|| format!("puts back all but {kept} records"));
                handle.with(|it| it.consumer().put_back(&batch.after(kept)));
                env.oracles().consumers.on_put_back(handle.key, kept);
            }
            while let Some(action) = env.take_step() {
                match action {
                    Action::Close(timeout) => return Ok(Some(timeout)),
                    action => self.perform(action).await?,
                }
            }
            let (now, owned) = (env.now(), handle.with(|it| it.consumer().assignment()));
            for (id, _) in self.paused.extract_if(.., |_, until| *until <= now) {
                if owned.contains(&id) {
                    handle.with(|it| it.consumer().set_paused(&[id], false))?;
                }
            }
        }
        Ok(None)
    }

    fn has_finished(&self) -> bool {
        let (handle, oracles) = (self.handle, self.handle.env.oracles());
        let has_read = |topic: &Topic| match topic {
            Topic::Recreated => oracles
                .logs
                .of(*topic)
                .all(|(id, log)| handle.with(|it| it.consumer().position(id)) == Ok(Some(log.end))),
            _ => (oracles.consumers).has_finished(&oracles.logs, handle.key, *topic),
        };
        oracles.is_written(2) && self.topics.iter().all(has_read)
    }

    /// Assigns all partitions that exist.
    fn assign(&self) -> Result<(), Error> {
        let oracles = self.handle.env.oracles();
        let partitions = self.topics.iter().flat_map(|it| oracles.logs.of(*it));
        let partitions: Vec<_> = partitions
            .map(|it| (it.0.clone(), Start::Committed))
            .collect();
        self.handle.with(|it| match it.consumer() {
            it if it.assignment().len() == partitions.len() => Ok(()),
            it => it.assign(partitions),
        })
    }

    fn on_rebalance(&mut self, event: Rebalance) -> Batch {
        let announced = self.announced.as_mut().expect("the consumer listens");
        match event {
            Rebalance::Assigned(partitions) => announced.extend(partitions),
            Rebalance::Revoked(partitions) | Rebalance::Lost(partitions) => {
                announced.retain(|it| !partitions.contains(it))
            }
        }
        Batch::default()
    }

    fn check_announced(&self, batch: &Batch) {
        let mut partitions = batch.slices().iter().map(|it| it.chunk().partition());
        if let Some(announced) = &self.announced
            && let Some(id) = partitions.find(|it| !announced.contains(it))
        {
            let what = format!("a poll returned records of {id}, which no event has assigned");
            self.handle.env.oracles().fire("client-ownership", what);
        }
    }

    fn partition(&self, nth: u32) -> Option<TopicPartition> {
        let owned = self.handle.with(|it| it.consumer().assignment());
        owned.get(nth as usize % owned.len().max(1)).cloned()
    }

    async fn perform(&mut self, action: Action) -> Result<(), Error> {
        let (handle, env) = (self.handle, &self.handle.env);
        handle.count_calls(1);
        match action {
            Action::Stall(lasts) => env.sleep(lasts).await,
            Action::PutBack(kept) => self.put_back = Some(kept as usize),
            Action::Commit => self.commit(FOREVER).await?,
            Action::CancelCommit(after) => self.commit(after).await?,
            Action::Seek { nth, to } => self.seek(nth, to)?,
            Action::Pause { nth, lasts } => {
                if let Some(id) = self.partition(nth) {
                    self.paused.insert(id.clone(), env.now() + lasts);
                    handle.with(|it| it.consumer().set_paused(&[id], true))?;
                }
            }
            other => panic!("a consumer cannot perform {other:?}"),
        }
        Ok(())
    }

    async fn commit(&self, timeout: Nanos) -> Result<(), Error> {
        let (handle, env) = (self.handle, &self.handle.env);
        env.oracles().consumers.on_finished(handle.key, true);
        let ticket = handle.with(|it| it.consumer().commit())?;
        if let Err(error) = handle.result(ticket, timeout).await
            && error.recovery() != Recovery::Retry
            && !error.is_rebalance()
            && !error.is(ErrorCode::FencedInstanceId)
        {
            env.oracles().on_unexpected("commit", &error);
        }
        Ok(())
    }

    fn seek(&self, nth: u32, to: SeekTarget) -> Result<(), Error> {
        let (handle, env) = (self.handle, &self.handle.env);
        let is_stable = |id: &TopicPartition| *id.topic != *Topic::Recreated.name();
        let Some(id) = self.partition(nth).filter(is_stable) else {
            return Ok(());
        };
        let start = match (to, handle.with(|it| it.consumer().position(&id))?) {
            (SeekTarget::Back(by), Some(at)) => Start::Offset((at - i64::from(by)).max(0)),
            (SeekTarget::Back(_) | SeekTarget::Earliest, _) => Start::Earliest,
            (SeekTarget::Ago(ms), _) => Start::Timestamp(env.oracles().wall - i64::from(ms)),
            (SeekTarget::Latest, _) => Start::Latest,
            (SeekTarget::Committed, _) => Start::Committed,
        };
        env.trace(|| format!("seeks {id} to {start:?}"));
        handle.with(|it| it.consumer().seek([(id.clone(), start)]))?;
        let now = env.now();
        env.oracles().consumers.on_seek(now, handle.key, &id, start);
        Ok(())
    }
}
