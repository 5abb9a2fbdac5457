//! A ShareFetch or ShareAcknowledge request in progress.

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{Offset, Parts, Time};
use ottla_shard::PartitionId;
use ottla_share::{AcquireMode, Acquired, Settings};

use super::failure::Failure;
use super::sessions::{Member, SessionId};
use crate::request::pending_request::ApiCall;

/// A request, with its results so far.
#[derive(Clone, Debug)]
pub(crate) struct ShareRequest {
    /// The request without its body.
    pub call: ApiCall,
    pub member: Member,
    /// The result of each partition's acknowledgements.
    pub acknowledged: BTreeMap<PartitionId, Result<(), Failure>>,
    /// The number of those results that depend on a write that has not committed.
    pub(super) uncommitted: usize,
    /// When the wait for records ends, or `None` if it is over.
    pub until: Option<Time>,
    /// The fetch, if the request has one.
    pub fetch: Option<Fetch>,
    /// An error for the entire request, which is reported at `until`.
    pub rejection: Option<Failure>,
}

impl ShareRequest {
    /// Creates a request that neither fetches nor waits.
    pub fn new(call: ApiCall, member: Member) -> ShareRequest {
        ShareRequest {
            call,
            member,
            acknowledged: BTreeMap::new(),
            uncommitted: 0,
            until: None,
            fetch: None,
            rejection: None,
        }
    }

    /// Ends the wait for records.
    pub(super) fn expire(&mut self) {
        self.until = None;
        if let Some(fetch) = &mut self.fetch {
            fetch.waive_min_bytes();
        }
    }
}

/// The limits of a fetch. The maximums shrink as it acquires records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    pub max_records: u32,
    pub max_bytes: usize,
    pub min_bytes: usize,
    pub mode: AcquireMode,
}

impl FetchLimits {
    /// Whether the fetch can take no more records.
    pub fn is_exhausted(&self) -> bool {
        self.max_records == 0 || self.max_bytes == 0
    }
}

/// The records that a fetch has acquired in one partition.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub acquired: Vec<Acquired>,
    /// The complete batches that contain them.
    pub records: Parts,
}

impl Delivery {
    /// The number of acquired offsets.
    pub fn count(&self) -> i64 {
        let ranges = self.acquired.iter().map(|it| &it.offsets);
        ranges.map(|it| it.end.0 - it.start.0).sum()
    }
}

/// A range that was not read, because it had less than `min_bytes`.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShortRead {
    pub from: Offset,
    pub visible_end: Offset,
    pub bytes: usize,
}

/// The fetch of a request. It reads one partition at a time, so it never exceeds its limits.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    /// The result of each partition that has records or an error.
    pub results: BTreeMap<PartitionId, Result<Delivery, Failure>>,
    /// The end of the window for last attempts, or `None` outside it.
    pub window_end: Option<Time>,
    pub(super) session: SessionId,
    pub(super) limits: FetchLimits,
    /// The partitions to fetch, until the fetch registers with them.
    pub(super) wanted: Vec<PartitionId>,
    /// The share partitions that list this fetch.
    pub(super) registered: Vec<u32>,
    /// The number of those that have failed.
    pub(super) failed: usize,
    /// The share partitions to try next.
    pub(super) candidates: VecDeque<u32>,
    /// The bytes available in each share partition that had too few, and their sum.
    short_reads: BTreeMap<u32, usize>,
    short_bytes: usize,
    pub(super) is_reading: bool,
    /// Whether it must respond without waiting for any read.
    pub(super) is_overdue: bool,
    /// The number of reads that found only undeliverable records.
    pub(super) skips: usize,
    has_records: bool,
}

impl Fetch {
    /// Creates a fetch of `wanted`, in that order.
    pub fn new(session: SessionId, limits: FetchLimits, wanted: Vec<PartitionId>) -> Fetch {
        Fetch {
            results: BTreeMap::new(),
            window_end: None,
            session,
            limits,
            wanted,
            registered: Vec::new(),
            failed: 0,
            candidates: VecDeque::new(),
            short_reads: BTreeMap::new(),
            short_bytes: 0,
            is_reading: false,
            is_overdue: false,
            skips: 0,
            has_records: false,
        }
    }

    /// A group's settings as they apply to this fetch.
    pub(super) fn settings(&self, group: Settings) -> Settings {
        Settings {
            defers_last_attempts: self.window_end.is_none(),
            ..group
        }
    }

    pub(super) fn has_records(&self) -> bool {
        self.has_records
    }

    /// Adds the records of a partition, and deducts them from the limits.
    pub(super) fn deliver(&mut self, id: PartitionId, delivery: Delivery) {
        let count = u32::try_from(delivery.count()).unwrap_or(u32::MAX);
        self.limits.max_records = self.limits.max_records.saturating_sub(count);
        self.limits.max_bytes = self.limits.max_bytes.saturating_sub(delivery.records.len());
        self.has_records = true;
        self.results.insert(id, Ok(delivery));
        self.waive_min_bytes();
    }

    pub(super) fn acquire_no_more(&mut self) {
        self.limits.max_records = 0;
    }

    /// Records the error of a registered partition, unless that has a result.
    pub(super) fn fail(&mut self, id: PartitionId, failure: Failure) {
        self.results.entry(id).or_insert_with(|| {
            self.failed += 1;
            Err(failure)
        });
    }

    /// The bytes that a share partition must have for the fetch to reach `min_bytes`.
    pub(super) fn missing_bytes(&self, index: u32) -> usize {
        let elsewhere = self.short_bytes - self.short_reads.get(&index).unwrap_or(&0);
        (self.limits.min_bytes.min(self.limits.max_bytes)).saturating_sub(elsewhere)
    }

    pub(super) fn on_short_read(&mut self, index: u32, bytes: usize) {
        self.short_bytes += bytes;
        self.short_bytes -= self.short_reads.insert(index, bytes).unwrap_or(0);
    }

    /// Accepts any amount of records from now on, and retries the reads that were too short.
    pub(super) fn waive_min_bytes(&mut self) {
        (self.limits.min_bytes, self.short_bytes) = (0, 0);
        (self.candidates).extend(std::mem::take(&mut self.short_reads).into_keys());
    }
}
