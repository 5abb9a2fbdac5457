//! DescribeTransactions and ListTransactions. Long lists are scanned in slices.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, Release, Ticket};
use ottla_protocol::ErrorCode;

use super::limits;
use super::messages::{Response, TransactionFilter};
use super::state::Transaction;
use super::turn::{Disposition, Turn};
use super::view::Timer;

/// A listing in progress.
#[derive(Clone, Debug)]
pub(super) struct TransactionListing {
    filter: TransactionFilter,
    after: Option<Arc<str>>,
    found: Vec<(Arc<str>, Arc<Transaction>)>,
}

pub(super) fn describe<E>(turn: &Turn<'_, E>, id: &str) -> Result<Disposition, ErrorCode> {
    let transaction = turn.hard.all().get(id);
    let transaction = transaction.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let response = Response::Described(Arc::clone(transaction));
    let release = Release::After(transaction.at);
    Ok(Disposition::Respond(response, release))
}

pub(super) fn list<E: Emit>(
    listings: &mut BTreeMap<Ticket, TransactionListing>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    filter: TransactionFilter,
) {
    let listing = TransactionListing {
        filter,
        after: None,
        found: Vec::new(),
    };
    listings.insert(ticket, listing);
    continue_listing(listings, turn, ticket);
}

/// Scans the next slice of transactional ids.
pub(super) fn continue_listing<E: Emit>(
    listings: &mut BTreeMap<Ticket, TransactionListing>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
) {
    let Some(mut listing) = listings.remove(&ticket) else {
        return;
    };
    let max = limits::LISTED.of(turn.view.switch);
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
        .take(max)
    {
        seen += 1;
        listing.after = Some(Arc::clone(id));
        if listing.filter.matches(transaction, turn.wall()) {
            listing
                .found
                .push((Arc::clone(id), Arc::clone(transaction)));
        }
    }
    if seen == max {
        listings.insert(ticket, listing);
        return turn.continue_next_turn(Timer::List(ticket));
    }
    // The response covers all ids, so it waits for every uncommitted record.
    turn.respond(
        ticket,
        Response::Listed(listing.found),
        Release::WithRecords,
    );
}

impl TransactionFilter {
    fn matches(&self, transaction: &Transaction, now_ms: i64) -> bool {
        let state = self.states.is_empty()
            || self
                .states
                .iter()
                .any(|state| state == transaction.status.name());
        let producer =
            self.producers.is_empty() || self.producers.contains(&transaction.producer_id);
        let age_ms = now_ms.saturating_sub(transaction.started_ms);
        let duration =
            self.duration_ms < 0 || transaction.started_ms >= 0 && age_ms > self.duration_ms;
        state && producer && duration
    }
}
