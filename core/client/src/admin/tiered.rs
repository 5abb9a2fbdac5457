//! The admin call that reads the state of tiered partitions. Only Ottla's brokers support it.

pub use ottla_protocol::TieredQuery;

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::partition_offsets::{FoundOffset, found_offsets, list_offsets};
use crate::cluster::{Body, Request};
use crate::error::Error;
use crate::offsets::{Start, TopicPartition};

batched_calls! {
    ListTieredState: TopicPartition => FoundOffset,
}

/// Reads one property of tiered partitions. Its value is in [`FoundOffset::offset`].
#[derive(Clone, Debug)]
pub struct ListTieredState {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
    /// The property.
    pub query: TieredQuery,
}

impl Batched for ListTieredState {
    type Key = TopicPartition;
    type Value = FoundOffset;

    fn describe(&self, id: &TopicPartition) -> String {
        format!("read the remote state of {}", id.escaped())
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.partitions.clone()
    }

    fn target(&self, id: &TopicPartition) -> Target {
        Target::Leader(id.clone())
    }

    fn request(&self, keys: &[TopicPartition], _: i32) -> Box<dyn Request> {
        list_offsets(keys, |_| Start::Timestamp(self.query as i64), false)
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        found_offsets(body)
    }
}
