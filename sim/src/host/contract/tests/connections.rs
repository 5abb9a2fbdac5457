//! Connections do all that CONTRACT.md allows, and a machine that violates it panics.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_broker::Broker;
use ottla_machine::{
    CloseMode, CloseReason, Conn, DiskOp, Effect, Event, Fault, File, Part, Parts, Want,
};

use super::{DONE, Disk, ROOT, Rig, bytes, read, remove, sync, write};
use crate::environment::net::ClientSocketEvent;
use crate::host::rig::CLIENT;
use crate::script::Chance;

const SEEDS: std::ops::Range<u64> = 0..40;

impl Rig {
    fn send(&mut self, conn: Conn, parts: Vec<Part>) {
        self.take(Effect::Send(conn, Parts(parts)));
    }

    /// The bytes that the client received.
    fn arrived(&self) -> Vec<u8> {
        let mut all = Vec::new();
        for event in &self.client_events {
            if let ClientSocketEvent::Received(_, bytes) = event {
                all.extend_from_slice(bytes);
            }
        }
        all
    }

    /// All remaining events, by turn.
    fn turns(&mut self) -> Vec<Vec<Event<Broker>>> {
        let turns = std::iter::from_fn(|| Some(self.next_turn()));
        turns.take_while(|events| !events.is_empty()).collect()
    }
}

fn range(file: u64, position: u64, length: u32) -> Part {
    Part::File {
        file: File(file),
        position,
        length,
    }
}

/// A file of 50,000 bytes.
fn with_file(seed: u64) -> Rig {
    let mut rig = Rig::new(seed);
    rig.create_file(&[7; 50_000]);
    rig
}

#[test]
fn input_comes_in_portions_of_any_size() {
    let mut sizes = BTreeSet::new();
    for seed in SEEDS {
        let mut rig = Rig::new(seed);
        let (link, conn) = rig.connect();
        rig.on_net(|net, ctx| net.client_send(link, Bytes::from(vec![1; 100]), ctx));
        while rig.happen() {}
        let want = Want {
            carry: Bytes::new(),
            least: 10,
            most: 50,
        };
        rig.take(Effect::Receive(conn, want));
        let events = rig.next_turn();
        let [Event::Received(_, bytes)] = &events[..] else {
            panic!("{events:?}");
        };
        sizes.insert(bytes.len());
    }
    let ends = sizes.first() == Some(&10) && sizes.last() == Some(&50);
    assert!(ends && sizes.len() > 5, "{sizes:?}");
}

#[test]
fn sent_is_reported_before_or_after_arrival() {
    let (mut before, mut after) = (0, 0);
    for seed in SEEDS {
        let mut rig = Rig::new(seed);
        let (_, conn) = rig.connect();
        for count in 1..20 {
            rig.send(conn, vec![Part::Bytes(Bytes::from_static(b"x"))]);
            let events = rig.next_turn();
            assert!(matches!(events[..], [Event::Sent(_, sent, _)] if sent == count));
            before += u32::from(rig.arrived().len() as u64 != count);
            after += u32::from(rig.arrived().len() as u64 == count);
            while rig.happen() {}
        }
    }
    assert!(before > 0 && after > 0, "{before} and {after}");
}

#[test]
fn sent_range_does_not_keep_its_file_open() {
    for (seed, mut rig) in Rig::both(SEEDS) {
        let (free, _) = rig.env.nodes[0].media.space();
        rig.create_file(&[7; 50_000]);
        let (_, conn) = rig.connect();
        rig.send(conn, vec![range(1, 0, 50_000)]);
        if seed % 2 == 0 {
            rig.take(Effect::Close(conn, CloseMode::Now));
        }
        for op in [remove(ROOT, "a"), DiskOp::Close(File(1))] {
            rig.issue(op);
        }
        rig.turns();
        assert_eq!(rig.run(DiskOp::SyncDir(ROOT)), DONE);
        assert_eq!(rig.env.nodes[0].media.space().0, free, "the file leaked");
    }
}

#[test]
fn close_now_may_leave_a_range_partly_sent() {
    let mut partly = 0;
    for (_, mut rig) in Rig::both(SEEDS) {
        rig.create_file(&[7; 50_000]);
        let (_, conn) = rig.connect();
        rig.send(conn, vec![range(1, 0, 50_000)]);
        rig.happen();
        rig.take(Effect::Close(conn, CloseMode::Now));
        // From here on, the range may be overwritten.
        rig.issue(write(1, 0, &[8; 50_000]));
        rig.turns();
        assert!(rig.arrived().iter().all(|byte| *byte == 7));
        partly += usize::from((1..50_000).contains(&rig.arrived().len()));
    }
    assert!(partly > 0, "no range was partly sent");
}

/// Issues an operation on a range that is queued or was `sent`. Returns whether sent bytes changed.
fn overwriting(what: DiskOp, sent: bool) -> bool {
    let mut rig = with_file(1);
    let (_, conn) = rig.connect();
    rig.on_net(|net, ctx| net.reading(CLIENT, sent, ctx));
    rig.send(conn, vec![range(1, 1000, 40_000)]);
    rig.turns();
    assert_eq!(rig.arrived().len() == 40_000, sent);
    // Writes next to the range, reads and syncs are allowed.
    assert_eq!(rig.run(write(1, 0, &[1; 1000])), DONE);
    assert_eq!(rig.run(write(1, 41_000, &[1; 1000])), DONE);
    assert_eq!(rig.run(sync(1)), DONE);
    assert_eq!(bytes(&rig.run(read(1, 1000, 1))), [7]);
    assert_eq!(rig.env.nodes[0].media.changed_sent_bytes(), None);
    assert_eq!(rig.run(what), DONE);
    rig.env.nodes[0].media.changed_sent_bytes().is_some()
}

#[test]
#[should_panic(expected = "bytes 40999 to 41001 of a are queued")]
fn a_queued_range_is_not_overwritten() {
    overwriting(write(1, 40_999, b"xx"), false);
}

#[test]
fn overwrite_of_a_sent_range_is_detected() {
    assert!(overwriting(write(1, 40_999, b"xx"), true));
}

#[test]
fn failed_read_of_a_range_closes_the_connection() {
    for seed in SEEDS {
        let mut rig = with_file(seed);
        let (_, conn) = rig.connect();
        rig.fail_always(Chance::ReadFails);
        rig.send(conn, vec![range(1, 0, 10)]);
        let turns = rig.turns();
        let events: Vec<_> = turns.iter().flatten().collect();
        let [Event::Closed(_, why)] = events[..] else {
            panic!("{events:?}");
        };
        assert_eq!(*why, CloseReason::Disk(File(1), Fault::Broken));
        assert_eq!(rig.failed().len(), 1);
    }
}
