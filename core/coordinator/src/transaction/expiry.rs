//! Removes transactional ids unused for `transactional.id.expiration.ms`. Also aborts transactions
//! that have timed out by the wall clock, even if their monotonic deadline has not been reached.

use std::ops::Bound;

use ottla_machine::{Emit, planted, sometimes};

use super::end;
use super::limits;
use super::soft::TransactionSoftState;
use super::state::TransactionStatus;
use super::turn::Turn;
use super::view::Timer;

/// Looks at some of them, and comes back for the others.
pub(super) fn expire<E: Emit>(soft: &mut TransactionSoftState, turn: &mut Turn<'_, E>) {
    let from = soft
        .expiring
        .take()
        .map_or(Bound::Unbounded, Bound::Excluded);
    let most = limits::EXPIRY.of(turn.view.switch);
    let oldest = turn
        .wall()
        .saturating_sub(turn.view.settings.id_expiration_ms);
    let hard = turn.hard;
    let mut seen = 0;
    for (id, transaction) in hard
        .all()
        .range::<str, _>((from.as_ref().map(|it| &**it), Bound::Unbounded))
        .take(most)
    {
        seen += 1;
        soft.expiring = Some(id.clone());
        if transaction.status == TransactionStatus::Ongoing
            && end::time_left(transaction, turn.now) == 0
        {
            end::timed_out(soft, turn, id);
            continue;
        }
        let is_used = transaction.status.is_prepared()
            || transaction.status == TransactionStatus::Ongoing
                && !planted!(turn.fx, "open-transaction-forgotten");
        if !is_used && transaction.updated_ms <= oldest {
            sometimes!(turn.fx, "a transactional id was forgotten");
            soft.last_producers.remove(id);
            turn.forget(id);
        }
    }
    turn.decision.atomic = false;
    if seen == most {
        turn.go_on(Timer::Expiry);
    } else {
        soft.expiring = None;
        turn.set(Timer::Expiry, turn.view.settings.expiry_interval_ms);
    }
}
