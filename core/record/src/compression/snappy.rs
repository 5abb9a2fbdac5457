//! The Snappy codec.
//!
//! The usual input is the snappy-java framing: an eight-byte magic, two version numbers, and raw
//! blocks that are each prefixed with a big-endian length. Some clients send a single raw block
//! without framing instead.

use std::io::{Error, Write};

use snap::raw::{Decoder, Encoder, decompress_len};

use super::{Bounded, Decompressed, grow};
use crate::Malformed;
use crate::cursor::Cursor;

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The length of the magic, the version and the minimum compatible version.
const FRAMING_LEN: usize = 16;
const VERSION: [u8; 4] = 1u32.to_be_bytes();
/// The uncompressed block size that snappy-java uses.
const BLOCK_LEN: usize = 32 * 1024;
/// The maximum expansion ratio: the densest element expands 3 bytes to 64. A block that declares a
/// higher ratio is invalid.
const MAX_RATIO: usize = 22;

pub(super) fn decompress(compressed: &[u8], limit: usize) -> Result<Decompressed, Malformed> {
    let mut out = Vec::new();
    if !compressed.starts_with(&MAGIC) {
        return Ok(match decompress_block(compressed, limit, &mut out)? {
            true => Decompressed::Complete(out),
            false => Decompressed::Prefix(out),
        });
    }
    let mut cursor = Cursor(compressed);
    cursor
        .take(FRAMING_LEN)
        .map_err(|_| Malformed::Decompression)?;
    while !cursor.is_empty() {
        let block = next_block(&mut cursor).map_err(|_| Malformed::Decompression)?;
        if !decompress_block(block, limit, &mut out)? {
            return Ok(Decompressed::Prefix(out));
        }
    }
    Ok(Decompressed::Complete(out))
}

/// Whether any framing has exactly the usual versions. kafka-python takes another for a raw block.
pub(super) fn is_portable(compressed: &[u8]) -> bool {
    if !compressed.starts_with(&MAGIC) {
        return true;
    }
    let Some(blocks) = compressed.strip_prefix(&framing()[..]) else {
        return false;
    };
    let mut cursor = Cursor(blocks);
    // To a reader of a stream, an empty block can look like the end.
    std::iter::from_fn(|| next_block(&mut cursor).ok())
        .all(|block| decompress_len(block).is_ok_and(|len| 0 < len))
}

fn next_block<'a>(cursor: &mut Cursor<'a>) -> Result<&'a [u8], Malformed> {
    let len = cursor
        .take(4)?
        .first_chunk()
        .map_or(0, |len| u32::from_be_bytes(*len));
    cursor.take(len as usize)
}

/// Decompresses a block and appends it to `out`. Returns `false` if it would exceed `limit`. The
/// declared length is checked before anything is allocated.
fn decompress_block(block: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<bool, Malformed> {
    let len = decompress_len(block).map_err(|_| Malformed::Decompression)?;
    if len > block.len().saturating_mul(MAX_RATIO) {
        return Err(Malformed::Decompression);
    }
    let begin = out.len();
    if len > limit - begin {
        return Ok(false);
    }
    grow(out, len, limit);
    match Decoder::new().decompress(block, &mut out[begin..]) {
        Ok(n) if n == len => Ok(true),
        _ => Err(Malformed::Decompression),
    }
}

pub(super) fn compress(bytes: &[u8], out: &mut Bounded) -> Result<(), Error> {
    out.write_all(&framing())?;
    compress_blocks(bytes, out)
}

/// The header that precedes the blocks.
pub(super) fn framing() -> Vec<u8> {
    [&MAGIC[..], &VERSION, &VERSION].concat()
}

pub(super) fn compress_blocks(bytes: &[u8], out: &mut impl Write) -> Result<(), Error> {
    let mut encoder = Encoder::new();
    for block in bytes.chunks(BLOCK_LEN) {
        let compressed = encoder
            .compress_vec(block)
            .expect("a block is below Snappy's limit of 4 GiB");
        out.write_all(&(compressed.len() as u32).to_be_bytes())?;
        out.write_all(&compressed)?;
    }
    Ok(())
}
