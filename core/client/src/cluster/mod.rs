//! The client's view of the cluster: brokers, topics and coordinators, and the requests that keep
//! it current. The other components ask for what they need in every turn, and proceed once it is
//! known.
//!
//! | state | event | next |
//! |---|---|---|
//! | idle | a refresh is requested, a broker is silent, or the metadata is old | backing off |
//! | backing off | the backoff has elapsed | requesting |
//! | requesting | a broker is silent | requesting, from one more broker |
//! | requesting | a response | idle: the responses to earlier requests no longer count |
//! | requesting | a failure | backing off, with the next broker |

mod access;
mod call;
mod connection;
mod identity;
mod network;
mod silence;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Emit, Level, Rng, Time, quoted};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};
use ottla_protocol::{ApiKey, Uuid};
use ottla_sasl::BearerToken;

pub use call::{Body, Request};
pub(crate) use call::{Call, Lane, Response, owned};
pub(crate) use network::FIRST_BOOTSTRAP;
pub(crate) use topics::{Leader, Presence, Topics};

use crate::backoff::Backoff;
use crate::config::Config;
use crate::error::{Error, ErrorKind, Outcome};
use crate::limits::{
    AUTHENTICATION_ATTEMPTS, LOOKUP_TIMEOUT_MS, MAX_SILENCE_CHECK_MS, RECENT_METADATA_MS,
};
use crate::offsets::TopicPartition;
use network::Network;

/// A group or a transactional id, whose coordinator the client needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Group(Arc<str>),
    Transaction(Arc<str>),
}

#[derive(Debug, Default)]
struct Coordinator {
    node: Option<i32>,
    is_wanted: bool,
    call: Option<u64>,
    backoff: Backoff,
}

/// A Metadata request in flight.
#[derive(Debug)]
struct Refresh {
    call: u64,
    number: u64,
}

/// The Metadata request that has to show a topic's id before offsets are committed by its name.
#[derive(Debug, Default)]
pub(crate) struct Confirmation(Option<u64>);

pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) topics: Topics,
    /// The number of the last Metadata request that was answered. Requests are numbered from 1.
    pub(crate) version: u64,
    /// The number of Metadata requests that have ended with a [`Cluster::denial`].
    pub(crate) denials: u64,
    /// The node for requests that any broker can serve.
    any: i32,
    /// When `any` was last chosen for a Metadata request.
    chosen_at: Time,
    requested: u64,
    requested_at: Time,
    /// The Metadata requests in flight, by node.
    refreshes: BTreeMap<i32, Refresh>,
    is_wanted: bool,
    /// Whether the next refresh skips the backoff, as it does for a new topic.
    is_urgent: bool,
    refreshed_at: Time,
    /// The number of refreshes that have followed each other closely.
    streak: u32,
    backoff: Backoff,
    coordinators: BTreeMap<Key, Coordinator>,
}

impl Cluster {
    pub(crate) fn new(config: &Config, rng: Rng) -> Cluster {
        let mut network = Network::new(config, rng);
        Cluster {
            any: network.random_node(),
            network,
            topics: Topics::default(),
            version: 0,
            denials: 0,
            chosen_at: Time::ZERO,
            requested: 0,
            requested_at: Time::ZERO,
            refreshes: BTreeMap::new(),
            is_wanted: false,
            is_urgent: false,
            refreshed_at: Time::ZERO,
            streak: 0,
            backoff: Backoff::default(),
            coordinators: BTreeMap::new(),
        }
    }

    /// Includes a topic in the metadata from now on.
    pub(crate) fn watch(&mut self, topic: &Arc<str>) {
        if !self.topics.0.contains_key(topic) {
            self.topics.0.insert(topic.clone(), Default::default());
            (self.is_wanted, self.is_urgent) = (true, true);
        }
    }

    /// Like `watch`, for a topic that was created after the client had started.
    pub(crate) fn watch_new(&mut self, topic: &Arc<str>) {
        self.watch(topic);
        let entry = self.topics.0.get_mut(topic).expect("the topic is watched");
        entry.first_count = Some(0);
    }

    /// Stops watching the topics that are no longer in use.
    pub(crate) fn retain_topics(&mut self, mut is_used: impl FnMut(&str) -> bool) {
        self.topics.0.retain(|name, _| is_used(name));
    }

    /// Requests new metadata. It has arrived when [`Cluster::version`] reaches the result.
    pub(crate) fn refresh(&mut self) -> u64 {
        self.is_wanted = true;
        self.requested + 1
    }

    /// Like `refresh`, but without a backoff, for a caller that is itself rate-limited.
    pub(crate) fn refresh_now(&mut self) -> u64 {
        self.is_urgent = true;
        self.refresh()
    }

    /// Like `refresh`, for a caller that repeats the call in every turn while it waits.
    pub(crate) fn keep_refreshing(&mut self) {
        self.is_wanted |= !self.is_requesting();
    }

    /// Whether the metadata has just arrived. If not, it is refreshed.
    pub(crate) fn has_recent_metadata(&mut self, now: Time) -> bool {
        let is_recent = 0 < self.version && now < self.refreshed_at.after_ms(RECENT_METADATA_MS);
        if !is_recent && !self.is_requesting() {
            self.refresh_now();
        }
        is_recent
    }

    /// What has become of a partition, according to metadata that was requested after the first
    /// call with this `confirmation`. Earlier metadata may predate a recreation, however recent it
    /// is. While the result is uncertain, the metadata is refreshed.
    pub(crate) fn presence(
        &mut self,
        confirmation: &mut Confirmation,
        id: &TopicPartition,
        topic_id: Uuid,
    ) -> Presence {
        self.watch(&id.topic);
        let needed = *confirmation.0.get_or_insert_with(|| self.refresh_now());
        let presence = match needed <= self.version {
            true => self.topics.presence(id, topic_id),
            false => Presence::Uncertain,
        };
        if presence == Presence::Uncertain {
            self.keep_refreshing();
        }
        presence
    }

    /// Whether a coordinator is known to support this version of an API.
    pub(crate) fn coordinator_supports(&self, node: i32, key: ApiKey, version: i16) -> bool {
        let versions = self.network.versions(node, Lane::Coordinator);
        versions.is_some_and(|it| it.newest(key, &(version..=version)).is_some())
    }

    /// Whether a Metadata request is in flight that is newer than the last response.
    fn is_requesting(&self) -> bool {
        self.refreshes.values().any(|it| self.version < it.number)
    }

    /// The leader of a partition. If it is unknown, the metadata is refreshed.
    pub(crate) fn leader(&mut self, id: &TopicPartition) -> Option<Leader> {
        let leader = self.topics.leader(id);
        let leader = leader.filter(|leader| self.network.knows(leader.node));
        if leader.is_none() {
            self.watch(&id.topic);
            self.keep_refreshing();
        }
        leader
    }

    /// Explains why a topic, or one partition of it, has no known leader.
    pub(crate) fn why_no_leader(&self, topic: &str, partition: Option<i32>) -> String {
        let known = self.topics.get(topic);
        let error = known.and_then(|it| it.error.as_ref());
        if let Some(error) = self.backoff.cause.as_ref().or(error) {
            return error.to_string();
        }
        match (known.map_or(0, |it| it.leaders.len()), partition) {
            (0, _) | (_, None) => format!("waiting for the metadata of topic {topic}"),
            (count, Some(index)) if count <= index as usize => {
                format!("topic {topic} has no partition {index}: its partition count is {count}")
            }
            (_, Some(index)) => format!("{topic}-{index} has no leader"),
        }
    }

    /// The reason the cluster is unreachable, if it is.
    pub(crate) fn why_unreachable(&self) -> Option<String> {
        let connecting = || (self.version == 0).then(|| "connecting to bootstrap.servers".into());
        let token = || {
            let is_waiting = self.version == 0 && self.network.awaits_token();
            is_waiting.then(|| "waiting for an OAuth token from its provider".into())
        };
        self.backoff.reason().or_else(token).or_else(connecting)
    }

    /// The error for everything that waits for metadata, while the client cannot authenticate.
    pub(crate) fn denial(&self) -> Option<Error> {
        let attempts = self.network.len().min(AUTHENTICATION_ATTEMPTS as usize);
        let error = self.backoff.cause.as_ref()?;
        (error.kind() == ErrorKind::Authentication && attempts <= self.backoff.failures as usize)
            .then(|| error.clone().with_outcome(Outcome::NotWritten))
    }

    /// Replaces the OAuth token. With a `failure`, calls fail instead of opening connections.
    pub(crate) fn set_token(&mut self, token: Option<BearerToken>, failure: Option<Error>) {
        let has_recovered = failure.is_none();
        if self.network.set_token(token, failure).is_some() && has_recovered {
            self.reset_backoff();
        }
    }

    fn reset_backoff(&mut self) {
        self.backoff.reset();
        for it in self.coordinators.values_mut() {
            (it.backoff.cause).take_if(|it| it.kind() == ErrorKind::Authentication);
        }
    }

    /// The last failure, if every known address has failed since the last response.
    pub(crate) fn outage(&self) -> Option<&Error> {
        let has_tried_all = self.network.len() <= self.backoff.failures as usize;
        self.backoff.cause.as_ref().filter(|_| has_tried_all)
    }

    /// A broker that has responded recently, once the cluster has been reached.
    pub(crate) fn any_broker(&mut self) -> Option<i32> {
        if self.version == 0 {
            self.keep_refreshing();
        }
        (0 < self.version).then_some(self.any)
    }

    /// Picks another broker for lookups, if `node` is the current one.
    pub(crate) fn avoid(&mut self, node: i32) {
        if self.any == node {
            self.any = self.network.node_after(node);
        }
    }

    /// The coordinator, once it is known. A permanent lookup error is returned once per lookup.
    pub(crate) fn coordinator(&mut self, key: &Key) -> Result<Option<i32>, Error> {
        self.any_broker();
        let coordinator = self.coordinators.entry(key.clone()).or_default();
        coordinator.node.take_if(|node| !self.network.knows(*node));
        if let Some(error) = coordinator.backoff.cause.take_if(|it| !it.is_retriable()) {
            return Err(error.with_outcome(Outcome::NotWritten));
        }
        coordinator.is_wanted = coordinator.node.is_none();
        Ok(coordinator.node)
    }

    /// Forgets the coordinator if the error of a request to `node` suggests that it has moved.
    pub(crate) fn on_coordinator_error(&mut self, key: &Key, node: i32, error: &Error) {
        if error.suspects_coordinator()
            && let Some(coordinator) = self.coordinators.get_mut(key)
        {
            coordinator.node.take_if(|known| *known == node);
        }
    }

    /// The reason a coordinator is unknown, if it is.
    pub(crate) fn why_no_coordinator(&self, key: &Key) -> Option<String> {
        let unknown = self.coordinators.get(key).filter(|it| it.node.is_none())?;
        let reason = self.why_unreachable().or_else(|| unknown.backoff.reason());
        reason.or_else(|| Some("looking up the coordinator".into()))
    }

    /// Drops the coordinators that are no longer in use.
    pub(crate) fn retain_coordinators(&mut self, is_used: impl Fn(&Key) -> bool) {
        self.coordinators.retain(|key, _| is_used(key));
    }

    pub(crate) fn check(&self) {
        self.network.check();
        assert!(self.version <= self.requested, "a response has a request");
        for refresh in self.refreshes.values() {
            self.network.check_pending(refresh.call, "Metadata");
        }
        for call in self.coordinators.values().filter_map(|it| it.call) {
            self.network.check_pending(call, "FindCoordinator");
        }
    }

    /// Sends the lookups that are due, and returns when the next one will be.
    pub(crate) fn poll(&mut self, now: Time, config: &Config) -> Option<Time> {
        if !self.network.knows(self.any) {
            self.any = self.network.random_node();
        }
        let metadata = self.poll_metadata(now, config);
        let coordinators = self.poll_coordinators(now, config);
        metadata.into_iter().chain(coordinators).min()
    }

    /// When the next Metadata request is due, unless every broker has one in flight.
    pub(crate) fn metadata_due(&self, config: &Config) -> Option<Time> {
        let mut nodes = self.network.candidates();
        if nodes.all(|node| self.refreshes.contains_key(&node)) {
            return None;
        }
        let checked_at = self.requested_at.max(self.refreshed_at);
        let silences = self.network.silences();
        let check = silences
            .map(|(lane, since)| silence::next_check(config, lane, since, checked_at))
            .min();
        if self.is_requesting() {
            return check.map(|at| at.max(self.backoff.until));
        }
        if self.version == 0 && !self.is_wanted {
            return None;
        }
        let expiry = self.refreshed_at.after_ms(config.metadata_max_age_ms);
        let mut due = expiry.min(check.unwrap_or(Time::NEVER));
        if self.is_wanted {
            let is_first = self.is_urgent || self.streak == 0;
            let delay_ms = if is_first {
                0
            } else {
                config.backoff_ms(self.streak - 1)
            };
            due = due.min(self.refreshed_at.after_ms(delay_ms));
        }
        Some(due.max(self.backoff.until))
    }

    /// Replaces the broker for lookups if it owes a response, or if its metadata has not helped so
    /// far. It may then be cut off from the controller.
    fn choose_source(&mut self, now: Time) {
        let has_not_helped = match self.is_wanted {
            true => 2 < self.streak,
            false => self.chosen_at.after_ms(MAX_SILENCE_CHECK_MS) <= now,
        };
        if self.refreshes.contains_key(&self.any) || self.backoff.failures == 0 && has_not_helped {
            let is_busy = |node| self.refreshes.contains_key(&node);
            let other = self.network.random_node_except(is_busy);
            self.any = other.expect("a request is due only while a broker has none");
            self.chosen_at = now;
        }
    }

    fn poll_metadata(&mut self, now: Time, config: &Config) -> Option<Time> {
        let due = self.metadata_due(config)?;
        if now < due {
            return Some(due);
        }
        let is_close = now
            < self
                .refreshed_at
                .after_ms(config.retry_backoff_max_ms * 3 / 2);
        self.streak = if is_close && self.is_wanted && !self.is_urgent {
            self.streak.saturating_add(1)
        } else {
            1
        };
        self.choose_source(now);
        let topic = |name: &Arc<str>| MetadataRequestTopic {
            name: Some(owned(name)),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(self.topics.0.keys().map(topic).collect()),
            allow_auto_topic_creation: config.auto_create_topics,
            ..MetadataRequest::default()
        };
        let call = Call::new(request, lookup_timeout_ms(config, &self.backoff));
        let call = self.network.call(self.any, Lane::Lookup, call);
        self.is_wanted = false;
        self.is_urgent = false;
        self.requested += 1;
        self.requested_at = now;
        let number = self.requested;
        self.refreshes.insert(self.any, Refresh { call, number });
        None
    }

    fn poll_coordinators(&mut self, now: Time, config: &Config) -> Option<Time> {
        let node = (0 < self.version).then_some(self.any)?;
        let mut next = None;
        for (key, it) in &mut self.coordinators {
            if !it.is_wanted || it.call.is_some() {
                continue;
            }
            if now < it.backoff.until {
                next = next.into_iter().chain([it.backoff.until]).min();
                continue;
            }
            let (key_type, name) = match key {
                Key::Group(name) => (0, name),
                Key::Transaction(name) => (1, name),
            };
            let request = FindCoordinatorRequest {
                key: owned(name),
                key_type,
                ..FindCoordinatorRequest::default()
            };
            let call = Call::new(request, lookup_timeout_ms(config, &it.backoff));
            it.call = Some(self.network.call(node, Lane::Lookup, call));
        }
        next
    }

    pub(crate) fn on_metadata(
        &mut self,
        now: Time,
        config: &Config,
        response: &Response,
        fx: &mut dyn Emit,
    ) {
        let refresh = self.refreshes.remove(&response.node);
        let Refresh { call, number } = refresh.expect("a response has a request");
        assert_eq!(call, response.id, "a node has one Metadata request");
        if number < self.version {
            return;
        }
        let decoded = response
            .decode(MetadataResponse::decode)
            .and_then(|metadata| {
                // Kafka lists no brokers while it starts or stops.
                match metadata.brokers.is_empty() {
                    true => Err(Error::new(
                        ErrorKind::Network,
                        "the cluster lists no brokers",
                    )),
                    false => Ok(metadata),
                }
            });
        let metadata = match decoded {
            Ok(metadata) => metadata,
            Err(error) => return self.on_metadata_failure(now, config, response.node, error, fx),
        };
        // The client's first request has not passed a check of its connection.
        if let Some(id) = metadata.cluster_id.as_deref().filter(|it| !it.is_empty())
            && self.network.identity().check_bootstrap(id).is_err()
        {
            return;
        }
        for broker in &metadata.brokers {
            self.network
                .set_broker(broker.node_id, &broker.host, broker.port);
        }
        self.network
            .retain_brokers(|id| metadata.brokers.iter().any(|it| it.node_id == id));
        if self.refreshes.contains_key(&self.any) {
            self.any = response.node;
        }
        if self.any < 0 {
            self.chosen_at = now;
            self.any = self.network.random_node();
            self.network.drop_bootstrap();
        }
        for topic in &metadata.topics {
            self.topics.on_response(now, config, topic, fx);
        }
        (self.version, self.refreshed_at) = (number, now);
        self.reset_backoff();
    }

    fn on_metadata_failure(
        &mut self,
        now: Time,
        config: &Config,
        node: i32,
        error: Error,
        fx: &mut dyn Emit,
    ) {
        // One failure is routine: it happens whenever a broker restarts.
        if self.backoff.failures == 5 {
            fx.note(
                Level::Warn,
                format!("cannot reach the cluster, retrying: {error}"),
            );
        }
        self.backoff.fail(now, config, error);
        self.avoid(node);
        self.is_wanted = true;
        if let Some(error) = self.denial() {
            self.denials += 1;
            for it in self
                .coordinators
                .values_mut()
                .filter(|it| it.node.is_none())
            {
                it.backoff.cause = Some(error.clone());
            }
        }
    }

    pub(crate) fn on_find_coordinator(&mut self, now: Time, config: &Config, response: &Response) {
        let mut all = self.coordinators.iter_mut();
        let Some((key, coordinator)) = all.find(|(_, it)| it.call == Some(response.id)) else {
            return;
        };
        (coordinator.call, coordinator.is_wanted) = (None, false);
        let found = response
            .decode(FindCoordinatorResponse::decode)
            .and_then(|it| {
                let what = || match key {
                    Key::Group(id) => {
                        format!("cannot find the coordinator of group {}", quoted(id))
                    }
                    Key::Transaction(id) => {
                        format!(
                            "cannot find the coordinator of transactional id {}",
                            quoted(id)
                        )
                    }
                };
                Error::check(it.error_code, it.error_message.as_deref(), what).map(|()| it)
            });
        match found {
            Ok(found) => {
                self.network
                    .set_broker(found.node_id, &found.host, found.port);
                coordinator.node = Some(found.node_id).filter(|node| 0 <= *node);
                coordinator.backoff.reset();
                coordinator.backoff.until = now.after_ms(config.backoff_ms(0));
            }
            Err(error) => {
                coordinator.backoff.fail(now, config, error);
                self.avoid(response.node);
            }
        }
    }
}

fn lookup_timeout_ms(config: &Config, backoff: &Backoff) -> i64 {
    let doubled = LOOKUP_TIMEOUT_MS << (backoff.failures / 3).min(10);
    doubled.min(config.request_timeout_ms)
}
