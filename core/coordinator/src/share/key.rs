//! The identity of a share partition, and its text form, which determines its coordinator.

use std::fmt;
use std::sync::Arc;

use ottla_protocol::Uuid;

/// A partition as one share group consumes it. It is displayed as `group:topicId:partition`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartitionKey {
    /// The group id.
    pub group: Arc<str>,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

impl SharePartitionKey {
    /// Parses the key of a FindCoordinator request. The group id may contain colons.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':')?;
        // Java's `trim` removes these characters.
        if group.chars().all(|it| it <= ' ') {
            return None;
        }
        Some(SharePartitionKey {
            group: group.into(),
            topic_id: topic_id.parse().ok()?,
            partition: partition.parse().ok()?,
        })
    }
}

impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}
