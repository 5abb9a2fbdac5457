//! Tests Ottla's client against embedded brokers.

mod admin;
mod consumer;
mod guide;
mod producer;
mod scenarios;
mod security;
mod transactions;

use std::time::{Duration, Instant};

use ottla::Broker;
use ottla::client::{Batch, Blocking, Builder, Consumer, Error, Polled, Producer};

/// A bound on waiting for something that is expected to happen.
const TIMEOUT: Duration = Duration::from_secs(30);

type Outcome = Result<(), Box<dyn std::error::Error>>;

fn producer(broker: &Broker) -> Builder<Producer> {
    Producer::builder(broker.bootstrap()).log(|_, _| {})
}

fn member(broker: &Broker, topic: &str) -> Builder<Consumer> {
    let builder = Consumer::builder(broker.bootstrap()).log(|_, _| {});
    let builder = builder.group("g").topics([topic]);
    builder.set("heartbeat.interval.ms", 20)
}

fn batch(consumer: &Consumer, most: usize) -> Result<Batch, Error> {
    loop {
        match consumer.poll(most, TIMEOUT).wait()? {
            Some(Polled::Records(batch)) => return Ok(batch),
            Some(Polled::Rebalance(_)) => {}
            None => panic!("no records: {:?}", consumer.status()),
        }
    }
}

fn values(batch: &Batch) -> Vec<String> {
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap()).into_owned();
    batch.iter().map(|it| text(it.value())).collect()
}

fn stored(broker: &Broker, topic: &str) -> Vec<String> {
    let records = broker.read(topic).unwrap().map(Result::unwrap);
    records.map(|it| it.value_text()).collect()
}

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
