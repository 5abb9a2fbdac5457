//! The event queue, ordered by virtual time. The seed breaks ties.

use std::collections::BTreeMap;

use ottla_machine::{CloseReason, NodeId};

use crate::draw::{Domain, Draw, mix};
use crate::script::Nanos;

/// A connection id: the client, and its count of connections from 1. Never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Link(pub u64);

impl Link {
    /// The `nth` connection of this client.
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

/// An event that the network schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetEvent {
    /// A packet arrives at this end.
    Arrive(Link, Side),
    /// This end learns that the link is lost.
    End(Link, Side, CloseReason),
}

/// An event that a host schedules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostEvent {
    /// The operation or system call with this number reaches its next stage.
    Stage(u64),
    /// The connection with this number is polled again.
    Poll(u64),
}

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum ScheduledEvent {
    /// For the network.
    Net(NetEvent),
    /// For the host of this incarnation. Dropped if the process is dead.
    Host(u32, HostEvent),
    /// This incarnation takes a turn.
    Turn(u32),
    /// The job with this number of this incarnation completes.
    Job(u32, u64),
    /// The message with this number arrives at the object store, or from it.
    Store(u64),
    /// A client's timer fires.
    Client(u32),
    /// The fault with this index in the script.
    Fault(usize),
    /// A fault whose trigger has occurred.
    Triggered(usize, Occasion),
    /// A temporary condition ends.
    FaultEnd(FaultEnd),
    /// A node's process starts.
    Start(NodeId),
    /// A cluster's periodic checks run.
    Tick,
    /// Faults and operations end.
    Horizon,
}

impl ScheduledEvent {
    /// A key for breaking ties, which does not depend on other events.
    fn place(&self) -> u64 {
        let (kind, of, nth) = match self {
            ScheduledEvent::Net(NetEvent::Arrive(link, side)) => (1, link.0, *side as u64),
            ScheduledEvent::Net(NetEvent::End(link, side, _)) => (2, link.0, *side as u64),
            ScheduledEvent::Host(life, HostEvent::Stage(number)) => (3, u64::from(*life), *number),
            ScheduledEvent::Host(life, HostEvent::Poll(number)) => (4, u64::from(*life), *number),
            ScheduledEvent::Turn(life) => (5, u64::from(*life), 0),
            ScheduledEvent::Job(life, number) => (6, u64::from(*life), *number),
            ScheduledEvent::Client(id) => (7, u64::from(*id), 0),
            ScheduledEvent::Fault(_) => (8, 0, 0),
            ScheduledEvent::FaultEnd(_) => (9, 0, 0),
            ScheduledEvent::Start(node) => (10, node.0 as u64 - 1, 0),
            ScheduledEvent::Triggered(place, _) => (12, *place as u64, 0),
            ScheduledEvent::Tick => (13, 0, 0),
            ScheduledEvent::Store(number) => (14, *number, 0),
            ScheduledEvent::Horizon => (11, 0, 0),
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

impl Occasion {
    /// An occasion on which `source` has affected `target`.
    pub fn new(source: NodeId, target: NodeId, link: Option<Link>) -> Occasion {
        Occasion {
            source,
            target,
            link,
        }
    }
}

/// A temporary condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEnd {
    /// The wall clock was frozen.
    WallFreeze,
    /// The disk was full.
    DiskFull(NodeId),
    /// This process ran without one of its log directories.
    Offline(u32),
    /// The volume was unmounted.
    Unmount(NodeId),
    /// A client did not read.
    SlowReader(u32),
    /// No client had a request in flight.
    Rest,
    /// The operator waited before the next check for holes.
    HoleCheck,
}

/// The event queue.
#[derive(Clone, Debug)]
pub struct Agenda {
    draw: Draw,
    /// By time, a random key, and the order of scheduling.
    events: BTreeMap<(Nanos, u64, u64), ScheduledEvent>,
    number: u64,
}

impl Agenda {
    /// An empty queue.
    pub fn new(draw: Draw) -> Agenda {
        Agenda {
            draw,
            events: BTreeMap::new(),
            number: 0,
        }
    }

    /// Schedules an event.
    pub fn at(&mut self, at: Nanos, what: ScheduledEvent) {
        self.number += 1;
        let tie = self.draw.at(Domain::Tie, what.place(), at);
        self.events.insert((at, tie, self.number), what);
    }

    /// Takes the next event and its time.
    pub fn take(&mut self) -> Option<(Nanos, ScheduledEvent)> {
        self.events.pop_first().map(|((at, ..), what)| (at, what))
    }

    /// The time of the next event.
    pub fn next_at(&self) -> Option<Nanos> {
        self.events.first_key_value().map(|((at, ..), _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order in which the simultaneous timers of clients 1 to 9 fire.
    fn order(seed: u64, with: Option<ScheduledEvent>) -> Vec<u32> {
        let mut agenda = Agenda::new(Draw::new(seed));
        agenda.at(7, ScheduledEvent::Client(1));
        with.into_iter().for_each(|what| agenda.at(7, what));
        (2..10).for_each(|id| agenda.at(7, ScheduledEvent::Client(id)));
        let taken = std::iter::from_fn(|| agenda.take());
        let clients = taken.filter_map(|(_, what)| match what {
            ScheduledEvent::Client(id) => Some(id),
            _ => None,
        });
        clients.collect()
    }

    #[test]
    fn removing_a_fault_does_not_reorder_ties() {
        assert_eq!(order(3, None), order(3, Some(ScheduledEvent::Fault(0))));
        assert_ne!(order(3, None), order(4, None));
    }
}
