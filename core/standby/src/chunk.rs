//! Turns the batches of a fetch response into chunks, which each fit one append.
//!
//! A standby's log has no gaps, so an empty batch takes the place of each range of offsets that the
//! source lacks. Compaction leaves such batches too, and every client skips them.
//!
//! Invariants:
//! - The chunks continue the target's log, and each other, without a gap.
//! - No chunk passes the source's high watermark.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use ottla_record::copied::{MAX_BATCHES, MAX_OFFSETS};
use ottla_record::{
    Batch, Batches, HEADER_LEN, Header, Malformed, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
    NO_TIMESTAMP, crc32c,
};

use crate::fingerprint::{Fingerprint, is_placeholder, is_thinned};
use crate::limits::{APPEND_BYTES, WIDEST_GAP};
use crate::progress::Stop;

/// The bytes that a batch's length excludes, and those that its checksum excludes.
const LENGTH_END: usize = 12;
const CRC_END: usize = 21;

/// Consecutive batches for one append.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    pub batches: Bytes,
    pub records: u64,
    count: usize,
    offsets: i64,
}

impl Chunk {
    /// Takes as many chunks from the front of a queue as fit one append.
    pub fn join(queue: &mut VecDeque<Chunk>) -> Option<Chunk> {
        let mut joined = queue.pop_front()?;
        let mut bytes = joined.batches.len();
        let mut parts = vec![joined.batches.clone()];
        while let Some(next) = queue.pop_front_if(|it| {
            bytes + it.batches.len() <= APPEND_BYTES
                && joined.count + it.count <= MAX_BATCHES
                && joined.offsets + it.offsets <= MAX_OFFSETS
        }) {
            bytes += next.batches.len();
            joined.records += next.records;
            joined.count += next.count;
            joined.offsets += next.offsets;
            parts.push(next.batches);
        }
        if 1 < parts.len() {
            joined.batches = parts.concat().into();
        }
        Some(joined)
    }
}

/// The reason why fetched batches cannot be copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unfit {
    /// Another attempt, or another leader, may return intact ones.
    Corrupt(String),
    Stop(Stop),
}

/// An empty batch. One that precedes all records has the log's start as its unused base timestamp,
/// so that the next pump can tell it from a gap.
fn empty_batch(offsets: &Range<i64>, log_start: Option<i64>) -> [u8; HEADER_LEN] {
    let delta = i32::try_from(offsets.end - 1 - offsets.start);
    let mut header = Header {
        base_offset: offsets.start,
        batch_length: (HEADER_LEN - LENGTH_END) as i32,
        partition_leader_epoch: -1,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: delta.expect("the offsets fit in one batch"),
        base_timestamp: log_start.unwrap_or(NO_TIMESTAMP),
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        records_count: 0,
    };
    header.crc = crc32c(&header.to_bytes()[CRC_END..]);
    header.to_bytes()
}

/// The offset at which a copy has started, if this batch fills the offsets before that.
pub(crate) fn announced_start(header: &Header) -> Option<i64> {
    let is_leading = is_placeholder(header)
        && header.max_timestamp == NO_TIMESTAMP
        && !header.has_delete_horizon()
        && header.next_offset() <= header.base_timestamp;
    is_leading.then_some(header.base_timestamp)
}

/// The complete batches of a fetch in this leader epoch.
pub(crate) fn complete_batches(
    records: &[u8],
    from: i64,
    epoch: i32,
) -> Result<Vec<Batch<'_>>, Unfit> {
    let mut batches: Vec<Batch<'_>> = Vec::new();
    for batch in Batches::new(records) {
        let at = batches.last().map_or(from, |it| it.header().next_offset());
        let batch = match batch {
            Ok(batch) => batch,
            Err(Malformed::Short) => break,
            Err(Malformed::OldMagic(_)) if !batches.is_empty() => break,
            Err(Malformed::OldMagic(_)) => return Err(Unfit::Stop(Stop::OldFormat(at))),
            Err(why) => return Err(Unfit::Corrupt(format!("at offset {at}: {why}"))),
        };
        let header = batch.header();
        // A deposed leader's response can end with its successor's batches (KAFKA-18723).
        let theirs = header.partition_leader_epoch;
        if 0 <= epoch && epoch < theirs {
            if !batches.is_empty() {
                break;
            }
            return Err(Unfit::Corrupt(format!(
                "the batch at offset {at} has leader epoch {theirs}, but the partition has {epoch}"
            )));
        }
        // No checksum covers the base offset.
        let is_in_range = 0 <= header.base_offset && 0 <= header.last_offset_delta;
        if !is_in_range || !batches.is_empty() && header.base_offset < at {
            let base = header.base_offset;
            let why = format!("the batch after offset {at} claims offset {base}");
            return Err(Unfit::Corrupt(why));
        }
        batches.push(batch);
    }
    batches.retain(|it| from < it.header().next_offset());
    Ok(batches)
}

/// Collects the chunks of one fetch.
#[derive(Debug)]
pub(crate) struct Chunker<'a> {
    /// The buffer that the batches are in.
    buffer: &'a Bytes,
    /// The offset after the last batch.
    pub next: i64,
    /// The last batch that is no placeholder.
    last: Option<Batch<'a>>,
    /// Whether compaction has removed anything from the range.
    pub is_compacted: bool,
    chunks: Vec<Chunk>,
    /// The parts of the open chunk.
    parts: Vec<Part<'a>>,
    base_offset: i64,
    bytes: usize,
    records: u64,
}

#[derive(Debug)]
enum Part<'a> {
    Fetched(&'a [u8]),
    Empty([u8; HEADER_LEN]),
}

impl Part<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Part::Fetched(bytes) => bytes,
            Part::Empty(bytes) => bytes,
        }
    }
}

impl<'a> Chunker<'a> {
    /// Continues a log that ends at `next`.
    pub fn new(buffer: &'a Bytes, next: i64) -> Chunker<'a> {
        Chunker {
            buffer,
            next,
            last: None,
            is_compacted: false,
            chunks: Vec::new(),
            parts: Vec::new(),
            base_offset: next,
            bytes: 0,
            records: 0,
        }
    }

    /// Leaves the offsets before `end` empty. `log_start` is set if no record precedes them.
    pub fn skip_to(&mut self, end: i64, log_start: Option<i64>) -> Result<(), Unfit> {
        if WIDEST_GAP < end.saturating_sub(self.next) {
            return Err(Unfit::Stop(Stop::Gap(self.next..end)));
        }
        while self.next < end {
            let offsets = self.next..end.min(self.next + i64::from(i32::MAX));
            self.push(Part::Empty(empty_batch(&offsets, log_start)), offsets.end);
        }
        Ok(())
    }

    /// Adds a batch of the buffer, unless the log has it already.
    pub fn add(&mut self, batch: &Batch<'a>) -> Result<(), Unfit> {
        let header = batch.header();
        if header.next_offset() <= self.next {
            return Ok(());
        }
        self.is_compacted |= self.next < header.base_offset || is_thinned(header);
        if header.base_offset < self.next {
            // Replicas that have given up lost records may cover them with different batches.
            return match is_placeholder(header) {
                true => self.skip_to(header.next_offset(), None),
                false => Err(Unfit::Stop(Stop::Rewritten(header.base_offset))),
            };
        }
        self.skip_to(header.base_offset, None)?;
        self.push(Part::Fetched(batch.bytes()), header.next_offset());
        if !header.is_control() {
            self.records += header.records_count.max(0) as u64;
        }
        if !is_placeholder(header) {
            self.last = Some(*batch);
        }
        Ok(())
    }

    fn push(&mut self, part: Part<'a>, next: i64) {
        let is_full = MAX_BATCHES <= self.parts.len()
            || APPEND_BYTES <= self.bytes
            || MAX_OFFSETS < next - self.base_offset;
        if is_full {
            self.close();
        }
        self.bytes += part.bytes().len();
        self.parts.push(part);
        self.next = next;
    }

    fn close(&mut self) {
        let parts = std::mem::take(&mut self.parts);
        let are_fetched = parts.iter().all(|it| matches!(it, Part::Fetched(_)));
        let batches = match parts.first() {
            None => return,
            // Batches with consecutive offsets are neighbors in the buffer, and need no copy.
            Some(Part::Fetched(first)) if are_fetched => {
                let start = first.as_ptr().addr() - self.buffer.as_ptr().addr();
                self.buffer.slice(start..start + self.bytes)
            }
            Some(_) => Vec::from_iter(parts.iter().map(Part::bytes))
                .concat()
                .into(),
        };
        self.chunks.push(Chunk {
            batches,
            records: std::mem::take(&mut self.records),
            count: parts.len(),
            offsets: self.next - self.base_offset,
        });
        self.base_offset = self.next;
        self.bytes = 0;
    }

    /// The chunks, and the last batch in them that identifies the log.
    pub fn finish(mut self) -> (Vec<Chunk>, Option<Fingerprint>) {
        self.close();
        (self.chunks, self.last.as_ref().and_then(Fingerprint::of))
    }
}
