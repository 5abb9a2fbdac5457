//! Tracks pending tickets, so that each gets one response and a forgotten one gets none.
//!
//! - K1: a claim is redeemed at most once, and never after its ticket was forgotten or reused.

use std::collections::BTreeMap;

use ottla_machine::Ticket;

/// A waiting question's right to answer. A fetch session asks with the same ticket again and again; the number tells its questions apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    ticket: Ticket,
    number: u64,
}

/// Tickets whose answer is still to come.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tickets {
    waiting: BTreeMap<Ticket, u64>,
    given: u64,
}

impl Tickets {
    /// Registers a ticket whose result comes later.
    pub fn park(&mut self, ticket: Ticket) -> Claim {
        self.given += 1;
        self.waiting.insert(ticket, self.given);
        Claim {
            ticket,
            number: self.given,
        }
    }

    /// Redeems a claim. Returns the ticket if it still waits.
    pub fn take_claimed(&mut self, claim: Claim) -> Option<Ticket> {
        if self.waits(claim) {
            self.waiting.remove(&claim.ticket);
            Some(claim.ticket)
        } else {
            None
        }
    }

    /// Completes an append's ticket, which is never reused. Returns whether it still waited.
    pub fn take(&mut self, ticket: Ticket) -> bool {
        self.waiting.remove(&ticket).is_some()
    }

    /// Whether this claim still waits.
    pub fn waits(&self, claim: Claim) -> bool {
        self.waiting.get(&claim.ticket) == Some(&claim.number)
    }

    /// Cancels a ticket.
    pub fn forget(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_question_of_a_ticket_is_answered_and_only_once() {
        let ticket = Ticket {
            request: 1,
            generation: 0,
            slot: 2,
        };
        let mut tickets = Tickets::default();
        let first = tickets.park(ticket);
        let second = tickets.park(ticket);
        assert_eq!(tickets.take_claimed(first), None);
        assert_eq!(tickets.take_claimed(second), Some(ticket));
        assert_eq!(tickets.take_claimed(second), None);
        let third = tickets.park(ticket);
        tickets.forget(ticket);
        assert_eq!(tickets.take_claimed(third), None);
        assert_eq!(tickets.len(), 0);
    }
}
