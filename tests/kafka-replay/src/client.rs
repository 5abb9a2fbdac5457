//! Runs a [`Script`] against a broker and collects the [`Exchange`]s.
//!
//! - A response belongs to the oldest pending request of its connection, and has its correlation
//!   id.
//! - The client never sleeps to give the broker time. It polls for the state that it needs.
//! - A timeout or a closed connection counts as a response. The next request reconnects.

use crate::codec::Codec;
use crate::mask::{Mask, Selection, without};
use crate::script::{Keep, Request, Script, Step};
use crate::transcript::Exchange;
use crate::value::{Value, Variables};
use ottla_generator::Kind;
use ottla_protocol::{ApiKey, request as framed};
use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The timeout for a response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which a request is repeated while polling.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 10_000_000;

/// Placeholders for a missing response. The recordings contain these strings.
const CLOSED: &str = "the connection was closed";
const TIMED_OUT: &str = "no answer";

/// A socket and its pending requests.
struct Connection {
    socket: TcpStream,
    next: i32,
    pending: VecDeque<(ApiKey, i16, i32, String)>,
}

/// The state of a running script.
pub struct Client<'a> {
    codec: &'a Codec,
    address: &'a str,
    connections: BTreeMap<String, Connection>,
    variables: Variables,
    mask: Mask,
    heading: String,
    exchanges: Vec<Exchange>,
}

/// Runs the script and returns its exchanges.
pub fn run_script(codec: &Codec, script: &Script, address: &str) -> Result<Vec<Exchange>, String> {
    let (host, port) = address
        .rsplit_once(':')
        .ok_or("the address must be HOST:PORT")?;
    let port = port.parse().map_err(|_| "the address must be HOST:PORT")?;
    let mut client = Client {
        codec,
        address,
        connections: BTreeMap::new(),
        variables: Variables::new(),
        mask: Mask::new(host, port),
        heading: String::new(),
        exchanges: Vec::new(),
    };
    for step in &script.steps {
        client.step(step)?;
    }
    Ok(client.exchanges)
}

impl Client<'_> {
    fn step(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Heading(words) => {
                self.heading = words.clone();
                self.mask.forget();
            }
            Step::Let(name, value) => {
                let value = value.filled(&self.variables)?;
                self.variables.insert(name.clone(), value);
            }
            Step::Ignore(fields) => self.mask.ignore(fields),
            Step::Unordered(fields) => self.mask.sort(fields),
            Step::Close(name) => drop(self.connections.remove(name)),
            Step::Coordinator => self.coordinator()?,
            Step::Topic(name, count) => self.topic(name, *count)?,
            Step::Send(request) => {
                let wrong = |why| format!("{}: {why}", request.text);
                self.exchange(request).map_err(wrong)?;
            }
            Step::Receive(name, keeps) => {
                let connection = self.connections.get(name);
                let request_text = connection.and_then(|it| it.pending.front());
                let (api, _, _, text) =
                    request_text.ok_or(format!("connection {name} has no pending request"))?;
                let (api, text) = (*api, format!("{name}< {text}"));
                let response = self.receive(name);
                self.keep(&response, keeps);
                self.note((api, Selection::Any), text, &response);
            }
        }
        Ok(())
    }

    fn exchange(&mut self, request: &Request) -> Result<(), String> {
        self.send(request)?;
        if !request.waits {
            return Ok(());
        }
        let mut response = self.receive(&request.connection);
        if let Some(until) = &request.until {
            let value = until.value.filled(&self.variables)?;
            let holds = |response: &Value| {
                let found = response.at(&until.path);
                found.is_some_and(|found| (found == value) == until.equal)
            };
            let limit = Instant::now() + TIMEOUT;
            while !holds(&response) && Instant::now() < limit {
                std::thread::sleep(POLL_INTERVAL);
                self.send(request)?;
                response = self.receive(&request.connection);
            }
        }
        let all = request.body.line().contains("Topics: null");
        let selection = if all { Selection::All } else { Selection::Any };
        self.keep(&response, &request.keeps);
        let response = without(&request.without, &response);
        self.note((request.api, selection), request.text.clone(), &response);
        Ok(())
    }

    /// Stores fields of a response in variables.
    fn keep(&mut self, response: &Value, keeps: &[Keep]) {
        for (name, path) in keeps {
            // An error response may lack the field. Later exchanges then show up as differences.
            let kept = response.at(path).unwrap_or(Value::Text(String::new()));
            self.variables.insert(name.clone(), kept);
        }
    }

    /// Records an exchange.
    fn note(
        &mut self,
        (api, selection): (ApiKey, Selection),
        request_text: String,
        response: &Value,
    ) {
        self.exchanges.push(Exchange {
            heading: self.heading.clone(),
            request_text,
            response: self.mask.shown(api, selection, response).lines() + "\n",
        });
    }

    fn body(&self, request: &Request) -> Result<Vec<u8>, String> {
        let name = self.codec.name_of(Kind::Request, request.api.code())?;
        let mut body = request.body.filled(&self.variables)?;
        let Value::Fields(fields) = &mut body else {
            return self.codec.bytes(&body);
        };
        for (field, value) in &request.defaults {
            let (known, here) = self.codec.has(name, request.version, field)?;
            if !known {
                return Err(format!("{name} has no field {field} in any version"));
            }
            if here && !fields.iter().any(|(other, _)| other == field) {
                fields.push((field.clone(), value.filled(&self.variables)?));
            }
        }
        self.codec.encode(name, request.version, &body)
    }

    fn send(&mut self, request: &Request) -> Result<(), String> {
        let (api, version, name) = (request.api, request.version, &request.connection);
        let body = self.body(request)?;
        if !self.connections.contains_key(name) {
            let socket = TcpStream::connect(self.address);
            let socket = socket.map_err(|why| format!("{}: {why}", self.address))?;
            let set = socket
                .set_nodelay(true)
                .and_then(|()| socket.set_read_timeout(Some(TIMEOUT)));
            set.map_err(|why| why.to_string())?;
            let connection = Connection {
                socket,
                next: 1,
                pending: VecDeque::new(),
            };
            self.connections.insert(name.clone(), connection);
        }
        let connection = self
            .connections
            .get_mut(name)
            .ok_or("the connection is not open")?;
        let client = (name != "null").then_some(name.as_str());
        let frame = framed(api, version, connection.next, client, |w| {
            w.raw(&body);
            Ok(())
        });
        let frame = frame.map_err(|why| format!("{why:?}"))?;
        let text = format!("{api} v{version}");
        connection
            .pending
            .push_back((api, version, connection.next, text));
        connection.next += 1;
        // `receive` reports a closed connection.
        let _ = connection.socket.write_all(&frame.bytes);
        Ok(())
    }

    /// Receives the response to the oldest pending request of a connection.
    fn receive(&mut self, name: &str) -> Value {
        let Some(connection) = self.connections.get_mut(name) else {
            return Value::Placeholder(CLOSED.into());
        };
        let pending = connection.pending.pop_front();
        match (read_frame(&mut connection.socket), pending) {
            (Ok(bytes), Some((api, version, number, _))) => self
                .decode(api, version, number, &bytes)
                .unwrap_or_else(|why| {
                    Value::Placeholder(format!("{why}; the response was {}", hex::encode(&bytes)))
                }),
            (Ok(_), None) => Value::Placeholder("a response without a request".into()),
            (Err(what), _) => {
                self.connections.remove(name);
                Value::Placeholder(what.into())
            }
        }
    }

    fn decode(
        &self,
        api: ApiKey,
        version: i16,
        number: i32,
        bytes: &[u8],
    ) -> Result<Value, String> {
        let header = if api.response_header_version(version) == 0 {
            4
        } else {
            5
        };
        let (head, body) = bytes
            .split_at_checked(header)
            .ok_or("the response is shorter than its header")?;
        if head[..4] != number.to_be_bytes() || head[4..].iter().any(|tags| *tags != 0) {
            return Err(format!("the header does not match request {number}"));
        }
        let name = self.codec.name_of(Kind::Response, api.code())?;
        self.codec.decode(name, version, body)
    }

    /// Repeats a request on a separate connection until the response satisfies `right`.
    fn until(
        &mut self,
        api: ApiKey,
        version: i16,
        body: &str,
        right: impl Fn(&Value) -> bool,
    ) -> Result<Value, String> {
        let request = Request {
            connection: "prepares".into(),
            api,
            version,
            body: Value::parse(body)?,
            defaults: Vec::new(),
            text: String::new(),
            waits: true,
            until: None,
            without: Vec::new(),
            keeps: Vec::new(),
        };
        let limit = Instant::now() + TIMEOUT;
        loop {
            self.send(&request)?;
            let response = self.receive(&request.connection);
            if right(&response) || Instant::now() > limit {
                return Ok(response);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the group coordinator exists and has loaded.
    fn coordinator(&mut self) -> Result<(), String> {
        let fine = |path: &'static str| {
            move |response: &Value| response.at(path) == Some(Value::Number(0))
        };
        let key = r#"{CoordinatorKeys: ["any"]}"#;
        self.until(
            ApiKey::FindCoordinator,
            4,
            key,
            fine("Coordinators.0.ErrorCode"),
        )?;
        let group = r#"{Groups: ["any"]}"#;
        self.until(ApiKey::DescribeGroups, 5, group, fine("Groups.0.ErrorCode"))?;
        Ok(())
    }

    /// Creates a topic and waits until every partition has a leader.
    fn topic(&mut self, name: &str, count: i64) -> Result<(), String> {
        let made = format!(
            r#"{{timeoutMs: 9000, Topics: [{{Name: "{name}", NumPartitions: {count}, ReplicationFactor: 1}}]}}"#
        );
        self.until(ApiKey::CreateTopics, 7, &made, |_| true)?;
        let metadata = format!(r#"{{Topics: [{{Name: "{name}"}}]}}"#);
        let led = |response: &Value| {
            (0..count).all(|at| {
                response.at(&format!("Topics.0.Partitions.{at}.ErrorCode"))
                    == Some(Value::Number(0))
            })
        };
        let response = self.until(ApiKey::Metadata, 12, &metadata, led)?;
        let id = response
            .at("Topics.0.TopicId")
            .ok_or(format!("topic {name} was not created"))?;
        if let Value::Text(id) = &id {
            self.mask.topic(name, id);
        }
        self.variables.insert(format!("{name}_id"), id);
        Ok(())
    }
}

/// Reads the next frame without its length prefix, or returns the placeholder for its absence.
fn read_frame(socket: &mut TcpStream) -> Result<Vec<u8>, &'static str> {
    let mut length = [0; 4];
    let instead = |why: std::io::Error| match why.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => TIMED_OUT,
        _ => CLOSED,
    };
    socket.read_exact(&mut length).map_err(instead)?;
    let length = i32::from_be_bytes(length) as usize;
    if length > MAX_RESPONSE_BYTES {
        return Err("a response that is too large");
    }
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes).map_err(instead)?;
    Ok(bytes)
}
