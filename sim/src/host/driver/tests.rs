//! Tests of the driver host's failed and delayed calls, and of its lanes. `host::conformance`
//! covers CONTRACT.md, with short and interrupted calls.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_broker::Broker;
use ottla_machine::{
    CloseReason, Conn, DiskOp, DiskOutput, Effect, Event, Fault, File, Mode, Want,
};

use crate::host::rig::{
    DONE, Disk, DiskResult, ROOT, Rig, bytes, list, make_dir, open, read, remove, rename, sync,
    write,
};
use crate::net::{Link, LinkSelector, NODE};
use crate::script::{Arm, BreakHow, Chance, MS, SECOND};

const FILE: File = File(1);

/// A driver host in which each of these faults hits one call in `many`.
fn failing(seed: u64, many: u64, chances: &[Chance]) -> Rig {
    Rig {
        arm: Arm::DriverCore,
        ..Rig::failing(seed, many, chances)
    }
}

/// A synced file of 2048 bytes, with 4096 allocated. This fault hits every later call.
fn with_file(seed: u64, chance: Chance) -> Rig {
    let mut rig = failing(seed, 0, &[]);
    rig.each(vec![
        open(1, ROOT, "a", Mode::Create),
        DiskOp::Allocate {
            file: FILE,
            to: 4096,
        },
        write(1, 0, &[1; 2048]),
        sync(1),
        DiskOp::SyncDir(ROOT),
        make_dir(ROOT, "t", 7),
    ]);
    rig.around.nodes[0].dice = failing(seed, 1, &[chance]).around.nodes[0].dice.clone();
    rig
}

/// Runs one operation of each kind, and returns the results.
fn one_of_each(rig: &mut Rig) -> Vec<(&'static str, DiskResult)> {
    let file = FILE;
    let ops = [
        ("write", write(1, 0, b"x")),
        ("write beyond", write(1, 4000, &[1; 200])),
        ("allocate", DiskOp::Allocate { file, to: 9000 }),
        ("truncate", DiskOp::Truncate { file, len: 1000 }),
        ("read", read(1, 0, 1)),
        ("sync", sync(1)),
        ("open", open(2, ROOT, "a", Mode::Read)),
        ("create", open(3, ROOT, "new", Mode::Create)),
        ("make", make_dir(ROOT, "d", 8)),
        ("rename", rename((ROOT, "a"), (ROOT, "b"))),
        ("remove", remove(ROOT, "none")),
        ("sync dir", DiskOp::SyncDir(ROOT)),
        ("list", list(ROOT, None, 1)),
        ("space", DiskOp::Space(ROOT)),
        ("close", DiskOp::Close(file)),
    ];
    let ops = ops.into_iter();
    ops.map(|(what, op)| (what, rig.run(op))).collect()
}

#[test]
fn each_fault_hits_only_its_calls() {
    let names = [
        "open", "create", "make", "rename", "remove", "list", "space",
    ];
    let busy = [
        "write",
        "write beyond",
        "allocate",
        "truncate",
        "read",
        "open",
        "create",
        "make",
        "rename",
        "remove",
        "list",
        "space",
    ];
    let all: [(Chance, Fault, &[&str]); 8] = [
        (
            Chance::WriteFails,
            Fault::Broken,
            &["write", "write beyond", "truncate"],
        ),
        (Chance::ReadFails, Fault::Broken, &["read"]),
        (Chance::SyncFailsKeeps, Fault::Broken, &["sync"]),
        (Chance::SyncFailsReverts, Fault::Broken, &["sync"]),
        (Chance::SyncDirFails, Fault::Broken, &["sync dir"]),
        (Chance::NamesFail, Fault::Broken, &names),
        (
            Chance::Full,
            Fault::Full,
            &["write beyond", "allocate", "create", "make", "rename"],
        ),
        (Chance::Busy, Fault::Busy, &busy),
    ];
    for (chance, fault, meets) in all {
        for seed in 0..20 {
            let mut rig = with_file(seed, chance);
            let results = one_of_each(&mut rig);
            let failed = results.iter().filter(|(_, result)| *result == Err(fault));
            let failed: Vec<_> = failed.map(|(what, _)| *what).collect();
            assert_eq!(failed, meets, "{chance:?}");
            assert!(rig.around.nodes[0].failed.len() >= meets.len());
            let names_it = |what: &String| what.starts_with(chance.name());
            assert!(
                rig.around.nodes[0].failed.iter().all(names_it),
                "{:?}",
                rig.around.nodes[0].failed
            );
            let other = results.iter().filter(|(_, result)| result.is_err());
            // A directory that cannot be opened for a sync is reported as `Broken`.
            let sync_dir = usize::from(chance == Chance::Busy);
            assert_eq!(other.count(), meets.len() + sync_dir, "{results:?}");
        }
    }
}

#[test]
fn full_disk_accepts_writes_to_allocated_space() {
    let mut rig = with_file(1, Chance::SegmentBreaks);
    rig.around.nodes[0].full = true;
    assert_eq!(rig.run(write(1, 2048, &[2; 2048])), DONE);
    assert_eq!(rig.run(write(1, 0, &[3; 100])), DONE);
    rig.each(vec![DiskOp::Truncate {
        file: FILE,
        len: 2048,
    }]);
    assert_eq!(rig.run(write(1, 2048, &[2; 1])), Err(Fault::Full));
    let space = rig.run(DiskOp::Space(ROOT));
    assert!(matches!(space, Ok(DiskOutput::Space { free: 0, .. })));
    rig.around.nodes[0].full = false;
    assert_eq!(rig.run(write(1, 2048, &[2; 1])), DONE);
    assert!(
        rig.around.nodes[0].failed.is_empty(),
        "a full disk is in the atlas already"
    );
}

#[test]
fn a_failed_write_leaves_any_of_its_sectors() {
    let mut left = BTreeSet::new();
    for seed in 0..200 {
        let mut rig = with_file(seed, Chance::WriteFails);
        assert_eq!(rig.run(write(1, 512, &[2; 2048])), Err(Fault::Broken));
        let there = rig.bytes("a").expect("the file exists");
        assert!(there[..512].iter().all(|byte| *byte == 1));
        let sectors = there[512..].chunks(512);
        left.insert(sectors.map(|sector| sector[0] == 2).collect::<Vec<_>>());
    }
    assert!(left.len() > 10, "{left:?}");
}

#[test]
fn failed_sync_loses_data() {
    for (chance, shown) in [(Chance::SyncFailsKeeps, 2), (Chance::SyncFailsReverts, 1)] {
        let mut rig = with_file(3, chance);
        assert_eq!(rig.run(write(1, 0, &[2; 512])), DONE);
        assert_eq!(rig.run(sync(1)), Err(Fault::Broken));
        rig.around.nodes[0].dice.stop();
        assert_eq!(bytes(&rig.run(read(1, 0, 1))), [shown], "{chance:?}");
        assert_eq!(rig.run(sync(1)), DONE);
        rig.loses_power();
        assert_eq!(rig.bytes("a").expect("the file exists")[0], 1, "{chance:?}");
    }
}

#[test]
fn lanes_complete_in_any_order() {
    let mut orders = BTreeSet::new();
    for seed in 0..100 {
        let mut rig = with_file(seed, Chance::Stall);
        rig.run(open(2, ROOT, "b", Mode::Create)).expect("opened");
        rig.around.nodes[0].dice.stop();
        rig.issue(write(2, 0, b"x"));
        let syncs = [rig.issue(sync(1)), rig.issue(sync(2))];
        let reading = rig.issue(read(1, 0, 1));
        let events = rig.rest();
        let place = |number| events.iter().position(|(seq, _)| *seq == number);
        let [first, second, reads] = [syncs[0], syncs[1], reading].map(place);
        orders.insert((first < second, first < reads));
    }
    // Results that arrive between two turns are returned in any order.
    assert_eq!(orders.len(), 4, "{orders:?}");
}

#[test]
fn a_stall_holds_the_lanes_until_it_is_over() {
    for early in [false, true] {
        let mut rig = with_file(1, Chance::SegmentBreaks);
        let begins = rig.now;
        rig.around.nodes[0].stalled = begins + 20 * SECOND;
        let syncs = rig.issue(sync(1));
        let mut events = Vec::new();
        while events.is_empty() {
            assert!(rig.is_ready() || rig.happen());
            if early && rig.now > begins + 5 * SECOND {
                rig.around.nodes[0].stalled = 0;
            }
            events = rig.dones();
        }
        assert_eq!(events, [(syncs, DONE)]);
        let lasted = rig.now - begins;
        let least = if early { 5 * SECOND } else { 20 * SECOND };
        assert!((least..least + 2 * SECOND).contains(&lasted), "{lasted}");
    }
    let mut rig = with_file(1, Chance::Stall);
    let before = rig.now;
    assert_eq!(rig.run(sync(1)), DONE);
    assert!(rig.now - before > SECOND);
}

/// Issues `effects` writes in one turn, kills the process, and counts those that were stored.
fn written_after(seed: u64, effects: u64) -> usize {
    let mut rig = failing(seed, 0, &[]);
    rig.run(open(1, ROOT, "a", Mode::Create)).expect("opened");
    rig.turn();
    for at in 0..effects {
        rig.issue(write(1, at * 4, b"abcd"));
    }
    rig.dies();
    rig.bytes("a").expect("the file exists").len() / 4
}

#[test]
fn a_process_dies_between_calls_or_before_all() {
    let left: BTreeSet<usize> = (0..40).map(|seed| written_after(seed, 3)).collect();
    assert!(left.contains(&0), "{left:?}");
    assert!(left.len() > 1, "{left:?}");
}

#[test]
fn only_some_incarnations_delay_results() {
    let times = |life| {
        let mut rig = failing(1, 0, &[]);
        rig.life = life;
        rig.run(open(1, ROOT, "a", Mode::Create)).expect("opened");
        let before = rig.now;
        for at in 0..100 {
            assert_eq!(rig.run(write(1, at, b"x")), DONE);
        }
        rig.now > before
    };
    let late = (1..30).filter(|life| times(*life)).count();
    assert!((5..25).contains(&late), "{late} of 29 incarnations");
}

impl Rig {
    fn events_now(&mut self) -> Vec<Event<Broker>> {
        self.turn();
        std::iter::from_fn(|| self.event()).collect()
    }

    /// The next events. Empty if none will come.
    fn next_events(&mut self) -> Vec<Event<Broker>> {
        loop {
            let events = if self.is_ready() {
                self.events_now()
            } else {
                Vec::new()
            };
            if !events.is_empty() || (!self.is_ready() && !self.happen()) {
                return events;
            }
        }
    }

    fn dials(&mut self) -> (Link, Conn) {
        let link = self.on_net(|net, air| net.connect(1, NODE, 0, air));
        let events = self.next_events();
        let [Event::Opened(conn, _)] = events[..] else {
            panic!("expected Opened, got {events:?}");
        };
        (link, conn)
    }
}

#[test]
fn blocked_receive_fails_when_the_connection_times_out() {
    let mut rig = failing(4, 0, &[]);
    let (_, conn) = rig.dials();
    let want = Want {
        carry: Bytes::new(),
        least: 1,
        most: 10,
    };
    rig.take(Effect::Receive(conn, want));
    while rig.is_ready() || rig.happen() {
        rig.events_now();
    }
    let mut out = Vec::new();
    let how = BreakHow::HalfOpen { lasts: MS };
    rig.on_net(|net, air| net.break_links(LinkSelector::All, how, air, &mut out));
    rig.deliver(out);
    let events = rig.next_events();
    assert!(
        matches!(events[..], [Event::Closed(_, CloseReason::TimedOut)]),
        "{events:?}"
    );
}

#[test]
fn without_descriptors_a_connection_waits_to_be_accepted() {
    let mut waited = 0;
    for seed in 0..40 {
        let mut rig = failing(seed, 2, &[Chance::Busy]);
        let before = rig.now;
        rig.dials();
        waited += u64::from(rig.now - before >= 100 * MS);
    }
    assert!((5..35).contains(&waited), "{waited} of 40");
}

#[test]
fn clone_behaves_identically() {
    let chances = [Chance::ShortWrite, Chance::Interrupted, Chance::Busy];
    let mut rig = failing(3, 4, &chances);
    while rig.run(open(1, ROOT, "a", Mode::Create)).is_err() {}
    for at in 0..20 {
        rig.issue(write(1, at * 3, b"abc"));
        rig.issue(sync(1));
    }
    let mut copy = rig.clone();
    assert_eq!(rig.rest(), copy.rest());
    assert_eq!(rig.bytes("a"), copy.bytes("a"));
    assert_eq!(rig.now, copy.now);
}
