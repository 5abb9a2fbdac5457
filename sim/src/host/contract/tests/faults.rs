//! The result of each fault, and its effect on the disk.

use std::collections::BTreeSet;

use ottla_machine::{Dir, DiskOp, DiskOutput, Fault, File, Mode};

use super::{DONE, Disk, ROOT, Rig, bytes, make_dir, open, opened, read, sync, write};
use crate::host::rig::{failed_with, one_of_each};
use crate::script::{Chance, SECOND};

const FILE: File = File(1);

fn with_file(seed: u64, chance: Chance) -> Rig {
    Rig::new(seed).with_failing_file(chance)
}

fn heal(rig: &mut Rig) {
    rig.env.nodes[0].dice.stop();
}

#[test]
fn failed_write_stores_any_of_its_sectors() {
    for (chance, fault) in [
        (Chance::WriteFails, Fault::Broken),
        (Chance::Full, Fault::Full),
        (Chance::Busy, Fault::Busy),
    ] {
        let mut left = BTreeSet::new();
        for seed in 0..200 {
            let mut rig = with_file(seed, chance);
            // Only a write beyond the allocation can find the disk full.
            assert_eq!(rig.run(write(1, 512, &[2; 4096])), Err(fault));
            assert_eq!(rig.failed(), [format!("{} a", chance.name())]);
            heal(&mut rig);
            let result = rig.run(read(1, 0, 9000));
            let there = bytes(&result);
            assert!(
                there[..512].iter().all(|byte| *byte == 1),
                "nothing else is touched"
            );
            let sectors = there[512..].chunks(512);
            left.insert(sectors.map(|sector| sector[0] == 2).collect::<Vec<_>>());
            assert_eq!(
                rig.run(write(1, 512, &[2; 4096])),
                DONE,
                "faults are not sticky"
            );
        }
        assert!(left.len() > 10, "{chance:?}: {left:?}");
    }
}

#[test]
fn a_failed_truncation_is_done_or_not() {
    let lengths = (0..30).map(|seed| {
        let mut rig = with_file(seed, Chance::WriteFails);
        let cut = rig.run(DiskOp::Truncate { file: FILE, len: 7 });
        assert_eq!(cut, Err(Fault::Broken));
        rig.bytes("a").expect("the file exists").len()
    });
    assert_eq!(lengths.collect::<BTreeSet<_>>(), BTreeSet::from([7, 2048]));
}

#[test]
fn failed_sync_loses_data_immediately_or_at_power_loss() {
    for (chance, shown) in [(Chance::SyncFailsKeeps, 2), (Chance::SyncFailsReverts, 1)] {
        for (_, rig) in Rig::both(0..20) {
            let mut rig = rig.with_failing_file(chance);
            assert_eq!(rig.run(write(1, 0, &[2; 512])), DONE);
            assert_eq!(rig.run(sync(1)), Err(Fault::Broken));
            assert_eq!(rig.failed(), [format!("{} a", chance.name())]);
            heal(&mut rig);
            let result = rig.run(read(1, 0, 1));
            assert_eq!(bytes(&result), [shown], "{chance:?}");
            // The next sync succeeds, although the data is lost.
            assert_eq!(rig.run(sync(1)), DONE);
            rig.loses_power();
            assert_eq!(rig.bytes("a").expect("the file exists")[0], 1, "{chance:?}");
        }
    }
}

#[test]
fn a_failed_sync_of_a_directory_makes_no_name_durable() {
    for seed in 0..20 {
        let mut rig = with_file(seed, Chance::SyncDirFails);
        rig.run(open(2, ROOT, "b", Mode::Create)).expect("opened");
        assert_eq!(rig.run(DiskOp::SyncDir(ROOT)), Err(Fault::Broken));
        rig.loses_power();
        assert_eq!(rig.bytes("b"), None);
    }
}

#[test]
fn reads_fail() {
    let mut rig = with_file(1, Chance::ReadFails);
    assert_eq!(rig.run(read(1, 0, 9)), Err(Fault::Broken));
    assert_eq!(rig.failed(), ["read-fails a"]);
    heal(&mut rig);
    assert_eq!(bytes(&rig.run(read(1, 0, 2))), [1, 1]);
}

#[test]
fn full_disk_fails_only_operations_that_need_space() {
    let full = ["write beyond", "allocate", "create", "make", "rename"];
    for seed in 0..20 {
        let mut rig = with_file(seed, Chance::Full);
        let results = one_of_each(&mut rig);
        assert_eq!(failed_with(&results, Fault::Full), full, "by chance");
        assert_eq!(rig.failed().len(), full.len());

        let mut rig = with_file(seed, Chance::SegmentBreaks);
        rig.env.nodes[0].full = true;
        let results = one_of_each(&mut rig);
        assert_eq!(failed_with(&results, Fault::Full), full, "for a while");
        let space = &results[13].1;
        assert!(matches!(space, Ok(DiskOutput::Space { free: 0, .. })));
        assert!(
            rig.failed().is_empty(),
            "a full disk is in the fault log already"
        );
        assert_eq!(
            rig.bytes("a").expect("the file exists").len(),
            1000,
            "nothing else was done"
        );
    }
}

#[test]
fn busy_has_no_effect_except_partial_writes() {
    for seed in 0..20 {
        let mut rig = with_file(seed, Chance::Busy);
        let before = rig.bytes("a").expect("the file exists");
        let results = one_of_each(&mut rig);
        let others: Vec<_> = results
            .iter()
            .filter(|(_, result)| *result != Err(Fault::Busy))
            .collect();
        let never = [("sync", DONE), ("sync dir", DONE), ("close", DONE)];
        assert!(others.into_iter().eq(&never), "{results:?}");
        // One write hit the first byte, and the other was beyond the end.
        let after = rig.bytes("a").expect("the file exists");
        assert_eq!(after[1..2048], before[1..]);
        assert_eq!(rig.bytes("new"), None);
        assert!(rig.env.nodes[0].media.status("d").is_err());
    }
}

#[test]
fn failed_directory_operation_may_take_effect() {
    let mut left = BTreeSet::new();
    for seed in 0..60 {
        let mut rig = with_file(seed, Chance::NamesFail);
        let results = one_of_each(&mut rig);
        let failed = failed_with(&results, Fault::Broken);
        let names = [
            "open", "create", "make", "rename", "remove", "list", "space",
        ];
        assert_eq!(failed, names);
        for name in ["new", "d", "b"] {
            left.insert((name, rig.env.nodes[0].media.status(name).is_ok()));
        }
        heal(&mut rig);
        // A handle stays free if its operation fails.
        assert_eq!(rig.run(make_dir(ROOT, "d", 8)), DONE);
        assert_eq!(rig.run(open(3, Dir(8), "x", Mode::Create)), opened(0));
    }
    assert_eq!(left.len(), 6, "{left:?}");
}

#[test]
fn a_stall_takes_seconds() {
    for rig in Rig::arms(1) {
        let mut rig = rig.with_failing_file(Chance::Stall);
        let before = rig.now;
        assert_eq!(rig.run(sync(1)), DONE);
        assert!(rig.now - before > SECOND);
    }
}

#[test]
fn removing_one_fault_leaves_the_others() {
    let fired = |rig: &mut Rig| {
        rig.run(open(1, ROOT, "a", Mode::Create)).expect("opened");
        let results = rig.all((0..50).map(|at| write(1, at, b"x")).collect());
        let failed = results.iter().map(|result| result.is_err());
        failed.collect::<Vec<_>>()
    };
    let mut rig = Rig::failing(5, 10, &[Chance::WriteFails]);
    let failed = fired(&mut rig);
    assert!(failed.contains(&true) && failed.contains(&false));
    let places = rig.env.nodes[0].dice.fired().clone();
    // Replay the listed faults, except for one.
    let mut listed = places.clone();
    let taken = listed.pop_first().expect("some");
    let chances = crate::script::Chances {
        only: Some(listed),
        ..Default::default()
    };
    let again = fired(&mut Rig::with(5, chances));
    let differ: Vec<usize> = (0..50).filter(|at| failed[*at] != again[*at]).collect();
    assert_eq!(differ.len(), 1, "{taken:?}");
}
