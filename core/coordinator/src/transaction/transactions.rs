//! The transactions of one `__transaction_state` partition as replicated state: log replay and
//! request dispatch.
//!
//! - T3: markers are requested once a decision is committed, and again by every leader term that
//!   finds the transaction incomplete.
//! - T4: a transaction is complete when every partition has its marker. Until then its
//!   transactional id cannot start another.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{
    Cause, Deadlines, Decision, Emit, Entry, NoJob, Now, Offset, Replicated, Ticket, planted,
    sometimes,
};
use ottla_protocol::ErrorCode;

use super::messages::{Markers, Request};
use super::record::Record;
use super::soft::TransactionSoftState;
use super::state::{Transaction, TransactionStatus};
use super::turn::Turn;
use super::view::{Timer, TransactionView};
use super::{describe, end, expiry, init_producer_id, limits, partitions};

/// The transactions of one partition of `__transaction_state`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    by_id: BTreeMap<Arc<str>, Arc<Transaction>>,
    /// Those that are decided and not over, by where the decision is.
    prepared: BTreeMap<Offset, Arc<str>>,
}

impl Transactions {
    /// The transactions of an empty log.
    pub fn new() -> Transactions {
        Transactions::default()
    }

    /// All of them, by transactional id.
    pub fn all(&self) -> &BTreeMap<Arc<str>, Arc<Transaction>> {
        &self.by_id
    }

    /// One of them.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id).map(|transaction| &**transaction)
    }

    pub(super) fn on_request<E: Emit>(
        soft: &mut TransactionSoftState,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        request: Request,
    ) {
        match &request {
            Request::InitProducerId { .. } => {
                init_producer_id::init_producer_id(soft, turn, ticket, request);
            }
            Request::AddPartitions { .. } => partitions::add(soft, turn, ticket, request),
            Request::Verify { .. } => partitions::verify(soft, turn, ticket, request),
            Request::End { .. } => end::end(soft, turn, ticket, request),
            Request::Describe(id) => describe::describe(turn, ticket, id),
            Request::List(_) => describe::list(soft, turn, ticket, request),
        }
    }

    /// A transaction is over: one after the other, whoever waited for that.
    fn resume<E: Emit>(soft: &mut TransactionSoftState, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        let is_over = turn.hard.get(id).is_none_or(|it| !it.status.is_prepared());
        let Some(waiting) = soft.waiting.get_mut(id).filter(|_| is_over) else {
            return;
        };
        let next = waiting.pop_front();
        if waiting.is_empty() {
            soft.waiting.remove(id);
            turn.decision
                .timers
                .push((Timer::Patience(Arc::clone(id)), None));
        } else {
            turn.go_on(Timer::Resume(Arc::clone(id)));
        }
        if let Some((ticket, request)) = next {
            Transactions::on_request(soft, turn, ticket, request);
        }
    }
}

impl Replicated for Transactions {
    type Request = Request;
    type Response = super::Response;
    type Record = Record;
    type View = TransactionView;
    type Soft = TransactionSoftState;
    type Call = Markers;
    type Timer = Timer;
    type Job = NoJob;

    fn begin(
        &self,
        now: Now,
        view: &TransactionView,
    ) -> (TransactionSoftState, Deadlines<Transactions>) {
        let ongoing = self
            .by_id
            .iter()
            .filter(|(_, it)| it.status == TransactionStatus::Ongoing);
        let forgotten = planted!(view.switch, "open-transactions-outlive-a-restart");
        let timeouts = ongoing.filter(|_| !forgotten).map(|(id, transaction)| {
            // At once would be over and over while the disk is full: each time that the record is undone another leader term begins.
            let left = end::time_left(transaction, now).max(limits::AGAIN_MS);
            (
                Timer::Timeout(Arc::clone(id)),
                Some(now.mono.after_ms(left)),
            )
        });
        let expiry = now.mono.after_ms(view.settings.expiry_interval_ms);
        let deadlines = timeouts.chain([(Timer::Expiry, Some(expiry))]);
        let mut soft = TransactionSoftState::new(view.epoch);
        if planted!(view.switch, "decision-not-carried-out-after-a-restart") {
            soft.called_to = self
                .prepared
                .keys()
                .last()
                .map_or(Offset(0), |at| at.plus(1));
        }
        (soft, deadlines.collect())
    }

    fn decide(
        &self,
        soft: &mut TransactionSoftState,
        now: Now,
        view: &TransactionView,
        cause: Cause<Transactions>,
        fx: &mut impl Emit,
    ) -> Decision<Transactions> {
        let mut turn = Turn {
            now,
            view,
            hard: self,
            decision: Decision::default(),
            fx,
        };
        match cause {
            Cause::Request(ticket, request) => {
                Transactions::on_request(soft, &mut turn, ticket, request);
            }
            Cause::Expired(Timer::Timeout(id)) => end::timed_out(soft, &mut turn, &id),
            Cause::Expired(Timer::Completion(id)) => end::complete(soft, &mut turn, &id),
            Cause::Expired(Timer::Resume(id)) => Transactions::resume(soft, &mut turn, &id),
            Cause::Expired(Timer::Patience(id)) => {
                sometimes!(turn.fx, "markers took longer than whoever waited for them");
                for (ticket, _) in soft.waiting.remove(&id).unwrap_or_default() {
                    turn.refuse(ticket, ErrorCode::ConcurrentTransactions);
                }
            }
            Cause::Expired(Timer::Expiry) => expiry::expire(soft, &mut turn),
            Cause::Expired(Timer::List(ticket)) => describe::list_on(soft, &mut turn, ticket),
            Cause::Returned(markers) => end::marked(soft, &mut turn, &markers),
            Cause::Computed(never) => match never {},
            Cause::ViewChanged => {}
        }
        turn.decision
    }

    fn replay(&mut self, offset: Offset, entry: Entry<&Record>) {
        let Entry::Record { record, .. } = entry else {
            return;
        };
        let Some(id) = &record.id else { return };
        let before = match &record.transaction {
            Some(transaction) => {
                let mut transaction = Transaction::clone(transaction);
                transaction.at = offset;
                if transaction.status.is_prepared() {
                    self.prepared.insert(offset, Arc::clone(id));
                }
                self.by_id.insert(Arc::clone(id), Arc::new(transaction))
            }
            None => self.by_id.remove(id),
        };
        if let Some(before) = before.filter(|it| it.status.is_prepared()) {
            self.prepared.remove(&before.at);
        }
    }

    /// T3.
    fn committed(&self, soft: &mut TransactionSoftState, offset: Offset, calls: &mut Vec<Markers>) {
        if offset < soft.called_to {
            return;
        }
        for (at, id) in self.prepared.range(soft.called_to..=offset) {
            let Some(transaction) = self.by_id.get(id) else {
                continue;
            };
            calls.push(Markers {
                id: Arc::clone(id),
                at: *at,
                producer: (transaction.producer_id, transaction.epoch),
                commit: transaction.status == TransactionStatus::PrepareCommit,
                coordinator_epoch: soft.epoch.0,
                version: transaction.version,
                partitions: transaction.partitions.clone(),
            });
        }
        soft.called_to = offset.plus(1);
    }

    fn waiting(soft: &TransactionSoftState) -> Vec<Ticket> {
        soft.waiting()
    }
}
