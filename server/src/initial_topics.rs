//! Creates the topics of `KAFKA_CREATE_TOPICS` when the node starts.
//!
//! The node reports that it is ready only after a first attempt, so that a client which waits for it
//! cannot auto-create a topic first. A topic that needs more brokers does not hold it up, because
//! those may wait for this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ottla::client::admin::{CreateTopic, DescribeConfigs, DescribeTopic, Resource};
use ottla::client::{Admin, Blocking, Error, ErrorCode, ErrorKind};
use ottla_operations::connection::Connection;
use ottla_runtime::configuration::Configuration;
use ottla_runtime::console::ClientRoute;
use ottla_runtime::local_node::LocalNode;
use ottla_runtime::node::Node;

use crate::metrics::Snapshot;
use crate::node_control::NodeControl;

pub(crate) const TOPICS: &str = "KAFKA_CREATE_TOPICS";
pub(crate) const SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

const POLICY: &str = "cleanup.policy";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The topics of a node that has not started yet.
pub(crate) struct InitialTopics {
    topics: Vec<CreateTopic>,
    route: ClientRoute,
    is_attempted: Arc<AtomicBool>,
}

impl InitialTopics {
    /// Logs a warning for anything that it leaves out. Other programs may own the variable.
    pub fn prepare(variables: &[(String, String)], node: &Configuration) -> Option<InitialTopics> {
        let find = |name| variables.iter().find(|it| it.0 == name && !it.1.is_empty());
        let separator = find(SEPARATOR).map_or(",", |it| &it.1);
        let entries = find(TOPICS)?
            .1
            .split(separator)
            .flat_map(str::split_whitespace);
        let mut topics = Vec::new();
        for entry in entries {
            match parse(entry) {
                Some(topic) => topics.push(topic),
                None => tracing::warn!(
                    "ignored {entry:?} in {TOPICS}: expected NAME:PARTITIONS:REPLICAS, optionally \
                     with :compact"
                ),
            }
        }
        let route = match node.quorum.without_clients {
            true => Err("a dedicated controller serves no clients: set it on a broker".to_owned()),
            false => node.access().own_route(),
        };
        let route = route.inspect_err(|why| tracing::warn!("ignored {TOPICS}: {why}"));
        Some(InitialTopics {
            topics,
            route: route.ok()?,
            is_attempted: Arc::default(),
        })
    }

    /// Makes the probes of `node` wait for [`InitialTopics::create`].
    pub fn gate(&self, node: Arc<dyn NodeControl>) -> Arc<dyn NodeControl> {
        let is_attempted = self.is_attempted.clone();
        Arc::new(Gated { node, is_attempted })
    }

    /// Returns after the first attempt, or when the node stops. Retries continue on a thread.
    pub fn create(self, node: &Node) {
        let is_attempted = self.is_attempted.clone();
        let started = self
            .connect(node)
            .map_err(|it| it.to_string())
            .and_then(|admin| {
                let thread = thread::Builder::new().name("ottla-topics".to_owned());
                thread
                    .spawn(move || self.run(&admin))
                    .map_err(|it| it.to_string())
            });
        if let Err(why) = started {
            tracing::error!("cannot create the topics of {TOPICS}: {why}");
            is_attempted.store(true, Ordering::Release);
        }
        while !is_attempted.load(Ordering::Acquire) && node.handle().is_ready() {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Connects with the node's own login.
    fn connect(&self, node: &Node) -> Result<Admin, Error> {
        let listener = self.route.listener;
        let mut connection = Connection::new(&node.told[listener].address.to_string());
        connection.keys = node.handle().client_keys(listener, true);
        for it in node.handle().redirects(listener) {
            connection.redirect(&it.advertised.host, it.advertised.port, it.local);
        }
        for (name, value) in &self.route.settings {
            connection.set(name, value)?;
        }
        connection
            .admin()
            .log(|_, text| tracing::debug!("{TOPICS}: {text}"))
            .build()
    }

    fn run(mut self, admin: &Admin) {
        let mut is_first = true;
        loop {
            self.topics.retain(|topic| match create(admin, topic) {
                Ok(()) => false,
                Err(why) if is_temporary(&why) => {
                    if is_first {
                        tracing::warn!("{TOPICS}: {why}; retrying until it succeeds");
                    }
                    true
                }
                Err(why) => {
                    tracing::error!("{TOPICS}: {why}");
                    false
                }
            });
            self.is_attempted.store(true, Ordering::Release);
            if self.topics.is_empty() {
                return;
            }
            is_first = false;
            thread::sleep(RETRY_INTERVAL);
        }
    }
}

/// Other brokers may still be starting.
fn is_temporary(error: &Error) -> bool {
    error.is(ErrorCode::InvalidReplicationFactor) || error.kind() == ErrorKind::TimedOut
}

/// Parses `NAME:PARTITIONS:REPLICAS[:POLICY]`.
fn parse(entry: &str) -> Option<CreateTopic> {
    let mut fields = entry.splitn(4, ':');
    let name = fields.next().filter(|it| !it.is_empty())?;
    let partitions = fields.next()?.parse().ok().filter(|it| *it > 0)?;
    let mut topic = CreateTopic::new(name, partitions);
    topic.replication_factor = Some(fields.next()?.parse().ok().filter(|it| *it > 0)?);
    if let Some(policy) = fields.next().filter(|it| !it.is_empty()) {
        topic.configs.insert(POLICY.to_owned(), policy.to_owned());
    }
    Some(topic)
}

/// Never changes an existing topic, but warns if it differs.
fn create(admin: &Admin, wanted: &CreateTopic) -> Result<(), Error> {
    match admin.run(wanted.clone()).wait() {
        Err(why) if why.is(ErrorCode::TopicAlreadyExists) => {}
        result => return result,
    }
    let name = &wanted.topic;
    let found = admin
        .run(DescribeTopic {
            topic: name.clone(),
        })
        .wait();
    // Another node has just created it from the same variable, and this one does not know it yet.
    if found
        .as_ref()
        .is_err_and(|it| it.is(ErrorCode::UnknownTopicOrPartition))
    {
        return Ok(());
    }
    let partitions = found?.partitions.len();
    let resource = Resource::Topic(name.clone());
    let configs = admin.run(DescribeConfigs { resource }).wait()?;
    let policy = configs.into_iter().find(|it| it.name == POLICY);
    let policy = policy.and_then(|it| it.value).unwrap_or_default();
    let has_other_policy = wanted.configs.get(POLICY).is_some_and(|it| *it != policy);
    if wanted.partitions != i32::try_from(partitions).ok() || has_other_policy {
        tracing::warn!(
            "topic {name} differs from {TOPICS}, and stays as it is, with {partitions} partitions \
             and {POLICY}={policy}: change the variable, or run `ottla topic alter`"
        );
    }
    Ok(())
}

struct Gated {
    node: Arc<dyn NodeControl>,
    is_attempted: Arc<AtomicBool>,
}

impl NodeControl for Gated {
    fn stop(&self) {
        self.node.stop();
    }

    fn unready(&self) -> Option<String> {
        let is_waiting = !self.is_attempted.load(Ordering::Acquire);
        let own = || is_waiting.then(|| format!("the node is creating the topics of {TOPICS}"));
        self.node.unready().or_else(own)
    }

    fn is_in_sync(&self) -> bool {
        self.node.is_in_sync()
    }

    fn snapshot(&self) -> Option<Snapshot> {
        self.node.snapshot()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_has_a_name_two_counts_and_optionally_a_policy() {
        let topic = parse("prices:3:2:compact,delete").unwrap();
        assert_eq!(topic.topic, "prices");
        assert_eq!(
            (topic.partitions, topic.replication_factor),
            (Some(3), Some(2))
        );
        assert_eq!(topic.configs[POLICY], "compact,delete");
        assert!(parse("a:1:1:").unwrap().configs.is_empty());
        for entry in [
            "true",
            "a:1",
            ":1:1",
            "a:0:1",
            "a:1:-1",
            "a:x:1",
            "a:1:99999",
        ] {
            assert!(parse(entry).is_none(), "{entry}");
        }
    }
}
