//! Validates a group's dead-letter topic, and finds the partition and the leader for a source.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::NewTopic;
use ottla_machine::{NodeId, Now, quoted};
use ottla_protocol::ApiKey;
use ottla_shard::PartitionId;

use crate::api::auto_create;
use crate::request::pending_request::ReplyTarget;
use crate::state::calls::dead_letters::Source;
use crate::state::calls::own_call;
use crate::state::cluster;
use crate::state::request_context::RequestContext;

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const COPIES_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";
const TOPIC_OPTS_IN: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATES: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// Where and how a share partition's dead letters are produced.
pub(super) struct Target {
    pub topic: Arc<str>,
    pub partition: PartitionId,
    pub leader: NodeId,
    /// The topic's `max.message.bytes`.
    pub max_bytes: usize,
    /// Whether dead letters have the key and value of their record.
    pub copies_records: bool,
}

/// Resolves the target with Kafka's checks, and starts creating the topic if that is enabled.
/// Returns `None` if the group no longer has a dead-letter topic, and fails with the reason why
/// the topic is unavailable.
pub(super) fn resolve(
    context: &mut RequestContext,
    now: Now,
    (group, source): &Source,
) -> Result<Option<Target>, String> {
    let (image, config) = (Arc::clone(&context.image), Arc::clone(&context.config));
    let of_group = image.group_config(group, &config.statics);
    let name = of_group.text(TOPIC_NAME).unwrap_or_default();
    if name.is_empty() {
        return Ok(None);
    }
    let invalid = |why: &str| format!("topic {} {why}", quoted(name));
    if name.starts_with("__") || !cluster::is_topic_name(name) {
        return Err(invalid(&format!("is not a valid {TOPIC_NAME}")));
    }
    let of_broker = config.statics.running(&cluster::layers(context, None));
    let prefix = of_broker.text(PREFIX).unwrap_or_default();
    if !name.starts_with(prefix) {
        let why = format!("does not start with {} ({PREFIX})", quoted(prefix));
        return Err(invalid(&why));
    }
    let Some(topic) = image.topic_named(name) else {
        if !of_broker.is(AUTO_CREATES) {
            let why = format!("does not exist; create it, or set {AUTO_CREATES}=true");
            return Err(invalid(&why));
        }
        create(context, now, name);
        return Err(invalid("could not be created"));
    };
    let of_topic = cluster::layers(context, Some(name));
    if !of_topic.is(TOPIC_OPTS_IN) {
        return Err(invalid(&format!("needs the config {TOPIC_OPTS_IN}=true")));
    }
    let index = source.index % (topic.partitions.len() as i32).max(1);
    let partition = image
        .partition(topic.id, index)
        .filter(|it| it.has_leader());
    let partition =
        partition.ok_or_else(|| invalid(&format!("has no leader for partition {index}")))?;
    Ok(Some(Target {
        topic: Arc::clone(&topic.name),
        partition: PartitionId {
            topic_id: topic.id,
            index,
        },
        leader: partition.leader,
        max_bytes: usize::try_from(of_topic.integer("max.message.bytes")).unwrap_or(0),
        copies_records: of_group.is(COPIES_RECORDS),
    }))
}

fn create(context: &mut RequestContext, now: Now, name: &str) {
    let configs = [
        (TOPIC_OPTS_IN, "true"),
        ("message.timestamp.type", "CreateTime"),
    ];
    let configs = configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
    let topic = NewTopic {
        partitions: context.config.num_partitions.unwrap_or(-1),
        replication_factor: context.config.default_replication_factor.unwrap_or(-1),
        configs: configs.into(),
        ..NewTopic::with_defaults(name)
    };
    let key = ApiKey::CreateTopics;
    let call = own_call(now.mono, key, ReplyTarget::Internal, Bytes::new());
    auto_create::create_internal(context, now, topic, &call);
}
