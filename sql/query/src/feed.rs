//! Reads the partitions of a continuous query's sources into its dataflow.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_sql_engine::Dataflow;
use ottla_sql_formats::Undecodable;

use crate::cluster::Cluster;
use crate::error::{Error, Result};

/// Where a feed starts in the partitions for which the dataflow has no offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartAt {
    /// The log start offset.
    #[default]
    Earliest,
    /// The end of a stream. A table that is joined is still read from its start.
    Latest,
}

/// The result of [`Feed::pump`].
#[derive(Debug, Default)]
pub struct Pumped {
    /// The number of records that it has read.
    pub records: usize,
    /// The records that are not rows, each with its topic. The dataflow's offsets pass them, so
    /// write them to the error topic in the transaction of the next checkpoint.
    pub undecodable: Vec<(String, Undecodable)>,
}

/// The consumer and the decoders of a push or persistent query.
pub struct Feed;

impl Feed {
    /// Looks up the partitions, adds them to the dataflow, and seeks to its offsets. Restore the
    /// dataflow first.
    pub async fn start(cluster: &Cluster, dataflow: &mut Dataflow, at: StartAt) -> Result<Feed> {
        let _ = (cluster, dataflow, at);
        Err(Error::failed("continuous queries are not supported yet"))
    }

    /// The id of each source topic, by name. Store them with the offsets, and compare them after a
    /// restore. While the feed runs, it fails if one changes.
    pub fn topic_ids(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Waits up to `timeout` for records, and gives the dataflow their rows and the progress of the
    /// partitions. The caller then runs the dataflow and takes its output. The feed adds new
    /// partitions, pauses those that the dataflow does not want, and waits out outages of the
    /// cluster and the registry. An error is final, as for offsets that retention has deleted.
    /// Dropping the future may lose records, so drop the feed with it.
    pub async fn pump(&mut self, dataflow: &mut Dataflow, timeout: Duration) -> Result<Pumped> {
        let _ = (dataflow, timeout);
        Err(Error::failed("continuous queries are not supported yet"))
    }

    /// The committed offsets that it has not read, once all partitions have been fetched.
    pub fn lag(&self) -> Option<u64> {
        None
    }

    /// The outage that it is waiting out, if there is one.
    pub fn obstacle(&self) -> Option<&str> {
        None
    }
}
