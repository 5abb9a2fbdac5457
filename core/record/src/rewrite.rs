//! Changes to a finished batch. A producer sets the producer fields. A leader always rewrites the
//! first 16 bytes, and may also change the timestamp type, the maximum timestamp or the codec.
//!
//! The caller must have parsed the batch already; passing an invalid batch is a bug.
//!
//! Invariants:
//! - Stamping keeps the checksum: `stamp` changes no byte that the checksum covers.
//! - Valid checksum: every other function returns a batch with a correct checksum.

use bytes::{Bytes, BytesMut};

use crate::compression::compress_within;
use crate::header::{
    APPEND_TIME_BIT, ATTRIBUTES_AT, CODEC_MASK, CRC_AT, DELETE_HORIZON_BIT, EPOCH_AT, HEADER_LEN,
    LENGTH_END, MAX_TIMESTAMP_AT, PRODUCER_ID_AT,
};
use crate::{Batch, Compression, Malformed, crc32c, decompress};

/// Returns the first 16 bytes of a batch with the base offset and leader epoch replaced. The rest
/// of the batch needs no change.
pub fn stamp(header16: &[u8], base_offset: i64, leader_epoch: i32) -> [u8; 16] {
    let mut out = *header16
        .first_chunk::<16>()
        .expect("a parsed batch has at least 16 bytes");
    out[..8].copy_from_slice(&base_offset.to_be_bytes());
    out[EPOCH_AT..].copy_from_slice(&leader_epoch.to_be_bytes());
    out
}

/// Returns a copy of the batch with `now_ms` as its log append time.
pub fn restamp_append_time(batch: &[u8], now_ms: i64) -> Vec<u8> {
    let mut out = owned(batch);
    put_attributes(&mut out, |attributes| attributes | APPEND_TIME_BIT);
    out[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&now_ms.to_be_bytes());
    seal(&mut out);
    out
}

/// Returns a copy of the batch without the attributes that only a broker may set: the timestamp
/// type and the delete horizon.
pub fn clear_broker_bits(batch: &[u8]) -> Vec<u8> {
    let mut out = owned(batch);
    put_attributes(&mut out, |attributes| {
        attributes & !(APPEND_TIME_BIT | DELETE_HORIZON_BIT)
    });
    seal(&mut out);
    out
}

/// Returns a copy of the batch with a corrected maximum timestamp, for when the producer's value
/// does not match the records.
pub fn set_max_timestamp(batch: &[u8], max_timestamp: i64) -> Vec<u8> {
    let mut out = owned(batch);
    out[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&max_timestamp.to_be_bytes());
    seal(&mut out);
    out
}

/// Sets the producer fields of a batch, which a producer does just before it sends the batch. The
/// batch is copied only if its buffer is shared.
pub fn set_producer(batch: Bytes, id: i64, epoch: i16, base_sequence: i32) -> Bytes {
    let mut out = BytesMut::from(batch);
    let fields = &mut out[PRODUCER_ID_AT..];
    fields[..8].copy_from_slice(&id.to_be_bytes());
    fields[8..10].copy_from_slice(&epoch.to_be_bytes());
    fields[10..14].copy_from_slice(&base_sequence.to_be_bytes());
    seal(&mut out);
    out.freeze()
}

/// Recompresses a batch with the codec that the topic's `compression.type` requires. `limit` bounds
/// the decompressed size, and `most` bounds the size of the new batch.
pub fn recompress(
    batch: &Batch<'_>,
    codec: Compression,
    level: Option<i32>,
    limit: usize,
    most: usize,
) -> Result<Vec<u8>, Malformed> {
    let records = decompress(batch.header().compression()?, batch.payload(), limit)?;
    let compressed = compress_within(codec, level, &records, most.saturating_sub(HEADER_LEN))?;
    drop(records);
    let mut out = Vec::with_capacity(HEADER_LEN + compressed.len());
    out.extend_from_slice(&batch.bytes()[..HEADER_LEN]);
    out.extend_from_slice(&compressed);
    let batch_length = i32::try_from(out.len() - LENGTH_END).map_err(|_| Malformed::TooLarge)?;
    out[8..LENGTH_END].copy_from_slice(&batch_length.to_be_bytes());
    put_attributes(&mut out, |attributes| {
        attributes & !CODEC_MASK | codec.bits()
    });
    seal(&mut out);
    Ok(out)
}

/// Recomputes and stores the batch's checksum.
pub(crate) fn seal(batch: &mut [u8]) {
    let crc = crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
}

fn owned(batch: &[u8]) -> Vec<u8> {
    assert!(
        batch.len() >= HEADER_LEN,
        "{} bytes are too few for a batch header",
        batch.len()
    );
    batch.to_vec()
}

fn put_attributes(batch: &mut [u8], change: impl Fn(i16) -> i16) {
    let attributes = i16::from_be_bytes([batch[ATTRIBUTES_AT], batch[ATTRIBUTES_AT + 1]]);
    batch[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&change(attributes).to_be_bytes());
}
