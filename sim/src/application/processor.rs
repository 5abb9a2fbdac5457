//! The exactly-once loop: each batch of inputs becomes a transaction with one output per record.
//! After the faults, every input must get its output.

use ottla_client_core::{Batch, Error, Polled, Recovery, Role};

use super::consumer::poll;
use super::handle::{Env, FOREVER, Handle};
use super::oracle::deliveries::Origin;
use super::transaction::{Transaction, send};
use crate::script::applications::{Action, Topic};
use crate::script::{Nanos, SECOND};

/// Runs one consumer and one producer. Returns whether the application has finished its work.
pub async fn run(env: Env, work: Nanos) -> bool {
    let (consumer, producer) = (env.start(Role::Consumer), env.start(Role::Producer));
    let timeout = process(&consumer, &producer, work).await;
    let timeout = timeout.unwrap_or(Some(SECOND));
    producer.close(timeout.unwrap_or(FOREVER)).await;
    consumer.close(timeout.unwrap_or(FOREVER)).await;
    timeout.is_none()
}

/// Returns the timeout of an early close.
async fn process(
    consumer: &Handle,
    producer: &Handle,
    work: Nanos,
) -> Result<Option<Nanos>, Error> {
    let env = &consumer.env;
    consumer.with(|it| it.consumer().subscribe([Topic::Input.name()]))?;
    let has_finished = || {
        let oracles = env.oracles();
        oracles.is_written(1) && oracles.deliveries.unprocessed(&oracles.logs).is_none()
    };
    let mut next = None;
    while !has_finished() {
        next = env.take_step().or(next);
        if let Some(Action::Close(timeout)) = next {
            return Ok(Some(timeout));
        }
        if let Some(Polled::Records(batch)) = poll(consumer).await?
            && let Err(error) = transform((consumer, &batch), producer, work, next.take()).await
            && error.recovery() == Recovery::Fatal
        {
            return Err(error);
        }
    }
    Ok(None)
}

async fn transform(
    input: (&Handle, &Batch),
    producer: &Handle,
    work: Nanos,
    action: Option<Action>,
) -> Result<(), Error> {
    let env = &producer.env;
    let transaction = Transaction::begin(producer, Some(input)).await?;
    for record in input.1 {
        let origin = Origin {
            bytes: 0,
            transaction: Some(transaction.number),
            input: Some((record.partition(), record.offset())),
        };
        if send(producer, (Topic::Output, None), origin).await.is_err() {
            return transaction.abort().await;
        }
    }
    let lasts = match action {
        Some(Action::Stall(lasts)) => lasts,
        _ => env.random(work),
    };
    env.sleep(lasts).await;
    match action {
        Some(Action::Abort) => transaction.abort().await,
        Some(Action::CancelCommit(after)) => transaction.commit(Some(after)).await,
        _ => transaction.commit(None).await,
    }
}
