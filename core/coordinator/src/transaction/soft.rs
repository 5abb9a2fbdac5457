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
    /// Of whatever was decided before, the markers were asked for.
    pub(super) markers_from: Offset,
    /// Whose markers are all there, and where the decision was; until it is written that they are.
    pub(super) markers_written: BTreeMap<Arc<str>, Offset>,
    /// Who waits for a transaction that is decided.
    pub(super) waiting: BTreeMap<Arc<str>, VecDeque<(Ticket, Request)>>,
    /// The producer id and epoch before the last bump, unless a new producer caused it. The client
    /// may not know of the bump, so InitProducerId accepts them (KIP-360).
    pub(super) last_producers: BTreeMap<Arc<str>, Producer>,
    /// Where the search for ids that nobody uses goes on.
    pub(super) expiry_cursor: Option<Arc<str>>,
    /// Lists that are longer than one look.
    pub(super) listings: BTreeMap<Ticket, TransactionListing>,
}

impl TransactionSoftState {
    pub(super) fn new(epoch: LeaderEpoch, markers_from: Offset) -> TransactionSoftState {
        TransactionSoftState {
            epoch,
            markers_from,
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

    /// Everybody who waits for something else than a record.
    pub(super) fn waiting(&self) -> Vec<Ticket> {
        let waiting = self.waiting.values().flatten().map(|(ticket, _)| *ticket);
        waiting.chain(self.listings.keys().copied()).collect()
    }
}
