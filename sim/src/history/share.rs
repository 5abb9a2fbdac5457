//! Decoded requests and responses of share groups (KIP-932).

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::ids::{Named, Partition};
use crate::script::{MS, Nanos, Script};

/// The member epoch and the share session epoch with which a consumer starts.
pub const OPEN: i32 = 0;
/// The member epoch that leaves the group, and the share session epoch that closes the session.
pub const CLOSE: i32 = -1;

/// The duration of a record lock. Scripts set it only for all groups.
pub fn lock_duration(script: &Script) -> Nanos {
    let ms = script.setting("group.share.record.lock.duration.ms");
    ms.unwrap_or(30_000) * MS
}

/// A request that concerns a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the requests")]
pub enum ShareRequest {
    Heartbeat {
        member: Arc<str>,
        epoch: i32,
        topics: Option<Vec<Arc<str>>>,
    },
    /// ShareFetch or ShareAcknowledge.
    Session(SessionRequest),
    DescribeOffsets(Vec<Named>),
    AlterOffsets(Vec<(Named, i64)>),
    DeleteOffsets(Arc<str>),
    DeleteGroup,
}

/// A request of a share session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The member id.
    pub member: Arc<str>,
    /// The share session epoch.
    pub epoch: i32,
    /// The parameters of a ShareFetch, or `None` for ShareAcknowledge.
    pub fetch: Option<ShareFetch>,
    /// The partitions that it adds to the session or acknowledges records of, in order.
    pub parts: Vec<(Partition, Vec<(i64, Acknowledge)>)>,
}

impl SessionRequest {
    /// Whether it renews a lock.
    pub fn renews(&self) -> bool {
        let mut all = self.parts.iter().flat_map(|(_, acks)| acks);
        all.any(|(_, kind)| *kind == Acknowledge::Renew)
    }
}

/// The parameters of a ShareFetch request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the request")]
pub struct ShareFetch {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    pub record_limit: bool,
    pub forgotten: Vec<Partition>,
}

/// An acknowledge type, with its id in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Acknowledge {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// The response to a [`ShareRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the responses")]
pub enum ShareResponse {
    Heartbeat {
        error: i16,
        epoch: i32,
        interval_ms: i32,
        assignment: Option<Vec<Partition>>,
    },
    Session {
        error: i16,
        parts: Vec<Delivery>,
    },
    Offsets {
        error: i16,
        parts: Vec<DescribedOffset>,
    },
    /// The first error of a request that alters or deletes.
    Changed {
        error: i16,
    },
}

impl ShareResponse {
    /// The top-level error.
    pub fn error(&self) -> i16 {
        let (ShareResponse::Heartbeat { error, .. }
        | ShareResponse::Session { error, .. }
        | ShareResponse::Offsets { error, .. }
        | ShareResponse::Changed { error }) = self;
        *error
    }
}

/// A partition in a ShareFetch or ShareAcknowledge response.
#[derive(Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The partition.
    pub partition: Partition,
    /// The error of fetching.
    pub error: i16,
    /// The error of the acknowledgements.
    pub acknowledge_error: i16,
    /// The acquired offsets with their delivery counts, sorted and disjoint.
    pub acquired: Vec<(RangeInclusive<i64>, i16)>,
    /// The offset and the content hash of each record that is not a control record, in order.
    pub records: Vec<(i64, u64)>,
}

impl Delivery {
    /// Each acquired offset with its delivery count.
    pub fn offsets(&self) -> impl Iterator<Item = (i64, i16)> {
        let ranges = self.acquired.iter();
        ranges.flat_map(|(range, count)| range.clone().map(|offset| (offset, *count)))
    }

    /// The content hash of the record at this offset, if the response has one.
    pub fn record(&self, offset: i64) -> Option<u64> {
        let found = self.records.binary_search_by_key(&offset, |it| it.0);
        found.ok().map(|at| self.records[at].1)
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (errors, records) = ((self.error, self.acknowledge_error), self.records.len());
        let (partition, acquired) = (self.partition, &self.acquired);
        write!(
            f,
            "{partition:?} errors {errors:?} acquired {acquired:?} of {records} records"
        )
    }
}

/// A partition in a DescribeShareGroupOffsets response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the response")]
pub struct DescribedOffset {
    pub partition: Partition,
    pub error: i16,
    pub start: i64,
    pub lag: i64,
}
