//! The gzip codec. The input is one or more members, each with its own checksum.

use std::io::{Error, Read, Write};

use flate2::bufread::{GzDecoder, MultiGzDecoder};
use flate2::write::GzEncoder;

use super::{Bounded, Decompressed, read_bounded};
use crate::Malformed;

const DEFAULT_LEVEL: i32 = 6;

pub(super) fn decompress(compressed: &[u8], limit: usize) -> Result<Decompressed, Malformed> {
    let mut decoder = MultiGzDecoder::new(compressed);
    read_bounded(&mut decoder.by_ref(), compressed.len(), limit)
}

/// Whether the first member has all the data, because librdkafka reads no other.
pub(super) fn is_portable(compressed: &[u8], size: usize) -> bool {
    // A member ends with its size modulo 2^32. If the last one has all the data, any earlier one is
    // empty.
    compressed.ends_with(&(size as u32).to_le_bytes())
        && matches!(GzDecoder::new(compressed).read(&mut [0]), Ok(1))
}

pub(super) fn compress(level: Option<i32>, bytes: &[u8], out: &mut Bounded) -> Result<(), Error> {
    let mut encoder = GzEncoder::new(out, self::level(level));
    encoder.write_all(bytes)?;
    encoder.finish().map(drop)
}

pub(super) fn level(level: Option<i32>) -> flate2::Compression {
    let known = level.filter(|level| (1..=9).contains(level));
    flate2::Compression::new(known.unwrap_or(DEFAULT_LEVEL) as u32)
}
