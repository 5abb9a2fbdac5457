//! The zstd codec. The input is one or more frames.
//!
//! The decoder uses the output buffer as its window. A frame may request a 128 MiB window, as
//! clients do at the highest level, and a separate window would keep a second copy of the output in
//! memory.

use std::io::{Error, ErrorKind};

use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall;
use zstd::zstd_safe::{
    CCtx, CParameter, DCtx, DParameter, ErrorCode, InBuffer, OutBuffer, compress_bound,
    decompress_bound, find_frame_compressed_size, get_error_name,
};

use super::{Bounded, Decompressed};
use crate::Malformed;

const DEFAULT_LEVEL: i32 = 3;
/// The maximum expansion ratio: the densest block expands 4 bytes to 128 KiB. A frame that declares
/// a higher ratio is invalid.
const MAX_RATIO: usize = 32 << 10;
/// A generous upper bound on the size of a block and its header.
const BLOCK: usize = 256 << 10;
/// The number of bytes at the start of a frame that the library needs before it can report how much
/// more input it wants.
const FRAME_FRONT: usize = 5;
/// The library's error code for an output buffer that is too small.
const TOO_SMALL: ErrorCode = (ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();

pub(super) fn decompress(compressed: &[u8], limit: usize) -> Result<Decompressed, Malformed> {
    let capacity = capacity(compressed)?.min(limit);
    let mut out = Vec::with_capacity(capacity);
    let mut context = DCtx::create();
    context
        .set_parameter(DParameter::StableOutBuffer(true))
        .expect("zstd supports StableOutBuffer");
    let mut output = OutBuffer::around(&mut out);
    let (mut at, mut wanted) = (0, 0);
    while at < compressed.len() {
        // Feed one block at a time, so that the output keeps every block that fits the limit.
        let piece = match wanted {
            0 => FRAME_FRONT,
            wanted => wanted,
        };
        let mut input = InBuffer::around(&compressed[at..compressed.len().min(at + piece)]);
        wanted = match context.decompress_stream(&mut output, &mut input) {
            Ok(wanted) => wanted,
            Err(TOO_SMALL) if capacity == limit => return Ok(Decompressed::Prefix(out)),
            Err(_) => return Err(Malformed::Decompression),
        };
        at += input.pos;
    }
    if wanted != 0 {
        // The last frame is truncated.
        return Err(Malformed::Decompression);
    }
    assert!(
        out.len() <= limit,
        "bounded output: {} bytes exceed the limit of {limit}",
        out.len()
    );
    Ok(Decompressed::Complete(out))
}

/// Whether there is only one frame. Some clients read no more, or size their buffer by the first.
pub(super) fn is_portable(compressed: &[u8]) -> bool {
    find_frame_compressed_size(compressed) == Ok(compressed.len())
}

/// An upper bound on the decompressed size of these frames, based on their blocks.
fn capacity(compressed: &[u8]) -> Result<usize, Malformed> {
    let most = compressed.len().saturating_mul(MAX_RATIO);
    match decompress_bound(compressed) {
        Ok(bound) => Ok(usize::try_from(bound).map_or(most, |bound| bound.min(most))),
        Err(_) => Err(Malformed::Decompression),
    }
}

pub(super) fn compress(level: Option<i32>, bytes: &[u8], out: &mut Bounded) -> Result<(), Error> {
    // zstd compresses each block in place and needs one spare block of capacity to do so.
    let capacity = compress_bound(bytes.len()).min(out.limit.saturating_add(BLOCK));
    let mut compressed = Vec::with_capacity(capacity);
    let mut context = CCtx::create();
    let level = CParameter::CompressionLevel(self::level(level));
    let set = context.set_parameter(level);
    match set.and_then(|_| context.compress2(&mut compressed, bytes)) {
        Ok(_) if compressed.len() <= out.limit => {
            out.out = compressed;
            Ok(())
        }
        Ok(_) | Err(TOO_SMALL) => Err(ErrorKind::StorageFull.into()),
        Err(code) => Err(Error::other(get_error_name(code))),
    }
}

pub(super) fn level(level: Option<i32>) -> i32 {
    level.unwrap_or(DEFAULT_LEVEL)
}

/// The base-2 logarithm of the window that the first frame requests. Returns 0 for a single-segment
/// frame, which declares its content size instead of a window.
pub(super) fn window_log(compressed: &[u8]) -> u32 {
    const SINGLE_SEGMENT: u8 = 1 << 5;
    match compressed.get(4..6) {
        Some([descriptor, window]) if descriptor & SINGLE_SEGMENT == 0 => {
            10 + u32::from(window >> 3)
        }
        _ => 0,
    }
}
