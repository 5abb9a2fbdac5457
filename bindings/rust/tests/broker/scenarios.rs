//! The scenarios that every language runs: `bindings/scenarios.json`, which says how to read it.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use ottla::{Broker, Error, Group, Message, Record, Requests, Wait};
use serde_json::{Map, Value, json};

#[test]
fn every_scenario_passes() {
    let file: Value = serde_json::from_str(include_str!("../../../scenarios.json")).expect("JSON");
    for scenario in file["scenarios"].as_array().expect("scenarios") {
        let name = scenario["name"].as_str().expect("a name");
        let nodes = scenario["nodes"].as_u64().unwrap_or(1);
        let mut builder = Broker::builder().nodes(nodes as usize);
        for (topic, partitions) in scenario["topics"].as_object().into_iter().flatten() {
            builder = builder.topic(topic, partitions.as_i64().expect("a number") as i32);
        }
        for (key, value) in scenario["settings"].as_object().into_iter().flatten() {
            builder = builder.set(key, value.as_str().expect("a text"));
        }
        let broker = builder.start().expect("it starts");
        let (mut open, mut kept) = (BTreeMap::new(), BTreeMap::new());
        for (number, step) in scenario["steps"]
            .as_array()
            .expect("steps")
            .iter()
            .enumerate()
        {
            let at = format!("{name}, step {}", number + 1);
            let step = with_kept(step, &kept);
            let result = perform(&broker, &mut open, &Step(&step));
            if let (Some(name), Ok(value)) = (step["keep"].as_str(), &result) {
                kept.insert(format!("${name}"), value.clone());
            }
            check(&at, &step, result);
        }
    }
}

/// A step with what earlier ones gave.
fn with_kept(step: &Value, kept: &BTreeMap<String, Value>) -> Value {
    let fields = step.as_object().expect("a step").iter();
    let fields = fields.map(|(name, value)| {
        let found = value.as_str().and_then(|value| kept.get(value));
        (name.clone(), found.unwrap_or(value).clone())
    });
    fields.collect()
}

fn check(at: &str, step: &Value, result: Result<Value, Error>) {
    match (result, step.get("fails").and_then(Value::as_str)) {
        (Ok(value), None) => {
            assert_ne!(step.get("not"), Some(&value), "{at}");
            if let Some(expected) = step.get("gives").or(step.get("answer")) {
                assert!(
                    holds(expected, &value),
                    "{at}: {value}, expected {expected}"
                );
            }
        }
        (Err(error), Some(kind)) => {
            assert_eq!(error.kind().name(), kind, "{at}: {error}");
            if let Some(code) = step.get("code") {
                assert_eq!(error.code(), code.as_str(), "{at}: {error}");
            }
        }
        (result, _) => panic!("{at}: {result:?}"),
    }
}

/// Whether a value matches the fields that the expected value specifies.
fn holds(expected: &Value, value: &Value) -> bool {
    match (expected, value) {
        (Value::Object(expected), Value::Object(value)) => expected
            .iter()
            .all(|(key, expected)| value.get(key).is_some_and(|value| holds(expected, value))),
        (Value::Array(expected), Value::Array(value)) => {
            let both = expected.iter().zip(value);
            expected.len() == value.len() && both.into_iter().all(|(e, v)| holds(e, v))
        }
        _ => expected == value,
    }
}

/// The arguments of a step.
struct Step<'a>(&'a Value);

impl Step<'_> {
    fn text(&self, name: &str) -> &str {
        self.0[name]
            .as_str()
            .unwrap_or_else(|| panic!("{name} of {}", self.0))
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.0[name].as_i64()
    }

    fn time(&self) -> Duration {
        Duration::from_secs_f64(self.0["seconds"].as_f64().expect("seconds"))
    }

    fn message(&self) -> Message {
        let mut message = Message::new(self.text("value").to_owned());
        if let Some(key) = self.0["key"].as_str() {
            message = message.key(key.to_owned());
        }
        for (name, value) in self.0["headers"].as_object().into_iter().flatten() {
            message = message.header(name, value.as_str().expect("a text").to_owned());
        }
        if let Some(partition) = self.number("partition") {
            message = message.partition(partition as i32);
        }
        match self.number("timestamp") {
            Some(ms) => message.timestamp(ms),
            None => message,
        }
    }

    fn requests(&self) -> Requests {
        let times = self.number("times").map(|times| times as u32);
        let mut requests = times.map_or_else(Requests::all, Requests::next);
        if let Some(topic) = self.0["topic"].as_str() {
            requests = requests.topic(topic);
        }
        match self.0["client_id"].as_str() {
            Some(id) => requests.client_id(id),
            None => requests,
        }
    }
}

/// Connections by the name that a scenario gives them.
type Open = BTreeMap<String, TcpStream>;

fn perform(broker: &Broker, open: &mut Open, step: &Step<'_>) -> Result<Value, Error> {
    let nothing = |()| Value::Null;
    if let Some(done) = perform_on_nodes(broker, step).or_else(|| perform_for_tests(broker, step)) {
        return done;
    }
    match step.text("do") {
        "start" => broker.start().map(nothing),
        "stop" => broker.stop().map(nothing),
        "crash" => broker.crash().map(nothing),
        "power_cut" => broker.power_cut().map(nothing),
        "pause" => broker.pause().map(nothing),
        "resume" => broker.resume().map(nothing),
        "disk_full" => broker.disk_full().map(nothing),
        "heal" => broker.heal().map(nothing),
        "reset" => broker.reset().map(nothing),
        "advance" => broker.advance(step.time()).map(nothing),
        "slow_disk" => broker.slow_disk(step.time()).map(nothing),
        "delay" => {
            let delayed = broker.delay(step.text("api"), step.time(), step.requests());
            delayed.map(nothing)
        }
        "disconnect" => broker.disconnect(step.text("client_id")).map(nothing),
        "expire_member" => {
            let ended = broker.expire_member(step.text("group"), step.text("client_id"));
            ended.map(nothing)
        }
        "refuse" => {
            let (api, error) = (step.text("api"), step.text("error"));
            broker.refuse(api, error, step.requests()).map(nothing)
        }
        "lose_answer" => {
            let requests = step.requests();
            broker.lose_answer(step.text("api"), requests).map(nothing)
        }
        "create_topic" => {
            let partitions = step.number("partitions").expect("partitions") as i32;
            let made = broker.create_topic(step.text("topic"), partitions, &[]);
            made.map(nothing)
        }
        "produce" => {
            let place = broker.produce(step.text("topic"), step.message())?;
            Ok(json!({ "partition": place.partition, "offset": place.offset }))
        }
        "records" => {
            let records = broker.records(step.text("topic"))?;
            Ok(records.iter().map(record).collect())
        }
        "topics" => {
            let topics = broker.topics()?;
            let topics = topics.iter();
            let topic =
                |it: &ottla::Topic| json!({ "name": it.name, "partitions": it.partitions.len() });
            Ok(topics.map(topic).collect())
        }
        "groups" => {
            let groups = broker.groups()?;
            Ok(groups.iter().map(group).collect())
        }
        "ask" => {
            let mut stream = connect(broker);
            send(&mut stream, step.text("request"));
            Ok(hear(&mut stream))
        }
        "send" => {
            let over = open.entry(step.text("over").to_owned());
            send(
                over.or_insert_with(|| connect(broker)),
                step.text("request"),
            );
            Ok(Value::Null)
        }
        "hear" => Ok(hear(open.get_mut(step.text("over")).expect("it is open"))),
        other => panic!("no runner knows {other}"),
    }
}

/// The steps that fixtures and waiting tests use.
fn perform_for_tests(broker: &Broker, step: &Step<'_>) -> Option<Result<Value, Error>> {
    let count = |name: &str| step.number(name).expect("a count") as usize;
    let done = match step.text("do") {
        "begin_test" => broker.begin_test(&[]),
        "end_test" => broker.end_test(),
        "keep_group" => broker.keep_group(step.text("group")),
        "wait_for_assignment" => {
            broker.wait_for_assignment(step.text("group"), count("members"), step.time())
        }
        "wait_until_caught_up" => broker.wait_until_caught_up(step.text("group"), step.time()),
        "wait_for_records" => {
            let state = Some(step.text("state")).filter(|state| *state != "any");
            let state = state.map(|state| state.parse().expect("a record state"));
            let topic = step.text("topic");
            broker.wait(Wait::records(topic, count("count"), state, step.time()))
        }
        _ => return None,
    };
    Some(done.map(|()| Value::Null))
}

/// The steps that concern single nodes or partition leaders.
fn perform_on_nodes(broker: &Broker, step: &Step<'_>) -> Option<Result<Value, Error>> {
    let number = |name: &str| step.number(name).map(|number| number as i32);
    let partition = || {
        let partition = number("partition").expect("a partition");
        (step.text("topic"), partition)
    };
    let done = match (step.text("do"), number("node")) {
        ("leader", _) => {
            let (topic, partition) = partition();
            return Some(broker.leader(topic, partition).map(Value::from));
        }
        ("isolate_leader", _) => {
            let (topic, partition) = partition();
            return Some(broker.isolate_leader(topic, partition).map(Value::from));
        }
        ("cut", _) => broker.cut(number("one")?, number("other")?),
        ("start", Some(node)) => broker.start_node(node),
        ("stop", Some(node)) => broker.stop_node(node),
        ("crash", Some(node)) => broker.crash_node(node),
        ("power_cut", Some(node)) => broker.power_cut_node(node),
        ("disk_full", Some(node)) => broker.disk_full_node(node),
        ("slow_disk", Some(node)) => broker.slow_disk_node(node, step.time()),
        ("pause", Some(node)) => broker.pause_node(node),
        ("resume", Some(node)) => broker.resume_node(node),
        ("isolate", Some(node)) => broker.isolate(node),
        ("cut_clients", Some(node)) => broker.cut_clients(node),
        _ => return None,
    };
    Some(done.map(|()| Value::Null))
}

fn record(record: &Record) -> Value {
    let text = |bytes: &Option<bytes::Bytes>| {
        let bytes = bytes.as_deref();
        bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    let headers = record.headers.iter();
    let headers = headers.map(|(name, value)| (name.clone(), json!(text(value))));
    json!({
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": text(&record.key),
        "value": text(&record.value),
        "headers": headers.collect::<Map<_, _>>(),
        "state": record.state.name(),
    })
}

fn group(group: &Group) -> Value {
    let members = group.members.iter();
    let members = members.map(|member| json!({ "client_id": member.client_id }));
    let offsets = group.offsets.iter().map(|at| {
        json!({
            "topic": at.topic,
            "partition": at.partition,
            "offset": at.offset,
            "lag": at.lag,
            "metadata": at.metadata,
        })
    });
    json!({
        "id": group.id,
        "state": group.state,
        "members": members.collect::<Value>(),
        "offsets": offsets.collect::<Value>(),
    })
}

fn connect(broker: &Broker) -> TcpStream {
    let first = broker.bootstrap().split(',').next();
    TcpStream::connect(first.expect("an address")).expect("it listens")
}

/// Sends what is given in hexadecimal.
fn send(stream: &mut TcpStream, request: &str) {
    let bytes = request.as_bytes().chunks(2).map(|pair| {
        let pair = std::str::from_utf8(pair).expect("digits");
        u8::from_str_radix(pair, 16).expect("hexadecimal")
    });
    stream
        .write_all(&bytes.collect::<Vec<_>>())
        .expect("it is read");
}

/// Reads one response as hexadecimal, or null if the connection is closed.
fn hear(stream: &mut TcpStream) -> Value {
    let mut length = [0; 4];
    match stream.read_exact(&mut length).map_err(|error| error.kind()) {
        Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => return Value::Null,
        read => read.expect("an answer"),
    }
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut body).expect("all of it");
    let all = length.iter().chain(&body);
    json!(all.map(|byte| format!("{byte:02x}")).collect::<String>())
}
