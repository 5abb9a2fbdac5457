//! The program that sends records. After the faults, the same client must deliver a record to every
//! partition and close.

use ottla_client_core::{Error, Recovery, Role};

use super::handle::{Env, FOREVER, Handle};
use super::oracle::deliveries::Origin;
use super::transaction::{Transaction, send};
use crate::script::applications::{Action, Topic};
use crate::script::{MS, Nanos, SECOND};

/// Runs one client. Returns whether the application has finished its work.
pub async fn run(env: Env) -> bool {
    let handle = env.start(Role::Producer);
    let mut producer = Producer {
        handle: &handle,
        transaction: None,
    };
    let timeout = producer.work().await;
    handle.close(timeout.unwrap_or(FOREVER)).await;
    timeout.is_none()
}

struct Producer<'a> {
    handle: &'a Handle,
    transaction: Option<Transaction<'a>>,
}

impl Producer<'_> {
    /// Returns the timeout of an early close.
    async fn work(&mut self) -> Option<Nanos> {
        let env = &self.handle.env;
        loop {
            let is_healed = env.oracles().is_healed;
            let result = match env.take_step() {
                Some(Action::Close(timeout)) => return Some(timeout),
                Some(action) => self.perform(action).await,
                None if is_healed => match self.send_everywhere().await {
                    Ok(()) => return None,
                    Err(error) => {
                        env.sleep(200 * MS).await;
                        Err(error)
                    }
                },
                None => {
                    env.sleep(env.idle_time()).await;
                    Ok(())
                }
            };
            let Err(error) = result else {
                continue;
            };
            // Only a transactional producer can fail for good.
            let aborted = match self.transaction.take() {
                Some(transaction) => transaction.abort().await,
                None if self.is_transactional() => Err(error),
                None => Ok(()),
            };
            if aborted.is_err_and(|it| it.recovery() == Recovery::Fatal) {
                return Some(SECOND);
            }
        }
    }

    fn is_transactional(&self) -> bool {
        self.handle.with(|it| it.producer().is_transactional())
    }

    async fn perform(&mut self, action: Action) -> Result<(), Error> {
        let env = &self.handle.env;
        match action {
            Action::Send {
                topic,
                nth,
                count,
                bytes,
            } => {
                let partitions = env.oracles().logs.of(topic).count().max(1) as u32;
                let partition = nth.map(|nth| (nth % partitions) as i32);
                for _ in 0..count {
                    self.send((topic, partition), bytes as usize, 1).await?;
                }
            }
            Action::SendTogether {
                topic,
                count,
                bytes,
            } => {
                self.send((topic, None), bytes as usize, count as usize)
                    .await?;
            }
            Action::SendBeyond(topic) => {
                let partitions = env.oracles().logs.of(topic).count() as i32;
                self.send((topic, Some(partitions)), 0, 1).await?;
            }
            Action::Flush => self.flush(2 * SECOND).await?,
            Action::Commit => self.commit(None).await?,
            Action::CancelCommit(after) => self.commit(Some(after)).await?,
            Action::Abort => {
                if let Some(transaction) = self.transaction.take() {
                    transaction.abort().await?;
                }
            }
            Action::Stall(lasts) => env.sleep(lasts).await,
            other => panic!("a producer cannot perform {other:?}"),
        }
        Ok(())
    }

    async fn send(
        &mut self,
        to: (Topic, Option<i32>),
        bytes: usize,
        count: usize,
    ) -> Result<usize, Error> {
        if self.transaction.is_none() && self.is_transactional() {
            self.transaction = Some(Transaction::begin(self.handle, None).await?);
        }
        let origin = Origin {
            bytes,
            transaction: self.transaction.as_ref().map(|it| it.number),
            ..Origin::default()
        };
        send(self.handle, to, origin, count).await
    }

    async fn commit(&mut self, cancel_after: Option<Nanos>) -> Result<(), Error> {
        match self.transaction.take() {
            Some(transaction) => transaction.commit(cancel_after).await,
            None => Ok(()),
        }
    }

    async fn flush(&self, timeout: Nanos) -> Result<(), Error> {
        let batch = self.handle.with(|it| it.producer().hurry());
        let flushed = self.handle.within("flush", timeout, |it| {
            Ok(it.producer().is_flushed(batch).then_some(()))
        });
        flushed.await?;
        (self.handle.env).check(|it| it.deliveries.on_flushed(self.handle.key));
        Ok(())
    }

    /// Delivers a record to each partition of the topics that the application has used.
    async fn send_everywhere(&mut self) -> Result<(), Error> {
        let env = &self.handle.env;
        let mut ids = Vec::new();
        for topic in [Topic::Input, Topic::Compacted, Topic::Recreated] {
            let mut actions = env.script.steps.iter().map(|it| &it.what);
            if actions.any(|it| matches!(it, Action::Send { topic: to, .. } if *to == topic)) {
                let partitions = env.oracles().logs.of(topic).count().max(1) as i32;
                for partition in 0..partitions {
                    ids.push(self.send((topic, Some(partition)), 0, 1).await?);
                }
            }
        }
        self.flush(FOREVER).await?;
        self.commit(None).await?;
        let deliveries = &env.oracles().deliveries;
        match ids.iter().all(|id| deliveries.is_acknowledged(*id)) {
            true => Ok(()),
            false => Err(Error::timed_out("deliver the last records", None)),
        }
    }
}
