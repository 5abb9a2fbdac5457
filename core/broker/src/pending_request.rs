//! Requests that wait for the shard or the controller, with one slot per expected result.
//!
//! A pending request retains the request's bytes, never a partial response. When all slots are
//! filled or it times out, the API builds the response from the request and the results. Results
//! are matched by [`Ticket`].
//!
//! | state of a pending request | event | next |
//! |---|---|---|
//! | (free slot) | [`PendingRequests::open`] | open |
//! | open | a result that is not the last | open |
//! | open | the last result, its deadline, or the end of its connection | (free slot, next generation) |
//!
//! - G1: a ticket of an earlier generation matches nothing.
//! - G2: a slot is filled once.

use bytes::Bytes;
use ottla_machine::{Conn, Ticket, Time, Timers};
use ottla_protocol::ApiKey;

/// Identifies a request that this node makes for one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(pub u64);

/// Where an answer is to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// To a response slot of a connection.
    Slot(Conn, u64),
    /// To a response slot of a connection, in an envelope that bears this number.
    Enveloped(Conn, u64, i32),
    /// To nobody: the connection ends where it would have been.
    Unheard(Conn, u64),
    /// To a partition of this node, which has made this call.
    Called(RequestId),
    /// To nobody: the broker itself has asked.
    Nobody,
}

impl Home {
    /// The connection that has asked.
    pub fn conn(self) -> Option<Conn> {
        match self {
            Home::Slot(conn, _) | Home::Enveloped(conn, ..) | Home::Unheard(conn, _) => Some(conn),
            Home::Called(_) | Home::Nobody => None,
        }
    }

    /// The same request, whose answer gets lost.
    pub fn unheard(self) -> Home {
        match self {
            Home::Slot(conn, slot) | Home::Enveloped(conn, slot, _) => Home::Unheard(conn, slot),
            other => other,
        }
    }
}

/// A request that is in work: what its answer must bear and its bytes.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// Where the answer goes.
    pub home: Home,
    /// Which API.
    pub key: ApiKey,
    /// Of which version.
    pub version: i16,
    /// When it was read.
    pub since: Time,
    /// What the answer bears.
    pub correlation_id: i32,
    /// Which listener it came in by.
    pub listener: u16,
    /// The header.
    pub head: Bytes,
    /// The body, without its header.
    pub body: Bytes,
    /// The size of the buffer that the body keeps alive.
    pub pins: usize,
}

/// One open pending request.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequest<A> {
    /// The question.
    pub call: Call,
    /// Answers by slot.
    pub answers: Vec<Option<A>>,
    missing: usize,
}

#[derive(Clone, Debug)]
struct Slot<A> {
    generation: u32,
    pending: Option<PendingRequest<A>>,
}

/// All open pending requests.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequests<A> {
    slots: Vec<Slot<A>>,
    free: Vec<u32>,
    deadlines: Timers<u32>,
}

impl<A> Default for PendingRequests<A> {
    fn default() -> PendingRequests<A> {
        PendingRequests {
            slots: Vec::new(),
            free: Vec::new(),
            deadlines: Timers::default(),
        }
    }
}

impl<A> PendingRequests<A> {
    /// Opens a pending request without slots yet; its first ticket (slot 0).
    pub fn open(&mut self, call: Call, deadline: Option<Time>) -> Ticket {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                generation: 0,
                pending: None,
            });
            (self.slots.len() - 1) as u32
        });
        let slot = &mut self.slots[index as usize];
        slot.generation = slot.generation.wrapping_add(1);
        slot.pending = Some(PendingRequest {
            call,
            answers: Vec::new(),
            missing: 0,
        });
        if deadline.is_some() {
            self.deadlines.set(index, deadline);
        }
        Ticket {
            request: index,
            generation: slot.generation,
            slot: 0,
        }
    }

    /// The request that a ticket is of.
    pub fn call(&self, of: Ticket) -> Option<&Call> {
        let slot = self.slots.get(of.request as usize)?;
        let pending = slot.pending.as_ref()?;
        (slot.generation == of.generation).then_some(&pending.call)
    }

    /// One more slot, to be answered later.
    pub fn expect(&mut self, of: Ticket) -> Ticket {
        let pending = self.find(of).expect("G1: an opener holds a live ticket");
        pending.answers.push(None);
        pending.missing += 1;
        Ticket {
            slot: (pending.answers.len() - 1) as u32,
            ..of
        }
    }

    /// One more slot, answered at once.
    pub fn settle(&mut self, of: Ticket, answer: A) {
        let pending = self.find(of).expect("G1: an opener holds a live ticket");
        pending.answers.push(Some(answer));
    }

    /// Takes an answer. The pending request when it was the last one.
    pub fn answer(&mut self, ticket: Ticket, answer: A) -> Option<PendingRequest<A>> {
        let pending = self.find(ticket)?;
        let place = pending.answers.get_mut(ticket.slot as usize)?;
        assert!(place.is_none(), "G2: one answer per slot");
        *place = Some(answer);
        pending.missing -= 1;
        self.complete(ticket)
    }

    /// The pending request, if nothing is missing (any more).
    pub fn complete(&mut self, of: Ticket) -> Option<PendingRequest<A>> {
        if self.find(of)?.missing > 0 {
            return None;
        }
        self.close(of.request).map(|(pending, _)| pending)
    }

    /// The next pending request whose time is up, with the tickets that nobody waits for any more.
    pub fn due(&mut self, now: Time) -> Option<(PendingRequest<A>, Vec<Ticket>)> {
        loop {
            let index = self.deadlines.due(now)?;
            if let Some(found) = self.close(index) {
                return Some(found);
            }
        }
    }

    /// Ends a pending request early, with the tickets that nobody waits for any more.
    pub fn close(&mut self, index: u32) -> Option<(PendingRequest<A>, Vec<Ticket>)> {
        let slot = self.slots.get_mut(index as usize)?;
        let pending = slot.pending.take()?;
        let generation = slot.generation;
        let unanswered = pending
            .answers
            .iter()
            .enumerate()
            .filter(|(_, answer)| answer.is_none())
            .map(|(at, _)| Ticket {
                request: index,
                generation,
                slot: at as u32,
            })
            .collect();
        self.deadlines.set(index, None);
        self.free.push(index);
        Some((pending, unanswered))
    }

    fn find(&mut self, ticket: Ticket) -> Option<&mut PendingRequest<A>> {
        let slot = self.slots.get_mut(ticket.request as usize)?;
        if slot.generation != ticket.generation {
            return None;
        }
        slot.pending.as_mut()
    }

    /// G1, G2: what is missing is what has no answer; what is free has no deadline.
    pub fn check(&self) {
        for slot in &self.slots {
            let Some(pending) = &slot.pending else {
                continue;
            };
            let missing = pending
                .answers
                .iter()
                .filter(|answer| answer.is_none())
                .count();
            assert_eq!(pending.missing, missing, "G2");
        }
        let open = self
            .slots
            .iter()
            .filter(|slot| slot.pending.is_some())
            .count();
        assert_eq!(open, self.len(), "G1");
    }

    /// How many are open.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// When the next one's time is up.
    pub fn deadline(&self) -> Option<Time> {
        self.deadlines.next()
    }
}
