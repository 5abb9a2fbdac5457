//! When `leader-epoch-checkpoint` is written, and how recovery finds the epochs that it lacks.

use ottla_log::{LogConfig, LogEvent, Start};
use ottla_machine::{Fault, LeaderEpoch, Offset};

use crate::harness::{World, plain};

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
