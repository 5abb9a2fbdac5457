//! The index of a remote segment: its chunks, its aborted transactions and its producer state.
//!
//! Every uploaded transaction is decided. The index therefore lists all aborted transactions that
//! overlap the segment, even if their markers follow it, and a read needs no other index.

use bytes::Bytes;
use ottla_formats::codec::{BadObject, Decoder, Encoder, require};
use ottla_machine::Offset;

const MAGIC: &[u8; 4] = b"OTLI";

/// An index's entry for one chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkEntry {
    /// The offset after its last record.
    pub end: Offset,
    /// The largest timestamp of its records, or -1.
    pub max_timestamp: i64,
    /// Its size in bytes.
    pub size: u32,
    /// The CRC-32C of the entire object, including the fields that no batch checksum covers.
    pub crc: u32,
}

/// The index of one remote segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndex {
    /// The id of the segment.
    pub id: u64,
    /// The chunks, in offset order.
    pub chunks: Vec<ChunkEntry>,
    /// The producer id, first offset and marker offset of each aborted transaction.
    pub aborted: Vec<(i64, Offset, Offset)>,
    /// The producer state after the last chunk, in the format of a `.snapshot` file.
    pub producers: Bytes,
}

impl SegmentIndex {
    /// The key of the index in a segment's directory.
    pub fn key(dir: &str) -> String {
        format!("{dir}/index")
    }

    /// The key of a chunk in a segment's directory.
    pub fn chunk_key(dir: &str, number: usize) -> String {
        format!("{dir}/{number:05}.log")
    }

    /// The offset after the last record.
    pub fn end(&self) -> Offset {
        self.chunks.last().map_or(Offset(0), |it| it.end)
    }

    /// The number of the first chunk that ends after `offset`.
    pub fn chunk_of(&self, offset: Offset) -> usize {
        self.chunks.partition_point(|it| it.end <= offset)
    }

    /// The aborted transactions that overlap `from..upto`.
    pub fn aborted_in(
        &self,
        from: Offset,
        upto: Offset,
    ) -> impl Iterator<Item = (i64, Offset, Offset)> {
        let later = &self.aborted[self.aborted.partition_point(|it| it.2 < from)..];
        later.iter().copied().filter(move |it| it.1 < upto)
    }

    /// Encodes the object.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Encoder::new(MAGIC);
        out.put(self.id.to_be_bytes());
        out.list(&self.chunks, |chunk, out| {
            out.put(chunk.end.0.to_be_bytes());
            out.put(chunk.max_timestamp.to_be_bytes());
            out.put(chunk.size.to_be_bytes());
            out.put(chunk.crc.to_be_bytes());
        });
        out.list(&self.aborted, |(producer, first, marker), out| {
            out.put(producer.to_be_bytes());
            out.put(first.0.to_be_bytes());
            out.put(marker.0.to_be_bytes());
        });
        out.bytes(&self.producers);
        out.finish()
    }

    /// Decodes and validates the index of the segment with this id.
    pub fn parse(object: &Bytes, id: u64) -> Result<SegmentIndex, BadObject> {
        let mut from = Decoder::new(MAGIC, object)?;
        let index = SegmentIndex {
            id: u64::from_be_bytes(from.take()?),
            chunks: from.list(|it| {
                Ok(ChunkEntry {
                    end: it.offset()?,
                    max_timestamp: it.i64()?,
                    size: it.u32()?,
                    crc: it.u32()?,
                })
            })?,
            aborted: from.list(|it| Ok((it.i64()?, it.offset()?, it.offset()?)))?,
            producers: object.slice_ref(from.bytes()?),
        };
        from.finish()?;
        require(index.id == id, "it belongs to another segment")?;
        let is_sorted = index.chunks.is_sorted_by(|a, b| a.end < b.end)
            && index.aborted.is_sorted_by_key(|it| it.2);
        require(is_sorted, "its entries are out of order")?;
        Ok(index)
    }
}
