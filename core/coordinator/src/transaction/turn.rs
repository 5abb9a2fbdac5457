//! The context of one transaction decision: its inputs and its output so far.

use std::sync::Arc;

use ottla_machine::{Decision, Now, Release, Ticket, Time};
use ottla_protocol::ErrorCode;

use super::messages::Response;
use super::record::Record;
use super::state::{NO_PRODUCER, Transaction};
use super::transactions::Transactions;
use super::view::{Timer, TransactionView};

/// The next step for a valid request.
pub(super) enum Disposition {
    /// Send the response once the condition is met.
    Respond(Response, Release),
    /// Handle the request again once the prepared transaction is complete.
    AwaitMarkers,
}

/// The context of one decision.
pub(super) struct Turn<'a, E> {
    /// The current time.
    pub now: Now,
    /// The external inputs.
    pub view: &'a TransactionView,
    /// The hard state before this decision.
    pub hard: &'a Transactions,
    /// The output so far.
    pub decision: Decision<Transactions>,
    /// The effect sink.
    pub fx: &'a mut E,
}

impl<E> Turn<'_, E> {
    /// The wall time to store in a record, in milliseconds.
    pub fn wall(&self) -> i64 {
        self.now.timestamp()
    }

    /// Appends the new state of a transactional id.
    pub fn store(&mut self, id: &Arc<str>, transaction: Transaction) {
        let version = i16::from(self.view.transaction_version() > 0);
        let transaction = match version {
            // Version 0 lacks these fields.
            0 => Transaction {
                previous_producer_id: NO_PRODUCER,
                next_producer_id: NO_PRODUCER,
                version: 0,
                ..transaction
            },
            _ => transaction,
        };
        self.append(id, Some(transaction), version);
    }

    /// Appends a tombstone for a transactional id.
    pub fn delete(&mut self, id: &Arc<str>) {
        self.append(id, None, 0);
    }

    fn append(&mut self, id: &Arc<str>, transaction: Option<Transaction>, version: i16) {
        self.decision.records.push(Record {
            id: Some(Arc::clone(id)),
            transaction: transaction.map(Arc::new),
            version,
        });
    }

    pub fn respond(&mut self, ticket: Ticket, response: Response, release: Release) {
        self.decision.replies.push((ticket, response, release));
    }

    /// Rejects the request immediately, which exposes no uncommitted state.
    pub fn reject(&mut self, ticket: Ticket, error: ErrorCode) {
        self.respond(ticket, Response::Refused(error), Release::Now);
    }

    pub fn schedule(&mut self, timer: Timer, after_ms: i64) {
        let at = self.now.mono.after_ms(after_ms);
        self.decision.timers.push((timer, Some(at)));
    }

    /// Continues the work in the next turn.
    pub fn continue_next_turn(&mut self, timer: Timer) {
        let at = Time(self.now.mono.0 + 1);
        self.decision.timers.push((timer, Some(at)));
    }

    pub fn cancel(&mut self, timer: Timer) {
        self.decision.timers.push((timer, None));
    }
}
