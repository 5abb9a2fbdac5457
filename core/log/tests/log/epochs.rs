//! When `leader-epoch-checkpoint` and the inventory get an epoch, and how recovery finds the others.

use ottla_log::{LogConfig, LogEvent, Start};
use ottla_machine::{Fault, LeaderEpoch, Offset};

use crate::harness::{World, plain, put};
use crate::history::{Checkpoints, contents, crashed, named, regular, stored};

const FILE: &str = "t-0/leader-epoch-checkpoint";

/// A log with a full active segment: one record of epoch 3 and one of epoch 5.
fn two_epochs() -> World {
    let batch = plain(1, 100, 999_000);
    let mut world = World::new(LogConfig {
        segment_bytes: 2 * batch.len() as u64,
        ..LogConfig::default()
    });
    for epoch in [3, 5] {
        world.append(batch.clone(), epoch).expect("appended");
        world.run();
    }
    world
}

#[test]
fn epochs_of_the_active_segment_are_written_at_shutdown() {
    let mut world = two_epochs();
    assert_eq!(world.disk.bytes(FILE), None);
    assert_eq!(world.log.recovery_point(), Offset(2));
    world.stop();
    let saved = world.disk.bytes(FILE).expect("written");
    assert_eq!(&saved[..], b"0\n2\n3 0\n5 1\n");
}

#[test]
fn epochs_survive_a_power_loss_at_every_step_of_a_roll() {
    for (steps, stops) in (0..40).flat_map(|steps| [(steps, false), (steps, true)]) {
        let mut world = two_epochs();
        let start = Start::Recover {
            from: world.log.recovery_point(),
            log_start: Offset(0),
            show: false,
        };
        world.append(plain(1, 100, 999_000), 5).expect("appended");
        if stops {
            world.log.stop(world.now, &mut world.fx);
        }
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
        assert!(steps < 39 || world.log.written() == Offset(3));
        let config = LogConfig::clone(&world.config);
        let log = World::opened(world.disk.cut(&mut world.rng), config, start, 1).log;
        let epochs = [0, 1].map(|offset| log.epoch_at(Offset(offset)));
        assert_eq!(epochs, [3, 5].map(LeaderEpoch), "after {steps} steps");
    }
}

#[test]
fn append_that_rolls_is_undone_if_the_epochs_cannot_be_written() {
    let mut world = two_epochs();
    world.disk.write_fails = Some((0, Fault::Full));
    world.append(plain(1, 100, 999_000), 5).expect("appended");
    world.run();
    assert!(world.events.contains(&LogEvent::Undone { from: Offset(2) }));
    world.append(plain(1, 100, 999_000), 5).expect("appended");
    world.run();
    assert_eq!(world.log.flushed(), Offset(3));
}

#[test]
fn roll_waits_for_the_epochs_that_only_the_inventory_has() {
    let mut world = two_epochs();
    let inventory = world.log.inventory();
    let start = Start::Recover {
        from: world.log.recovery_point(),
        log_start: Offset(0),
        show: false,
    };
    let config = LogConfig::clone(&world.config);
    let mut world = World::over(world.disk.cut(&mut world.rng), config, start, 1);
    world.log.check_against(inventory);
    world.disk.write_fails = Some((0, Fault::Full));
    world.run();
    assert_eq!(world.disk.bytes(FILE), None);
    world.append(plain(1, 100, 999_000), 5).expect("appended");
    world.run();
    assert_eq!(world.log.flushed(), Offset(3));
    let saved = world.disk.bytes(FILE).expect("written before the roll");
    assert_eq!(&saved[..], b"0\n2\n3 0\n5 1\n");
}

fn replicated() -> World {
    let mut world = World::new(LogConfig::default());
    world.log.set_replicated(true);
    world
}

/// Appends a record of each epoch. The owner stores an inventory only when the log waits for one.
fn append_listed(world: &mut World, epochs: &[i32]) -> Checkpoints {
    let mut checkpoints = crashed(World::new(LogConfig::default())).2;
    for epoch in epochs {
        world
            .append(plain(1, 9, 999_000), *epoch)
            .expect("appended");
        world.run();
        if world.log.awaits_inventory() {
            let inventory = world.log.inventory();
            world.log.unpin(inventory.pins(), &mut world.fx);
            checkpoints.inventory = Some(inventory);
            world.run();
        }
        assert_eq!(world.log.written(), world.log.assigned());
    }
    checkpoints
}

/// Changes the inventory to one that was saved before any of its epochs had a flushed record.
fn list_before_any_flush(checkpoints: &mut Checkpoints) {
    let inventory = checkpoints.inventory.as_mut().expect("it is stored");
    inventory
        .later_epochs
        .splice(0..0, inventory.epochs.drain(..));
    inventory.end = Offset(0);
    inventory.segments.clear();
}

#[test]
fn replicated_log_waits_for_the_inventory_only_at_the_first_batch_of_an_epoch() {
    let mut world = replicated();
    append_listed(&mut world, &[3]);
    for (epoch, written) in [(3, 2), (5, 2)] {
        world.append(plain(1, 9, 999_000), epoch).expect("appended");
        world.run();
        assert_eq!(world.log.written(), Offset(written));
    }
    // The inventory is being saved, so a crash may find either version.
    world.log.pin(world.log.inventory().pins());
    assert!(world.log.awaits_inventory());
    world.stop();
    assert!(world.events.contains(&LogEvent::Undone { from: Offset(2) }));
}

#[test]
fn epoch_whose_start_has_moved_is_listed_again() {
    let mut world = replicated();
    for epoch in [3, 5] {
        world.append(plain(1, 9, 999_000), epoch).expect("appended");
    }
    let outdated = world.log.inventory();
    world.log.on_inventory_rejected();
    world.run();
    world.log.unpin(outdated.pins(), &mut world.fx);
    world.append(plain(1, 9, 999_000), 5).expect("appended");
    world.run();
    assert_eq!(world.log.written(), Offset(0));
}

#[test]
fn recovery_knows_the_epochs_of_every_hole_beyond_the_inventory() {
    let epochs = [1, 1, 3, 4, 4, 4];
    let mut world = replicated();
    let mut checkpoints = append_listed(&mut world, &epochs);
    list_before_any_flush(&mut checkpoints);
    let intact = world.disk.killed();
    let batches = stored(&intact);
    for (from, to) in (0..5).flat_map(|from| (from + 1..6).map(move |to| (from, to))) {
        let mut disk = intact.clone();
        batches[from..to]
            .iter()
            .for_each(|it| it.corrupt(&mut disk));
        let mut world = checkpoints.open(disk, 2);
        for _ in 0..2 {
            assert_eq!(world.holes(), [(from as i64, to as i64)]);
            assert_eq!(world.begin_first_fill(false).anchor_offset(), None);
            assert_eq!(named(&world.disk, "guessed"), []);
            let found = [0, 1, 2, 3, 4, 5].map(|it| world.log.epoch_at(Offset(it)).0);
            assert_eq!(found, epochs);
            world = checkpoints.restart(world);
        }
    }
}

#[test]
fn outdated_checkpoint_of_a_compacted_log_does_not_decide_the_epochs_of_a_hole() {
    let mut world = replicated();
    let mut checkpoints = append_listed(&mut world, &[1, 1, 1, 5]);
    checkpoints.config.compact = true;
    list_before_any_flush(&mut checkpoints);
    let mut disk = world.disk.killed();
    put(&mut disk, FILE, b"0\n2\n1 0\n3 2\n");
    for batch in &stored(&disk)[1..3] {
        batch.corrupt(&mut disk);
    }
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.holes(), [(1, 3)]);
    assert_eq!(world.log.epoch_at(Offset(2)), LeaderEpoch(1));
}

#[test]
fn outdated_epoch_that_starts_inside_a_batch_of_a_compacted_log_is_removed() {
    let mut world = replicated();
    let mut checkpoints = append_listed(&mut world, &[1, 2]);
    checkpoints.config.compact = true;
    world.append(plain(4, 9, 999_000), 2).expect("appended");
    world.run();
    let mut disk = world.disk.killed();
    put(&mut disk, FILE, b"0\n2\n1 0\n3 4\n");
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.log.epoch_at(Offset(5)), LeaderEpoch(2));
}

#[test]
fn inventory_of_another_history_does_not_decide_the_epochs_of_a_hole() {
    let checkpoints = append_listed(&mut replicated(), &[1, 2]);
    let mut world = replicated();
    append_listed(&mut world, &[1, 3, 3]);
    let mut disk = world.disk.killed();
    stored(&disk)[1].corrupt(&mut disk);
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.log.epoch_at(Offset(1)), LeaderEpoch(1));
    let anchor = world.begin_first_fill(false).anchor_offset();
    assert_eq!(anchor, Some(Offset(2)));
}

#[test]
fn lowered_epoch_beyond_the_inventorys_end_is_repaired() {
    const EPOCHS: [i32; 8] = [3, 3, 3, 3, 5, 7, 7, 7];
    // The first batch of the log, the only one of an epoch, and one that matches its predecessor.
    for (nth, mask) in [(0, 2), (4, 1), (5, 2), (6, 1)] {
        let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
        let inventory = checkpoints.inventory.as_mut().expect("listed");
        inventory.later_epochs = std::mem::take(&mut inventory.epochs);
        inventory.segments.clear();
        inventory.end = Offset(0);
        checkpoints.recovery_point = Offset(0);
        batches[nth].flip(&mut disk, 15, mask);
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.contents(), contents(&batches), "batch {nth}");
        let epoch = world.log.epoch_at(Offset(batches[nth].offsets().start));
        assert_eq!(epoch, LeaderEpoch(EPOCHS[nth]));
    }
}

#[test]
fn lowered_epoch_of_the_first_batch_is_repaired() {
    for (has_inventory, log_start) in [(false, 0), (true, 0), (true, 1)] {
        let (mut disk, batches, mut checkpoints) = regular(&[3; 8]);
        let inventory = checkpoints.inventory.as_mut().expect("listed");
        inventory.epochs[0].1 = Offset(log_start);
        checkpoints.inventory.take_if(|_| !has_inventory);
        checkpoints.log_start = Offset(log_start);
        checkpoints.recovery_point = Offset(0);
        batches[0].flip(&mut disk, 15, 2);
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.contents(), contents(&batches), "{has_inventory}");
        assert_eq!(world.log.epoch_at(Offset(1)), LeaderEpoch(3));
    }
}

#[test]
fn restored_batches_below_the_listed_epochs_keep_their_own() {
    let mut world = World::new(LogConfig::default());
    for epoch in [0, 0, 1, 1] {
        let appended = world.append(plain(1, 40, 999_000), epoch);
        appended.expect("appended");
    }
    let (disk, _, mut checkpoints) = crashed(world);
    // The log had grown since this backup, and compaction had removed all of these batches.
    let inventory = checkpoints.inventory.as_mut().expect("saved");
    inventory.epochs = vec![(LeaderEpoch(5), Offset(20))];
    inventory.end = Offset(30);
    let world = checkpoints.open(disk, 2);
    let epochs = [0, 1, 2, 3].map(|it| world.log.epoch_at(Offset(it)).0);
    assert_eq!(epochs, [0, 0, 1, 1]);
}

#[test]
fn restored_batch_in_a_segment_that_was_compacted_since_is_truncated() {
    let mut world = World::new(LogConfig::default());
    for offset in 0..3 {
        world.append(plain(1, 40, 999_000), 3).expect("appended");
        world.run();
        if offset == 0 {
            world.log.request_roll();
        }
    }
    let (disk, _, mut checkpoints) = crashed(world);
    let inventory = checkpoints.inventory.as_mut().expect("saved");
    assert_eq!(inventory.segments.len(), 2);
    inventory.segments.truncate(1);
    inventory.epochs.push((LeaderEpoch(5), Offset(2)));
    (inventory.end, checkpoints.recovery_point) = (Offset(9), Offset(9));
    assert_eq!(checkpoints.open(disk, 2).log.assigned(), Offset(2));
}

#[test]
fn restored_batches_that_a_later_leader_has_replaced_are_truncated() {
    for (epochs, rolls_after) in [
        (&[3, 3, 3, 3, 3][..], None),
        (&[3, 3, 3, 3, 3], Some(2)),
        (&[3, 3, 3, 3, 3], Some(1)),
        (&[3, 3], None),
        (&[2, 3], None),
        (&[2, 3, 4], None),
    ] {
        let mut world = World::new(LogConfig::default());
        for (offset, epoch) in epochs.iter().enumerate() {
            world
                .append(plain(1, 40, 999_000), *epoch)
                .expect("appended");
            if rolls_after == Some(offset) {
                world.log.request_roll();
            }
            world.run();
        }
        let (disk, batches, mut checkpoints) = crashed(world);
        // Since this backup, the log was truncated at offset 1, and got two batches of epoch 5.
        let inventory = checkpoints.inventory.as_mut().expect("saved");
        inventory.truncate(Offset(1));
        inventory.epochs.push((LeaderEpoch(5), Offset(1)));
        inventory.segments[0].bytes = batches[0].bytes.len() as u64 * 3 + 1;
        (inventory.end, checkpoints.recovery_point) = (Offset(3), Offset(3));
        let world = checkpoints.open(disk, 2);
        let found = (world.log.assigned(), world.log.unconfirmed_end());
        assert_eq!(
            found,
            (Offset(1), Some(Offset(3))),
            "{epochs:?} {rolls_after:?}"
        );
    }
}
