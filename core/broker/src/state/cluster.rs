//! Read-only queries on the committed image for clients: topics by name or id, partitions, listener
//! addresses, features and configs. The image comes from the metadata node.

use ottla_machine::{Endpoint, NodeId};
use ottla_metadata::config::{Layers, standby_source};
use ottla_metadata::{Broker, Image, Partition, Resource, Topic};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_shard::PartitionId;

use super::request_context::RequestContext;
use crate::config::BrokerConfig;
use crate::fetch_session::TopicKey;
use crate::security::security_config::Destination;

/// The topics that clients may not write to.
const INTERNAL: [&str; 3] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
];

/// The maximum length of a topic name. Its directory name must also fit the partition index.
const LONGEST_NAME: usize = 249;

/// A broker as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerAddress {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// Whether a topic is internal.
pub(crate) fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Whether a topic is a standby of another cluster's.
pub(crate) fn is_standby(image: &Image, name: &str) -> bool {
    standby_source(image.config(&Resource::topic(name))).is_some()
}

/// Whether a string is a valid topic name.
pub(crate) fn is_topic_name(name: &str) -> bool {
    let known = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-');
    !matches!(name, "" | "." | "..") && name.len() <= LONGEST_NAME && name.bytes().all(known)
}

/// Finds a topic by id, or by name if the id is zero.
pub(crate) fn topic<'a>(image: &'a Image, name: &str, id: Uuid) -> Option<&'a Topic> {
    let found = if id.is_zero() {
        image.topic_named(name)
    } else {
        image.topic(id)
    };
    found.map(|topic| &**topic)
}

/// Finds the topic of a fetch.
pub(crate) fn topic_of<'a>(image: &'a Image, key: &TopicKey) -> Option<&'a Topic> {
    match key {
        TopicKey::Name(name) => topic(image, name, Uuid::ZERO),
        TopicKey::Id(id) => image.topic(*id).map(|topic| &**topic),
    }
}

/// Finds the partition of a fetch.
pub(crate) fn find(
    image: &Image,
    key: &TopicKey,
    partition: i32,
) -> Result<PartitionId, ErrorCode> {
    match key {
        TopicKey::Name(name) => find_by_name(image, name, partition),
        TopicKey::Id(id) => find_by_id(image, *id, partition),
    }
}

/// A partition by its topic's name.
pub(crate) fn find_by_name(
    image: &Image,
    name: &str,
    partition: i32,
) -> Result<PartitionId, ErrorCode> {
    within(
        image
            .topic_named(name)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?,
        partition,
    )
}

/// A partition by its topic's id.
pub(crate) fn find_by_id(
    image: &Image,
    id: Uuid,
    partition: i32,
) -> Result<PartitionId, ErrorCode> {
    within(image.topic(id).ok_or(ErrorCode::UnknownTopicId)?, partition)
}

/// A partition of this topic.
pub(crate) fn within(topic: &Topic, index: i32) -> Result<PartitionId, ErrorCode> {
    let known = usize::try_from(index).is_ok_and(|index| index < topic.partitions.len());
    if known {
        Ok(PartitionId {
            topic_id: topic.id,
            index,
        })
    } else {
        Err(ErrorCode::UnknownTopicOrPartition)
    }
}

/// Whether a partition has in-sync replicas on other nodes.
pub(crate) fn has_followers(topic: &Topic, index: i32) -> bool {
    let partition = usize::try_from(index).ok();
    let partition = partition.and_then(|index| topic.partitions.get(index));
    partition.is_some_and(|partition| partition.isr.len() > 1)
}

/// A partition's leader id and leader epoch. Also adds the leader's address on `listener` to
/// `addresses`, unless it is there already.
pub(crate) fn leader(
    context: &RequestContext,
    listener: u16,
    topic: Option<&Topic>,
    index: i32,
    addresses: &mut Vec<BrokerAddress>,
) -> Option<(i32, i32)> {
    let partition = topic?.partitions.get(usize::try_from(index).ok()?)?;
    let leader = partition.leader.0;
    if !addresses.iter().any(|known| known.id == leader) {
        addresses.extend(node(context, listener, leader));
    }
    Some((leader, partition.leader_epoch.0))
}

/// The replicas that clients of `listener` cannot use: the broker is unregistered, is fenced or
/// does not have that listener, or the replica's log directory has failed.
pub(crate) fn offline_replicas(
    context: &RequestContext,
    listener: u16,
    partition: &Partition,
) -> Vec<i32> {
    let is_online = |node: NodeId| {
        context.image.broker(node).is_some_and(|broker| {
            !broker.fenced
                && !lacks_listener(context, listener, broker)
                && partition.is_in_online_dir(broker)
        })
    };
    let offline = partition.replicas.iter().filter(|node| !is_online(**node));
    offline.map(|node| node.0).collect()
}

/// Whether the partition has a leader, but one that clients of `listener` have no address for.
pub(crate) fn leader_lacks_listener(
    context: &RequestContext,
    listener: u16,
    partition: &Partition,
) -> bool {
    let leader = context.image.broker(partition.leader);
    leader.is_some_and(|leader| lacks_listener(context, listener, leader))
}

fn lacks_listener(context: &RequestContext, listener: u16, broker: &Broker) -> bool {
    let own = context.config.listeners.get(usize::from(listener));
    own.is_some_and(|own| broker.endpoints.iter().all(|it| it.name != own.name))
}

/// The brokers that have `listener`, with their addresses on it.
pub(crate) fn nodes(context: &RequestContext, listener: u16, fenced: bool) -> Vec<BrokerAddress> {
    let brokers = context
        .image
        .brokers()
        .filter(|broker| fenced || !broker.fenced);
    brokers
        .filter_map(|broker| node(context, listener, broker.id.0))
        .collect()
}

/// The controller id for clients. Any broker forwards admin requests, so this prefers the local
/// one: the client has just reached it, while another may be about to be fenced.
pub(crate) fn controller_for_clients(context: &RequestContext, nodes: &[BrokerAddress]) -> i32 {
    let own = context.config.node_id;
    let rank = |node: &&BrokerAddress| {
        let broker = context.image.broker(NodeId(node.id));
        let stays = broker.is_some_and(|broker| broker.is_active());
        (!stays, node.id != own.0)
    };
    let live = nodes.iter().filter(|node| !node.fenced);
    live.min_by_key(rank).map_or(-1, |node| node.id)
}

/// A broker with its address on `listener`.
pub(crate) fn node(context: &RequestContext, listener: u16, id: i32) -> Option<BrokerAddress> {
    let name = &context.config.listeners.get(usize::from(listener))?.name;
    let broker = context.image.broker(NodeId(id))?;
    let endpoint = broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.name == *name)?;
    Some(BrokerAddress {
        id,
        host: endpoint.host.clone(),
        port: endpoint.port.into(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
    })
}

/// A broker's address on this node's inter-broker listener. Without security settings, the default
/// is this node's first listener or, if it has none, that broker's first.
pub(crate) fn inter_broker_endpoint(
    config: &BrokerConfig,
    image: &Image,
    node: NodeId,
) -> Option<Endpoint> {
    let first = config.listeners.first().map(|listener| &*listener.name);
    let name = config.statics.configured("inter.broker.listener.name");
    let route = config.security.route(Destination::Broker);
    let name = route.map(|it| &*it.listener).or(name).or(first);
    let broker = image.broker(node)?;
    let mut endpoints = broker.endpoints.iter();
    let at = endpoints.find(|at| name.is_none_or(|name| at.name.eq_ignore_ascii_case(name)))?;
    Some(Endpoint {
        host: (&*at.host).into(),
        port: at.port,
    })
}

/// The finalized features and their levels; those at level 0 are not in use and not listed.
pub(crate) fn features(context: &RequestContext) -> Vec<(String, i16)> {
    let kraft = ("kraft.version".to_owned(), context.quorum.kraft_version);
    let of_image = context
        .image
        .features()
        .map(|(name, level)| (name.to_owned(), level));
    of_image
        .chain([kraft])
        .filter(|(_, level)| *level > 0)
        .collect()
}

/// The config layers of a topic, or of this broker.
pub(crate) fn layers<'a>(context: &'a RequestContext, topic: Option<&str>) -> Layers<'a> {
    context
        .image
        .layers(topic, context.config.node_id, &context.config.statics)
}

/// A voter's address on the controller listener with this index. Another listener may use another
/// security protocol, so its address is no substitute.
pub(crate) fn controller_endpoint(
    context: &RequestContext,
    listener: u16,
    id: NodeId,
) -> Option<Endpoint> {
    let voter = context.quorum.nodes.iter().find(|it| it.id == id.0);
    let Some(own) = context.config.other_controller_listener(listener) else {
        return voter?.endpoint.clone();
    };
    let recorded = voter.into_iter().flat_map(|it| &it.listeners);
    let recorded = recorded.map(|(name, host, port)| (name, host, *port));
    // The settings of a static quorum have addresses only for the first listener.
    let registered = context.image.controllers().filter(|it| it.id == id);
    let registered = registered.flat_map(|it| &it.endpoints);
    let registered = registered.map(|it| (&it.name, &it.host, it.port));
    let local = (id == context.config.node_id).then_some((&own.name, &own.host, own.port));
    let mut known = local.into_iter().chain(recorded).chain(registered);
    let (_, host, port) = known.find(|(name, ..)| **name == own.name)?;
    let host = host.as_str().into();
    Some(Endpoint { host, port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_topic_names_are_rejected() {
        for bad in [
            "",
            ".",
            "..",
            "a/../b",
            "with space",
            "na\u{ef}ve",
            &"x".repeat(250),
        ] {
            assert!(!is_topic_name(bad), "{bad}");
        }
        for good in ["a", "a.b_c-D9", "...", &"x".repeat(249)] {
            assert!(is_topic_name(good), "{good}");
        }
    }
}
