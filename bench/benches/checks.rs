//! Benchmarks the checks of a batch: decompressing and walking its records on a produce, and its
//! CRC on a read from a file. The rates count uncompressed bytes.

use bytes::Bytes;
use divan::counter::BytesCount;
use divan::{Bencher, black_box};
use ottla_record::{Batch, Builder, BuilderSettings, Compression};

fn main() {
    divan::main();
}

/// The uncompressed size of a batch, which is the default `batch.size` of Java's producer.
const BATCH_BYTES: usize = 16 << 10;

const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Lz4,
    Compression::Snappy,
    Compression::Zstd,
    Compression::Gzip,
];

/// A batch of JSON records of about 100 bytes.
fn batch(compression: Compression) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        compression,
        ..BuilderSettings::default()
    });
    let mut random: u64 = 1;
    while builder.size() < BATCH_BYTES {
        random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        let value = format!(
            r#"{{"order":"{random:016x}","customer":{},"state":"paid","currency":"EUR","cents":{}}}"#,
            random >> 44,
            random >> 50
        );
        builder.append(1, None, Some(value.as_bytes()), &[]);
    }
    builder.finish()
}

#[divan::bench(args = CODECS, sample_count = 2_000)]
fn validate_records(bencher: Bencher<'_, '_>, compression: Compression) {
    let bytes = batch(compression);
    bencher.counter(BytesCount::new(BATCH_BYTES)).bench(|| {
        let batch = Batch::parse(black_box(&bytes)).expect("the batch is intact");
        batch.survey(usize::MAX).expect("its records are valid")
    });
}

#[divan::bench(sample_count = 2_000)]
fn verify_crc(bencher: Bencher<'_, '_>) {
    let bytes = batch(Compression::None);
    bencher.counter(BytesCount::new(BATCH_BYTES)).bench(|| {
        let batch = Batch::parse(black_box(&bytes)).expect("the batch is intact");
        assert!(batch.crc_is_right());
    });
}
