//! Reads an object into memory.
//!
//! A chunk gets its own mapping, which returns to the system when the cache evicts it. glibc would
//! keep freed chunks in the arena of each downloading thread, and so exceed the cache's size.

use std::io::{self, Read};
use std::ops::RangeInclusive;

use bytes::Bytes;
use memmap2::MmapOptions;

/// The upper bound is the most memory that is allocated for an object before it arrives.
const MAPPED_BYTES: RangeInclusive<u64> = (1 << 20)..=(8 << 20);

/// Reads to the end. `expected` is the announced length, or 0.
pub(crate) fn download(mut source: impl Read, expected: u64) -> io::Result<Bytes> {
    let mut rest = Vec::new();
    if !MAPPED_BYTES.contains(&expected) {
        rest.reserve_exact(expected.min(*MAPPED_BYTES.end()) as usize);
        source.read_to_end(&mut rest)?;
        return Ok(rest.into());
    }
    let mut options = MmapOptions::new();
    let mut content = options.len(expected as usize).populate().map_anon()?;
    source.read_exact(&mut content)?;
    // An HTTP connection is reused only after its response has ended.
    source.read_to_end(&mut rest)?;
    Ok(match rest.is_empty() {
        true => Bytes::from_owner(content),
        false => [&content[..], &rest].concat().into(),
    })
}

#[cfg(test)]
mod tests {
    use super::download;

    #[test]
    fn object_is_complete_whatever_length_was_announced() {
        let object: Vec<u8> = (0..3u32 << 20).map(|it| (it % 251) as u8).collect();
        for expected in [0, 10, 2 << 20, 3 << 20, u64::MAX] {
            assert!(download(&object[..], expected).unwrap() == object);
        }
    }

    #[test]
    fn truncated_chunk_is_an_error() {
        assert!(download(&[0; 1 << 20][..], 2 << 20).is_err());
    }
}
