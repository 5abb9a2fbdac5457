//! Identifies the waiter for a result: a pending request, a fetch session or a share partition. A
//! ticket encodes each as one number.

use ottla_machine::Ticket;

/// The bit that marks a session in a ticket's request number.
const SESSION: u32 = 1 << 31;
/// The bit that marks a share partition.
const SHARE: u32 = 1 << 30;

/// A waiter, by its index among the waiters of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// A pending request.
    Request(u32),
    /// A fetch session, or a fetch without one.
    Session(u32),
    /// A share partition. No connection waits for it directly.
    Share(u32),
}

impl Waiter {
    /// The waiter to which a ticket belongs.
    pub fn of(ticket: Ticket) -> Waiter {
        Waiter::from_request(ticket.request)
    }

    /// The inverse of [`Waiter::request`].
    pub fn from_request(request: u32) -> Waiter {
        match request & (SESSION | SHARE) {
            0 => Waiter::Request(request),
            SHARE => Waiter::Share(request & !SHARE),
            _ => Waiter::Session(request & !SESSION),
        }
    }

    /// The request number in this waiter's tickets.
    pub fn request(self) -> u32 {
        match self {
            Waiter::Request(index) => index,
            Waiter::Session(index) => index | SESSION,
            Waiter::Share(index) => index | SHARE,
        }
    }

    /// Whether the waiter is a fetch.
    pub fn is_fetch(self) -> bool {
        matches!(self, Waiter::Session(_))
    }
}
