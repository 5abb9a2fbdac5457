//! Lookups by time, compared with a model that scans every record.

use ottla_log::{LogConfig, Origin, Start};
use ottla_machine::{LeaderEpoch, Offset, Rng};
use ottla_record::{Builder, BuilderSettings, Compression, crc32c};

use crate::harness::{World, now_at, plain, put};

/// The maximum timestamp that some clients write, regardless of the records.
fn set_newest(batch: &mut [u8], timestamp: i64) {
    batch[35..43].copy_from_slice(&timestamp.to_be_bytes());
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// A log of many small segments, and the offset and timestamp of each record. Some batches are
/// compressed, and every third log has wrong headers.
fn drawn(seed: u64) -> (World, Vec<(i64, i64)>) {
    let config = LogConfig {
        segment_bytes: 900,
        index_interval_bytes: 150,
        retention_ms: -1,
        append_time: seed.is_multiple_of(7),
        ..LogConfig::default()
    };
    let mut rng = Rng::new([8; 32]).child(seed);
    let mut world = World::new(config.clone());
    let mut records = Vec::new();
    for turn in 0..40 {
        world.now = now_at(1_000_000 + turn * 10);
        let compression = Compression::ALL[rng.below(5) as usize];
        let mut builder = Builder::new(BuilderSettings {
            compression,
            ..BuilderSettings::default()
        });
        let base = world.log.assigned().0;
        for i in 0..1 + rng.below(4) as i64 {
            let time = 900_000 + rng.below(200) as i64;
            builder.append(time, Some(b"key"), Some(&[turn as u8; 40]), &[]);
            let time = if config.append_time {
                world.now.wall.0
            } else {
                time
            };
            records.push((base + i, time));
        }
        let mut batch = builder.finish().to_vec();
        if seed.is_multiple_of(3) {
            let claims = [-1, 0, 899_000, 905_000, 4_000_000];
            set_newest(&mut batch, claims[rng.below(5) as usize]);
        }
        world.append(batch.into(), 3).expect("appended");
        if rng.below(2) == 0 {
            world.run();
        }
    }
    world.run();
    let end = world.log.written();
    world.log.set_high_watermark(end);
    // Delete the first records of every other log.
    let start = Offset(rng.below(end.0 as u64) as i64 / 2 * (seed as i64 % 2));
    world.log.advance_start(start);
    world.log.check();
    records.retain(|(offset, _)| *offset >= start.0);
    (world, records)
}

fn check_times(world: &mut World, records: &[(i64, i64)]) {
    let end = world.log.written().0;
    let newest = records
        .iter()
        .map(|(_, time)| *time)
        .max()
        .expect("records");
    for upto in [end, end - 5, end / 2 + world.log.start_offset().0 / 2] {
        for ts in (899_990..900_210)
            .step_by(3)
            .chain((1_000_000..1_000_410).step_by(7))
        {
            let naive = records.iter().find(|(_, time)| *time >= ts);
            let naive = naive.filter(|(offset, _)| *offset < upto).copied();
            let found = world
                .ask(|log, blocks| log.offset_for_timestamp(blocks, ts, Offset(upto)))
                .expect("an answer");
            let found = found.map(|(offset, time, epoch)| {
                assert_eq!(epoch.0, 3);
                (offset.0, time)
            });
            assert_eq!(found, naive, "at {ts} below {upto}");
        }
        if world.log.start_offset() > Offset(0) {
            continue;
        }
        let naive = records.iter().find(|(_, time)| *time == newest);
        let naive = naive.filter(|(offset, _)| *offset < upto).copied();
        let found = world.ask(|log, blocks| log.max_timestamp(blocks, Offset(upto)));
        let found = found
            .expect("an answer")
            .map(|(offset, time, _)| (offset.0, time));
        assert_eq!(found, naive, "the newest below {upto}");
    }
}

#[test]
fn lookup_by_time_matches_a_full_scan() {
    for seed in 0..24 {
        let (mut world, records) = drawn(seed);
        check_times(&mut world, &records);
        let mut world = world.restarted();
        check_times(&mut world, &records);
    }
}

/// A broker that trusts headers stored such batches unchanged.
#[test]
fn batch_stored_without_max_timestamp_uses_its_first_record() {
    let mut world = World::new(LogConfig::default());
    let mut builder = Builder::new(BuilderSettings {
        compression: Compression::Gzip,
        ..BuilderSettings::default()
    });
    builder.append(999_000, None, Some(b"value"), &[]);
    let mut batch = builder.finish().to_vec();
    set_newest(&mut batch, -1);
    let epoch = LeaderEpoch(0);
    let appended = world
        .log
        .append(world.now, batch.into(), epoch, Origin::Node);
    assert!(appended.is_ok());
    world.run();
    for _ in 0..2 {
        let end = world.log.written();
        let found = Ok(Some((Offset(0), 999_000, epoch)));
        let since = world.ask(|log, blocks| log.offset_for_timestamp(blocks, 998_000, end));
        assert_eq!(since, found);
        assert_eq!(
            world.ask(|log, blocks| log.max_timestamp(blocks, end)),
            found
        );
        world = world.restarted();
    }
}

#[test]
fn empty_log_has_no_timestamps() {
    let mut world = World::new(LogConfig::default());
    world.run();
    let found = world.ask(|log, blocks| log.offset_for_timestamp(blocks, 0, Offset(0)));
    assert_eq!(found, Ok(None));
    assert_eq!(
        world.ask(|log, blocks| log.max_timestamp(blocks, Offset(0))),
        Ok(None)
    );
}

/// Writes records with these timestamps, modifies the first segment's time index, and reopens.
fn with_first_index(times: &[i64], segment_bytes: u64, spoil: impl Fn(&mut Vec<u8>)) -> World {
    let small = LogConfig {
        segment_bytes,
        index_interval_bytes: 1,
        ..LogConfig::default()
    };
    let mut world = World::new(small.clone());
    for time in times {
        world.append(plain(1, 100, *time), 0).expect("appended");
        world.run();
    }
    world.stop();
    let mut disk = world.disk.killed();
    let sealed = disk.names("t-0").into_iter();
    let mut sealed = sealed.filter(|name| name.ends_with(".timeindex"));
    let path = format!("t-0/{}", sealed.next().expect("a sealed segment"));
    let mut index = disk.bytes(&path).expect("there").to_vec();
    spoil(&mut index);
    put(&mut disk, &path, &index);
    let clean = Start::Clean {
        log_start: Offset(0),
        end: Offset(0),
    };
    let mut world = World::over(disk, small, clean, 1);
    world.run();
    world
}

#[test]
fn lookup_works_with_an_empty_time_index() {
    let mut world = with_first_index(&[5, 9, 7], 200, Vec::clear);
    let end = world.log.written();
    let found = world.ask(|log, blocks| log.offset_for_timestamp(blocks, 4, end));
    let found = found.expect("an answer").expect("a record");
    assert_eq!((found.0, found.1), (Offset(0), 5));
}

#[test]
fn lookup_works_with_a_truncated_time_index() {
    let mut world = with_first_index(&[5, 6, 9, 7], 600, |index| index.truncate(12));
    let end = world.log.written();
    let found = world.ask(|log, blocks| log.offset_for_timestamp(blocks, 8, end));
    let found = found.expect("an answer").expect("a record");
    assert_eq!((found.0, found.1), (Offset(2), 9));
}

#[test]
fn timestamp_found_only_in_the_index_is_not_the_maximum() {
    // A flipped bit, far in the future.
    let mut world = with_first_index(&[5, 9, 7], 200, |index| index[2] ^= 1);
    let end = world.log.written();
    let newest = world.ask(|log, blocks| log.max_timestamp(blocks, end));
    let newest = newest.expect("an answer").expect("a record");
    assert_eq!((newest.0, newest.1), (Offset(1), 9));
}
