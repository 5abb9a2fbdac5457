//! Transaction state that is not in the log. It is discarded when the leader term ends.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{LeaderEpoch, Offset, Ticket};

use super::describe::TransactionListing;
use super::messages::{Producer, Request};

/// A leader term's state that is not in the log.
#[derive(Clone, Debug)]
pub struct TransactionSoftState {
    /// The epoch of this leader term.
    pub(super) epoch: LeaderEpoch,
    /// Markers have been requested for all transactions prepared before this offset.
    pub(super) markers_from: Offset,
    /// Transactions whose markers are written but whose completion is not, with the offset at which
    /// each was prepared.
    pub(super) markers_written: BTreeMap<Arc<str>, Offset>,
    /// The requests that wait for a prepared transaction to complete.
    pub(super) waiting: BTreeMap<Arc<str>, VecDeque<(Ticket, Request)>>,
    /// The producer id and epoch before the last bump, unless a new producer caused it. The client
    /// may not know of the bump, so InitProducerId accepts them (KIP-360).
    pub(super) last_producers: BTreeMap<Arc<str>, Producer>,
    /// The position of the scan for expired transactional ids.
    pub(super) expiry_cursor: Option<Arc<str>>,
    /// ListTransactions requests that need more than one slice.
    pub(super) listings: BTreeMap<Ticket, TransactionListing>,
}

impl TransactionSoftState {
    pub(super) fn new(epoch: LeaderEpoch) -> TransactionSoftState {
        TransactionSoftState {
            epoch,
            markers_from: Offset(0),
            markers_written: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_producers: BTreeMap::new(),
            expiry_cursor: None,
            listings: BTreeMap::new(),
        }
    }

    /// Records which producer may resume after the epoch bump that is being written.
    pub(super) fn set_last_producer(&mut self, id: &Arc<str>, producer: Option<Producer>) {
        match producer {
            Some(producer) => self.last_producers.insert(Arc::clone(id), producer),
            None => self.last_producers.remove(id),
        };
    }

    /// The requests that wait for markers, or for the next slice of a listing.
    pub(super) fn waiting(&self) -> Vec<Ticket> {
        let waiting = self.waiting.values().flatten().map(|(ticket, _)| *ticket);
        waiting.chain(self.listings.keys().copied()).collect()
    }
}
