//! The native class behind `ShareConsumer`. It hands out only what JavaScript passes straight to
//! the application, because the next poll may accept it.

use napi::Env;
use napi_derive::napi;
use ottla::client::{self, Acknowledgement, Batch, Builder, TopicPartition};
use serde_json::json;

use super::consumer::{Taken, records, taken};
use super::handle::{Handle, metrics_json, status_json};
use super::task::{Task, js, timeout};
use super::wakeup::Wakeup;
use crate::call::error_json;
use crate::values::Pair;

/// A share consumer.
#[napi]
pub struct ShareConsumer {
    handle: Handle<client::ShareConsumer>,
}

#[napi]
impl ShareConsumer {
    /// Starts the consumer.
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        wakeup: &Wakeup,
        servers: String,
        settings: Vec<Pair>,
    ) -> napi::Result<ShareConsumer> {
        let builder = client::ShareConsumer::builder(&servers);
        let build = Builder::<client::ShareConsumer>::build;
        let handle = Handle::start(env, wakeup, (builder, settings), build)?;
        Ok(ShareConsumer { handle })
    }

    /// Finishes the last records, and takes up to `most` more without waiting.
    #[napi]
    pub fn take(&self, env: &Env, most: Option<u32>) -> napi::Result<Taken> {
        let consumer = self.handle.client()?;
        let most = most.map_or(consumer.max_poll_records(), |most| most as usize);
        match consumer.try_poll(most).map_err(js)? {
            Some(batch) => with_counts(env, &batch).inspect_err(|_| release_all(&consumer, &batch)),
            None if consumer.is_stopped().map_err(js)? => Ok(taken("stopped")),
            None => Ok(taken("empty")),
        }
    }

    /// Resolves to whether `take` may return something, or to false after the timeout.
    #[napi]
    pub fn readable(&self, ms: f64) -> napi::Result<Task> {
        let consumer = self.handle.client()?;
        let readable = async move { Ok(consumer.readable(timeout(ms)).await?.to_string()) };
        Ok(Task::new(self.handle.waker(), readable))
    }

    /// Acknowledges a record. `kind` is `accept`, `release`, `reject` or `renew`.
    #[napi]
    pub fn acknowledge(
        &self,
        topic: String,
        partition: i32,
        offset: i64,
        kind: String,
    ) -> napi::Result<()> {
        let kind = match &*kind {
            "accept" => Acknowledgement::Accept,
            "reject" => Acknowledgement::Reject,
            "renew" => Acknowledgement::Renew,
            _ => Acknowledgement::Release,
        };
        let (consumer, id) = (self.handle.client()?, TopicPartition::new(topic, partition));
        consumer.acknowledge(&id, offset, kind).map_err(js)
    }

    /// Accepts the records that the next poll would accept.
    #[napi]
    pub fn finish(&self) -> napi::Result<()> {
        self.handle.client()?.finish().map_err(js)
    }

    /// Releases the records that the next poll would accept.
    #[napi]
    pub fn release_unfinished(&self) -> napi::Result<()> {
        self.handle.client()?.release_unfinished().map_err(js)
    }

    /// Ends the current and all later polls.
    #[napi]
    pub fn stop(&self) -> napi::Result<()> {
        self.handle.client()?.stop().map_err(js)
    }

    /// Replaces the subscription.
    #[napi]
    pub fn subscribe(&self, topics: Vec<String>) -> napi::Result<()> {
        let topics = topics.iter().map(String::as_str);
        self.handle.client()?.subscribe(topics).map_err(js)
    }

    /// Waits until the consumer has fetched from its partitions.
    #[napi]
    pub fn ready(&self, ms: f64) -> napi::Result<Task> {
        let consumer = self.handle.client()?;
        let ready = async move { consumer.ready(timeout(ms)).await };
        Ok(Task::unit(self.handle.waker(), ready))
    }

    /// Resolves to the partitions with failed acknowledgements. Each error is a JSON string.
    #[napi]
    pub fn commit(&self) -> napi::Result<Task> {
        let commit = self.handle.client()?.commit();
        Ok(Task::new(self.handle.waker(), async {
            let failures = commit.await?.into_iter().map(|(id, error)| {
                let error = error_json(&error.into());
                json!({"topic": &*id.topic, "partition": id.partition, "error": error})
            });
            Ok(serde_json::Value::from_iter(failures).to_string())
        }))
    }

    /// The metrics, as JSON.
    #[napi]
    pub fn metrics(&self) -> napi::Result<String> {
        metrics_json(self.handle.client()?.metrics())
    }

    /// The status, as JSON.
    #[napi]
    pub fn status(&self) -> napi::Result<String> {
        status_json(self.handle.client()?.status())
    }

    /// Sends the acknowledgements, releases all other records and leaves the group.
    #[napi]
    pub fn close(&self, ms: f64) -> napi::Result<Task> {
        let consumer = self.handle.client()?;
        let close = async move { consumer.close(timeout(ms)).await };
        Ok(Task::unit(self.handle.waker(), close))
    }

    /// Frees the closed consumer.
    #[napi]
    pub fn release(&mut self) {
        self.handle.release();
    }
}

fn with_counts(env: &Env, batch: &Batch) -> napi::Result<Taken> {
    let entries = batch.slices().iter().flat_map(|slice| slice.entries());
    Ok(Taken {
        delivery_counts: Some(entries.map(|it| it.delivery_count.into()).collect()),
        ..records(env, batch)?
    })
}

/// Releases records that cannot be handed to the application.
fn release_all(consumer: &client::ShareConsumer, batch: &Batch) {
    // This fails only if the consumer is closing, which releases them too.
    batch.iter().for_each(|it| _ = consumer.release(&it));
}
