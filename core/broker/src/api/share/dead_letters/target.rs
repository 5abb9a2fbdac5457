//! Finds or creates the dead-letter topic of a source, which is the one that its group names or an
//! automatic one, and finds the partition and its leader.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::NewTopic;
use ottla_machine::{NodeId, Now, quoted};
use ottla_metadata::config::dead_letters::{self, TOPIC_NAME};
use ottla_protocol::ApiKey;
use ottla_shard::PartitionId;

use crate::api::auto_create;
use crate::request::pending_request::ReplyTarget;
use crate::state::calls::dead_letters::Source;
use crate::state::calls::own_call;
use crate::state::cluster;
use crate::state::request_context::RequestContext;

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
    /// Whether dead letters have the key, value and headers of their record.
    pub copies_records: bool,
}

/// Resolves the target, and starts creating its topic if necessary. Returns `None` if the source
/// needs no dead letters, and fails with the reason why the topic is unavailable.
pub(super) fn resolve(
    context: &mut RequestContext,
    now: Now,
    (group, source): &Source,
) -> Result<Option<Target>, String> {
    let (image, config) = (Arc::clone(&context.image), Arc::clone(&context.config));
    let of_group = image.group_config(group, &config.statics);
    let Some(source_topic) = image.topic(source.topic_id) else {
        // The records were deleted with their topic.
        return Ok(None);
    };
    let new_topic = match of_group.text(TOPIC_NAME) {
        Some("") => return Ok(None),
        Some(name) => named_topic(context, name)?,
        // The records are dead letters already, and stay where they are. Copies would circulate
        // without end if a group reads its own dead letters.
        None if dead_letters::is_automatic(&source_topic.name) => return Ok(None),
        None => NewTopic {
            partitions: 1,
            ..NewTopic::with_defaults(&dead_letters::automatic_topic(group, &source_topic.name))
        },
    };
    let name = new_topic.name.clone();
    let invalid = |why: &str| format!("topic {} {why}", quoted(&name));
    let Some(topic) = image.topic_named(&name) else {
        let source = image.partition(source.topic_id, source.index);
        create(
            context,
            now,
            new_topic,
            source.map_or(1, |it| it.replication_factor()),
        );
        return Err(invalid("could not be created"));
    };
    let of_topic = cluster::layers(context, Some(&name));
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
        copies_records: match of_group.text(COPIES_RECORDS) {
            Some(_) => of_group.is(COPIES_RECORDS),
            // A named topic has its own readers, so somebody has to choose to show them records.
            None => dead_letters::is_automatic(&name),
        },
    }))
}

/// Applies Kafka's checks to a topic that a group names, and returns how to create it.
fn named_topic(context: &RequestContext, name: &str) -> Result<NewTopic, String> {
    let invalid = |why: &str| Err(format!("topic {} {why}", quoted(name)));
    // An automatic topic has the readers of another source.
    let is_reserved = name.starts_with("__") || dead_letters::is_automatic(name);
    if is_reserved || !cluster::is_topic_name(name) {
        return invalid(&format!("is not a valid {TOPIC_NAME}"));
    }
    let of_broker = (context.config.statics).running(&cluster::layers(context, None));
    let prefix = of_broker.text(PREFIX).unwrap_or_default();
    if !name.starts_with(prefix) {
        return invalid(&format!(
            "does not start with {} ({PREFIX})",
            quoted(prefix)
        ));
    }
    let exists = context.image.topic_named(name).is_some();
    if !exists && !of_broker.is(AUTO_CREATES) {
        return invalid(&format!(
            "does not exist; create it, or set {AUTO_CREATES}=true"
        ));
    }
    if exists && !cluster::layers(context, Some(name)).is(TOPIC_OPTS_IN) {
        return invalid(&format!("needs the config {TOPIC_OPTS_IN}=true"));
    }
    let mut topic = NewTopic {
        partitions: context.config.num_partitions.unwrap_or(-1),
        ..NewTopic::with_defaults(name)
    };
    topic.add_missing_configs(&[
        (TOPIC_OPTS_IN, "true"),
        ("message.timestamp.type", "CreateTime"),
    ]);
    Ok(topic)
}

fn create(context: &mut RequestContext, now: Now, mut topic: NewTopic, source_replicas: usize) {
    // A low default must not leave a record on fewer disks than its producer chose.
    let least = i16::try_from(source_replicas).unwrap_or(i16::MAX);
    let default = context.config.default_replication_factor;
    topic.replication_factor = default.map_or(-1, |it| it.max(least));
    topic.add_missing_configs(&dead_letters::CONFIGS);
    let key = ApiKey::CreateTopics;
    let call = own_call(now.mono, key, ReplyTarget::Internal, Bytes::new());
    auto_create::create_internal(context, now, topic, &call);
}
