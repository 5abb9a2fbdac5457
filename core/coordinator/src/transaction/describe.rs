//! DescribeTransactions and ListTransactions. Long lists are scanned in slices.

use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::limits;
use super::messages::{Request, Response, TransactionFilter};
use super::soft::TransactionSoftState;
use super::state::Transaction;
use super::turn::Turn;
use super::view::Timer;

/// A list in the making.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    filter: TransactionFilter,
    after: Option<Arc<str>>,
    found: Vec<(Arc<str>, Arc<Transaction>)>,
}

pub(super) fn describe<E: Emit>(turn: &mut Turn<'_, E>, ticket: Ticket, id: &str) {
    match turn.hard.all().get(id) {
        Some(transaction) => {
            let described = Response::Described(Arc::clone(transaction));
            turn.answer_after(ticket, transaction.at, described);
        }
        None => turn.refuse(ticket, ErrorCode::TransactionalIdNotFound),
    }
}

pub(super) fn list<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::List(filter) = request else {
        return;
    };
    let listing = Listing {
        filter,
        after: None,
        found: Vec::new(),
    };
    soft.listings.insert(ticket, listing);
    list_on(soft, turn, ticket);
}

/// Looks at some more of them.
pub(super) fn list_on<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
) {
    let Some(mut listing) = soft.listings.remove(&ticket) else {
        return;
    };
    let most = limits::LISTED.of(turn.view.switch);
    let from = listing
        .after
        .take()
        .map_or(Bound::Unbounded, Bound::Excluded);
    let from = from.as_ref().map(|it| &**it);
    let mut seen = 0;
    for (id, transaction) in turn
        .hard
        .all()
        .range::<str, _>((from, Bound::Unbounded))
        .take(most)
    {
        seen += 1;
        listing.after = Some(Arc::clone(id));
        if listing.filter.wants(transaction, turn.wall()) {
            listing
                .found
                .push((Arc::clone(id), Arc::clone(transaction)));
        }
    }
    if seen == most {
        soft.listings.insert(ticket, listing);
        return turn.go_on(Timer::List(ticket));
    }
    // All that they say is to be committed.
    turn.answer(ticket, Response::Listed(listing.found));
}

impl TransactionFilter {
    fn wants(&self, transaction: &Transaction, now_ms: i64) -> bool {
        let state = self.states.is_empty()
            || self
                .states
                .iter()
                .any(|state| state == transaction.status.name());
        let producer =
            self.producers.is_empty() || self.producers.contains(&transaction.producer_id);
        let lasts = now_ms.saturating_sub(transaction.started_ms);
        let duration =
            self.duration_ms < 0 || transaction.started_ms >= 0 && lasts > self.duration_ms;
        state && producer && duration
    }
}
