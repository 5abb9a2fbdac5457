//! Reads from memory and from files, at every offset and with every size limit.

use ottla_log::limits::WARM_SEGMENTS;
use ottla_log::{Absent, LogConfig};
use ottla_machine::{Offset, Part};
use ottla_record::Batches;

use crate::harness::{World, drop_file, plain, put};

/// A log with many segments and its batches. The newest batches are cached.
fn filled(turns: i64) -> (World, Vec<(i64, Vec<u8>)>) {
    filled_segments(turns, 3_000)
}

fn filled_segments(turns: i64, segment_bytes: u64) -> (World, Vec<(i64, Vec<u8>)>) {
    let config = LogConfig {
        segment_bytes,
        index_interval_bytes: 300,
        ..LogConfig::default()
    };
    let mut world = World::new(config);
    let mut model = Vec::new();
    for turn in 0..turns {
        let count = 1 + turn as usize % 4;
        let batch = plain(count, 20 + turn as usize * 7 % 150, 999_000 + turn);
        let appended = world
            .append(batch.clone(), turn as i32 / 10)
            .expect("appended");
        let mut bytes = batch.to_vec();
        bytes[..8].copy_from_slice(&appended.base.0.to_be_bytes());
        bytes[12..16].copy_from_slice(&(turn as i32 / 10).to_be_bytes());
        model.push((appended.base.0, bytes));
        if turn % 3 == 0 {
            world.run();
        }
    }
    world.run();
    (world, model)
}

fn check_reads(world: &mut World, model: &[(i64, Vec<u8>)]) {
    let end = world.log.written().0;
    for from in 0..end {
        let at = model.partition_point(|(base, _)| *base <= from) - 1;
        for max in [0, 1, 100, 700, 5_000] {
            for upto in [end, from + 1, (from + 9).min(end)] {
                let (bytes, next) = world.read(from, upto, max).expect("in range");
                let whole = model.get(at + 1).map_or(end, |(base, _)| *base) <= upto;
                if !whole {
                    assert!(bytes.is_empty(), "{from}..{upto}");
                    continue;
                }
                let mut position = 0;
                for (i, batch) in Batches::new(&bytes).enumerate() {
                    let Ok(batch) = batch else {
                        assert!(i > 0, "the first batch is whole");
                        break;
                    };
                    assert_eq!(batch.bytes(), &model[at + i].1[..], "{from}..{upto} {max}");
                    assert!(batch.header().next_offset() <= upto);
                    position += batch.bytes().len();
                }
                assert!(bytes.len() <= max.max(model[at].1.len()));
                assert!(next > from && next <= upto);
                assert!(position > 0);
            }
        }
    }
    assert_eq!(world.read(end, end, 100), Ok((Vec::new(), end)));
    let beyond = world.read(end + 1, end + 1, 100);
    assert_eq!(beyond, Err(Absent::OutOfRange));
}

#[test]
fn every_offset_with_tiny_limits_from_memory_and_from_files() {
    let (mut world, model) = filled(80);
    check_reads(&mut world, &model);
    world.log.trim_cache(0);
    assert_eq!(world.log.cached_bytes(), 0);
    check_reads(&mut world, &model);
    let mut world = world.restarted();
    check_reads(&mut world, &model);
    assert_eq!(world.contents(), model);
}

#[test]
fn available_bytes_are_exact_within_a_segment() {
    let (mut world, model) = filled(30);
    for cached in [usize::MAX, 2_000, 0] {
        world.log.trim_cache(cached);
        for (first, end) in (0..30).flat_map(|a| (a + 1..=30).map(move |b| (a, b))) {
            let (from, log) = (Offset(model[first].0), &world.log);
            let upto = model.get(end).map_or(log.written(), |it| Offset(it.0));
            let (bytes, least) = match log.segment_base(from) == log.segment_base(upto.plus(-1)) {
                true => (
                    model[first..end].iter().map(|it| it.1.len()).sum(),
                    model[first].1.len(),
                ),
                false => (usize::MAX, usize::MAX),
            };
            for (cap, expected) in [(9_000, bytes), (0, least)] {
                let found = world.ask(|log, blocks| log.available_bytes(blocks, from, upto, cap));
                assert_eq!(found, Ok(expected), "{from}..{upto}");
            }
        }
    }
}

#[test]
fn newest_batches_need_no_disk_read() {
    let (world, model) = filled_segments(30, 1 << 20);
    let last = model.last().expect("batches").0;
    let slice = world
        .log
        .read(
            &world.blocks,
            Offset(last),
            world.log.written(),
            1 << 20,
            true,
        )
        .expect("in memory");
    assert_eq!(slice.parts.len(), model.last().expect("batches").1.len());
    let all = world
        .log
        .read(&world.blocks, Offset(0), world.log.written(), 1 << 20, true)
        .expect("in memory");
    // The small batches of one write form one part.
    assert!(all.parts.0.len() <= 11, "{} pieces", all.parts.0.len());
}

#[test]
fn reads_are_correct_with_missing_or_corrupt_indexes() {
    let (mut world, model) = filled(40);
    world.stop();
    let mut disk = world.disk.killed();
    let names = disk.names("t-0");
    for (i, name) in names
        .iter()
        .filter(|name| name.ends_with("index"))
        .enumerate()
    {
        let path = format!("t-0/{name}");
        let bytes = disk.bytes(&path).expect("there").to_vec();
        match i % 4 {
            0 => drop_file(&mut disk, &path),
            1 => put(&mut disk, &path, &vec![0; 1 << 20]),
            2 => put(
                &mut disk,
                &path,
                &bytes.iter().map(|b| b ^ 0x15).collect::<Vec<_>>(),
            ),
            _ => put(&mut disk, &path, &bytes[..bytes.len() / 2]),
        }
    }
    let config = LogConfig::clone(&world.config);
    let start = ottla_log::Start::Clean {
        log_start: Offset(0),
        end: Offset(0),
    };
    let mut world = World::opened(disk, config, start, 1);
    assert_eq!(world.contents(), model);
    check_reads(&mut world, &model);
}

/// A log of large batches, two to a segment, and the batches.
fn large(count: i64) -> (World, Vec<(i64, Vec<u8>)>) {
    let config = LogConfig {
        segment_bytes: 45_000,
        ..LogConfig::default()
    };
    let mut world = World::new(config);
    let mut model = Vec::new();
    for turn in 0..count {
        let batch = plain(3, 6_700, 999_000 + turn);
        let appended = world.append(batch.clone(), 0).expect("appended");
        let mut bytes = batch.to_vec();
        bytes[..8].copy_from_slice(&appended.base.0.to_be_bytes());
        bytes[12..16].copy_from_slice(&0_i32.to_be_bytes());
        model.push((appended.base.0, bytes));
        world.run();
    }
    (world, model)
}

#[test]
fn large_batches_are_read_from_memory_across_segments() {
    let (mut world, model) = large(8);
    let max_bytes = model[0].1.len() * 5 / 2;
    for (at, (base, _)) in model.iter().enumerate() {
        let log = &world.log;
        let slice = log.read(&world.blocks, Offset(*base), log.written(), max_bytes, true);
        let slice = slice.expect("cached");
        assert!(slice.parts.0.iter().all(|it| matches!(it, Part::Bytes(_))));
        let expected = model[at..].iter().take(2).flat_map(|it| it.1.clone());
        assert_eq!(world.bytes_of(&slice.parts), Vec::from_iter(expected));
    }
}

#[test]
fn raised_base_offset_is_found_by_a_read_that_starts_inside_the_batch() {
    let (mut world, _) = large(4);
    world.log.trim_cache(0);
    let path = "t-0/00000000000000000000.log";
    let file = world.disk.media.status(path).expect("a segment").node;
    // The first batch now claims the offsets 1 to 3.
    (world.disk.media.rot(file, 7, 8, |_| 1)).expect("a file");
    let slice = world.ask(|log, blocks| log.read(blocks, Offset(3), Offset(12), 1, true));
    let extent = slice.expect("located").extent.expect("a file range");
    let mut verification = world.log.verify_read(&extent);
    let bytes = world.disk.bytes(path).expect("a segment");
    while let Some((at, len)) = verification.verifier.next_read() {
        verification.on_read(&bytes.slice(at as usize..at as usize + len as usize));
    }
    assert!(verification.verifier.corruption().is_some());
    assert_eq!(verification.into_verified().size(), 0);
}

#[test]
fn corrupt_last_offset_is_not_taken_for_a_gap() {
    const LAST_OFFSET_DELTA: u64 = 26;
    let (mut world, model) = large(4);
    world.log.trim_cache(0);
    let file = world.disk.media.status("t-0/00000000000000000000.log");
    let file = file.expect("a segment").node;
    // Both batches of the segment now seem to have one record instead of three.
    for at in [0, model[0].1.len() as u64].map(|it| it + LAST_OFFSET_DELTA) {
        (world.disk.media.rot(file, at, at + 1, |_| 2)).expect("a file");
    }
    for from in [1, 2] {
        let read = world.read(from, 12, 1 << 20);
        assert!(matches!(read, Err(Absent::Corrupt(..))), "{from}");
    }
}

#[test]
fn cached_position_in_closed_file_falls_back_to_the_index() {
    let (mut world, model) = large(2 * WARM_SEGMENTS.most() as i64 + 20);
    // Read more segments than can stay open, forwards and backwards.
    for (base, bytes) in model.iter().chain(model.iter().rev()) {
        let end = world.log.written().0;
        let read = world.read(*base, end, bytes.len()).expect("in range");
        assert_eq!(&read.0, bytes, "{base}");
    }
    assert_eq!(world.contents(), model);
}

#[test]
fn indexed_range_ends_at_a_batch_boundary() {
    let mut world = World::new(LogConfig::default());
    for turn in 0..9 {
        let batch = plain(3, 6_700, 999_000 + turn);
        world.append(batch, 0).expect("appended");
        world.run();
    }
    let size = plain(3, 6_700, 0).len();
    // The cache is empty after a restart.
    let mut world = world.restarted();
    let end = world.log.written().0;
    for max in [size * 2, size * 3 - 1, size * 3] {
        let (bytes, _) = world.read(3, end, max).expect("in range");
        assert_eq!(bytes.len(), max / size * size);
    }
}
