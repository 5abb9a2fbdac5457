//! Streaming compression and decompression, for batches whose records are too large to hold in
//! memory at once.
//!
//! S1: in addition to the caller's buffers, a stream holds only the codec's window, which is at
//! most 8 MiB. Frames written at zstd levels above 19 may need a larger window and are rejected as
//! too large.

use std::fmt;
use std::io::{Cursor, Read, Write};

use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use lz4_flex::frame::{FrameDecoder, FrameEncoder};
use zstd::stream::{read, write};

use super::{Compression, Front, gzip, lz4, snappy, zstd as frames};
use crate::Malformed;

/// The base-2 logarithm of the maximum window size.
const WINDOW_LOG: u32 = 23;

/// Returns a reader that decompresses `packed`.
pub(crate) fn unpacked<'a>(
    codec: Compression,
    packed: &'a [u8],
) -> Result<Box<dyn Read + 'a>, Malformed> {
    Ok(match codec {
        Compression::None => Box::new(packed),
        Compression::Gzip => Box::new(MultiGzDecoder::new(packed)),
        // At most 22 times as much.
        Compression::Snappy => match snappy::decompress(packed, usize::MAX)? {
            Front::Whole(bytes) | Front::Cut(bytes) => Box::new(Cursor::new(bytes)),
        },
        Compression::Lz4 => Box::new(FrameDecoder::new(packed)),
        Compression::Zstd if frames::window_log(packed) > WINDOW_LOG => {
            return Err(Malformed::TooLarge);
        }
        Compression::Zstd => {
            let decoder = read::Decoder::with_buffer(packed).and_then(|mut decoder| {
                decoder.window_log_max(WINDOW_LOG)?;
                Ok(decoder)
            });
            Box::new(decoder.map_err(|_| Malformed::Decompression)?)
        }
    })
}

/// An incremental compressor.
pub(crate) enum Packer {
    Plain(Vec<u8>),
    Gzip(GzEncoder<Vec<u8>>),
    Snappy(Vec<u8>),
    Lz4(Box<FrameEncoder<Vec<u8>>>),
    Zstd(write::Encoder<'static, Vec<u8>>),
}

/// The reason a write cannot fail.
const BUFFER: &str = "P2: a buffer takes every write";

impl Packer {
    pub(crate) fn new(codec: Compression, level: Option<i32>) -> Packer {
        match codec {
            Compression::None => Packer::Plain(Vec::new()),
            Compression::Gzip => Packer::Gzip(GzEncoder::new(Vec::new(), gzip::level(level))),
            Compression::Snappy => Packer::Snappy(snappy::framing()),
            Compression::Lz4 => Packer::Lz4(Box::new(FrameEncoder::with_frame_info(
                lz4::frame_info(),
                Vec::new(),
            ))),
            Compression::Zstd => {
                let encoder = write::Encoder::new(Vec::new(), frames::level(level));
                Packer::Zstd(encoder.expect(BUFFER))
            }
        }
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        let written = match self {
            Packer::Plain(out) => out.write_all(bytes),
            Packer::Gzip(encoder) => encoder.write_all(bytes),
            Packer::Snappy(out) => snappy::pack_blocks(bytes, out),
            Packer::Lz4(encoder) => encoder.write_all(bytes),
            Packer::Zstd(encoder) => encoder.write_all(bytes),
        };
        written.expect(BUFFER);
    }

    /// Finishes the stream and returns the compressed bytes.
    pub(crate) fn finish(self) -> Vec<u8> {
        match self {
            Packer::Plain(out) | Packer::Snappy(out) => out,
            Packer::Gzip(encoder) => encoder.finish().expect(BUFFER),
            Packer::Lz4(encoder) => encoder.finish().expect(BUFFER),
            Packer::Zstd(encoder) => encoder.finish().expect(BUFFER),
        }
    }
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Packer")
    }
}
