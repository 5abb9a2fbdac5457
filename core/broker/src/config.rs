//! The typed configuration of the broker's client-facing side, built once from validated settings.

use std::sync::Arc;

use ottla_machine::NodeId;
use ottla_metadata::config::StaticConfig;
use ottla_quorum::VoterEndpoint;

use crate::limits;
use crate::security::security_config::SecurityConfig;

/// A client listener. Its index in the list is the value of `Peer::listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerAddress {
    /// Its name, as in the broker's registration.
    pub name: String,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
}

/// The broker's settings. Names are Kafka's, with underscores.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each is Kafka's key of that name")]
pub struct BrokerConfig {
    pub node_id: NodeId,
    /// The listeners for clients.
    pub listeners: Vec<ListenerAddress>,
    /// The controller listeners after the first one.
    pub other_controller_listeners: Vec<VoterEndpoint>,
    pub socket_request_max_bytes: i32,
    pub queued_max_request_bytes: usize,
    pub queued_max_response_bytes: usize,
    pub connections_max_idle_ms: i64,
    pub fetch_max_bytes: usize,
    pub max_incremental_fetch_session_cache_slots: usize,
    pub max_request_partition_size_limit: i32,
    pub auto_create_topics_enable: bool,
    /// `None` leaves the choice to the controller.
    pub num_partitions: Option<i32>,
    /// `None` leaves the choice to the controller.
    pub default_replication_factor: Option<i16>,
    pub delete_topic_enable: bool,
    /// How listeners and outgoing connections authenticate.
    pub security: Arc<SecurityConfig>,
    /// All static settings, for DescribeConfigs.
    pub statics: Arc<StaticConfig>,
}

impl BrokerConfig {
    /// Whether a listener is a controller listener. Those are numbered after the client listeners.
    pub fn is_controller_listener(&self, listener: u16) -> bool {
        usize::from(listener) >= self.listeners.len()
    }

    /// The listener with this index, if it is a controller listener other than the first.
    pub fn other_controller_listener(&self, listener: u16) -> Option<&VoterEndpoint> {
        let at = usize::from(listener).checked_sub(self.listeners.len() + 1)?;
        self.other_controller_listeners.get(at)
    }

    /// Builds the typed configuration. `node.id` must be set.
    pub fn new(
        statics: Arc<StaticConfig>,
        listeners: Vec<ListenerAddress>,
        security: Arc<SecurityConfig>,
    ) -> BrokerConfig {
        let size = |name: &str| usize::try_from(statics.integer(name)).ok();
        let int = |name: &str| i32::try_from(statics.integer(name)).unwrap_or(i32::MAX);
        BrokerConfig {
            node_id: NodeId(int("node.id")),
            listeners,
            other_controller_listeners: Vec::new(),
            socket_request_max_bytes: int("socket.request.max.bytes"),
            queued_max_request_bytes: size("queued.max.request.bytes")
                .filter(|size| *size > 0)
                .unwrap_or(limits::HELD_BYTES),
            queued_max_response_bytes: size("queued.max.response.bytes").unwrap_or(usize::MAX),
            connections_max_idle_ms: statics.integer("connections.max.idle.ms"),
            fetch_max_bytes: size("fetch.max.bytes").unwrap_or(usize::MAX),
            max_incremental_fetch_session_cache_slots: size(
                "max.incremental.fetch.session.cache.slots",
            )
            .unwrap_or(0),
            max_request_partition_size_limit: int("max.request.partition.size.limit"),
            auto_create_topics_enable: statics.is("auto.create.topics.enable"),
            num_partitions: statics
                .explicit("num.partitions")
                .and_then(|it| it.parse().ok()),
            default_replication_factor: statics
                .explicit("default.replication.factor")
                .map(|it| it.parse().unwrap_or(i16::MAX)),
            delete_topic_enable: statics.is("delete.topic.enable"),
            security,
            statics,
        }
    }
}
