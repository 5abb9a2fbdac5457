//! A cluster's metadata, as far as a pump needs it: the leader and the replicas of each partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Time};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_protocol::{ErrorCode, Uuid};

use crate::call::{Message, Response};
use crate::limits::{METADATA_AGE_MS, METADATA_INTERVAL_MS};

/// Where a partition is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub leader: i32,
    pub epoch: i32,
    /// The replicas on the brokers that the cluster lists.
    pub replicas: Vec<i32>,
}

#[derive(Debug)]
struct TopicLayout {
    id: Uuid,
    error_code: i16,
    /// The partitions that have a leader.
    places: BTreeMap<i32, Place>,
}

/// The last metadata of one cluster, and when to request it again.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    topics: BTreeMap<String, TopicLayout>,
    /// Why the last request has failed.
    failure: Option<String>,
    is_requested: bool,
    is_wanted: bool,
    /// When the last request has ended.
    received_at: Option<Time>,
}

impl Layout {
    /// Makes the next request follow soon.
    pub fn invalidate(&mut self) {
        self.is_wanted = true;
    }

    /// When to send the next request, unless one is in flight.
    pub fn due(&self) -> Option<Time> {
        let wait_ms = match (self.is_wanted, &self.failure) {
            (true, None) => METADATA_INTERVAL_MS,
            (_, Some(_)) => METADATA_AGE_MS / 4,
            (false, None) => METADATA_AGE_MS,
        };
        let due = self
            .received_at
            .map_or(Time::ZERO, |it| it.after_ms(wait_ms));
        (!self.is_requested).then_some(due)
    }

    pub fn request<'a>(&mut self, names: impl Iterator<Item = &'a Arc<str>>) -> Message {
        self.is_requested = true;
        self.is_wanted = false;
        let topics = names.map(|name| MetadataRequestTopic {
            name: Some(name.to_string().into()),
            ..MetadataRequestTopic::default()
        });
        Message::Metadata(MetadataRequest {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        })
    }

    pub fn on_response(&mut self, now: Time, result: Result<&Response, String>) {
        self.is_requested = false;
        self.received_at = Some(now);
        let response = match result.and_then(|it| it.decode(MetadataResponse::decode)) {
            Ok(response) => response,
            Err(why) => {
                self.failure = Some(why);
                return;
            }
        };
        let brokers = Vec::from_iter(response.brokers.iter().map(|it| it.node_id));
        let topics = response.topics.iter().filter_map(|topic| {
            Some((
                topic.name.as_ref()?.to_string(),
                TopicLayout::of(topic, &brokers),
            ))
        });
        self.topics = topics.collect_btree();
        self.failure = None;
    }

    /// The place of a partition in the topic with this id. A zero id matches any.
    pub fn place(&self, name: &str, id: Uuid, index: i32) -> Option<&Place> {
        let topic = self.topics.get(name).filter(|it| it.has_id(id))?;
        topic.places.get(&index)
    }

    /// The error and the reason for which a partition has no place. `None` if it is too early to say.
    pub fn explain(&self, name: &str, id: Uuid) -> Option<(Option<ErrorCode>, String)> {
        if let Some(why) = &self.failure {
            return Some((None, why.clone()));
        }
        let topic = self.topics.get(name)?;
        let code = match ErrorCode::from_code(topic.error_code) {
            Some(ErrorCode::None) if !topic.has_id(id) => ErrorCode::InconsistentTopicId,
            Some(ErrorCode::None) => ErrorCode::LeaderNotAvailable,
            code => code.unwrap_or(ErrorCode::UnknownServerError),
        };
        Some((Some(code), format!("its metadata reports {code}")))
    }
}

impl TopicLayout {
    fn of(topic: &MetadataResponseTopic<'_>, brokers: &[i32]) -> TopicLayout {
        let is_listed = |node: &i32| brokers.contains(node);
        let served = topic
            .partitions
            .iter()
            .filter(|it| is_listed(&it.leader_id));
        let places = served.map(|it| {
            let place = Place {
                leader: it.leader_id,
                epoch: it.leader_epoch,
                replicas: it.replica_nodes.iter().copied().filter(is_listed).collect(),
            };
            (it.partition_index, place)
        });
        TopicLayout {
            id: topic.topic_id,
            error_code: topic.error_code,
            places: places.collect_btree(),
        }
    }

    fn has_id(&self, id: Uuid) -> bool {
        id.is_zero() || self.id.is_zero() || self.id == id
    }
}
