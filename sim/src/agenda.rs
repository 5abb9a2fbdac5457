//! What will happen, by time. Ties are broken by the seed: stable, and different in every seed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use ottla_machine::{CloseReason, NodeId};

use crate::draw::{Domain, Draw, mix};
use crate::script::Nanos;

/// A connection: its client, and which of that client's it is, counted from 1. Never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Link(pub u64);

impl Link {
    /// The `nth` of this client.
    pub fn new(client: u32, nth: u64) -> Link {
        Link(u64::from(client) << 32 | nth)
    }

    /// The handle by which a node uses a connection that it has opened itself.
    pub fn outbound(self) -> Link {
        Link(self.0 | 1 << 63)
    }

    /// The connection behind a handle, if it is an [`outbound`](Link::outbound) one.
    pub fn dialed(self) -> Option<Link> {
        (self.0 >> 63 == 1).then_some(Link(self.0 << 1 >> 1))
    }
}

/// An end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The client's.
    Client,
    /// The node's.
    Node,
}

impl Side {
    /// The other end.
    pub fn other(self) -> Side {
        match self {
            Side::Client => Side::Node,
            Side::Node => Side::Client,
        }
    }
}

/// What the network put on the agenda for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetEvent {
    /// Something arrives at this end.
    Arrive(Link, Side),
    /// This end learns that the link is no more.
    End(Link, Side, CloseReason),
}

/// Something that a host put on the agenda for itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostEvent {
    /// An operation (contract) or call (driver core) comes to its next stage: its number.
    Stage(u64),
    /// A connection is looked at again: its number.
    Look(u64),
}

/// One thing that will happen.
#[derive(Clone, Debug)]
pub enum Happening {
    /// To the network.
    Net(NetEvent),
    /// To the process of this life, or to nobody when it is dead.
    Host(u32, HostEvent),
    /// The process of this life takes a turn.
    Turn(u32),
    /// A job of this life is done: its number.
    Job(u32, u64),
    /// A client looks at the clock.
    Client(u32),
    /// A fault of the script, by its place there.
    Fault(usize),
    /// A fault whose trigger has occurred.
    Triggered(usize, Occasion),
    /// Something that lasted is over.
    Over(Over),
    /// The process is started.
    Start(NodeId),
    /// A cluster's periodic checks run.
    Tick,
    /// Faults and operations end.
    Horizon,
}

impl Happening {
    /// Who meets it, and in what: the same whatever else happens in the world.
    fn place(&self) -> u64 {
        let (kind, of, nth) = match self {
            Happening::Net(NetEvent::Arrive(link, side)) => (1, link.0, *side as u64),
            Happening::Net(NetEvent::End(link, side, _)) => (2, link.0, *side as u64),
            Happening::Host(life, HostEvent::Stage(number)) => (3, u64::from(*life), *number),
            Happening::Host(life, HostEvent::Look(number)) => (4, u64::from(*life), *number),
            Happening::Turn(life) => (5, u64::from(*life), 0),
            Happening::Job(life, number) => (6, u64::from(*life), *number),
            Happening::Client(id) => (7, u64::from(*id), 0),
            Happening::Fault(_) => (8, 0, 0),
            Happening::Over(_) => (9, 0, 0),
            Happening::Start(node) => (10, node.0 as u64 - 1, 0),
            Happening::Triggered(place, _) => (12, *place as u64, 0),
            Happening::Tick => (13, 0, 0),
            Happening::Horizon => (11, 0, 0),
        };
        mix(kind ^ mix(of ^ mix(nth)))
    }
}

/// The nodes and the connection that an occurrence of a trigger involves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Occasion {
    /// The node that acted.
    pub source: NodeId,
    /// The node that was affected.
    pub target: NodeId,
    /// The connection of the request, if the trigger is one.
    pub link: Option<Link>,
}

/// What lasted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over {
    /// The wall clock stood still.
    WallFreeze,
    /// The disk was full.
    DiskFull(NodeId),
    /// The volume was unmounted.
    Unmount(NodeId),
    /// A client did not read.
    SlowReader(u32),
    /// Nobody had anything under way.
    Rest,
}

#[derive(Clone, Debug)]
struct Entry {
    at: Nanos,
    tie: u64,
    number: u64,
    what: Happening,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.number == other.number
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> std::cmp::Ordering {
        let place = |entry: &Entry| (entry.at, entry.tie, entry.number);
        place(self).cmp(&place(other))
    }
}

/// What will happen, by time.
#[derive(Clone, Debug)]
pub struct Agenda {
    draw: Draw,
    heap: BinaryHeap<Reverse<Entry>>,
    number: u64,
}

impl Agenda {
    /// An empty one.
    pub fn new(draw: Draw) -> Agenda {
        Agenda {
            draw,
            heap: BinaryHeap::new(),
            number: 0,
        }
    }

    /// This will happen then.
    pub fn at(&mut self, at: Nanos, what: Happening) {
        self.number += 1;
        let tie = self.draw.at(Domain::Tie, what.place(), at);
        self.heap.push(Reverse(Entry {
            at,
            tie,
            number: self.number,
            what,
        }));
    }

    /// Takes what happens next, and when.
    pub fn take(&mut self) -> Option<(Nanos, Happening)> {
        self.heap.pop().map(|Reverse(entry)| (entry.at, entry.what))
    }

    /// When that is.
    pub fn next_at(&self) -> Option<Nanos> {
        self.heap.peek().map(|Reverse(entry)| entry.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clients 1 to 9 in the order in which the seed lets them look at the clock, all at once.
    fn order(seed: u64, with: Option<Happening>) -> Vec<u32> {
        let mut agenda = Agenda::new(Draw::new(seed));
        agenda.at(7, Happening::Client(1));
        with.into_iter().for_each(|what| agenda.at(7, what));
        (2..10).for_each(|id| agenda.at(7, Happening::Client(id)));
        let taken = std::iter::from_fn(|| agenda.take());
        let clients = taken.filter_map(|(_, what)| match what {
            Happening::Client(id) => Some(id),
            _ => None,
        });
        clients.collect()
    }

    #[test]
    fn a_fault_that_is_taken_out_moves_no_tie() {
        assert_eq!(order(3, None), order(3, Some(Happening::Fault(0))));
        assert_ne!(order(3, None), order(4, None));
    }
}
