//! Group state that is not in the log. It is discarded when the leader term ends.
//!
//! Each part is defined beside the code that uses it, and only the dispatch layer sees all of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Rng, Ticket};

use super::classic::ClassicGroups;
use super::consumer::ConsumerGroups;
use super::list::GroupScan;
use super::offsets::{AbsentGroups, ScanCursor};
use super::share::ShareGroups;
use super::streams::StreamsGroups;

/// A leader term's state that is not in the log.
#[derive(Clone, Debug)]
pub struct GroupSoftState {
    pub(super) classic: ClassicGroups,
    pub(super) consumer: ConsumerGroups,
    pub(super) share: ShareGroups,
    pub(super) streams: StreamsGroups,
    /// The last group that was restored from the log; `None` once all are.
    pub(super) restore_cursor: Option<Arc<str>>,
    /// The position of the scan for expired offsets.
    pub(super) expiry_cursor: ScanCursor,
    pub(super) absent: AbsentGroups,
    /// The position of the scan for offsets of deleted topics.
    pub(super) deletion_cursor: ScanCursor,
    /// ListGroups requests that need more than one slice.
    pub(super) listings: BTreeMap<Ticket, GroupScan>,
}

impl GroupSoftState {
    pub(super) fn new(rng: Rng) -> GroupSoftState {
        GroupSoftState {
            classic: ClassicGroups::new(rng),
            consumer: ConsumerGroups::default(),
            share: ShareGroups::default(),
            streams: StreamsGroups::default(),
            restore_cursor: Some("".into()),
            expiry_cursor: ScanCursor::default(),
            absent: AbsentGroups::default(),
            deletion_cursor: ScanCursor::default(),
            listings: BTreeMap::new(),
        }
    }

    /// The requests that wait for other members, for the share coordinators, or for the next slice
    /// of a listing.
    pub(super) fn waiting(&self) -> Vec<Ticket> {
        let listings = self.listings.keys().copied();
        let others = listings.chain(self.share.tickets());
        self.classic.tickets().chain(others).collect()
    }
}
