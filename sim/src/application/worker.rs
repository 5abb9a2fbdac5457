//! The program that processes records as a member of a share group. After the faults, the group
//! must finish every record, and the member must close.

use ottla_client_core::{Acknowledgement, Batch, ConsumerRecord, Error, Role, TopicPartition};

use super::handle::{Env, FOREVER, Handle};
use super::reader::select;
use crate::script::applications::{Action, Topic};
use crate::script::{Nanos, SECOND};

/// Runs one client. Returns whether the application has finished its work.
pub async fn run(env: Env, topics: Vec<Topic>, work: Nanos) -> bool {
    let handle = env.start(Role::ShareConsumer);
    let timeout = consume(&handle, &topics, work).await;
    let timeout = timeout.unwrap_or_else(|error| {
        env.oracles().on_unexpected("a share consumer", &error);
        None
    });
    handle.close(timeout.unwrap_or(FOREVER)).await;
    timeout.is_none()
}

/// Returns the timeout of an early close.
async fn consume(handle: &Handle, topics: &[Topic], work: Nanos) -> Result<Option<Nanos>, Error> {
    let (env, most) = (&handle.env, handle.config.max_poll_records);
    let subscribe = |topics: &[Topic]| {
        let names = topics.iter().map(|it| it.name());
        handle.with(|it| it.share_consumer().subscribe(names))
    };
    // When to subscribe to all topics again.
    let mut restore_at = Some(0);
    let has_finished = || {
        let oracles = env.oracles();
        let mut logs = topics.iter().flat_map(|it| oracles.logs.of(*it));
        oracles.is_written(2) && logs.all(|(id, log)| oracles.queue.has_finished(id, log))
    };
    let mut uncommitted = Vec::new();
    while !has_finished() {
        if restore_at.take_if(|at| *at <= env.now()).is_some() {
            subscribe(topics)?;
        }
        let poll = || handle.with(|it| it.share_consumer().poll_batch(most));
        let batch = handle.until("poll", env.idle_time(), poll).await?;
        let mut batch = batch.unwrap_or_default();
        handle.count_calls(batch.len());
        env.oracles().on_shared_records(&batch);
        env.sleep(env.random(work)).await;
        let mut commit = None;
        while let Some(action) = env.take_step() {
            match action {
                Action::Close(timeout) => return Ok(Some(timeout)),
                Action::Stall(lasts) => env.sleep(lasts).await,
                Action::Commit => commit = Some(FOREVER),
                Action::CancelCommit(after) => commit = Some(after),
                // In explicit mode, the program has to release each record itself.
                Action::PutBack(_) if is_explicit(env) => {}
                Action::PutBack(_) => {
                    handle.with(|it| it.share_consumer().release_unfinished());
                    batch = Batch::default();
                }
                Action::Subscribe { mask, lasts, .. } => {
                    handle.count_calls(1);
                    subscribe(&select(topics, mask))?;
                    restore_at = Some(env.now() + lasts);
                }
                Action::AwaitReady(timeout) => {
                    let is_ready = || handle.with(|it| it.share_consumer().is_ready());
                    let is_ready = || Ok(is_ready()?.then_some(()));
                    handle.until("be ready", timeout, is_ready).await?;
                }
                other => panic!("a share consumer cannot perform {other:?}"),
            }
        }
        acknowledge(handle, &batch, &mut uncommitted).await?;
        if let Some(timeout) = commit {
            let ticket = handle.with(|it| it.share_consumer().commit())?;
            let confirmed = std::mem::take(&mut uncommitted);
            if handle.result(ticket, timeout).await.is_ok() {
                env.check(|it| it.queue.on_confirmed(&it.logs, &confirmed));
            }
        }
    }
    Ok(None)
}

fn is_explicit(env: &Env) -> bool {
    env.script.setting("share.acknowledgement.mode").is_some()
}

/// Decides the outcome of each record, and adds those that are finished to `finished`.
async fn acknowledge(
    handle: &Handle,
    batch: &Batch,
    finished: &mut Vec<(TopicPartition, i64)>,
) -> Result<(), Error> {
    let env = &handle.env;
    let send = |record: &ConsumerRecord, kind| {
        let (id, offset) = (record.topic_partition(), record.offset());
        handle.with(|it| it.share_consumer().acknowledge(id, offset, kind))
    };
    if !batch.is_empty() && env.random(16) == 0 {
        for record in batch {
            send(&record, Acknowledgement::Renew)?;
        }
        env.sleep(env.random(SECOND)).await;
    }
    for record in batch {
        let (id, offset) = (record.topic_partition(), record.offset());
        let kind = match env.random(16) {
            0 | 1 => Acknowledgement::Release,
            2 => Acknowledgement::Reject,
            _ => Acknowledgement::Accept,
        };
        env.trace(|| format!("{kind:?} {id} at {offset}"));
        if kind != Acknowledgement::Release {
            env.oracles().queue.finished.insert((id.clone(), offset));
            finished.push((id.clone(), offset));
        }
        if is_explicit(env) || kind != Acknowledgement::Accept {
            send(&record, kind)?;
        }
    }
    Ok(())
}
