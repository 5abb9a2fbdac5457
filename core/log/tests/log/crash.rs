//! Crashes the log at every operation and loses any subset of the unsynced data. Recovery must
//! return all flushed records in order, and nothing that was never appended.

use std::collections::BTreeMap;

use ottla_log::{LogConfig, LogEvent, LogPhase, Start};
use ottla_machine::{Fault, LeaderEpoch, Offset, Rng};
use ottla_record::{Batch, Batches};
use ottla_testdisk::Disk;

use crate::harness::{World, drop_file, empty, idempotent, plain, put, strays};

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1_500,
        index_interval_bytes: 200,
        ..LogConfig::default()
    }
}

/// Every third log is compacted. It may then have gaps between segments, but not from a crash.
fn config_of(seed: u64) -> LogConfig {
    LogConfig {
        compact: seed.is_multiple_of(3),
        ..config()
    }
}

/// One run of a log, with random appends until `ops` operations have been performed.
struct Life {
    world: World,
    /// Every batch ever appended at each offset. An undone or lost batch may be replaced by
    /// another.
    appended: BTreeMap<i64, Vec<Vec<u8>>>,
    /// The batches that are in the log.
    there: BTreeMap<i64, Vec<u8>>,
    sequences: [i32; 3],
    /// The sequence numbers before each append, to restore if it is undone.
    before: Vec<(Offset, [i32; 3])>,
    recovery_point: Offset,
}

impl Life {
    /// Returns `false` if the disk has failed, which ends the run.
    fn turn(&mut self) -> bool {
        let world = &mut self.world;
        if world.rng.below(12) == 0 {
            let writes = world.rng.below(4);
            world.disk.write_fails = Some((writes, Fault::Full));
        }
        if world.rng.below(60) == 0 {
            let syncs = world.rng.below(4);
            world.disk.sync_fails = Some((syncs, Fault::Broken));
        }
        for _ in 0..world.rng.below(4) {
            self.before.push((world.log.assigned(), self.sequences));
            let producer = world.rng.below(4) as usize;
            let count = 1 + world.rng.below(3) as usize;
            let len = world.rng.below(400) as usize;
            let batch = match self.sequences.get_mut(producer) {
                Some(sequence) => {
                    let batch = idempotent(producer as i64, 0, *sequence, count);
                    *sequence += count as i32;
                    batch
                }
                None => plain(count, len, 999_000),
            };
            let epoch = world.log.latest_epoch().0.max(0) + i32::from(world.rng.below(9) == 0);
            let appended = world.append(batch.clone(), epoch).expect("appended");
            let mut bytes = batch.to_vec();
            bytes[..8].copy_from_slice(&appended.base.0.to_be_bytes());
            bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
            self.there.insert(appended.base.0, bytes.clone());
            self.appended
                .entry(appended.base.0)
                .or_default()
                .push(bytes);
        }
        world.settle();
        for _ in 0..world.rng.below(5) {
            if world.broken.is_some() {
                // The owner would have taken the log offline.
                break;
            }
            world.perform();
        }
        for event in world.events.drain(..) {
            if let LogEvent::Undone { from } = event {
                self.there.split_off(&from.0);
                while let Some((at, sequences)) = self.before.pop_if(|(at, _)| *at >= from) {
                    assert!(at >= from);
                    self.sequences = sequences;
                }
            }
        }
        if world.rng.below(10) == 0 {
            self.recovery_point = world.log.recovery_point();
        }
        world.broken.is_none()
    }

    fn flushed(&self) -> Vec<(i64, Vec<u8>)> {
        let end = self.world.broken.unwrap_or(self.world.log.flushed()).0;
        let below = self.there.range(..end);
        below.map(|(base, bytes)| (*base, bytes.clone())).collect()
    }
}

/// Checks a recovered log against the offset that was flushed before the crash.
fn check_recovered(
    world: &mut World,
    appended: &BTreeMap<i64, Vec<Vec<u8>>>,
    flushed: &[(i64, Vec<u8>)],
) {
    let contents = world.contents();
    assert!(
        contents.len() >= flushed.len() && contents[..flushed.len()] == *flushed,
        "flushed records are gone: {} of {} batches",
        contents.len(),
        flushed.len()
    );
    let mut next = 0;
    let mut last = BTreeMap::new();
    let mut epochs: Vec<(i32, i64)> = Vec::new();
    for (base, bytes) in &contents {
        assert_eq!(*base, next, "no holes");
        assert!(
            appended[base].contains(bytes),
            "the batch at {base} was never appended"
        );
        let header = *Batch::parse(bytes).expect("a batch").header();
        next = header.next_offset();
        if header.has_producer_id() {
            last.insert(
                header.producer_id,
                (header.base_sequence, header.records_count, *base),
            );
        }
        if epochs
            .last()
            .is_none_or(|(epoch, _)| *epoch < header.partition_leader_epoch)
        {
            epochs.push((header.partition_leader_epoch, *base));
        }
    }
    assert_eq!(world.log.assigned(), Offset(next));
    // Each producer's last batch is recognized as a duplicate.
    for (id, (sequence, count, base)) in last {
        let twin = idempotent(id, 0, sequence, count as usize);
        let answer = world.append(twin, 99).expect("known");
        assert!(
            answer.duplicate && answer.base == Offset(base),
            "{answer:?}"
        );
    }
    for (epoch, start) in &epochs {
        assert_eq!(world.log.epoch_at(Offset(*start)).0, *epoch);
    }
    assert_eq!(
        world.log.latest_epoch().0,
        epochs.last().map_or(-1, |(epoch, _)| *epoch)
    );
}

/// Simulates a process crash or a power failure.
fn ended(disk: Disk, rng: &mut Rng) -> Disk {
    if rng.below(4) == 0 {
        disk.killed()
    } else {
        disk.cut(rng)
    }
}

fn crashed(seed: u64, lives: u32) {
    let mut rng = Rng::new([seed as u8 ^ 0x5a; 32]).child(seed);
    let mut start = Start::Absent;
    let mut disk = empty();
    let mut appended = BTreeMap::new();
    let mut sequences = [0; 3];
    let mut recovery_point = Offset(0);
    for life in 0..lives {
        let mut world = World::over(disk, config_of(seed), start, rng.next_u64() | 2);
        if start != Start::Absent {
            world.run();
            assert_eq!(world.log.phase(), LogPhase::Open, "{:?}", world.events);
        }
        world.flushing = rng.below(4) > 0;
        let there = world.contents().into_iter().collect();
        let mut life_of = Life {
            world,
            appended,
            there,
            sequences,
            before: Vec::new(),
            recovery_point,
        };
        let turns = rng.below(60);
        let _ = (0..turns).all(|_| life_of.turn());
        let flushed = life_of.flushed();
        let Life {
            world,
            appended: had,
            recovery_point: point,
            ..
        } = life_of;
        appended = had;
        recovery_point = point;
        let begun = world.disk.names("").len() + world.disk.names("t-0").len();
        disk = ended(world.disk, &mut rng);
        // A second crash during recovery changes nothing.
        start = Start::Recover {
            from: recovery_point,
            log_start: Offset(0),
            show: rng.below(2) == 0,
        };
        let mut again = World::over(disk, config_of(seed), start, rng.next_u64() | 2);
        for _ in 0..rng.below(60) {
            again.settle();
            again.perform();
        }
        disk = ended(again.disk, &mut rng);
        let mut world = World::opened(disk, config_of(seed), start, rng.next_u64() | 2);
        if let Start::Recover { show: true, .. } = start {
            let shown: Vec<_> = world
                .events
                .iter()
                .filter_map(|event| match event {
                    LogEvent::Batch(bytes) => Some(bytes.to_vec()),
                    _ => None,
                })
                .collect();
            let contents = world.contents().into_iter().map(|(_, bytes)| bytes);
            assert_eq!(shown, contents.collect::<Vec<_>>());
        }
        check_recovered(&mut world, &appended, &flushed);
        assert!(begun > 0 || life == 0 || flushed.is_empty());
        world.run();
        assert_eq!(world.log.flushed(), world.log.written());
        recovery_point = world.log.recovery_point();
        // Producers resume from the recovered log's state.
        sequences = [0; 3];
        for (_, bytes) in world.contents() {
            let header = *Batch::parse(&bytes).expect("a batch").header();
            if header.has_producer_id() {
                sequences[header.producer_id as usize] =
                    header.base_sequence + header.records_count;
            }
        }
        if rng.below(3) == 0 {
            let contents = world.contents();
            world.stop();
            disk = world.disk.cut(&mut rng);
            start = Start::Clean {
                log_start: Offset(0),
                end: Offset(0),
            };
            let mut world = World::opened(disk, config_of(seed), start, 5);
            assert_eq!(
                world.contents(),
                contents,
                "a clean stop loses nothing to a power cut"
            );
            disk = world.disk.cut(&mut rng);
            start = Start::Recover {
                from: recovery_point,
                log_start: Offset(0),
                show: false,
            };
        } else {
            disk = ended(world.disk, &mut rng);
        }
    }
}

#[test]
fn flushed_records_survive_every_crash() {
    for seed in 0..150 {
        crashed(seed, 5);
    }
}

#[test]
fn batch_torn_at_any_byte_is_truncated() {
    let mut world = World::new(config());
    for i in 0..3 {
        world
            .append(plain(1, 60, 999_000 + i), 0)
            .expect("appended");
    }
    world.run();
    let contents = world.contents();
    let disk = world.disk.killed();
    let path = "t-0/00000000000000000000.log";
    let whole = disk.bytes(path).expect("there").to_vec();
    let third = whole.len() - contents[2].1.len();
    let start = Start::Recover {
        from: Offset(1),
        log_start: Offset(0),
        show: false,
    };
    for cut in third..whole.len() {
        for tail in [
            &whole[..cut],
            &[&whole[..cut], &vec![0; whole.len() - cut + 9]].concat(),
        ] {
            let mut disk = disk.clone();
            put(&mut disk, path, tail);
            let mut world = World::opened(disk, config(), start, 1);
            // The batch is intact if the lost bytes were zeros anyway.
            let found = world.contents();
            assert!(
                found == contents[..2] || tail.starts_with(&whole),
                "cut at {cut}"
            );
            let appended = world
                .append(plain(1, 5, 999_000), 1)
                .expect("the log accepts appends");
            assert_eq!(appended.base, Offset(found.len() as i64));
            world.run();
            assert_eq!(world.contents().len(), found.len() + 1);
        }
    }
}

#[test]
fn truncated_data_does_not_reappear_after_later_flushes() {
    let config = || LogConfig {
        segment_bytes: plain(1, 60, 0).len() as u64 * 2,
        ..config()
    };
    let mut world = World::new(config());
    world.append(plain(1, 60, 999_000), 0).expect("appended");
    world.append(plain(1, 60, 999_000), 0).expect("appended");
    world.run();
    let path = "t-0/00000000000000000000.log";
    let mut disk = world.disk.killed();
    let torn = [&disk.bytes(path).expect("there")[..], &[0; 77]].concat();
    put(&mut disk, path, &torn);
    let recover = |from: i64| Start::Recover {
        from: Offset(from),
        log_start: Offset(0),
        show: true,
    };
    for seed in 0..20 {
        let mut rng = Rng::new([6; 32]).child(seed);
        let mut world = World::opened(disk.clone(), config(), recover(2), seed + 2);
        // The next batch starts a new segment, so the truncated one is not written again.
        world.append(plain(1, 60, 999_000), 0).expect("appended");
        world.run();
        assert_eq!(world.log.recovery_point(), Offset(3));
        let left = world.disk.cut(&mut rng);
        let mut world = World::opened(left, config(), recover(3), seed + 2);
        assert_eq!(world.contents().len(), 3);
    }
}

#[test]
fn invalid_batch_ends_the_log_and_removes_later_segments() {
    let mut world = World::new(config());
    for i in 0..30 {
        world
            .append(plain(1, 300, 999_000 + i), 0)
            .expect("appended");
    }
    world.run();
    let contents = world.contents();
    let mut disk = world.disk.killed();
    let name = disk
        .names("t-0")
        .into_iter()
        .filter(|name| name.ends_with(".log"))
        .nth(3)
        .expect("four segments");
    let base: i64 = name[..20].parse().expect("digits");
    let path = format!("t-0/{name}");
    let mut bytes = disk.bytes(&path).expect("there").to_vec();
    let second = contents[base as usize].1.len();
    bytes[second + 100] ^= 1;
    put(&mut disk, &path, &bytes);
    let recover = |from: i64| Start::Recover {
        from: Offset(from),
        log_start: Offset(0),
        show: false,
    };
    let mut world = World::opened(disk.clone(), config(), recover(2), 1);
    assert_eq!(world.contents(), contents[..base as usize + 1]);
    let logs = world.disk.names("t-0");
    assert!(
        logs.iter()
            .all(|name| !name.ends_with(".log") || name.as_str() <= &path[4..])
    );
    let removed = contents[base as usize + 1..].iter();
    let removed_bytes: usize = removed.map(|(_, batch)| batch.len()).sum();
    assert_eq!(strays(&world.disk).concat().len(), removed_bytes);
    // Data below the recovery point was durable, so it must not be truncated.
    let mut world = World::opened(disk.clone(), config(), recover(base + 2), 1);
    assert_eq!(world.holes(), [(base + 1, base + 2)]);
    let mut served = contents.clone();
    served.remove(base as usize + 1);
    assert_eq!(world.served(), served);
    assert_eq!(world.log.assigned(), Offset(30));
    // An invalid batch goes unnoticed in a segment that recovery does not read.
    let after: i64 = base + contents.len() as i64 / 3;
    let world = World::opened(disk, config(), recover(after), 1);
    assert_eq!(world.log.assigned(), Offset(30));
}

/// The CRC does not cover the base offset. If that increases, later batches look out of order.
#[test]
fn corrupt_base_offset_does_not_lose_later_batches() {
    let settings = LogConfig::default();
    let mut world = World::new(settings.clone());
    for i in 0..9 {
        let batch = plain(1, 60, 999_000 + i);
        world.append(batch, 0).expect("appended");
    }
    world.run();
    let contents = world.contents();
    let mut disk = world.disk.killed();
    let path = "t-0/00000000000000000000.log";
    let whole = disk.bytes(path).expect("there").to_vec();
    let fourth: usize = contents[..3].iter().map(|(_, batch)| batch.len()).sum();
    let mut bytes = whole.clone();
    bytes[fourth + 5] ^= 16;
    put(&mut disk, path, &bytes);
    for from in [0, 5, 9] {
        let recover = Start::Recover {
            from: Offset(from),
            log_start: Offset(0),
            show: false,
        };
        let mut world = World::opened(disk.clone(), settings.clone(), recover, 1);
        assert_eq!(world.contents(), contents);
        assert_eq!(world.disk.bytes(path).as_deref(), Some(&whole[..]));
    }
}

/// A sync would succeed after recovery's rewrite has failed, and leave the data not durable.
#[test]
fn log_does_not_open_until_its_tail_is_rewritten() {
    for seed in 1..200 {
        let mut world = World::new(config());
        for i in 0..9 {
            world
                .append(plain(1, 60, 999_000 + i), 0)
                .expect("appended");
        }
        world.run();
        let mut disk = world.disk.killed();
        disk.write_fails = Some((0, Fault::Busy));
        let recover = Start::Recover {
            from: Offset(0),
            log_start: Offset(0),
            show: false,
        };
        let mut world = World::over(disk, config(), recover, seed);
        world.shuffled = true;
        for _ in 0..1_000 {
            world.settle();
            world.perform();
            assert_ne!(world.log.phase(), LogPhase::Open, "seed {seed}");
            if let LogPhase::Offline(fault) = world.log.phase() {
                assert_eq!(fault, Fault::Busy);
                break;
            }
        }
        assert_eq!(world.disk.syncs, 0, "the sync waits for the write");
        assert_eq!(world.log.phase(), LogPhase::Offline(Fault::Busy));
    }
}

/// The node was killed at each step of the log's shutdown. Its next run did not open the log, and
/// ended cleanly.
#[test]
fn log_that_missed_a_clean_shutdown_is_durable_once_it_is_open() {
    let clean = Start::Clean {
        log_start: Offset(0),
        end: Offset(0),
    };
    for steps in 0.. {
        let mut world = World::new(LogConfig::default());
        world.flushing = false;
        world.append(plain(2, 60, 999_000), 0).expect("appended");
        world.run();
        let contents = world.contents();
        world.log.stop(world.now, &mut world.fx);
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
        let opened = World::opened(world.disk.killed(), LogConfig::default(), clean, 1);
        assert_eq!(opened.log.flushed(), Offset(2));
        for seed in 0..8 {
            let disk = opened.disk.clone().cut(&mut Rng::new([5; 32]).child(seed));
            let mut after = World::opened(disk, LogConfig::default(), clean, 1);
            assert_eq!(after.served(), contents, "killed after {steps} steps");
        }
        if world.log.phase() == LogPhase::Closed {
            break;
        }
    }
}

#[test]
fn corrupt_batch_after_clean_shutdown_is_a_hole_without_index_and_checkpoints() {
    let mut world = World::new(LogConfig::default());
    for _ in 0..3 {
        world.append(plain(1, 60, 999_000), 0).expect("appended");
    }
    world.run();
    world.stop();
    let mut disk = world.disk.killed();
    let path = "t-0/00000000000000000000.log";
    let mut bytes = disk.bytes(path).expect("there").to_vec();
    let in_second_batch = bytes.len() / 2;
    bytes[in_second_batch] ^= 1;
    put(&mut disk, path, &bytes);
    drop_file(&mut disk, "t-0/00000000000000000000.index");
    let clean = Start::Clean {
        log_start: Offset(0),
        end: Offset(0),
    };
    let world = World::opened(disk, LogConfig::default(), clean, 1);
    assert_eq!(world.holes(), [(1, 2)]);
    assert_eq!(world.log.assigned(), Offset(3));
}

#[test]
fn torn_batch_after_clean_shutdown_is_a_hole_or_closes_the_metadata_log() {
    let mut world = World::new(LogConfig::default());
    for i in 0..3 {
        world
            .append(plain(1, 60, 999_000 + i), 0)
            .expect("appended");
    }
    world.run();
    let contents = world.contents();
    world.stop();
    let mut disk = world.disk.killed();
    let path = "t-0/00000000000000000000.log";
    let mut bytes = disk.bytes(path).expect("there").to_vec();
    bytes.truncate(bytes.len() - 3);
    put(&mut disk, path, &bytes);
    let clean = Start::Clean {
        log_start: Offset(0),
        end: Offset(0),
    };
    let mut world = World::opened(disk.clone(), LogConfig::default(), clean, 1);
    assert_eq!(world.holes(), [(2, 3)]);
    assert_eq!(world.served(), contents[..2]);
    assert_eq!(world.disk.bytes(path).as_deref(), Some(&bytes[..]));
    let appended = world.append(plain(1, 5, 999_000), 0).expect("appended");
    assert_eq!(appended.base, Offset(3));
    let metadata = LogConfig {
        owner_checks_end: true,
        ..LogConfig::default()
    };
    let mut world = World::over(disk.clone(), metadata, clean, 1);
    world.run();
    assert_eq!(world.log.phase(), LogPhase::Corrupt);
    assert!(matches!(world.events.last(), Some(LogEvent::Corrupt(_))));
    assert_eq!(
        world.disk.bytes(path).as_deref(),
        Some(&bytes[..]),
        "the files are unchanged"
    );
    // The log can still be removed.
    world.log.remove(&mut world.fx);
    world.run();
    assert_eq!(world.log.phase(), LogPhase::Closed);
    assert!(world.disk.names("t-0").is_empty());
    let recover = Start::Recover {
        from: Offset(0),
        log_start: Offset(0),
        show: false,
    };
    let world = World::opened(disk, LogConfig::default(), recover, 1);
    assert_eq!(world.log.assigned(), Offset(2));
}

/// Changes bytes of a file, and optionally truncates it.
fn scramble(disk: &mut Disk, path: &str, rng: &mut Rng) {
    let mut bytes = disk.bytes(path).expect("there").to_vec();
    for _ in 0..rng.below(4) {
        if !bytes.is_empty() {
            let at = rng.below(bytes.len() as u64) as usize;
            bytes[at] = rng.next_u64() as u8;
        }
    }
    if rng.below(3) == 0 {
        bytes.truncate(rng.below(bytes.len() as u64 + 1) as usize);
    }
    put(disk, path, &bytes);
}

#[test]
fn corrupt_auxiliary_files_lose_nothing_after_clean_shutdown() {
    for seed in 0..300u64 {
        let mut rng = Rng::new([4; 32]).child(seed);
        let mut world = World::new(config());
        for i in 0..rng.below(30) {
            let time = 999_000 + rng.below(50) as i64;
            world
                .append(plain(2, 90, time), i as i32 / 9)
                .expect("appended");
        }
        world.run();
        let contents = world.contents();
        world.stop();
        let mut disk = world.disk.killed();
        let names = disk.names("t-0");
        for name in names.iter().filter(|name| !name.ends_with(".log")) {
            match rng.below(4) {
                0 => drop_file(&mut disk, &format!("t-0/{name}")),
                1 => scramble(&mut disk, &format!("t-0/{name}"), &mut rng),
                _ => {}
            }
        }
        let clean = Start::Clean {
            log_start: Offset(0),
            end: Offset(0),
        };
        let mut world = World::opened(disk.clone(), config(), clean, seed + 2);
        assert_eq!(world.contents(), contents, "seed {seed}");
        world
            .append(plain(1, 5, 999_000), 77)
            .expect("the log accepts appends");
        let mut world = world.restarted();
        assert_eq!(world.contents().len(), contents.len() + 1);
        // With a corrupt segment, the log opens too.
        for name in names.iter().filter(|name| name.ends_with(".log")) {
            scramble(&mut disk, &format!("t-0/{name}"), &mut rng);
        }
        World::opened(disk, config(), clean, seed + 2);
    }
}

#[test]
fn recovery_from_arbitrary_bytes_terminates() {
    for seed in 0..300u64 {
        let mut rng = Rng::new([3; 32]).child(seed);
        let mut world = World::new(config());
        for i in 0..rng.below(12) {
            world
                .append(plain(2, 90, 999_000 + i as i64), 0)
                .expect("appended");
        }
        world.run();
        let mut disk = world.disk.killed();
        for name in disk.names("t-0") {
            if rng.below(2) == 0 {
                scramble(&mut disk, &format!("t-0/{name}"), &mut rng);
            }
        }
        let start = Start::Recover {
            from: Offset(0),
            log_start: Offset(0),
            show: false,
        };
        let mut world = World::opened(disk, config(), start, seed + 2);
        let found = world.contents();
        world
            .append(plain(1, 5, 999_000), 7)
            .expect("the log accepts appends");
        world.run();
        assert_eq!(world.contents().len(), found.len() + 1);
        let mut world = world.restarted();
        assert_eq!(world.contents().len(), found.len() + 1);
    }
}

#[test]
fn batch_below_start_of_compacted_log_preserves_later_epochs() {
    let config = LogConfig {
        compact: true,
        ..LogConfig::default()
    };
    let mut world = World::new(config.clone());
    for epoch in [6, 6, 18, 18] {
        world.log.start_epoch(LeaderEpoch(epoch), &mut world.fx);
        let batch = plain(1, 60, 999_000);
        world.append(batch, epoch).expect("appended");
    }
    world.run();
    world.log.set_high_watermark(Offset(4));
    let mut disk = world.disk.killed();
    // Retention has passed the first two batches and dropped their epoch. A compaction would remove
    // the third.
    let path = "t-0/00000000000000000000.log";
    let bytes = disk.bytes(path).expect("there");
    let batches: Vec<_> = Batches::new(&bytes)
        .map(|batch| batch.expect("whole").bytes().to_vec())
        .collect();
    put(&mut disk, path, &[&batches[0][..], &batches[3]].concat());
    put(&mut disk, "t-0/leader-epoch-checkpoint", b"0\n1\n18 2\n");
    for from in [0, 2, 4] {
        let start = Start::Recover {
            from: Offset(from),
            log_start: Offset(2),
            show: false,
        };
        let world = World::opened(disk.clone(), config.clone(), start, 1);
        assert_eq!(
            world.log.epoch_at(Offset(2)),
            LeaderEpoch(18),
            "from {from}"
        );
        assert_eq!(
            world.log.epoch_end(LeaderEpoch(17)),
            (LeaderEpoch(17), Offset(2))
        );
    }
}

#[test]
fn missing_durable_tail_is_a_hole() {
    for lost in [true, false] {
        let mut world = World::new(config());
        for i in 0..30 {
            let batch = idempotent(1, 0, i, 1);
            world.append(batch, 0).expect("appended");
        }
        world.run();
        let contents = world.contents();
        world.stop();
        let mut disk = world.disk.killed();
        let names = disk.names("t-0");
        let last = names.iter().rfind(|name| name.ends_with(".log"));
        let base: i64 = last.expect("segments")[..20].parse().expect("digits");
        let last = format!("t-0/{}", last.expect("segments"));
        if lost {
            drop_file(&mut disk, &last);
        } else {
            put(&mut disk, &last, b"");
        }
        let clean = Start::Clean {
            log_start: Offset(0),
            end: Offset(0),
        };
        let recover = Start::Recover {
            from: Offset(30),
            log_start: Offset(0),
            show: false,
        };
        for start in [clean, recover] {
            let mut world = World::opened(disk.clone(), config(), start, 1);
            for _ in 0..2 {
                assert_eq!(world.holes(), [(base, 30)], "{start:?}");
                assert_eq!(world.served(), contents[..base as usize]);
                assert_eq!(world.log.assigned(), Offset(30));
                world = world.restarted();
            }
        }
        // With a lower recovery point, the log opens with the remaining records.
        let recover = Start::Recover {
            from: Offset(0),
            log_start: Offset(0),
            show: false,
        };
        let mut world = World::opened(disk, config(), recover, 1);
        assert_eq!(world.contents(), contents[..base as usize]);
    }
}

#[test]
fn log_start_offset_survives_loss_of_the_deleted_records() {
    let mut world = World::new(config());
    world.append(plain(1, 60, 5), 0).expect("appended");
    world.run();
    let mut disk = world.disk.killed();
    // The deletion was acknowledged, and then a power failure lost the unsynced records.
    put(&mut disk, "t-0/00000000000000000000.log", b"");
    let log_start = Offset(1);
    let recover = Start::Recover {
        from: Offset(0),
        log_start,
        show: false,
    };
    let mut world = World::opened(disk, config(), recover, 1);
    assert_eq!(world.log.assigned(), log_start);
    world.stop();
    let clean = Start::Clean {
        log_start,
        end: log_start,
    };
    let mut world = World::opened(world.disk.killed(), config(), clean, 1);
    let appended = world.append(plain(1, 60, 6), 0).expect("appended");
    assert_eq!(appended.base, log_start);
    world.run();
    let offsets = world.contents().into_iter().map(|(offset, _)| offset);
    assert!(offsets.eq([1]));
}
