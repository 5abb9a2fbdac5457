//! Holds the responses of a [`crate::Runtime`] until the high watermark passes the offsets that
//! they depend on.
//!
//! - Responses are released in offset order, and in arrival order within one offset.
//! - No response is released until its offset is below the high watermark.

use std::collections::BTreeMap;

use ottla_machine::{Offset, Ticket};

/// Parked responses, ordered by the offset that they wait for.
#[derive(Clone, Debug)]
pub(crate) struct Parking<Response> {
    waiting: BTreeMap<(Offset, u64), (Ticket, Response)>,
    arrivals: u64,
}

impl<Response> Parking<Response> {
    pub(crate) fn new() -> Parking<Response> {
        Parking {
            waiting: BTreeMap::new(),
            arrivals: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// The highest offset that any response waits for.
    pub(crate) fn last(&self) -> Option<Offset> {
        self.waiting
            .last_key_value()
            .map(|((offset, _), _)| *offset)
    }

    pub(crate) fn park(&mut self, after: Offset, ticket: Ticket, response: Response) {
        self.arrivals += 1;
        self.waiting
            .insert((after, self.arrivals), (ticket, response));
    }

    /// Moves every response whose offset is below `high_watermark` to `out`.
    pub(crate) fn release(&mut self, high_watermark: Offset, out: &mut Vec<(Ticket, Response)>) {
        while let Some(entry) = self.waiting.first_entry() {
            if entry.key().0 >= high_watermark {
                break;
            }
            out.push(entry.remove());
        }
    }

    /// Removes and returns all tickets. The responses are dropped, because the records that they
    /// depend on may never be committed.
    pub(crate) fn take_tickets(&mut self) -> Vec<Ticket> {
        std::mem::take(&mut self.waiting)
            .into_values()
            .map(|(ticket, _)| ticket)
            .collect()
    }
}
