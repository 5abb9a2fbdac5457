//! An external cluster, for running the same tests against Kafka. It has no fault injection.
//!
//! It only deletes topics and groups that were created after [`Cluster::connect`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::admin::Route;
use ottla_client::{Start, TopicPartition};
use ottla_metadata::config::state_topics::is_state_topic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_protocol::{ApiKey, ErrorCode, Reader};

use crate::connection_pool::ConnectionPool;
use crate::error::{Error, malformed};
use crate::group::Group;
use crate::groups;
use crate::message::Record;
use crate::records::{self, Records};
use crate::topics::{self, Topic};
use crate::transport::{
    Body, ByLeader, Fetches, PartitionCounts, Target, Transport, coordinator, retry_until,
};
use crate::wait::Wait;
use crate::{Message, Position};
use crate::{admin, produce};

/// Supported since Kafka 3.0.
const METADATA_VERSION: i16 = 9;

/// The interval between two attempts.
const BACKOFF: Duration = Duration::from_millis(20);

/// An external cluster: Kafka 3.0 or later, without authentication or TLS.
///
/// ```
/// # let running = ottla::Broker::new()?;
/// # let address = running.bootstrap();
/// let cluster = ottla::Cluster::connect(address)?;
/// cluster.create_topic("orders", 3, &[])?;
/// cluster.produce("orders", "a letter")?;
/// cluster.reset()?; // deletes what came since `connect`
/// assert!(cluster.topics()?.is_empty());
/// # Ok::<(), ottla::Error>(())
/// ```
pub struct Cluster {
    bootstrap: String,
    clients: ConnectionPool,
    /// The topics and groups that existed at `connect`. They are never deleted.
    before: (BTreeSet<String>, BTreeSet<String>),
    round_robin: AtomicU32,
}

/// The brokers' ids, and each topic's partition leaders or error code.
struct ClusterMetadata {
    brokers: BTreeSet<i32>,
    topics: BTreeMap<String, Result<Vec<i32>, i16>>,
}

impl Cluster {
    /// Connects and notes which topics and groups exist.
    pub fn connect(bootstrap: &str) -> Result<Cluster, Error> {
        let mut cluster = Cluster {
            bootstrap: bootstrap.to_owned(),
            clients: ConnectionPool::new(bootstrap.to_owned(), Vec::new()),
            before: Default::default(),
            round_robin: AtomicU32::new(0),
        };
        cluster.before = cluster.present()?;
        Ok(cluster)
    }

    /// The value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Creates a topic.
    pub fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Result<(), Error> {
        topics::create(self, name, partitions, settings)?;
        self.leaders(name, false).map(drop)
    }

    /// Returns all topics except internal ones, sorted by name.
    pub fn topics(&self) -> Result<Vec<Topic>, Error> {
        topics::all(self)
    }

    /// Returns one topic.
    pub fn topic(&self, name: &str) -> Result<Topic, Error> {
        topics::one(self, name)
    }

    /// See [`Broker::wait`](crate::Broker::wait).
    pub fn wait(&self, wait: Wait) -> Result<(), Error> {
        wait.finish(self)
    }

    /// See [`Broker::poll`](crate::Broker::poll).
    pub fn poll(&self, wait: &mut Wait) -> Result<bool, Error> {
        wait.step(self)
    }

    /// Produces a record and returns its position.
    pub fn produce(&self, topic: &str, message: impl Into<Message>) -> Result<Position, Error> {
        let positions = produce::store(self, topic, [message.into()].into_iter())?;
        Ok(positions[0])
    }

    /// See [`Broker::read`](crate::Broker::read).
    pub fn read(&self, topic: &str) -> Result<Records<'_>, Error> {
        records::read(self, topic)
    }

    /// See [`Broker::page`](crate::Broker::page).
    pub fn page(&self, topic: &str, partition: i32, from: i64) -> Result<Vec<Record>, Error> {
        records::page(self, topic, partition, from)
    }

    /// See [`Broker::groups`](crate::Broker::groups).
    pub fn groups(&self) -> Result<Vec<Group>, Error> {
        groups::all(self)
    }

    /// See [`Broker::expire_member`](crate::Broker::expire_member).
    pub fn expire_member(&self, group: &str, client_id: &str) -> Result<(), Error> {
        groups::expire(self, group, client_id)
    }

    /// Deletes the topics and groups created since [`Cluster::connect`], after removing the members
    /// of those groups. The Schema Registry's topic stays.
    pub fn reset(&self) -> Result<(), Error> {
        let (topics, groups) = self.present()?;
        for group in groups.difference(&self.before.1) {
            groups::delete(self, group)?;
        }
        let new = topics.difference(&self.before.0);
        let new = new.map(String::as_str);
        let new: Vec<&str> = new.filter(|it| !is_state_topic(it)).collect();
        if new.is_empty() {
            return Ok(());
        }
        admin::delete_topics(self, &new)?;
        // Wait until the deletion is visible, so that the names can be reused.
        self.retry_until(|| {
            let left = self.counts()?;
            Ok((!new.iter().any(|name| left.contains_key(*name))).then_some(()))
        })
    }

    fn present(&self) -> Result<(BTreeSet<String>, BTreeSet<String>), Error> {
        let topics = self.counts()?.into_keys().collect();
        Ok((topics, groups::ids(self)?.into_iter().collect()))
    }

    /// Retries until there is a result.
    fn retry_until<T>(&self, send: impl FnMut() -> Result<Option<T>, Error>) -> Result<T, Error> {
        retry_until(&self.bootstrap, BACKOFF, send)
    }

    /// Waits until all partitions of a topic have a leader, and returns the leaders. Returns `None`
    /// if the topic does not exist.
    fn leaders(&self, topic: &str, create: bool) -> Result<Option<Vec<i32>>, Error> {
        let mut tries = 0;
        self.retry_until(|| {
            tries += 1;
            let mut found = self.metadata(Some(&[topic]), create)?;
            let Some(leaders) = found.topics.remove(topic) else {
                return Ok(Some(None));
            };
            let unknown = ErrorCode::UnknownTopicOrPartition.code();
            match leaders {
                Ok(leaders) if leaders.iter().all(|leader| *leader >= 0) => Ok(Some(Some(leaders))),
                // Auto-creation first reports an unknown topic, and keeps doing so if it is
                // disabled.
                Err(code) if code == unknown && (!create || tries > 50) => Ok(Some(None)),
                Err(code) if code != unknown && code != ErrorCode::LeaderNotAvailable.code() => {
                    Err(Error::kafka(&format!("topic {topic}"), code, None))
                }
                _ => Ok(None),
            }
        })
    }

    /// Requests metadata for these topics, or for all.
    fn metadata(&self, topics: Option<&[&str]>, create: bool) -> Result<ClusterMetadata, Error> {
        let named = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned().into()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(named).collect()),
            allow_auto_topic_creation: create,
            ..MetadataRequest::default()
        };
        let (key, version) = (MetadataRequest::KEY, METADATA_VERSION);
        let body = self.send(Target::Any, key, version, &|w| request.encode(w, version))?;
        let response = MetadataResponse::decode(&mut Reader::new(&body), version);
        Ok(nodes(&response.map_err(malformed)?))
    }
}

fn nodes(response: &MetadataResponse<'_>) -> ClusterMetadata {
    let brokers = response.brokers.iter();
    let topics = response.topics.iter().filter(|topic| !topic.is_internal);
    ClusterMetadata {
        brokers: brokers.map(|node| node.node_id).collect(),
        topics: topics
            .map(|topic| {
                let mut leaders = vec![-1; topic.partitions.len()];
                for partition in &topic.partitions {
                    if let Some(leader) = leaders.get_mut(partition.partition_index as usize) {
                        *leader = partition.leader_id;
                    }
                }
                let name = topic.name.as_deref().unwrap_or_default().to_owned();
                let code = topic.error_code;
                (name, if code == 0 { Ok(leaders) } else { Err(code) })
            })
            .collect(),
    }
}

impl Transport for Cluster {
    fn send(
        &self,
        to: Target<'_>,
        key: ApiKey,
        version: i16,
        body: Body<'_>,
    ) -> Result<Bytes, Error> {
        let node = match to {
            Target::Coordinator(group) => Some(self.retry_until(|| coordinator(self, group))?),
            Target::Any => None,
            Target::Node(node) => Some(node),
            Target::Leader(topic, partition) => {
                let leaders = self.leaders(topic, false)?.unwrap_or_default();
                leaders.get(partition as usize).copied()
            }
        };
        self.clients
            .send(node.map_or(Route::Any, Route::Broker), key, version, body)
    }

    fn counts(&self) -> Result<PartitionCounts, Error> {
        let topics = self.metadata(None, false)?.topics.into_iter();
        let known = topics.filter_map(|(name, leaders)| Some((name, leaders.ok()?.len())));
        Ok(known.collect())
    }

    fn count(&self, topic: &str) -> Result<Option<usize>, Error> {
        Ok(self.leaders(topic, false)?.map(|leaders| leaders.len()))
    }

    fn create_for_writing(&self, topic: &str) -> Result<(), Error> {
        self.leaders(topic, true).map(drop)
    }

    fn by_leader(&self, counts: &PartitionCounts) -> Result<ByLeader, Error> {
        let mut by_leader = ByLeader::new();
        for topic in counts.keys() {
            for (index, leader) in (0..).zip(self.leaders(topic, false)?.unwrap_or_default()) {
                let partitions = by_leader.entry(leader).or_default();
                partitions.push(TopicPartition::new(&**topic, index));
            }
        }
        Ok(by_leader)
    }

    fn ends(&self, counts: &PartitionCounts) -> Result<Vec<(String, i32, i64)>, Error> {
        topics::offsets(self, counts, Start::Latest)
    }

    fn waiting_fetches(&self) -> Result<Fetches, Error> {
        Ok(Fetches::new())
    }

    fn nodes(&self) -> Result<Vec<i32>, Error> {
        Ok(self
            .metadata(Some(&[]), false)?
            .brokers
            .into_iter()
            .collect())
    }

    fn is_single_node(&self) -> bool {
        false
    }

    fn round_robin(&self) -> &AtomicU32 {
        &self.round_robin
    }
}
