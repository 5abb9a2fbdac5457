//! Identifies the waiter for a result: a pending request or a fetch session. A ticket encodes
//! either as one number.

use ottla_machine::Ticket;

/// In the number of a session.
const SESSION: u32 = 1 << 31;

/// Who waits, by its index among its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// A pending request.
    Request(u32),
    /// A fetch session, or a fetch without one.
    Session(u32),
}

impl Waiter {
    /// Whose ticket this is.
    pub fn of(ticket: Ticket) -> Waiter {
        match ticket.request & SESSION {
            0 => Waiter::Request(ticket.request),
            _ => Waiter::Session(ticket.request & !SESSION),
        }
    }

    /// What its tickets bear as their request.
    pub fn request(self) -> u32 {
        match self {
            Waiter::Request(index) => index,
            Waiter::Session(index) => index | SESSION,
        }
    }

    /// Whether a fetch waits.
    pub fn is_fetch(self) -> bool {
        matches!(self, Waiter::Session(_))
    }
}
