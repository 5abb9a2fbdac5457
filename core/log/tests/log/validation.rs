//! Validation of produced batches, and the error for each kind of invalid batch.

use bytes::Bytes;
use ottla_log::{AppendRejection, LogConfig, LogJob, LogProduct, Origin, Prepared, RejectionKind};
use ottla_machine::{Job, LeaderEpoch};
use ottla_record::{
    Batch, Builder, BuilderSettings, Compression, HEADER_LEN, TimestampType, compress, crc32c,
};

use crate::harness::{World, plain};

fn built(settings: BuilderSettings, records: &[(i64, Option<&[u8]>)]) -> Vec<u8> {
    let mut builder = Builder::new(settings);
    for (time, key) in records {
        builder.append(*time, *key, Some(b"value"), &[]);
    }
    builder.finish().to_vec()
}

fn one(settings: BuilderSettings) -> Vec<u8> {
    built(settings, &[(999_000, Some(b"k"))])
}

fn sealed(mut batch: Vec<u8>, at: usize, bytes: &[u8]) -> Vec<u8> {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// Validates through `prepare`, and runs the job if there is one.
fn validated(
    config: LogConfig,
    records: Vec<u8>,
    transactional: bool,
) -> Result<Vec<u8>, AppendRejection> {
    let mut world = World::new(config);
    let origin = Origin::Client { transactional };
    let records = Bytes::from(records);
    let ready = match world.log.prepare(world.now, records, origin)? {
        Prepared::Ready(ready) => ready,
        Prepared::Job(job) => match job.run() {
            LogProduct::Validated(validated) => validated?,
            other => panic!("validation was asked for: {other:?}"),
        },
    };
    let appended = world.log.append_ready(world.now, ready, LeaderEpoch(4))?;
    assert!(!appended.duplicate && appended.base.0 == 0);
    world.run();
    let (_, bytes) = world.contents().remove(0);
    let append_time = Batch::parse(&bytes)
        .expect("a batch")
        .header()
        .max_timestamp;
    let kept = world.config.append_time;
    assert_eq!(appended.append_time_ms, if kept { append_time } else { -1 });
    Ok(bytes)
}

fn rejected(config: LogConfig, records: Vec<u8>) -> RejectionKind {
    validated(config, records, false).expect_err("refused").kind
}

#[test]
fn batch_is_stored_unchanged_except_for_its_first_16_bytes() {
    for compression in Compression::ALL {
        let batch = one(BuilderSettings {
            compression,
            ..BuilderSettings::default()
        });
        let stored = validated(LogConfig::default(), batch.clone(), false).expect("accepted");
        assert_eq!(stored[16..], batch[16..]);
        assert_eq!(stored[12..16], [0, 0, 0, 4]);
        // An undefined attribute bit is preserved.
        let odd = sealed(batch, 21, &[1, compression.bits() as u8]);
        assert!(validated(LogConfig::default(), odd, false).is_ok());
    }
}

#[test]
fn each_invalid_batch_gets_its_error() {
    use RejectionKind::{Corrupt, InvalidRecord, TooLarge, UnknownCodec};
    let plain = || one(BuilderSettings::default());
    let two = || [plain(), plain()].concat();
    let flipped = |at: usize, by: u8| {
        let mut batch = plain();
        batch[at] ^= by;
        batch
    };
    let torn = || plain()[..70].to_vec();
    let cases = [
        ("nothing", Vec::new(), InvalidRecord),
        ("two batches", two(), InvalidRecord),
        ("torn", torn(), InvalidRecord),
        ("magic 3", flipped(16, 1), Corrupt),
        ("magic 1", flipped(16, 3), InvalidRecord),
        ("a flipped bit", flipped(72, 1), Corrupt),
        ("zero length", sealed(plain(), 8, &[0; 4]), Corrupt),
        ("base offset 1", flipped(7, 1), InvalidRecord),
        ("count 2", sealed(plain(), 57, &[0, 0, 0, 2]), InvalidRecord),
        (
            "last offset delta 1",
            sealed(plain(), 23, &[0, 0, 0, 1]),
            InvalidRecord,
        ),
        ("codec 5", sealed(plain(), 22, &[5]), UnknownCodec),
        ("codec 7", sealed(plain(), 22, &[7]), UnknownCodec),
        (
            "control",
            one(BuilderSettings {
                control: true,
                ..BuilderSettings::default()
            }),
            InvalidRecord,
        ),
        (
            "no sequence",
            one(BuilderSettings {
                producer_id: 1,
                producer_epoch: 0,
                ..BuilderSettings::default()
            }),
            InvalidRecord,
        ),
    ];
    for (what, records, kind) in cases {
        assert_eq!(rejected(LogConfig::default(), records), kind, "{what}");
    }
    let small = LogConfig {
        max_message_bytes: 70,
        ..LogConfig::default()
    };
    assert_eq!(rejected(small, plain()), TooLarge);
    // Recovery would reject a batch of this size, whatever the topic allows.
    let any = LogConfig {
        max_message_bytes: usize::MAX,
        segment_bytes: u64::MAX,
        ..LogConfig::default()
    };
    let mut huge = vec![0; ottla_log::limits::BATCH_BYTES + 1];
    let len = huge.len() as i32 - 12;
    huge[..61].copy_from_slice(&plain()[..61]);
    huge[8..12].copy_from_slice(&len.to_be_bytes());
    assert_eq!(rejected(any, huge), TooLarge);
    let tiny = LogConfig {
        segment_bytes: 70,
        ..LogConfig::default()
    };
    assert_eq!(rejected(tiny, plain()), RejectionKind::LargerThanSegment);
}

#[test]
fn segment_size_limit_applies_to_the_stored_batch() {
    let config = |compression| LogConfig {
        segment_bytes: 500,
        compression: Some((compression, None)),
        ..LogConfig::default()
    };
    let long = |compression| {
        let settings = BuilderSettings {
            compression,
            ..BuilderSettings::default()
        };
        built(settings, &[(999_000, Some(&[b'x'; 1000]))])
    };
    let (plain, packed) = (Compression::None, Compression::Gzip);
    assert!(validated(config(packed), long(plain), false).is_ok());
    let rejected = rejected(config(plain), long(packed));
    assert_eq!(rejected, RejectionKind::LargerThanSegment);
}

#[test]
fn a_transactional_batch_needs_a_transactional_id() {
    let batch = || {
        one(BuilderSettings {
            transactional: true,
            producer_id: 1,
            producer_epoch: 0,
            base_sequence: 0,
            ..BuilderSettings::default()
        })
    };
    let rejection = validated(LogConfig::default(), batch(), false);
    let rejection = rejection.expect_err("nobody answers for it");
    assert_eq!(rejection.kind, RejectionKind::NoTransactionalId);
    assert!(validated(LogConfig::default(), batch(), true).is_ok());
}

#[test]
fn timestamps_out_of_range_are_reported_per_record() {
    let config = LogConfig {
        timestamp_before_max_ms: 10_000,
        timestamp_after_max_ms: 5_000,
        ..LogConfig::default()
    };
    // The current time is 1,000,000.
    let batch = built(
        BuilderSettings::default(),
        &[
            (989_999, None),
            (990_000, None),
            (1_005_000, None),
            (1_005_001, None),
            (-1, None),
        ],
    );
    let rejection = validated(config.clone(), batch, false).expect_err("refused");
    assert_eq!(rejection.kind, RejectionKind::InvalidTimestamp);
    let records: Vec<i32> = rejection.record_errors.iter().map(|(at, _)| *at).collect();
    assert_eq!(records, [0, 3]);
    assert!(rejection.record_errors.iter().all(|(_, why)| why.is_some()));
    let unknown = built(BuilderSettings::default(), &[(-1, None), (999_000, None)]);
    assert!(validated(config.clone(), unknown, false).is_ok());
    let between = built(
        BuilderSettings::default(),
        &[(-1, None), (5, None), (999_000, None)],
    );
    assert!(validated(config.clone(), between, false).is_err());
    let zstd = BuilderSettings {
        compression: Compression::Zstd,
        ..BuilderSettings::default()
    };
    // The header has the first and the largest timestamp, and the smallest is between them.
    let hidden = built(zstd, &[(999_000, None), (989_999, None), (999_000, None)]);
    let rejection = validated(config.clone(), hidden, false).expect_err("refused");
    assert_eq!(rejection.kind, RejectionKind::InvalidTimestamp);
    assert_eq!(rejection.record_errors[0].0, 1);
    // The header cannot hide a record.
    let unbounded = LogConfig {
        timestamp_before_max_ms: i64::MAX,
        ..config.clone()
    };
    let late = built(zstd, &[(999_000, None), (1_005_001, None)]);
    for claimed in [1_005_001i64, -1, 900_000, 999_000] {
        let late = sealed(late.clone(), 35, &claimed.to_be_bytes());
        let rejection = validated(unbounded.clone(), late, false).expect_err("refused");
        assert_eq!(rejection.kind, RejectionKind::InvalidTimestamp);
        assert_eq!(rejection.record_errors[0].0, 1, "claimed: {claimed}");
    }
    let fair = built(zstd, &[(999_000, None)]);
    let fair = sealed(fair, 35, &9_000_000i64.to_be_bytes());
    assert!(validated(unbounded, fair, false).is_ok());
    let packed = built(zstd, &[(1_005_001, None)]);
    assert_eq!(
        rejected(config.clone(), packed.clone()),
        RejectionKind::InvalidTimestamp
    );
    // A topic with LogAppendTime accepts any timestamp.
    let config = LogConfig {
        append_time: true,
        ..config
    };
    let stored = validated(config, packed, false).expect("accepted");
    let header = *Batch::parse(&stored).expect("a batch").header();
    assert_eq!(header.timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!(header.max_timestamp, 1_000_000);
}

#[test]
fn compacted_topic_requires_keys_in_compressed_batches_too() {
    let config = LogConfig {
        compact: true,
        ..LogConfig::default()
    };
    for compression in Compression::ALL {
        let settings = BuilderSettings {
            compression,
            ..BuilderSettings::default()
        };
        let batch = built(settings, &[(999_000, Some(b"a")), (999_000, None)]);
        let rejection = validated(config.clone(), batch, false).expect_err("refused");
        assert_eq!(rejection.kind, RejectionKind::InvalidRecord);
        assert_eq!(rejection.record_errors[0].0, 1);
        let batch = built(settings, &[(999_000, Some(b"a"))]);
        assert!(validated(config.clone(), batch, false).is_ok());
    }
}

/// A record without a key and with an empty value, whose timestamp is the batch's.
fn record(offset_delta: u8) -> Vec<u8> {
    vec![12, 0, 0, 2 * offset_delta, 1, 0, 0]
}

/// A batch with a right checksum that claims two records, and has this payload.
fn with_payload(compression: Compression, payload: &[u8]) -> Vec<u8> {
    let settings = BuilderSettings {
        compression,
        ..BuilderSettings::default()
    };
    let header = built(settings, &[(999_000, None), (999_000, None)]);
    let batch = [&header[..HEADER_LEN], payload].concat();
    let length = batch.len() as i32 - 12;
    sealed(batch, 8, &length.to_be_bytes())
}

#[test]
fn malformed_records_are_rejected_in_every_codec() {
    let after_first = |second: &[u8]| [&record(0)[..], second].concat();
    let cases = [
        ("too few", record(0)),
        ("too many", [record(0), record(1), record(2)].concat()),
        ("trailing bytes", [record(0), record(1), vec![0]].concat()),
        ("a torn record", after_first(&record(1)[..5])),
        ("a repeated offset", after_first(&record(0))),
        ("attributes", after_first(&[12, 0x80, 0, 2, 1, 0, 0])),
        (
            "a header key",
            after_first(&[18, 0, 0, 2, 1, 0, 2, 2, 0xff, 0]),
        ),
        (
            "33 bits",
            after_first(&[20, 0, 0, 0x82, 0x80, 0x80, 0x80, 0x10, 1, 0, 0]),
        ),
    ];
    for codec in Compression::ALL {
        let intact = compress(codec, None, &after_first(&record(1)));
        assert!(validated(LogConfig::default(), with_payload(codec, &intact), false).is_ok());
        let records = (cases.iter()).map(|(what, it)| (*what, compress(codec, None, it)));
        let truncated = (0..intact.len()).map(|len| ("truncated", intact[..len].to_vec()));
        let trailing = ("garbage after the stream", [&intact[..], b"junk"].concat());
        for (what, payload) in records.chain(truncated).chain([trailing]) {
            let kind = rejected(LogConfig::default(), with_payload(codec, &payload));
            assert_eq!(kind, RejectionKind::InvalidRecord, "{codec:?}: {what}");
        }
    }
}

#[test]
fn stream_that_some_client_cannot_read_is_compressed_again() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    let records = [record(0), record(1)].concat();
    let joined =
        |codec, at: usize| [&records[..at], &records[at..]].map(|it| compress(codec, None, it));
    let mut other_version = compress(Snappy, None, &records);
    other_version[11] = 2;
    let lz4 = compress(Lz4, None, &records);
    let cases = [
        (Gzip, joined(Gzip, 7).concat()),
        (Gzip, joined(Gzip, 0).concat()),
        (Zstd, joined(Zstd, 7).concat()),
        (Snappy, other_version),
        // An empty uncompressed block follows the frame's header.
        (Lz4, [&lz4[..7], &[0, 0, 0, 0x80], &lz4[7..]].concat()),
    ];
    for (codec, payload) in cases {
        let stored = validated(LogConfig::default(), with_payload(codec, &payload), false);
        let expected = with_payload(codec, &compress(codec, None, &records));
        assert_eq!(stored.expect("accepted")[16..], expected[16..], "{codec:?}");
    }
}

#[test]
fn timestamp_type_and_max_timestamp_are_corrected() {
    // Only the broker may set the timestamp type bit.
    let stray = sealed(one(BuilderSettings::default()), 22, &[8]);
    let stored = validated(LogConfig::default(), stray, false).expect("accepted");
    let batch = Batch::parse(&stored).expect("a batch");
    assert!(batch.crc_is_right());
    assert_eq!(batch.header().timestamp_type(), TimestampType::CreateTime);
    let newest = sealed(
        one(BuilderSettings::default()),
        35,
        &998_999i64.to_be_bytes(),
    );
    let stored = validated(LogConfig::default(), newest, false).expect("accepted");
    let batch = Batch::parse(&stored).expect("a batch");
    assert!(batch.crc_is_right());
    assert_eq!(batch.header().max_timestamp, 999_000);
}

/// Sarama before 2025 wrote -1. KafkaJS ignores records without an explicit timestamp when it
/// computes the maximum, although it gives them the current time.
#[test]
fn missing_or_old_max_timestamp_is_computed_from_compressed_records() {
    for compression in Compression::ALL {
        let settings = BuilderSettings {
            compression,
            ..BuilderSettings::default()
        };
        let mixed = built(settings, &[(5_000, None), (999_000, None), (7_000, None)]);
        let stray = sealed(mixed.clone(), 22, &[8 | compression.bits() as u8]);
        for claimed in [-1i64, 5_000, 7_000, 989_999, 998_000, 1_000_000, 1_010_001] {
            for batch in [&mixed, &stray] {
                let batch = sealed(batch.clone(), 35, &claimed.to_be_bytes());
                let stored = validated(LogConfig::default(), batch, false).expect("accepted");
                let batch = Batch::parse(&stored).expect("a batch");
                assert!(batch.crc_is_right());
                assert_eq!(batch.header().max_timestamp, 999_000, "{claimed}");
                assert_eq!(batch.header().timestamp_type(), TimestampType::CreateTime);
            }
        }
    }
}

#[test]
fn batch_is_accepted_only_if_a_lookup_by_time_can_decompress_it() {
    let zeros = |len: usize| {
        let mut builder = Builder::new(BuilderSettings {
            compression: Compression::Zstd,
            ..BuilderSettings::default()
        });
        builder.append(999_000, None, Some(&vec![0; len]), &[]);
        builder.finish().to_vec()
    };
    let generous = LogConfig {
        max_message_bytes: 42 << 20,
        ..LogConfig::default()
    };
    for config in [LogConfig::default(), generous] {
        let kind = rejected(config.clone(), zeros(41 << 20));
        assert_eq!(kind, RejectionKind::TooLarge);
        let stored = validated(config, zeros(39 << 20), false).expect("accepted");
        let times = LogJob::Times(stored.into()).run();
        assert!(matches!(times, LogProduct::Times(Ok(_))));
    }
}

#[test]
fn base_timestamp_in_the_future_is_rejected_although_the_records_are_not() {
    let config = LogConfig {
        timestamp_after_max_ms: 5_000,
        ..LogConfig::default()
    };
    // Both records have a timestamp delta of -1. The current time is 1,000,000.
    let records = [12, 0, 1, 0, 1, 0, 0, 12, 0, 1, 2, 1, 0, 0];
    for codec in Compression::ALL {
        let batch = with_payload(codec, &compress(codec, None, &records));
        let based = |base: i64| sealed(batch.clone(), 27, &base.to_be_bytes());
        assert!(validated(config.clone(), based(1_005_000), false).is_ok());
        let rejection = validated(config.clone(), based(1_005_001), false).expect_err("refused");
        assert_eq!(rejection.kind, RejectionKind::InvalidTimestamp);
        assert!(rejection.message.contains("base timestamp 1005001"));
    }
}

#[test]
fn delete_horizon_of_a_client_is_cleared() {
    for compression in Compression::ALL {
        let batch = one(BuilderSettings {
            compression,
            ..BuilderSettings::default()
        });
        let stray = sealed(batch.clone(), 22, &[0x40 | compression.bits() as u8]);
        let stored = validated(LogConfig::default(), stray, false).expect("accepted");
        assert_eq!(stored[16..], batch[16..]);
    }
}

#[test]
fn batch_is_recompressed_with_the_topic_codec() {
    let config = LogConfig {
        compression: Some((Compression::Lz4, None)),
        ..LogConfig::default()
    };
    for compression in Compression::ALL {
        let batch = one(BuilderSettings {
            compression,
            ..BuilderSettings::default()
        });
        let stored = validated(config.clone(), batch, false).expect("accepted");
        let batch = Batch::parse(&stored).expect("a batch");
        assert!(batch.crc_is_right());
        assert_eq!(batch.header().compression(), Ok(Compression::Lz4));
        let survey = batch.survey(1 << 20).expect("its records");
        assert_eq!(survey.max_timestamp, 999_000);
    }
}

#[test]
fn validation_never_panics_on_client_input() {
    let batch = plain(3, 40, 999_000).to_vec();
    for at in 0..batch.len() {
        for value in [0, 1, 0x7f, 0x80, 0xff] {
            let mut odd = batch.clone();
            odd[at] = value;
            let _ = validated(LogConfig::default(), odd.clone(), false);
            if at >= 21 {
                let _ = validated(LogConfig::default(), sealed(odd, at, &[value]), false);
            }
        }
        let _ = validated(LogConfig::default(), batch[..at].to_vec(), false);
    }
}

#[test]
fn only_large_batches_are_validated_in_jobs_and_only_if_configured() {
    let is_job = |validates_in_jobs, count, len| {
        let world = World::new(LogConfig {
            validates_in_jobs,
            ..LogConfig::default()
        });
        let origin = Origin::Client {
            transactional: false,
        };
        let prepared = world
            .log
            .prepare(world.now, plain(count, len, 999_000), origin);
        matches!(prepared.expect("valid"), Prepared::Job(_))
    };
    assert!(is_job(true, 128, 1024) && is_job(true, 1000, 10));
    assert!(!is_job(true, 15, 1024) && !is_job(false, 128, 1024));
}
