//! Fuzz targets for record batches and their compression codecs.

use ottla_record::{
    Batch, Batches, Compression, clear_broker_bits, decompress, recompress, restamp_append_time,
    stamp,
};

use crate::Chooser;

/// The limit on the decompressed size.
const LIMIT: usize = 64 << 10;

/// Additional memory for the codec's own state.
pub const MEMORY: u64 = 1 << 20;

/// Parses consecutive batches, calls every accessor, and checks that rewritten batches are valid.
pub fn batch(bytes: &[u8]) {
    let mut batches = Batches::new(bytes);
    while let Some(Ok(batch)) = batches.next() {
        check_batch(&batch);
    }
    assert!(batches.position() <= bytes.len());
}

fn check_batch(batch: &Batch<'_>) {
    let header = batch.header();
    assert_eq!(
        header.to_bytes()[..],
        batch.bytes()[..header.to_bytes().len()]
    );
    let _ = (
        header.last_offset(),
        header.next_offset(),
        header.last_sequence(),
    );
    let survey = batch.survey(LIMIT);
    if let (Ok(survey), Ok(codec)) = (survey, header.compression()) {
        let _ = ottla_record::is_portable(codec, batch.payload(), survey.unpacked);
    }
    if let Ok(records) = batch.records(LIMIT) {
        let walked = records.iter().take_while(Result::is_ok).flatten();
        let walked = walked.map(|record| {
            assert_eq!(record.headers().count(), record.headers().len());
            let _ = (header.offset_of(&record), header.timestamp_of(&record));
        });
        assert!(walked.count() <= records.count().max(0) as usize);
    }
    if !batch.crc_is_right() || survey.is_err() {
        return;
    }
    let stamped = stamp(&batch.bytes()[..16], 77, 5);
    let moved = [&stamped[..], &batch.bytes()[16..]].concat();
    for changed in [
        moved,
        restamp_append_time(batch.bytes(), 1_700_000_000_000),
        clear_broker_bits(batch.bytes()),
    ] {
        let changed = Batch::parse(&changed).expect("the rewritten batch parses");
        assert!(changed.crc_is_right(), "wrong CRC after a rewrite");
    }
    for codec in Compression::ALL {
        if let Ok(again) = recompress(batch, codec, None, LIMIT, LIMIT) {
            let again = Batch::parse(&again).expect("the rewritten batch parses");
            assert!(
                again.crc_is_right() && again.survey(LIMIT).is_ok(),
                "invalid batch after recompression"
            );
        }
    }
}

/// The first byte chooses a codec, and the rest is the compressed data.
pub fn decompressed(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let codec = Compression::ALL[usize::from(chooser.byte()) % Compression::ALL.len()];
    if let Ok(plain) = decompress(codec, chooser.rest(), LIMIT) {
        assert!(plain.len() <= LIMIT, "the output exceeds the limit");
        let compressed = ottla_record::compress(codec, None, &plain);
        assert_eq!(
            decompress(codec, &compressed, LIMIT),
            Ok(plain),
            "round trip"
        );
    }
}
