//! A downloaded and verified chunk of a remote segment, with the position of each batch.

use std::ops::Range;

use bytes::Bytes;
use ottla_formats::codec::{BadObject, require};
use ottla_machine::Offset;
use ottla_record::{Batches, Header, crc32c};

use super::index::ChunkEntry;
use crate::segments::newest_timestamp;

#[derive(Clone, Copy, Debug)]
struct Located {
    next: Offset,
    max_timestamp: i64,
    bytes: (u32, u32),
}

/// The batches of one chunk. Its methods identify a batch by its number in the chunk.
#[derive(Clone, Debug)]
pub struct Chunk {
    object: Bytes,
    batches: Box<[Located]>,
}

impl Chunk {
    /// Verifies an object against its entry in the index.
    pub fn parse(object: Bytes, entry: &ChunkEntry) -> Result<Chunk, BadObject> {
        require(object.len() == entry.size as usize, "its size is wrong")?;
        require(crc32c(&object) == entry.crc, "its checksum is wrong")?;
        let (mut batches, mut at) = (Vec::new(), 0);
        for batch in Batches::new(&object) {
            let batch = batch.or(Err(BadObject("a batch is malformed")))?;
            let (header, end) = (batch.header(), at + batch.bytes().len() as u32);
            let is_valid = (0..=entry.end.0).contains(&header.base_offset);
            require(is_valid, "a batch has an invalid offset")?;
            batches.push(Located {
                next: Offset(header.next_offset()),
                max_timestamp: newest_timestamp(header),
                bytes: (at, end),
            });
            at = end;
        }
        let is_complete = batches.is_sorted_by_key(|it| it.next)
            && batches.last().is_some_and(|it| it.next == entry.end);
        require(is_complete, "its offsets differ from the index")?;
        let batches = batches.into();
        Ok(Chunk { object, batches })
    }

    /// Its memory, in bytes.
    pub fn size(&self) -> usize {
        self.object.len() + size_of_val(&*self.batches)
    }

    /// The batches that end after `from`, and at or before `upto`.
    pub fn between(&self, from: Offset, upto: Offset) -> Range<usize> {
        let count = |end| self.batches.partition_point(|it| it.next <= end);
        count(from)..count(upto.max(from))
    }

    /// The longest prefix of `batches` that has at most `max_bytes`. With `at_least_one`, the first
    /// batch may exceed that.
    pub fn limit(
        &self,
        batches: Range<usize>,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Range<usize> {
        let all = &self.batches[batches.clone()];
        let start = all.first().map_or(0, |it| it.bytes.0);
        let fitting = all.partition_point(|it| (it.bytes.1 - start) as usize <= max_bytes);
        let least = usize::from(at_least_one).min(all.len());
        batches.start..batches.start + fitting.max(least)
    }

    /// The bytes of consecutive batches. A small part is copied, so that it does not keep the
    /// chunk in memory after its eviction.
    pub fn bytes(&self, batches: Range<usize>) -> Bytes {
        let all = &self.batches[batches];
        let (Some(first), Some(last)) = (all.first(), all.last()) else {
            return Bytes::new();
        };
        let range = first.bytes.0 as usize..last.bytes.1 as usize;
        match range.len() < self.object.len() / 8 {
            true => Bytes::copy_from_slice(&self.object[range]),
            false => self.object.slice(range),
        }
    }

    /// The offset after a batch.
    pub fn next_offset(&self, batch: usize) -> Offset {
        self.batches[batch].next
    }

    /// The largest timestamp of a batch.
    pub fn max_timestamp(&self, batch: usize) -> i64 {
        self.batches[batch].max_timestamp
    }

    /// The header of a batch.
    pub fn header(&self, batch: usize) -> Header {
        let at = self.batches[batch].bytes.0 as usize;
        Header::parse(&self.object[at..]).expect("the batches of a chunk were parsed")
    }
}
