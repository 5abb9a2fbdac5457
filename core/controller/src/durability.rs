//! The cluster-wide rules of `flush.on.ack`.
//!
//! A broker with `log.flush.on.ack=true` registers after a crash as if it had shut down cleanly,
//! because it has synced its promises. That is untrue of its relaxed topics, so for those the crash
//! counts as an unclean shutdown.
//!
//! A broker may crash before it has applied a switch back to `true`, or synced the earlier records.
//! The controller therefore records the offset of the switch, and the topic counts as relaxed for
//! every incarnation that registered before it. Kafka has no record for this, so the entry is a
//! config of a topic whose name no real topic can have.

use std::collections::BTreeMap;

use ottla_metadata::config::flush_on_ack;
use ottla_metadata::config::state_topics::SCHEMAS_TOPIC;
use ottla_metadata::{Image, Resource, Topic};
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};
use ottla_protocol::{ErrorCode, Uuid};

use crate::draft::Draft;
use crate::topic_name::is_internal;
use crate::{ApiError, Registration};

/// The supported feature of a broker that applies `flush.on.ack`. It is never finalized.
pub const TOPIC_DURABILITY: &str = "ottla.topic.durability";
/// A broker registers this as a supported feature if its previous epoch ended in a crash. The
/// request has no field for that, and other controllers ignore an unknown feature.
pub const AFTER_CRASH: &str = "ottla.after.crash";

const RELAXED_UNTIL: &str = "relaxed.until.offset";

type Configs = BTreeMap<String, String>;

/// Checks the `flush.on.ack` that a topic's configs are about to have.
pub(crate) fn check(image: &Image, topic: &str, configs: &Configs) -> Result<(), ApiError> {
    let Some(is_synced) = flush_on_ack(Some(configs)) else {
        return Ok(());
    };
    if own_setting(image, topic) == Some(is_synced) {
        return Ok(());
    }
    let invalid = |why: String| Err((ErrorCode::InvalidConfig, why));
    if is_internal(topic) {
        return invalid(format!(
            "Cannot set flush.on.ack on the internal topic {topic}: it follows each broker's \
             log.flush.on.ack."
        ));
    }
    if topic == SCHEMAS_TOPIC && !is_synced {
        return invalid(format!(
            "Cannot set flush.on.ack=false on {topic}: after a power loss, the Schema Registry \
             could assign a schema id twice."
        ));
    }
    let mut brokers = image.brokers();
    match brokers.find(|broker| !broker.features.iter().any(|it| it.name == TOPIC_DURABILITY)) {
        None => Ok(()),
        Some(broker) => invalid(format!(
            "Cannot set flush.on.ack on topic {topic}: broker {} runs Kafka or an earlier release \
             of Ottla, which would ignore it. Upgrade the broker, or unregister it if it is gone.",
            broker.id
        )),
    }
}

/// Records the switch if these configs end a topic's `flush.on.ack=false`.
pub(crate) fn record_switch(draft: &mut Draft, topic: &str, configs: &Configs) {
    let was_relaxed = own_setting(draft.image(), topic) == Some(false);
    if was_relaxed
        && flush_on_ack(Some(configs)) != Some(false)
        && let Some(id) = draft.image().topic_named(topic).map(|it| it.id)
    {
        let offset = draft.first_offset().0;
        write_entry(draft, id, Some(offset.to_string()));
    }
}

/// Removes the entry of a deleted topic.
pub(crate) fn forget(draft: &mut Draft, topic: Uuid) {
    if draft.image().config(&entry(topic)).is_some() {
        write_entry(draft, topic, None);
    }
}

/// Whether the broker may have lost records of the topic that it had promised without a sync.
pub(crate) fn may_have_lost(image: &Image, topic: &Topic, broker: &Registration) -> bool {
    if !broker.features.iter().any(|it| it.name == AFTER_CRASH) {
        return false;
    }
    let until = image.config(&entry(topic.id));
    let until = until.and_then(|it| it.get(RELAXED_UNTIL)?.parse::<i64>().ok());
    own_setting(image, &topic.name) == Some(false)
        || until.is_some_and(|offset| broker.previous_epoch < offset)
}

fn own_setting(image: &Image, topic: &str) -> Option<bool> {
    flush_on_ack(image.config(&Resource::topic(topic)))
}

fn entry(topic: Uuid) -> Resource {
    Resource::topic(&format!("relaxed/{topic}"))
}

fn write_entry(draft: &mut Draft, topic: Uuid, value: Option<String>) {
    let resource = entry(topic);
    draft.push(MetadataRecord::Config(ConfigRecord {
        resource_type: resource.kind,
        resource_name: resource.name.into(),
        name: RELAXED_UNTIL.into(),
        value: value.map(Into::into),
    }));
}
