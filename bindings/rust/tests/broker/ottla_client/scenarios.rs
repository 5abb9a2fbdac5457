//! Runs `bindings/client-scenarios.json`, which the clients of all languages share.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla::Broker;
use ottla::client::{
    Admin, Batch, Blocking, Builder, Consumer, ConsumerRecord, Error, Message, Producer, Start,
    TopicPartition, Transaction,
};
use serde_json::{Value, from_value, json};

use super::{TIMEOUT, batch};

struct Scene {
    transactions: BTreeMap<String, Transaction>,
    producers: BTreeMap<String, Producer>,
    consumers: BTreeMap<String, (Consumer, Batch)>,
    admin: Admin,
    broker: Broker,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn partition(value: &Value) -> TopicPartition {
    from_value(value.clone()).unwrap()
}

fn start(value: &Value) -> Start {
    from_value(value.clone()).unwrap()
}

fn configured<C>(mut builder: Builder<C>, step: &Value) -> Builder<C> {
    for (name, value) in step["settings"].as_object().into_iter().flatten() {
        builder = builder.set(name, text(value));
    }
    builder.log(|_, _| {})
}

fn message(step: &Value) -> Message {
    let mut message = match (step["size"].as_u64(), step["value"].as_str()) {
        (Some(size), _) => Message::new("x".repeat(size as usize)),
        (_, Some(value)) => Message::new(value.to_owned()),
        _ => Message::default(),
    };
    if let Some(key) = step["key"].as_str() {
        message = message.key(key.to_owned());
    }
    for header in list(&step["headers"]) {
        message = match header[1].as_str() {
            Some(value) => message.header(text(&header[0]), value.to_owned()),
            None => message.null_header(text(&header[0])),
        };
    }
    if let Some(ms) = step["timestamp"].as_i64() {
        message = message.timestamp(ms);
    }
    if let Some(index) = step["partition"].as_i64() {
        message = message.partition(index as i32);
    }
    message
}

fn record(it: ConsumerRecord) -> Value {
    let text = |bytes: Option<&[u8]>| bytes.map(|it| String::from_utf8_lossy(it).into_owned());
    let headers = it.headers().map(|it| [text(Some(it.key)), text(it.value)]);
    json!({
        "topic": it.topic(), "partition": it.partition(), "offset": it.offset(),
        "timestamp": it.timestamp(), "key": text(it.key()), "value": text(it.value()),
        "headers": headers.collect::<Vec<_>>(),
    })
}

impl Scene {
    fn perform(&mut self, step: &Value) -> Result<Value, Error> {
        let name = text(&step["client"]).to_owned();
        let servers = step["servers"].as_str().unwrap_or(self.broker.bootstrap());
        match text(&step["do"]) {
            "admin" => {
                let call = self
                    .admin
                    .run_json(text(&step["name"]), &step["arguments"].to_string());
                return Ok(serde_json::from_str(&call?.wait()?).unwrap());
            }
            "producer" => {
                let producer = configured(Producer::builder(servers), step).build()?;
                self.producers.insert(name, producer);
            }
            "consumer" => {
                let consumer = configured(Consumer::builder(servers), step).build()?;
                match list(&step["assign"]) {
                    [] => consumer.subscribe(list(&step["topics"]).iter().map(text))?,
                    all => consumer
                        .assign(all.iter().map(|it| (partition(it), start(&it["start"]))))?,
                }
                self.consumers.insert(name, (consumer, Batch::default()));
            }
            _ if self.producers.contains_key(&name) => return self.produce(name, step),
            _ => return self.consume(&name, step),
        }
        Ok(Value::Null)
    }

    fn produce(&mut self, name: String, step: &Value) -> Result<Value, Error> {
        let producer = &self.producers[&name];
        match text(&step["do"]) {
            "send" => {
                let delivery = producer.send(text(&step["topic"]), message(step)).wait()?;
                if step["wait"] != false {
                    let at = delivery.wait()?;
                    return Ok(json!({"partition": at.partition, "offset": at.offset}));
                }
            }
            "flush" => producer.flush(TIMEOUT).wait()?,
            "close" => producer.close(TIMEOUT).wait()?,
            "begin" => {
                let transaction = match self.consumers.get(text(&step["input"])) {
                    Some((consumer, batch)) => producer.begin_with(consumer, batch).wait()?,
                    None => producer.begin().wait()?,
                };
                self.transactions.insert(name, transaction);
            }
            "end" => match (self.transactions.remove(&name).unwrap(), &step["commit"]) {
                (transaction, Value::Bool(true)) => transaction.commit().wait().map(drop)?,
                (transaction, _) => transaction.abort().wait()?,
            },
            other => panic!("unknown step {other}"),
        }
        Ok(Value::Null)
    }

    fn consume(&mut self, name: &str, step: &Value) -> Result<Value, Error> {
        let (consumer, last) = self.consumers.get_mut(name).unwrap();
        match text(&step["do"]) {
            "read" => {
                let (mut records, count) = (Vec::new(), step["count"].as_u64().unwrap() as usize);
                while records.len() < count {
                    *last = batch(consumer, count - records.len())?;
                    records.extend(last.iter().map(record));
                }
                return Ok(records.into());
            }
            "read_nothing" => assert!(
                consumer
                    .poll(1, Duration::from_millis(100))
                    .wait()?
                    .is_none()
            ),
            "position" => return Ok(consumer.position(&partition(step)).wait()?.into()),
            "assignment" => return Ok(json!(consumer.assignment()?)),
            "ready" => consumer.ready(TIMEOUT).wait()?,
            "commit" => consumer.commit().wait()?,
            "close" => consumer.close(TIMEOUT).wait()?,
            "seek" => consumer.seek(&partition(step), start(&step["to"]))?,
            "pause" => consumer.pause(&[partition(step)])?,
            "resume" => consumer.resume(&[partition(step)])?,
            other => panic!("unknown step {other}"),
        }
        Ok(Value::Null)
    }
}

fn matches(expected: &Value, actual: &Value) -> bool {
    match (expected, actual) {
        (Value::Object(fields), _) => fields.iter().all(|(name, it)| match name.as_str() {
            "contains" => text(&actual["message"]).contains(text(it)),
            _ => actual.get(name).is_some_and(|field| matches(it, field)),
        }),
        (Value::Array(all), Value::Array(found)) => {
            all.len() == found.len() && all.iter().zip(found).all(|(a, b)| matches(a, b))
        }
        _ => expected == actual,
    }
}

#[test]
fn shared_scenarios_pass() {
    let table: Value =
        serde_json::from_str(include_str!("../../../../client-scenarios.json")).unwrap();
    for scenario in list(&table["scenarios"]) {
        let broker = Broker::new().unwrap();
        let mut scene = Scene {
            transactions: BTreeMap::new(),
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            admin: Admin::builder(broker.bootstrap()).build().unwrap(),
            broker,
        };
        for step in list(&scenario["steps"]) {
            let (passed, actual) = match scene.perform(step) {
                Ok(result) => {
                    let is_expected = step.get("expect").is_none_or(|it| matches(it, &result));
                    (is_expected && step.get("error").is_none(), result)
                }
                Err(it) => {
                    let error = json!({
                        "kind": it.kind().name(), "code": it.code(), "message": it.message(),
                        "recovery": it.recovery().name(), "outcome": it.outcome().name(),
                    });
                    (
                        step.get("error").is_some_and(|it| matches(it, &error)),
                        error,
                    )
                }
            };
            assert!(passed, "{}: {step} gave {actual}", scenario["name"]);
        }
    }
}
