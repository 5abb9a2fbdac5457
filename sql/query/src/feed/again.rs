//! Reads records a second time, for a dataflow that had no memory for them.

use std::ops::Range;

use ottla_client::TopicPartition;

use crate::cluster::Cluster;
use crate::error::Result;
use crate::reader::{Ranges, Reader, Run};

/// It has no consumer before the first read.
#[derive(Default)]
pub(super) struct Again(Option<Reader>);

impl Again {
    /// Returns the first records in a range, and the part of it that they cover.
    pub(super) async fn read(
        &mut self,
        cluster: &Cluster,
        fetch_bytes: usize,
        id: TopicPartition,
        offsets: Range<i64>,
    ) -> Result<(Vec<Run>, Range<i64>)> {
        let ranges = Ranges::from([(id, offsets.clone())]);
        let reader = match &mut self.0 {
            Some(reader) => reader.assign(ranges).map(|()| reader)?,
            None => {
                let consumer = cluster
                    .consumer()
                    .set("max.partition.fetch.bytes", fetch_bytes);
                self.0.insert(Reader::with(cluster, consumer, ranges)?)
            }
        };
        loop {
            let Some(runs) = reader.next().await? else {
                return Ok((Vec::new(), offsets));
            };
            if let Some(last) = runs.last().and_then(|it| it.records().last()) {
                let covered = offsets.start..last.offset + 1;
                // The consumer would prefetch records that the next read discards.
                reader.assign(Ranges::new())?;
                return Ok((runs, covered));
            }
        }
    }
}
