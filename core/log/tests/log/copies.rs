//! The batches that a standby copies: what they keep, and which are rejected.

use bytes::Bytes;
use ottla_log::{AppendRejection, LogConfig, LogProduct, Origin, Prepared, RejectionKind};
use ottla_machine::{Job, LeaderEpoch};
use ottla_record::{Batch, Builder, BuilderSettings, Compression, copied, crc32c};
use proptest::prelude::*;

use crate::harness::World;

/// A batch with records at these offsets.
fn batch(settings: BuilderSettings, offsets: &[i64]) -> Vec<u8> {
    let mut builder = Builder::new(BuilderSettings {
        base_offset: offsets[0],
        ..settings
    });
    for offset in offsets {
        builder.append_at(*offset, 999_000, Some(b"k"), Some(b"value"), &[]);
    }
    builder.finish().to_vec()
}

fn plain(offsets: &[i64]) -> Vec<u8> {
    batch(BuilderSettings::default(), offsets)
}

fn compacted() -> LogConfig {
    LogConfig {
        compact: true,
        ..LogConfig::default()
    }
}

fn sealed(mut batch: Vec<u8>, at: usize, bytes: &[u8]) -> Vec<u8> {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

fn copy(world: &mut World, records: Vec<u8>) -> Result<i64, AppendRejection> {
    let ready = match world
        .log
        .prepare(world.now, Bytes::from(records), Origin::Mirror)?
    {
        Prepared::Ready(ready) => ready,
        Prepared::Job(job) => match job.run() {
            LogProduct::Validated(validated) => validated?,
            other => panic!("the job validates: {other:?}"),
        },
    };
    let (appended, _) = world.log.append_copies(world.now, ready, LeaderEpoch(4))?;
    world.run();
    Ok(appended.next.0)
}

#[test]
fn copy_changes_only_the_leader_epoch_and_the_producer_id() {
    for compression in Compression::ALL {
        let settings = BuilderSettings {
            compression,
            leader_epoch: 9,
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 50,
            ..BuilderSettings::default()
        };
        // Compaction leaves gaps in offsets and in sequence numbers.
        let batches = [batch(settings, &[0, 4]), batch(settings, &[5])];
        let mut world = World::new(LogConfig::default());
        assert_eq!(copy(&mut world, batches.concat()).unwrap(), 6);
        let stored = world.restarted().contents();
        assert_eq!(stored.len(), 2);
        for ((_, stored), original) in stored.iter().zip(batches) {
            let marked = sealed(original, 43, &copied::producer_id(7).to_be_bytes());
            assert_eq!(*stored, sealed(marked, 12, &4i32.to_be_bytes()));
        }
    }
}

#[test]
fn one_invalid_batch_rejects_all_copies_of_its_request() {
    let second = || plain(&[1, 2]);
    let mut flipped = second();
    flipped[70] ^= 1;
    let attributes = |bits: i16| sealed(second(), 21, &bits.to_be_bytes());
    let invalid = [
        ("a gap", plain(&[2])),
        ("an overlap", plain(&[0, 1])),
        ("a flipped bit", flipped),
        ("a torn batch", second()[..65].to_vec()),
        ("an unknown codec", attributes(7)),
        ("a transaction without a producer", attributes(0x10)),
        (
            "records as a marker",
            sealed(attributes(0x30), 43, &7i64.to_be_bytes()),
        ),
        (
            "a producer without a sequence",
            sealed(second(), 43, &7i64.to_be_bytes()),
        ),
        (
            "a negative last offset",
            sealed(second(), 23, &(-1i32).to_be_bytes()),
        ),
        (
            "too many records",
            sealed(second(), 57, &3i32.to_be_bytes()),
        ),
        ("too few records", sealed(second(), 57, &1i32.to_be_bytes())),
        ("gzip without a payload", {
            let empty = sealed(attributes(1)[..61].to_vec(), 8, &49i32.to_be_bytes());
            sealed(empty, 57, &0i32.to_be_bytes())
        }),
    ];
    let mut world = World::new(compacted());
    for (what, batch) in invalid {
        assert!(
            copy(&mut world, [plain(&[0]), batch].concat()).is_err(),
            "{what}"
        );
    }
    let large = plain(&Vec::from_iter(0..100_000));
    assert_eq!(
        copy(&mut world, large).unwrap_err().kind,
        RejectionKind::TooLarge
    );
    assert_eq!(
        copy(&mut world, [plain(&[0]), second()].concat()).unwrap(),
        3
    );
}

#[test]
fn compressed_copy_is_validated_in_any_topic() {
    for compression in Compression::ALL {
        let settings = BuilderSettings {
            compression,
            ..BuilderSettings::default()
        };
        let miscounted = sealed(batch(settings, &[1, 2]), 57, &1i32.to_be_bytes());
        let mut world = World::new(LogConfig::default());
        let rejection = copy(&mut world, [plain(&[0]), miscounted].concat()).unwrap_err();
        assert_eq!(rejection.kind, RejectionKind::InvalidRecord);
    }
}

#[test]
fn plain_batch_inside_a_transaction_is_rejected() {
    let settings = BuilderSettings {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        ..BuilderSettings::default()
    };
    let open = sealed(batch(settings, &[0]), 21, &0x10i16.to_be_bytes());
    let mut world = World::new(LogConfig::default());
    assert!(copy(&mut world, [open.clone(), batch(settings, &[1])].concat()).is_err());
    assert_eq!(copy(&mut world, open).unwrap(), 1);
    assert!(copy(&mut world, batch(settings, &[1])).is_err());
}

#[test]
fn decompression_bomb_is_rejected() {
    let mut builder = Builder::new(BuilderSettings {
        compression: Compression::Zstd,
        ..BuilderSettings::default()
    });
    let zeros = vec![0; 1 << 20];
    for offset in 0..50 {
        builder.append_at(offset, 999_000, Some(b"k"), Some(&zeros), &[]);
    }
    let rejection = copy(&mut World::new(compacted()), builder.finish().to_vec());
    assert_eq!(rejection.unwrap_err().kind, RejectionKind::TooLarge);
}

#[test]
fn copies_of_one_request_roll_by_age_once() {
    let at = |offset: i64| {
        let mut builder = Builder::new(BuilderSettings {
            base_offset: offset,
            ..BuilderSettings::default()
        });
        builder.append_at(offset, offset * 2000, Some(b"k"), Some(b"value"), &[]);
        builder.finish().to_vec()
    };
    let mut world = World::new(LogConfig {
        segment_ms: 1000,
        ..LogConfig::default()
    });
    for offsets in [0..5, 5..10] {
        copy(&mut world, offsets.flat_map(at).collect()).unwrap();
    }
    let names = world.disk.names("t-0");
    assert_eq!(names.iter().filter(|it| it.ends_with(".log")).count(), 2);
}

proptest! {
    #[test]
    fn changed_copy_is_rejected_or_survives_a_restart(
        changes in prop::collection::vec((21..85usize, any::<u8>()), 1..4),
    ) {
        let change = |batch, (at, byte)| sealed(batch, at, &[byte]);
        let changed = changes.into_iter().fold(plain(&[0, 1]), change);
        let mut world = World::new(LogConfig::default());
        let end = copy(&mut world, changed).ok();
        let stored = world.restarted().contents();
        let last = stored.last().map(|(_, bytes)| Batch::parse(bytes).unwrap());
        prop_assert_eq!(last.filter(Batch::crc_is_right).map(|it| it.header().next_offset()), end);
    }
}
