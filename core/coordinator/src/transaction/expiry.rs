//! Removes transactional ids unused for `transactional.id.expiration.ms`. Also aborts transactions
//! that have timed out by the wall clock, even if their monotonic deadline has not been reached.

use std::ops::Bound;

use ottla_machine::{Emit, sometimes};

use super::end;
use super::limits;
use super::soft::TransactionSoftState;
use super::state::TransactionStatus;
use super::turn::Turn;
use super::view::Timer;

/// Scans one slice of transactional ids, and schedules the next.
pub(super) fn expire<E: Emit>(soft: &mut TransactionSoftState, turn: &mut Turn<'_, E>) {
    let from = soft
        .expiry_cursor
        .take()
        .map_or(Bound::Unbounded, Bound::Excluded);
    let max = limits::EXPIRY.of(turn.view.switch);
    let expiration_ms = turn.view.settings.id_expiration_ms;
    let hard = turn.hard;
    let mut seen = 0;
    for (id, transaction) in hard
        .all()
        .range::<str, _>((from.as_ref().map(|it| &**it), Bound::Unbounded))
        .take(max)
    {
        seen += 1;
        soft.expiry_cursor = Some(id.clone());
        if transaction.status == TransactionStatus::Ongoing
            && end::time_left(transaction, turn.now) == 0
        {
            end::on_timeout(soft, turn, id);
            continue;
        }
        let is_ongoing = transaction.status == TransactionStatus::Ongoing;
        let is_used = is_ongoing || transaction.status.is_prepared();
        if !is_used && turn.now.age_ms(transaction.updated_ms) >= expiration_ms {
            sometimes!(turn.fx, "a transactional id expired");
            soft.last_producers.remove(id);
            turn.delete(id);
        }
    }
    turn.decision.atomic = false;
    if seen == max {
        turn.continue_next_turn(Timer::Expiry);
    } else {
        soft.expiry_cursor = None;
        turn.schedule(Timer::Expiry, turn.view.settings.expiry_interval_ms);
    }
}
