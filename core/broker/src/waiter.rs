//! Identifies the waiter for a result: a pending request or a fetch session. A ticket encodes
//! either as one number.

use ottla_machine::Ticket;

/// The bit that marks a session in a ticket's request number.
const SESSION: u32 = 1 << 31;

/// A waiter, by its index among the waiters of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// A pending request.
    Request(u32),
    /// A fetch session, or a fetch without one.
    Session(u32),
}

impl Waiter {
    /// The waiter to which a ticket belongs.
    pub fn of(ticket: Ticket) -> Waiter {
        match ticket.request & SESSION {
            0 => Waiter::Request(ticket.request),
            _ => Waiter::Session(ticket.request & !SESSION),
        }
    }

    /// The request number in this waiter's tickets.
    pub fn request(self) -> u32 {
        match self {
            Waiter::Request(index) => index,
            Waiter::Session(index) => index | SESSION,
        }
    }

    /// Whether the waiter is a fetch.
    pub fn is_fetch(self) -> bool {
        matches!(self, Waiter::Session(_))
    }
}
