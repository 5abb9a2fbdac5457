//! Fault injection for testing applications: splits the network between machines in one
//! process, or between a machine and its clients.
//!
//! A connection between two machines is blocked at the end that opened it, because that end knows
//! the identity of its peer. A client's connection is blocked at the machine that accepted it.
//!
//! - No data is lost. Blocked traffic resumes in order when the link is restored, as it would
//!   through TCP retransmission.
//! - Closing a connection is never blocked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use ottla_driver::{CallDone, CallId, NetCall};
use ottla_machine::{Conn, Note};

use crate::files::{Files, Finished};
use crate::notifier::{CatchUp, Notifier, locked};
use crate::sockets::{Accepted, OpenSockets, Sockets};

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Peer {
    Machine(i32),
    Clients,
}

#[derive(Default)]
struct Links {
    /// The machines, by the ports on which other machines reach them.
    ports: BTreeMap<u16, i32>,
    /// The links that are cut, as pairs of machine and peer.
    cuts: BTreeSet<(i32, Peer)>,
    /// The notifier of each machine, which is called when a link changes.
    notifiers: BTreeMap<i32, Arc<Notifier>>,
}

/// The network faults injected into a set of numbered machines. The owner can change them at any
/// time.
#[derive(Clone, Default)]
pub struct NetworkFaults {
    links: Arc<Mutex<Links>>,
}

impl fmt::Debug for NetworkFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&locked(&self.links).cuts).finish()
    }
}

impl NetworkFaults {
    /// Registers the port on which other machines reach `machine`.
    pub fn know(&self, machine: i32, port: u16) {
        locked(&self.links).ports.insert(port, machine);
    }

    /// Cuts or restores the link between two machines, in both directions.
    pub fn set_cut(&self, one: i32, other: i32, cut: bool) {
        self.set(
            &[(one, Peer::Machine(other)), (other, Peer::Machine(one))],
            cut,
        );
    }

    /// Whether the link between two machines is cut.
    pub fn is_cut(&self, one: i32, other: i32) -> bool {
        let links = locked(&self.links);
        links.cuts.contains(&(one, Peer::Machine(other)))
    }

    /// Cuts or restores the links between a machine and its clients, in both directions.
    pub fn set_cut_from_clients(&self, machine: i32, cut: bool) {
        self.set(&[(machine, Peer::Clients)], cut);
    }

    fn set(&self, both: &[(i32, Peer)], cut: bool) {
        let mut links = locked(&self.links);
        for link in both {
            match cut {
                true => links.cuts.insert(*link),
                false => links.cuts.remove(link),
            };
        }
        links
            .notifiers
            .values()
            .for_each(|notifier| notifier.notify());
    }

    /// Wraps a machine's `sockets` so that these faults apply to them. `clients` is the range of
    /// listener indexes on which clients connect.
    pub fn on(&self, machine: i32, clients: Range<u16>, sockets: OpenSockets) -> OpenSockets {
        let faults = self.clone();
        Box::new(move |notifier| {
            let sockets = sockets(notifier.clone())?;
            locked(&faults.links).notifiers.insert(machine, notifier);
            Ok(Box::new(FaultySockets {
                machine,
                clients,
                sockets,
                faults,
                peers: BTreeMap::new(),
                unadopted: BTreeSet::new(),
                in_flight: BTreeMap::new(),
                held: Vec::new(),
            }))
        })
    }
}

enum Held {
    Call(CallId, NetCall),
    Done(Finished),
}

struct FaultySockets {
    machine: i32,
    clients: Range<u16>,
    sockets: Box<dyn Sockets>,
    faults: NetworkFaults,
    /// The peer of each connection that can be cut.
    peers: BTreeMap<Conn, Peer>,
    /// The tokens of accepted client connections that have no ID yet.
    unadopted: BTreeSet<u64>,
    /// The outstanding calls on connections that can be cut.
    in_flight: BTreeMap<CallId, Conn>,
    held: Vec<(Conn, Held)>,
}

impl FaultySockets {
    fn is_cut(&self, conn: Conn) -> bool {
        let peer = self.peers.get(&conn);
        peer.is_some_and(|peer| {
            locked(&self.faults.links)
                .cuts
                .contains(&(self.machine, *peer))
        })
    }

    /// Discards the state and blocked calls of a connection that is closing.
    fn forget(&mut self, conn: Conn) {
        self.peers.remove(&conn);
        self.in_flight.retain(|_, of| *of != conn);
        self.held.retain(|(of, _)| *of != conn);
    }

    /// Resumes the calls and completions whose links have been restored.
    fn release(&mut self, files: &mut dyn Files, into: &mut Vec<Finished>) {
        for (conn, held) in std::mem::take(&mut self.held) {
            match held {
                held if self.is_cut(conn) => self.held.push((conn, held)),
                Held::Done(finished) => into.push(finished),
                Held::Call(id, call) => {
                    let done = self.submit(id, call, files);
                    into.extend(done.map(|done| (id, done)));
                }
            }
        }
    }
}

impl Sockets for FaultySockets {
    fn submit(&mut self, id: CallId, call: NetCall, files: &mut dyn Files) -> Option<CallDone> {
        let conn = match &call {
            NetCall::Recv { conn, .. } | NetCall::Send { conn, .. } => *conn,
            NetCall::Connect { conn, to, .. } => {
                let machine = locked(&self.faults.links).ports.get(&to.port).copied();
                let peer = machine.map(Peer::Machine);
                self.peers.extend(peer.map(|peer| (*conn, peer)));
                *conn
            }
            NetCall::CloseConn { conn } => {
                self.forget(*conn);
                return self.sockets.submit(id, call, files);
            }
        };
        if self.is_cut(conn) {
            self.held.push((conn, Held::Call(id, call)));
            return None;
        }
        let done = self.sockets.submit(id, call, files);
        if done.is_none() && self.peers.contains_key(&conn) {
            self.in_flight.insert(id, conn);
        }
        done
    }

    fn dispatch(&mut self) {
        self.sockets.dispatch();
    }

    fn catch_up(&mut self, pending: &Arc<CatchUp>) {
        self.sockets.catch_up(pending);
    }

    fn reap(&mut self, files: &mut dyn Files, bytes: usize, into: &mut Vec<Finished>) {
        if !self.held.is_empty() {
            self.release(files, into);
        }
        let mut finished = Vec::new();
        self.sockets.reap(files, bytes, &mut finished);
        for finished in finished {
            match self.in_flight.remove(&finished.0) {
                Some(conn) if self.is_cut(conn) => self.held.push((conn, Held::Done(finished))),
                _ => into.push(finished),
            }
        }
    }

    fn accepted(&mut self) -> Option<Accepted> {
        let accepted = self.sockets.accepted()?;
        if self.clients.contains(&accepted.listener) {
            self.unadopted.insert(accepted.token);
        }
        Some(accepted)
    }

    fn adopt(&mut self, token: u64, conn: Conn) {
        if self.unadopted.remove(&token) {
            self.peers.insert(conn, Peer::Clients);
        }
        self.sockets.adopt(token, conn);
    }

    fn note(&mut self) -> Option<Note> {
        self.sockets.note()
    }

    fn lacks_descriptors(&mut self) -> bool {
        self.sockets.lacks_descriptors()
    }

    fn is_ready(&self) -> bool {
        self.sockets.is_ready()
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use ottla_driver::{Errno, SendPart};
    use ottla_machine::{Dir, Endpoint, Transport};
    use ottla_media::Media;

    use super::*;
    use crate::memory::{Memory, MemoryFiles};

    /// Records submitted calls and holds the completions to return.
    #[derive(Default)]
    struct Wire {
        called: Vec<CallId>,
        back: Vec<Finished>,
        next: Option<Accepted>,
    }

    struct FakeSockets(Arc<Mutex<Wire>>);

    impl Sockets for FakeSockets {
        fn submit(&mut self, id: CallId, _: NetCall, _: &mut dyn Files) -> Option<CallDone> {
            locked(&self.0).called.push(id);
            None
        }

        fn reap(&mut self, _: &mut dyn Files, _: usize, into: &mut Vec<Finished>) {
            into.append(&mut locked(&self.0).back);
        }

        fn accepted(&mut self) -> Option<Accepted> {
            locked(&self.0).next.take()
        }

        fn adopt(&mut self, _: u64, _: Conn) {}

        fn is_ready(&self) -> bool {
            false
        }
    }

    struct World {
        wire: Arc<Mutex<Wire>>,
        faults: NetworkFaults,
        sockets: Box<dyn Sockets>,
        files: MemoryFiles,
    }

    impl World {
        /// Creates machine 1, whose clients use listener 1. Machine 2 is on port 2000.
        fn new() -> World {
            let (wire, faults) = (
                Arc::new(Mutex::new(Wire::default())),
                NetworkFaults::default(),
            );
            faults.know(2, 2000);
            let inner = wire.clone();
            let open = faults.on(1, 1..2, Box::new(move |_| Ok(Box::new(FakeSockets(inner)))));
            let memory = Memory::new(Media::volatile(1 << 20));
            World {
                wire,
                faults,
                sockets: open(Arc::default()).expect("nothing is opened"),
                files: MemoryFiles::open(&memory, vec![(Dir(0), String::new())]).expect("a disk"),
            }
        }

        fn submit(&mut self, id: u64, call: NetCall) {
            let done = self.sockets.submit(CallId(id), call, &mut self.files);
            assert!(done.is_none() || matches!(done, Some(CallDone::Plain(_))));
        }

        /// The IDs of the calls that have reached the underlying sockets.
        fn called(&self) -> Vec<u64> {
            let wire = locked(&self.wire);
            wire.called.iter().map(|id| id.0).collect()
        }

        fn comes_back(&mut self, id: u64) {
            let result = Err(Errno::Refused);
            let done = CallDone::Received {
                buf: BytesMut::new(),
                result,
            };
            locked(&self.wire).back.push((CallId(id), done));
        }

        fn reaped(&mut self) -> Vec<u64> {
            let mut into = Vec::new();
            self.sockets.reap(&mut self.files, 1 << 20, &mut into);
            into.iter().map(|(id, _)| id.0).collect()
        }
    }

    fn connect(conn: u64, port: u16) -> NetCall {
        let host = "127.0.0.1".into();
        NetCall::Connect {
            conn: Conn(conn),
            to: Endpoint { host, port },
            transport: Transport::Plaintext,
        }
    }

    fn receive(conn: u64) -> NetCall {
        NetCall::Recv {
            conn: Conn(conn),
            buf: BytesMut::new(),
            least: 1,
            room: 1,
        }
    }

    fn send(conn: u64) -> NetCall {
        NetCall::Send {
            conn: Conn(conn),
            parts: vec![SendPart::Bytes(Bytes::from_static(b"a word"))],
            more: false,
        }
    }

    #[test]
    fn blocked_traffic_resumes_when_the_link_is_restored() {
        let mut world = World::new();
        world.submit(1, connect(1, 2000));
        world.submit(2, connect(3, 3000));
        world.submit(3, receive(1));
        world.faults.set_cut(2, 1, true);
        world.submit(4, send(1));
        world.submit(5, send(3));
        // A response was in flight.
        world.comes_back(3);
        world.comes_back(2);
        assert_eq!(world.reaped(), [2]);
        assert_eq!(world.called(), [1, 2, 3, 5]);
        world.faults.set_cut(1, 2, false);
        assert_eq!(world.reaped(), [3]);
        assert_eq!(world.called(), [1, 2, 3, 5, 4]);
    }

    #[test]
    fn close_is_never_blocked() {
        let mut world = World::new();
        world.faults.set_cut(1, 2, true);
        world.submit(1, connect(1, 2000));
        world.submit(2, NetCall::CloseConn { conn: Conn(1) });
        world.faults.set_cut(1, 2, false);
        assert_eq!(world.reaped(), []);
        assert_eq!(world.called(), [2]);
    }

    #[test]
    fn isolating_clients_does_not_affect_other_machines() {
        let mut world = World::new();
        for (token, listener) in [(7, 0), (8, 1)] {
            let address = "127.0.0.1:9".into();
            locked(&world.wire).next = Some(Accepted {
                listener,
                address,
                token,
            });
            assert!(world.sockets.accepted().is_some());
            world.sockets.adopt(token, Conn(token));
        }
        world.faults.set_cut_from_clients(1, true);
        world.submit(1, receive(7));
        world.submit(2, receive(8));
        assert_eq!(world.called(), [1]);
        world.faults.set_cut_from_clients(1, false);
        assert_eq!(world.reaped(), []);
        assert_eq!(world.called(), [1, 2]);
    }
}
