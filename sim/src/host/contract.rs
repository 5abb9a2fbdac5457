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
use ottla_machine::{Dir, Effect, Event, Output};

use self::connections::Connections;
use self::disk::Disk;
use self::ready::{Coming, Ready};
use super::{Host, HostEvent, Outside};
use crate::net::SocketEvent;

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
}

impl Host for Contract {
    fn take(&mut self, effect: Effect<Broker>, outside: &mut Outside<'_>) {
        let (disk, ready) = (&mut self.disk, &mut self.ready);
        match effect {
            Effect::Disk(op, what) => disk.take(op, what, outside, ready),
            Effect::Receive(conn, want) => {
                self.connections.receive(conn, want, disk, outside, ready);
            }
            Effect::Send(conn, parts) => self.connections.send(conn, parts, disk, outside, ready),
            Effect::Close(conn, how) => self.connections.close(conn, how, disk, outside, ready),
            Effect::Connect(conn, to, _) => self.connections.connect(conn, &to, outside),
            Effect::Reply(_) | Effect::Work(..) | Effect::Note(_) => {
                unreachable!("the effect is not for a host")
            }
        }
    }

    fn net(&mut self, tell: SocketEvent, outside: &mut Outside<'_>) {
        let (disk, ready) = (&mut self.disk, &mut self.ready);
        self.connections.on_tell(tell, disk, outside, ready);
    }

    fn happen(&mut self, event: HostEvent, outside: &mut Outside<'_>) {
        let (disk, ready) = (&mut self.disk, &mut self.ready);
        match event {
            HostEvent::Stage(number) => disk.on_stage(number, outside, ready),
            HostEvent::Poll(conn) => self.connections.on_look(conn, disk, outside, ready),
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
                let sent = self.connections.tells_sent(conn, &mut self.disk, outside);
                Event::Sent(conn, sent)
            }
            Coming::Closed(conn, why) => {
                self.connections.tells_closed(conn, &mut self.disk, outside);
                Event::Closed(conn, why)
            }
            Coming::Done(op, answer) => Event::Done(op, answer.map(Output::Disk)),
        })
    }

    fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.connections.waits_for_turn()
    }

    fn open(&self) -> (usize, usize) {
        (self.disk.under_way(), self.connections.len())
    }
}
