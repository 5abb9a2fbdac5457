//! The compression codecs for record batches.
//!
//! Invariants:
//! - Bounded output: decompression never holds more output than the limit, plus one or two codec
//!   blocks (less than 1 MiB). This is true for any window size that a frame requests, because the
//!   output itself serves as the window. When the output moves to a larger buffer, the old buffer
//!   is at most half of the limit.
//! - Kafka compatibility: Kafka's own readers can decompress the output of `compress`.
//! - Bounded compression: compression with a limit never holds more output than the limit plus one
//!   block.

mod gzip;
mod lz4;
mod snappy;
pub(crate) mod streams;
mod zstd;

use std::io::{Error, ErrorKind, Read, Write};

use crate::Malformed;

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// One or more gzip members.
    Gzip,
    /// Snappy blocks in the snappy-java framing, or a single raw block.
    Snappy,
    /// One LZ4 frame of independent blocks.
    Lz4,
    /// One or more zstd frames.
    Zstd,
}

impl Compression {
    /// Every codec.
    pub const ALL: [Compression; 5] = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    /// Decodes the codec ID from a batch's attributes.
    pub fn from_bits(bits: i16) -> Result<Compression, Malformed> {
        match bits {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            other => Err(Malformed::Codec(other as u8)),
        }
    }

    /// The codec ID used in a batch's attributes.
    pub fn bits(self) -> i16 {
        match self {
            Compression::None => 0,
            Compression::Gzip => 1,
            Compression::Snappy => 2,
            Compression::Lz4 => 3,
            Compression::Zstd => 4,
        }
    }

    /// The codec name used in configuration.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }
}

/// Decompresses `compressed`. Fails with `TooLarge` if the output would exceed `limit` bytes.
pub fn decompress(
    codec: Compression,
    compressed: &[u8],
    limit: usize,
) -> Result<Vec<u8>, Malformed> {
    match decompress_prefix(codec, compressed, limit)? {
        Decompressed::Complete(bytes) => Ok(bytes),
        Decompressed::Prefix(_) => Err(Malformed::TooLarge),
    }
}

/// Whether every client can decompress `compressed`, which has been decompressed to `size` bytes.
/// Each format has valid forms that the decoder of some client rejects, or reads only in part.
pub fn is_portable(codec: Compression, compressed: &[u8], size: usize) -> bool {
    match codec {
        Compression::None => true,
        Compression::Gzip => gzip::is_portable(compressed, size),
        Compression::Snappy => snappy::is_portable(compressed),
        Compression::Lz4 => lz4::is_portable(compressed) == Ok(true),
        Compression::Zstd => zstd::is_portable(compressed),
    }
}

/// The output of decompression with a size limit.
pub(crate) enum Decompressed {
    /// The complete output.
    Complete(Vec<u8>),
    /// A prefix of the output. The next byte or block would exceed the limit.
    Prefix(Vec<u8>),
}

/// Decompresses at most `limit` bytes.
pub(crate) fn decompress_prefix(
    codec: Compression,
    compressed: &[u8],
    limit: usize,
) -> Result<Decompressed, Malformed> {
    match codec {
        Compression::None if compressed.len() > limit => {
            Ok(Decompressed::Prefix(compressed[..limit].to_vec()))
        }
        Compression::None => Ok(Decompressed::Complete(compressed.to_vec())),
        Compression::Gzip => gzip::decompress(compressed, limit),
        Compression::Snappy => snappy::decompress(compressed, limit),
        Compression::Lz4 => lz4::decompress(compressed, limit),
        Compression::Zstd => zstd::decompress(compressed, limit),
    }
}

/// Compresses `bytes`. `level` is specific to the codec: 1 to 9 for gzip, up to 22 for zstd, and
/// ignored for LZ4 and Snappy. `None` selects the codec's default.
pub fn compress(codec: Compression, level: Option<i32>, bytes: &[u8]) -> Vec<u8> {
    compress_within(codec, level, bytes, usize::MAX).expect("output cannot exceed usize::MAX bytes")
}

/// Compresses `bytes`. Fails with `TooLarge` if the output would exceed `limit` bytes.
pub(crate) fn compress_within(
    codec: Compression,
    level: Option<i32>,
    bytes: &[u8],
    limit: usize,
) -> Result<Vec<u8>, Malformed> {
    let mut out = Bounded {
        out: Vec::new(),
        limit,
    };
    let compressed = match codec {
        Compression::None => out.write_all(bytes),
        Compression::Gzip => gzip::compress(level, bytes, &mut out),
        Compression::Snappy => snappy::compress(bytes, &mut out),
        Compression::Lz4 => lz4::compress(bytes, &mut out),
        Compression::Zstd => zstd::compress(level, bytes, &mut out),
    };
    match compressed {
        Ok(()) => Ok(out.out),
        Err(error) if error.kind() == ErrorKind::StorageFull => Err(Malformed::TooLarge),
        Err(error) => panic!("compressing to memory failed: {error}"),
    }
}

/// A buffer that rejects writes beyond its limit.
struct Bounded {
    out: Vec<u8>,
    limit: usize,
}

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> Result<usize, Error> {
        if bytes.len() > self.limit - self.out.len() {
            return Err(ErrorKind::StorageFull.into());
        }
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<(), Error> {
        Ok(())
    }
}

/// The initial size of the output buffer, as a multiple of the compressed size.
const FIRST_RATIO: usize = 4;
const FIRST_LEAST: usize = 1024;

/// Reads to the end or to `limit`. The buffer grows with the actual output, never past the limit.
fn read_bounded(
    reader: &mut impl Read,
    compressed: usize,
    limit: usize,
) -> Result<Decompressed, Malformed> {
    let mut out = Vec::new();
    let mut filled = 0;
    let mut to = compressed
        .saturating_mul(FIRST_RATIO)
        .max(FIRST_LEAST)
        .min(limit);
    loop {
        let more = to - out.len();
        grow(&mut out, more, limit);
        while filled < to {
            match read(reader, &mut out[filled..])? {
                0 => {
                    out.truncate(filled);
                    return Ok(Decompressed::Complete(out));
                }
                n => filled += n,
            }
        }
        if to == limit {
            return Ok(match read(reader, &mut [0])? {
                0 => Decompressed::Complete(out),
                _ => Decompressed::Prefix(out),
            });
        }
        to = to.saturating_mul(2).min(limit);
    }
}

pub(crate) fn read(reader: &mut (impl Read + ?Sized), into: &mut [u8]) -> Result<usize, Malformed> {
    loop {
        match reader.read(into) {
            Ok(n) => return Ok(n),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return Err(Malformed::Decompression),
        }
    }
}

/// Appends `more` zeros to `out`. The capacity doubles as usual, but jumps straight to `limit` once
/// it would exceed half of it.
fn grow(out: &mut Vec<u8>, more: usize, limit: usize) {
    let to = out.len() + more;
    assert!(
        to <= limit,
        "bounded output: {to} bytes exceed the limit of {limit}"
    );
    if to > out.capacity() {
        let doubled = to.max(out.capacity().saturating_mul(2));
        let capacity = if doubled <= limit / 2 { doubled } else { limit };
        out.reserve_exact(capacity - out.len());
    }
    out.resize(to, 0);
}
