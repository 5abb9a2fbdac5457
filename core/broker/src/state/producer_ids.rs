//! This node's leased block of producer ids, and the requests that wait for the next block.
//! `api/transactions/init_producer_id` refills it.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_machine::ProducerId;

use crate::request::pending_request::ApiCall;

/// The leased ids that are left.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerIds {
    left: Range<i64>,
    /// The next block.
    pub next: Range<i64>,
    /// The number of ids in a block.
    pub size: i64,
    /// Whether a lease request is in flight.
    pub is_leasing: bool,
    /// Requests that wait for a block.
    pub waiting: VecDeque<ApiCall>,
}

impl ProducerIds {
    /// The next id.
    pub fn take(&mut self) -> Option<ProducerId> {
        if self.left.is_empty() {
            self.left = std::mem::take(&mut self.next);
        }
        self.left.next().map(ProducerId)
    }

    /// Whether to lease a block: at most a tenth of the current one is left, and no other is
    /// available or requested.
    pub fn wants_more(&self) -> bool {
        !self.is_leasing
            && self.next.is_empty()
            && (self.left.end - self.left.start) * 10 <= self.size
    }
}
