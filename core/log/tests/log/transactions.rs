//! Transactions in one log: the last stable offset, and markers under a full disk or a crash.

use bytes::Bytes;
use ottla_log::{EndTransaction, LogConfig, LogJob, LogPhase, LogProduct, RejectionKind, Start};
use ottla_machine::{Fault, Job, LeaderEpoch, Offset, ProducerId, Rng};
use ottla_record::{Builder, BuilderSettings};

use crate::harness::{World, drop_file, plain, put};

const EPOCH: LeaderEpoch = LeaderEpoch(0);

fn batch(id: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        producer_id: id,
        producer_epoch: epoch,
        base_sequence: sequence,
        transactional: true,
        ..BuilderSettings::default()
    });
    builder.append(999_000, Some(b"k"), Some(b"v"), &[]);
    builder.finish()
}

fn end(id: i64, epoch: i16, commit: bool) -> EndTransaction {
    EndTransaction {
        producer_id: ProducerId(id),
        producer_epoch: epoch,
        commit,
        coordinator_epoch: 3,
        version: 2,
    }
}

impl World {
    fn transact(&mut self, id: i64, epoch: i16, sequence: i32) -> Offset {
        let origin = ottla_log::Origin::Client {
            transactional: true,
        };
        let records = batch(id, epoch, sequence);
        let appended = self.log.append(self.now, records, EPOCH, origin);
        appended.expect("the sequence number is valid").base
    }

    fn end(&mut self, end: EndTransaction) -> Result<Offset, RejectionKind> {
        let ended = self.log.end_transaction(self.now, end, EPOCH);
        ended.map(|it| it.base).map_err(|why| why.kind)
    }

    /// Writes all appends and advances the high watermark past them.
    fn commit(&mut self) {
        self.run();
        self.log.set_high_watermark(self.log.written());
    }

    fn unstable(&self) -> Option<i64> {
        self.log.first_unstable_offset().map(|it| it.0)
    }
}

#[test]
fn transaction_holds_back_readers_until_its_marker_is_committed() {
    let mut world = World::new(LogConfig::default());
    world.append(plain(2, 10, 1), 0).expect("a batch");
    let first = world.transact(7, 0, 0);
    let second = world.transact(8, 0, 0);
    world.commit();
    assert_eq!(
        (first, second, world.unstable()),
        (Offset(2), Offset(3), Some(2))
    );
    assert!(world.log.is_in_transaction(ProducerId(7), 0));
    assert_eq!(world.end(end(7, 1, false)), Ok(Offset(4)));
    assert_eq!(world.unstable(), Some(2), "the marker is not written yet");
    world.commit();
    assert_eq!(world.unstable(), Some(3), "the other machine keeps running");
    assert_eq!(world.log.aborted(Offset(0), Offset(5)), [(7, 2)]);
    assert_eq!(world.end(end(8, 1, true)), Ok(Offset(5)));
    world.commit();
    assert_eq!(world.unstable(), None);
    assert_eq!(world.log.aborted(Offset(0), Offset(6)), [(7, 2)]);
}

#[test]
fn late_marker_does_not_end_the_next_transaction() {
    let mut world = World::new(LogConfig::default());
    world.transact(7, 0, 0);
    let fenced = Err(RejectionKind::InvalidProducerEpoch);
    assert_eq!(world.end(end(7, 0, true)), fenced, "of the one before");
    world.end(end(7, 1, true)).expect("it is its own");
    assert_eq!(world.end(end(7, 1, true)), Ok(Offset(2)), "requested again");
    world.transact(7, 1, 0);
    assert_eq!(world.end(end(7, 1, false)), fenced, "requested again, late");
    let mut old = end(7, 2, false);
    old.coordinator_epoch = 2;
    assert_eq!(world.end(old), Err(RejectionKind::FencedCoordinator));
    let begin = world
        .log
        .begins_transaction(&batch(9, 0, 4))
        .expect("a new one");
    assert_eq!(begin.unchecked_sequence, Some(4));
    assert_eq!(
        world.log.begins_transaction(&batch(7, 1, 0)),
        None,
        "the batch is a duplicate"
    );
    assert_eq!(world.log.begins_transaction(&plain(1, 1, 1)), None);
}

#[test]
fn undone_marker_leaves_the_transaction_open() {
    let mut world = World::new(LogConfig::default());
    world.transact(7, 0, 0);
    world.commit();
    world.end(end(7, 1, false)).expect("it is open");
    world.disk.write_fails = Some((0, Fault::Full));
    world.run();
    assert_eq!(
        (world.log.assigned(), world.log.phase()),
        (Offset(1), LogPhase::Open)
    );
    assert_eq!(world.unstable(), Some(0));
    assert!(world.log.is_in_transaction(ProducerId(7), 0));
    assert_eq!(world.log.aborted(Offset(0), Offset(9)), []);
}

#[test]
fn recovery_restores_open_and_aborted_transactions() {
    let mut world = World::new(LogConfig::default());
    world.transact(7, 0, 0);
    world.transact(8, 0, 0);
    world.end(end(8, 1, false)).expect("it is open");
    world.commit();
    let start = Start::Recover {
        from: world.log.recovery_point(),
        log_start: Offset(0),
        show: false,
    };
    let disk = world.disk.killed();
    let world = World::opened(disk, LogConfig::default(), start, 3);
    assert_eq!(world.unstable(), Some(0));
    assert!(world.log.is_in_transaction(ProducerId(7), 0));
    assert!(!world.log.is_in_transaction(ProducerId(8), 0));
    assert_eq!(world.log.aborted(Offset(0), Offset(9)), [(8, 1)]);
}

/// Kafka would delete the only snapshot, and then start without the open transaction.
#[test]
fn close_for_truncation_writes_a_snapshot_if_the_active_segment_has_none() {
    let config = LogConfig {
        segment_bytes: 250,
        ..LogConfig::default()
    };
    let snapshot = |offset: i64| format!("t-0/{offset:020}.snapshot");
    let mut world = World::new(config.clone());
    world.transact(7, 0, 0);
    let mut world = world.restarted();
    let stray = world.disk.bytes(&snapshot(1)).expect("a snapshot");
    world.transact(8, 0, 0);
    world.append(plain(1, 150, 999_000), 0).expect("a batch");
    assert_eq!(world.end(end(8, 1, false)), Ok(Offset(3)));
    world.commit();

    // The process is killed before it has written the snapshots of the two new segments.
    let mut disk = world.disk.killed();
    drop_file(&mut disk, &snapshot(2));
    drop_file(&mut disk, &snapshot(3));
    put(&mut disk, &snapshot(1), &stray);
    let start = Start::Recover {
        from: Offset(0),
        log_start: Offset(0),
        show: false,
    };
    let mut world = World::opened(disk, config, start, 1);
    world.log.stop_for_truncation(world.now, &mut world.fx);
    world.run();
    assert!(world.disk.bytes(&snapshot(4)).is_some());

    let world = world.restarted();
    assert_eq!(world.unstable(), Some(0));
    assert_eq!(world.log.aborted(Offset(0), Offset(9)), [(8, 1)]);
}

#[test]
fn stop_for_a_truncation_waits_for_space_instead_of_going_offline() {
    let mut world = World::new(LogConfig::default());
    world.transact(7, 0, 0);
    world.commit();
    world.disk.write_fails = Some((0, Fault::Full));
    world.log.stop_for_truncation(world.now, &mut world.fx);
    world.run();
    assert_eq!(world.log.phase(), LogPhase::Closing);
    world.now.mono = world.now.mono.after_ms(1_000);
    world.run();
    assert_eq!(world.log.phase(), LogPhase::Closed);
}

#[test]
fn verification_restores_a_missing_transaction_index() {
    let mut world = World::new(LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    });
    world.transact(7, 0, 0);
    world.append(plain(1, 100, 999_000), 0).expect("appended");
    let marker = world.end(end(7, 1, false)).expect("a marker");
    world.append(plain(1, 100, 999_000), 0).expect("appended");
    world.commit();
    let base = world.log.segment_base(marker).expect("a segment").0;
    assert!(0 < base, "the transaction spans segments");
    world.stop();
    let index = format!("t-0/{base:020}.txnindex");
    let intact = world.disk.bytes(&index).expect("an index");
    drop_file(&mut world.disk, &index);
    let start = Start::Clean {
        log_start: Offset(0),
        end: Offset(4),
    };
    let mut world = World::opened(world.disk.killed(), LogConfig::default(), start, 1);
    let mut from = Offset(0);
    while let Some((file, verifier)) = world.log.verify_from(from) {
        let bytes = world.disk.bytes(&format!("t-0/{}", file.name()));
        let job = LogJob::Verify(Box::new(verifier), bytes.expect("a segment"));
        let LogProduct::Verified(verifier) = job.run() else {
            panic!("the job has another product");
        };
        assert_eq!(world.log.on_verified(&file, *verifier, &mut world.fx), []);
        from = file.base.plus(1);
    }
    world.run();
    assert_eq!(world.log.aborted(Offset(0), Offset(4)), [(7, 0)]);
    assert_eq!(world.disk.bytes(&index), Some(intact));
}

#[test]
fn deleted_segment_that_a_crash_restores_has_its_aborted_transactions() {
    let config = LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    };
    let mut world = World::new(config.clone());
    world.transact(7, 0, 0);
    world.end(end(7, 1, false)).expect("it is open");
    for _ in 0..3 {
        world.append(plain(1, 100, 1), 0).expect("a batch");
    }
    world.stop();
    let start = Start::Recover {
        from: world.log.recovery_point(),
        log_start: Offset(0),
        show: false,
    };
    let step = |world: &mut World, steps: u64| {
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
    };
    let mut restored = 0;
    for seed in 2..2000 {
        let mut rng = Rng::new([1; 32]).child(seed);
        let mut world = World::opened(world.disk.clone().killed(), config.clone(), start, seed);
        world.commit();
        world.log.advance_start(Offset(2));
        (world.log).retain(world.now, &mut world.fx, &mut world.events);
        step(&mut world, rng.below(8));
        // The power fails during the recovery from a kill, or before it.
        let mut world = World::over(world.disk.killed(), config.clone(), start, seed);
        step(&mut world, rng.below(8));
        let log = World::opened(world.disk.cut(&mut rng), config.clone(), start, seed).log;
        if log.start_offset() == Offset(0) {
            assert_eq!(log.aborted(Offset(0), Offset(2)), [(7, 0)], "seed {seed}");
            restored += 1;
        }
    }
    assert!(restored > 0);
}
