//! The fuzz target for the objects of tiered storage.

use bytes::Bytes;
use ottla_log::remote::{Chunk, ChunkEntry, Manifest, SegmentIndex};
use ottla_machine::Offset;
use ottla_record::crc32c;

/// The input is an object without its checksum, which is added so that parsing gets past it.
pub fn object(bytes: &[u8]) {
    let sealed = Bytes::from([bytes, &crc32c(bytes).to_be_bytes()].concat());
    if let Ok(mut manifest) = Manifest::parse(&sealed) {
        assert_eq!(manifest.to_bytes(), sealed);
        manifest.advance_start(manifest.end());
        assert_eq!(manifest.size(), 0);
    }
    let id = bytes.get(6..14).and_then(|it| it.try_into().ok());
    if let Ok(index) = SegmentIndex::parse(&sealed, id.map_or(0, u64::from_be_bytes)) {
        assert_eq!(index.to_bytes(), sealed);
        index.chunk_of(index.end());
    }
    let headers = ottla_record::Batches::new(bytes).flatten();
    let entry = ChunkEntry {
        end: Offset(headers.last().map_or(0, |it| it.header().next_offset())),
        max_timestamp: -1,
        size: bytes.len() as u32,
        crc: crc32c(bytes),
    };
    if let Ok(chunk) = Chunk::parse(Bytes::copy_from_slice(bytes), &entry) {
        chunk.bytes(chunk.between(Offset(0), entry.end));
    }
}
