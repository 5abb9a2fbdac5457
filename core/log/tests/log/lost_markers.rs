//! Giving up a hole never changes the outcome of a transaction whose marker it may contain.

use ottla_log::inventory::Inventory;
use ottla_log::{CrossingScan, Ending, FillPart, LogConfig, LossPlan, ScanProgress, Unusable};
use ottla_machine::{Names, Offset};

use crate::harness::{World, drop_file, plain};
use crate::history::{Checkpoints, Stored, crashed, named, path, response};

const COMMIT: Ending = Ending::Marker { commit: true };
const ABORT: Ending = Ending::Marker { commit: false };

impl World {
    fn plan_loss(&mut self) -> Option<LossPlan> {
        let scan = self.log.begin_crossing_scan();
        self.finish_scan(scan)
    }

    fn finish_scan(&mut self, mut scan: CrossingScan) -> Option<LossPlan> {
        let mut names = Names::new(3);
        loop {
            match scan.advance(&mut self.log, &mut names) {
                ScanProgress::Pending(op) => scan.on_done(self.disk.perform(op)),
                ScanProgress::Done => {
                    let plan = self.log.plan_loss(&scan, &mut self.fx);
                    self.run();
                    return Some(plan);
                }
                ScanProgress::Failed => return None,
            }
        }
    }

    /// Plans the loss, and gives up the first hole that the plan allows, if any.
    pub fn give_up_hole(&mut self) -> bool {
        let plan = self.plan_loss().expect("all corruption is known");
        (0..self.holes().len()).any(|index| self.fill_hole(index, &plan, &[]))
    }

    /// Tries a hole with the batches that another replica has. Returns whether it is gone.
    fn fill_hole(&mut self, index: usize, plan: &LossPlan, batches: &[Stored]) -> bool {
        let (_, hole) = self.log.corrupt_ranges().nth(index).expect("a hole");
        let mut fill = self.log.begin_fill(hole, Some(plan));
        let taken = fill.accept(&response(batches)).unwrap_or_default();
        let parts = fill.finish().map(|rest| [taken, rest].concat());
        parts.map(|it| self.patch_hole(index, it)).is_ok()
    }

    fn unknown(&self) -> Vec<(i64, bool)> {
        let unknown = self.log.unknown_outcomes();
        Vec::from_iter(unknown.map(|it| (it.transaction.first.0, it.is_rejected)))
    }
}

/// Each word is a batch: `a` and `b` are the records of two producers, `A+` and `A-` commit and
/// abort, and `.` has no producer. A `|` rolls the log.
fn written(script: &str) -> World {
    let mut world = World::new(LogConfig::default());
    let mut sequences = [0, 0];
    for word in script.split(' ').chain([".", "|", "."]) {
        let producer = usize::from(word.starts_with(['b', 'B']));
        match word {
            "|" => world.log.request_roll(),
            "." => _ = world.append(plain(1, 40, 999_000), 0).expect("appended"),
            "a" | "b" => {
                world.append_transactional(producer as i64, sequences[producer], 0);
                sequences[producer] += 1;
            }
            _ => world.append_marker(producer as i64, word.ends_with('+'), 0),
        }
        world.run();
    }
    world
}

/// Corrupts these offsets. Either recovery skips the hole, or the scrubber finds it.
fn with_hole(script: &str, offsets: &[usize], is_skipped: bool) -> World {
    let (mut disk, batches, mut checkpoints) = crashed(written(script));
    for offset in offsets {
        batches[*offset].corrupt(&mut disk);
    }
    if is_skipped {
        checkpoints.recovery_point = Offset(0);
        for base in named(&disk, "txnindex") {
            drop_file(&mut disk, &path(base, "txnindex"));
        }
    }
    let mut world = checkpoints.open(disk, 2);
    world.scrub();
    assert_eq!(world.log.has_unreplayed_holes(), is_skipped);
    world
}

/// Opens the log again with nothing but its batches.
fn replayed(mut world: World) -> World {
    world.stop();
    let mut checkpoints = Checkpoints::of(&world);
    (checkpoints.is_clean, checkpoints.recovery_point) = (false, Offset(0));
    let mut disk = world.disk.killed();
    for suffix in ["txnindex", "snapshot"] {
        for base in named(&disk, suffix) {
            drop_file(&mut disk, &path(base, suffix));
        }
    }
    checkpoints.open(disk, 2)
}

/// The state of each record of the script outside the hole: whether it is aborted, or else open.
fn outcomes(world: &World, script: &str, hole: &[usize]) -> Vec<(usize, bool, bool)> {
    let batches = script.split(' ').filter(|it| *it != "|").enumerate();
    let records = batches.filter(|(offset, it)| ["a", "b"].contains(it) && !hole.contains(offset));
    let outcome = |(offset, word): (usize, &str)| {
        let (producer, at) = (i64::from(word == "b"), Offset(offset as i64));
        let aborted = world.log.aborted(at, at.plus(1));
        let mut entries = world.log.producer_entries();
        let first = entries
            .find(|it| it.id == producer)
            .and_then(|it| it.transaction);
        let is_aborted = aborted.iter().any(|(id, _)| *id == producer);
        (offset, is_aborted, first.is_some_and(|it| it <= at.0))
    };
    records.map(outcome).collect()
}

#[test]
fn every_hole_keeps_every_outcome() {
    for script in [
        "a a A+ a A- a A+ a",
        "a b A+ B+ a b A- B+ A- b B-",
        "a b | . A+ B- | b a B+ A-",
        "b a A- a B+ A+ A- b",
        "b a A+ | B+ a b | A- B-",
    ] {
        let count = script.split(' ').filter(|it| *it != "|").count();
        for (start, len) in (0..count).flat_map(|start| (1..5).map(move |len| (start, len))) {
            let hole = Vec::from_iter(start..count.min(start + len));
            let expected = outcomes(&written(script), script, &hole);
            let mut world = with_hole(script, &hole, false);
            while !world.holes().is_empty() {
                assert!(world.give_up_hole(), "{script} {hole:?}");
            }
            assert_eq!(
                outcomes(&world, script, &hole),
                expected,
                "{script} {hole:?}"
            );
            let found = outcomes(&replayed(world), script, &hole);
            assert_eq!(found, expected, "{script} {hole:?}");
        }
    }
}

#[test]
fn outcome_that_no_index_has_needs_the_operator() {
    for (script, ending) in [(". a A- a A+", ABORT), (". a A+ a A-", COMMIT)] {
        let mut world = with_hole(script, &[2], true);
        world.log.state_outcome(Offset(0), ending);
        assert!(!world.give_up_hole());
        assert_eq!(
            (world.holes(), world.unknown()),
            (vec![(2, 3)], vec![(1, false)])
        );
        world.log.state_outcome(Offset(1), ending);
        assert!(world.give_up_hole());
        assert_eq!(world.unknown(), []);
        let expected = outcomes(&written(script), script, &[]);
        assert_eq!(outcomes(&replayed(world), script, &[]), expected);
    }
}

#[test]
fn outcome_whose_marker_does_not_fit_is_rejected() {
    let script = "a b B- a A+ b B+";
    let mut world = with_hole(script, &[2], true);
    assert!(!world.give_up_hole());
    assert_eq!(world.unknown(), [(0, false), (1, false)]);
    world.log.state_outcome(Offset(0), COMMIT);
    world.log.state_outcome(Offset(1), ABORT);
    assert!(!world.give_up_hole());
    assert_eq!(world.unknown(), [(0, true)]);
    world.log.state_outcome(Offset(0), Ending::Continues);
    assert!(world.give_up_hole());
    let expected = outcomes(&written(script), script, &[]);
    assert_eq!(outcomes(&replayed(world), script, &[]), expected);
}

#[test]
fn outcome_that_a_later_marker_repeats_leaves_the_offset_to_another() {
    let script = "b a B- A+ b B+";
    let mut world = with_hole(script, &[2], true);
    assert!(!world.give_up_hole());
    world.log.state_outcome(Offset(0), ABORT);
    world.log.state_outcome(Offset(1), COMMIT);
    assert!(world.give_up_hole());
    let expected = outcomes(&written(script), script, &[]);
    assert_eq!(outcomes(&replayed(world), script, &[]), expected);
}

#[test]
fn index_entry_that_joins_two_transactions_is_no_evidence() {
    let script = "a A+ . | a A-";
    let (_, batches, _) = crashed(written(script));
    let mut world = with_hole(script, &[1], true);
    batches[4].corrupt(&mut world.disk);
    world.scrub();
    assert_eq!(world.holes(), [(1, 2), (4, 5)]);
    assert!(!world.give_up_hole());
    assert_eq!(world.unknown(), [(0, false), (3, false)]);
    world.log.state_outcome(Offset(0), COMMIT);
    world.log.state_outcome(Offset(3), ABORT);
    while !world.holes().is_empty() {
        assert!(world.give_up_hole());
    }
    let expected = outcomes(&written(script), script, &[]);
    assert_eq!(outcomes(&replayed(world), script, &[]), expected);
}

#[test]
fn replay_splits_an_index_entry_that_joins_two_transactions() {
    for (script, lost) in [("a A+ . | a A-", &[4][..]), ("a A+ . | a A-", &[3, 4])] {
        let (_, batches, _) = crashed(written(script));
        let (mut disk, _, checkpoints) = crashed(with_hole(script, &[1], true));
        for offset in lost {
            batches[*offset].corrupt(&mut disk);
        }
        // The commit marker is intact again, as after its repair.
        batches[1].corrupt(&mut disk);
        let world = checkpoints.open(disk, 2);
        assert_eq!(world.holes(), [(lost[0] as i64, 5)]);
        let expected = outcomes(&written(script), script, lost);
        assert_eq!(outcomes(&world, script, lost), expected);
    }
}

#[test]
fn hole_of_one_data_batch_needs_no_outcome() {
    assert!(with_hole("a . A-", &[1], true).give_up_hole());
}

#[test]
fn unknown_corruption_fails_the_scan() {
    let mut world = with_hole("a A+ . . a A-", &[1], false);
    crate::history::edit(&mut world.disk, 0, |it| it[70] ^= 1);
    assert!(world.plan_loss().is_none());
    assert!(world.log.has_suspects());
}

#[test]
fn transactional_batch_of_another_replica_postpones_the_loss() {
    let script = ". a A+ a A-";
    let (_, batches, _) = crashed(written(script));
    let mut world = with_hole(script, &[1, 2], false);
    let plan = world.plan_loss().expect("all corruption is known");
    let (_, hole) = world.log.corrupt_ranges().next().expect("a hole");
    let mut fill = world.log.begin_fill(hole, Some(&plan));
    fill.accept(&response(&batches[1..2])).expect("it fits");
    let rest = ottla_log::FillPart::Hole(Offset(2)..Offset(3));
    assert_eq!(fill.finish(), Ok(vec![rest]));
}

#[test]
fn marker_survives_if_another_replica_fills_the_hole_that_was_to_get_it() {
    let script = "a A+ . . . . a A-";
    let (_, batches, _) = crashed(written(script));
    let mut world = with_hole(script, &[1, 3, 4], false);
    assert_eq!(world.holes(), [(1, 2), (3, 5)]);
    let plan = world.plan_loss().expect("all corruption is known");
    assert!(!world.fill_hole(0, &plan, &[]));
    assert!(world.fill_hole(1, &plan, &batches[3..5]));
    assert!(world.give_up_hole());
    let expected = outcomes(&written(script), script, &[]);
    assert_eq!(outcomes(&replayed(world), script, &[]), expected);
}

#[test]
fn stated_commit_survives_if_another_replica_supplies_a_later_abort() {
    let script = "a A+ . . a A- a A+";
    let (_, batches, _) = crashed(written(script));
    let mut world = with_hole(script, &[1, 4, 5, 6], true);
    assert!(!world.give_up_hole());
    world.log.state_outcome(Offset(0), COMMIT);
    let plan = world.plan_loss().expect("all corruption is known");
    assert!(!world.fill_hole(0, &plan, &[]));
    assert!(world.fill_hole(1, &plan, &batches[4..7]));
    // The statement was about other holes, so the command repeats it.
    assert!(!world.give_up_hole());
    world.log.state_outcome(Offset(0), COMMIT);
    assert!(world.give_up_hole());
    let expected = outcomes(&written(script), script, &[]);
    assert_eq!(outcomes(&replayed(world), script, &[]), expected);
}

#[test]
fn stated_commit_survives_if_another_replica_supplies_the_rest_of_its_hole() {
    let script = "a A+ . . a A- a A+";
    let (_, batches, _) = crashed(written(script));
    let mut world = with_hole(script, &[1, 2, 3, 4, 5, 6], true);
    assert!(!world.give_up_hole());
    world.log.state_outcome(Offset(0), COMMIT);
    let plan = world.plan_loss().expect("all corruption is known");
    let (_, hole) = world.log.corrupt_ranges().next().expect("a hole");
    let mut fill = world.log.begin_fill(hole, Some(&plan));
    fill.skip_to(Offset(2));
    let parts = fill.accept(&response(&batches[2..7])).expect("they fit");
    assert_eq!(parts[0], FillPart::Hole(Offset(1)..Offset(2)));
}

#[test]
fn adopted_segment_without_an_index_shows_no_commit() {
    let (mut disk, batches, mut checkpoints) = crashed(written("a | . A- . | a A+"));
    batches[2].corrupt(&mut disk);
    drop_file(&mut disk, &path(1, "txnindex"));
    checkpoints.inventory = Some(Inventory::foreign());
    let mut world = checkpoints.open(disk, 2);
    world.scrub();
    assert_eq!(world.holes(), [(2, 3)]);
    assert!(!world.give_up_hole());
    assert_eq!(world.unknown(), [(0, false)]);
    // The mark would make a leader reject writes while it waits for the operator.
    assert!(!world.log.has_unreplayed_holes());
}

#[test]
fn transaction_that_starts_during_the_scan_does_not_absorb_a_committed_one() {
    let mut world = with_hole("a A+", &[1], false);
    let scan = world.log.begin_crossing_scan();
    world.append_transactional(0, 1, 0);
    world.run();
    let plan = world.finish_scan(scan).expect("all corruption is known");
    assert!(world.fill_hole(0, &plan, &[]));
    world.append_marker(0, false, 0);
    world.run();
    let found = outcomes(&replayed(world), "a A+ . . a A-", &[]);
    assert_eq!(found, [(0, false, false), (4, true, false)]);
}

#[test]
fn index_that_is_lost_with_its_segment_shows_no_commit() {
    for has_inventory in [true, false] {
        let (mut disk, _, mut checkpoints) = crashed(written("a | A- . | . | a A+"));
        for suffix in ["log", "index", "timeindex", "txnindex", "snapshot"] {
            if named(&disk, suffix).contains(&1) {
                drop_file(&mut disk, &path(1, suffix));
            }
        }
        checkpoints.inventory.take_if(|_| !has_inventory);
        let mut world = checkpoints.open(disk, 2);
        world.scrub();
        assert_eq!(world.holes(), [(1, 3)], "{has_inventory}");
        assert!(!world.give_up_hole(), "{has_inventory}");
        assert_eq!(world.unknown(), [(0, false)]);
    }
}

#[test]
fn replica_that_was_down_keeps_its_corrupt_marker_from_the_leaders_substitutes() {
    // The leader restores the markers at the end of its larger hole, and in another order.
    let script = "a b B+ A+ . . a b A- B-";
    let mut leader = with_hole(script, &[2, 3, 4], false);
    assert!(leader.give_up_hole());
    let served = leader.served();
    for offset in [2, 3, 4] {
        let mut world = with_hole(script, &[offset], false);
        let (_, batch) = served
            .iter()
            .rfind(|it| it.0 <= offset as i64)
            .expect("a batch");
        let batch = bytes::Bytes::from(batch.clone());
        let mut fill = world.begin_first_fill(false);
        let copied = fill.accept(&batch).and_then(|_| fill.finish());
        assert_eq!(copied, Err(Unusable::Different), "{offset}");

        let plan = world.plan_loss().expect("all corruption is known");
        let (_, hole) = world.log.corrupt_ranges().next().expect("a hole");
        let mut fill = world.log.begin_fill(hole, Some(&plan));
        assert!(matches!(fill.accept(&batch), Err(Unusable::GivenUp(_))));
        world.patch_hole(0, fill.finish().expect("the loss is accepted"));
        let expected = outcomes(&written(script), script, &[]);
        assert_eq!(outcomes(&replayed(world), script, &[]), expected);
    }
}

#[test]
fn lost_index_stays_incomplete_until_a_replay_has_read_the_new_marker() {
    let script = "a | . A- . | a A+";
    let (mut disk, batches, mut checkpoints) = crashed(written(script));
    crate::history::edit(&mut disk, 1, |it| it.truncate(batches[2].position));
    drop_file(&mut disk, &path(1, "txnindex"));
    checkpoints.inventory = None;
    let mut world = checkpoints.open(disk, 2);
    world.scrub();
    assert_eq!(world.holes(), [(2, 4)]);
    assert!(!world.give_up_hole());
    world.log.state_outcome(Offset(0), ABORT);
    assert!(world.give_up_hole());
    assert!(world.log.needs_replay());
    let world = Checkpoints::of(&world).restart(world);
    assert_eq!(
        outcomes(&world, script, &[]),
        outcomes(&written(script), script, &[])
    );
}
