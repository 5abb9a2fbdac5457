//! What a consumer can look up about its partitions and its group.

use ottla_client_core::admin::{CommittedOffset, DescribeGroupOffsets, ListPartitionOffsets};
use ottla_client_core::{Error, Start, TopicPartition};

use crate::consumer::Consumer;

impl Consumer {
    /// The log start offset and the end of a partition, which need not be assigned. With
    /// `read_committed`, the end is before the first open transaction.
    pub async fn watermarks(&self, partition: &TopicPartition) -> Result<(i64, i64), Error> {
        let list = |at| {
            let mut call = ListPartitionOffsets::new([partition.clone()], at);
            call.read_committed = self.0.config.reads_committed();
            self.admin().run(call)
        };
        // The start is looked up first, so that it cannot be past the end.
        let start = list(Start::Earliest).await?.all()?[partition].offset;
        Ok((start, list(Start::Latest).await?.all()?[partition].offset))
    }

    /// The group's committed offset of a partition, which need not be assigned.
    pub async fn committed(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<CommittedOffset>, Error> {
        let group = self.0.config.group();
        let group = group.ok_or_else(|| Error::invalid("committed offsets need a group.id"))?;
        let call = DescribeGroupOffsets {
            group: group.into(),
            partitions: vec![partition.clone()],
        };
        Ok(self.admin().run(call).await?.pop())
    }
}
