//! The host that guarantees only what CONTRACT.md does. Effects enter by [`Host::take`], other
//! input by [`Host::net`] and [`Host::happen`], and events leave by [`Host::event`].
//!
//! | It chooses at random | In |
//! |---|---|
//! | whether an effect is performed now or later | `disk`, `connections` |
//! | when an operation changes the disk, and in which parts | `disk`, `names` |
//! | the order of operations, except a file's changes and the syncs that cover them | `files` |
//! | the order of events, except within a connection or a file's changes | `ready` |
//! | the size of input, when `Sent` is reported, and when ranges are read | `connections` |

mod connections;
mod dirs;
mod disk;
mod files;
mod names;
mod ready;
mod slots;
mod task;
#[cfg(test)]
mod tests;

use ottla_broker::Broker;
use ottla_machine::{Dir, DiskOp, Effect, Event, Output};

use self::connections::{Connections, Context};
use self::disk::Disk;
use self::ready::{Coming, Ready};
use super::{Host, HostEvent, Outside};
use crate::environment::net::SocketEvent;

/// The contract host of one incarnation.
#[derive(Clone, Debug)]
pub struct Contract {
    disk: Disk,
    connections: Connections,
    ready: Ready,
}

impl Contract {
    /// A new process with this log directory.
    pub fn new(root: Dir) -> Contract {
        Contract {
            disk: Disk::new(root),
            connections: Connections::default(),
            ready: Ready::default(),
        }
    }

    fn split<'a, 'b>(
        &'a mut self,
        outside: &'a mut Outside<'b>,
    ) -> (&'a mut Connections, Context<'a, 'b>) {
        let cx = Context {
            disk: &mut self.disk,
            outside,
            ready: &mut self.ready,
        };
        (&mut self.connections, cx)
    }
}

impl Host for Contract {
    fn take(&mut self, effect: Effect<Broker>, outside: &mut Outside<'_>) {
        let (connections, cx) = &mut self.split(outside);
        match effect {
            Effect::Disk(op, what) => {
                if let DiskOp::Truncate { file, len } = what {
                    connections.on_truncate(file, len, cx);
                }
                cx.disk.take(op, what, cx.outside, cx.ready);
            }
            Effect::Receive(conn, want) => connections.receive(conn, want, cx),
            Effect::Send(conn, parts) => connections.send(conn, parts, cx),
            Effect::Close(conn, how) => connections.close(conn, how, cx),
            Effect::Connect(conn, to, _) => connections.connect(conn, &to, cx.outside),
            Effect::Reply(_) | Effect::Store(..) | Effect::Work(..) | Effect::Note(_) => {
                unreachable!("the effect is not for a host")
            }
        }
    }

    fn net(&mut self, notification: SocketEvent, outside: &mut Outside<'_>) {
        let (connections, cx) = &mut self.split(outside);
        connections.on_socket_event(notification, cx);
    }

    fn happen(&mut self, event: HostEvent, outside: &mut Outside<'_>) {
        let (connections, cx) = &mut self.split(outside);
        match event {
            HostEvent::Stage(number) => cx.disk.on_stage(number, cx.outside, cx.ready),
            HostEvent::Poll(conn) => connections.on_poll(conn, cx),
        }
    }

    fn turn(&mut self, outside: &mut Outside<'_>) {
        self.connections.on_turn(outside, &mut self.ready);
    }

    fn event(&mut self, outside: &mut Outside<'_>) -> Option<Event<Broker>> {
        Some(match self.ready.pop()? {
            Coming::Opened(conn, peer) => Event::Opened(conn, peer),
            Coming::Received(conn, bytes) => Event::Received(conn, bytes),
            Coming::Sent(conn) => {
                let sent = self.connections.deliver_sent(conn, &mut self.disk, outside);
                Event::Sent(conn, sent, None)
            }
            Coming::Closed(conn, why) => {
                self.connections
                    .deliver_closed(conn, &mut self.disk, outside);
                Event::Closed(conn, why)
            }
            Coming::Done(op, response) => Event::Done(op, response.map(Output::Disk)),
        })
    }

    fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.connections.waits_for_turn()
    }

    fn open(&self) -> (usize, usize) {
        (self.disk.in_flight(), self.connections.len())
    }
}
