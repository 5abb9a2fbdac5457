//! Decides whether to retry a commit that got UNKNOWN_TOPIC_OR_PARTITION.
//!
//! The coordinator's metadata may lag behind the client's, or a topic has been deleted. A commit
//! names its topics, so a retry must not reach a new topic with the same name.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::Uuid;

use crate::context::Context;
use crate::error::{Error, Recovery};
use crate::offsets::TopicPartition;

#[derive(Debug)]
pub(super) struct UnknownTopic {
    error: Error,
    /// The commit's topics, with their ids at the time of the error.
    ids: BTreeMap<Arc<str>, Uuid>,
    /// The version of the metadata that the next retry waits for.
    awaited: Option<u64>,
}

impl UnknownTopic {
    /// Returns `None` if the client does not know one of the partitions either.
    pub(super) fn new<'a>(
        cx: &Context<'_>,
        partitions: impl Iterator<Item = &'a TopicPartition>,
        error: &Error,
    ) -> Option<UnknownTopic> {
        let (topics, mut ids) = (&cx.cluster.topics, BTreeMap::new());
        for it in partitions {
            let exists = (it.partition as usize) < topics.count(&it.topic);
            let topic = topics.get(&it.topic).filter(|_| exists)?;
            ids.insert(Arc::clone(&it.topic), topic.id);
        }
        Some(UnknownTopic {
            error: error.clone().with_recovery(Recovery::Fatal),
            ids,
            awaited: None,
        })
    }

    /// Whether new metadata has confirmed all topics. Fails if one is gone or has been replaced.
    pub(super) fn may_retry(&mut self, cx: &mut Context<'_>) -> Result<bool, Error> {
        let awaited = *self.awaited.get_or_insert_with(|| cx.cluster.refresh());
        if cx.cluster.version < awaited {
            return Ok(false);
        }
        let mut is_confirmed = true;
        for (name, id) in &self.ids {
            let topic = cx.cluster.topics.get(name);
            let topic = topic.filter(|it| it.id == *id && !it.is_missing);
            is_confirmed &= topic.ok_or_else(|| self.error.clone())?.error.is_none();
        }
        self.awaited = (!is_confirmed).then(|| cx.cluster.refresh());
        Ok(is_confirmed)
    }
}
