//! The mirrors of a run, which copy topics to standby topics in the same cluster.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Nanos, Place};

/// The numbers of the standby topics. Each copies the topic with its distance from the start.
pub const STANDBYS: Range<u32> = 500..600;

/// The number of a standby topic's source, or `None` for any other topic.
pub fn source_of(topic: &str) -> Option<u32> {
    let number = Place::topic_number(topic).filter(|it| STANDBYS.contains(it))?;
    Some(number - STANDBYS.start)
}

/// What happens to the standby topics that the clients create.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Standby {
    /// The times at which each mirror starts. At each later one, it is killed and starts again.
    pub mirrors: Vec<Vec<Nanos>>,
    /// How long a killed mirror stays down.
    pub downtime: Nanos,
    /// When the topics are promoted. Without it, that happens once they have caught up at the end.
    pub promotion: Option<Nanos>,
    /// Whether the mirrors continue after records that the source has deleted.
    pub skips_lost: bool,
    /// The pause between the transactions of a producer that writes to the standby topics, if any.
    pub writer_pause: Option<Nanos>,
    /// The bytes per second that a mirror fetches. A low rate makes the responses too small for all
    /// partitions.
    #[serde(default)]
    pub rate: Option<u64>,
}
