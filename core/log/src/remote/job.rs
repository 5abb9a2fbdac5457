//! The CPU-bound work of tiered storage: building chunks, and verifying downloaded objects.

use std::sync::Arc;

use bytes::Bytes;
use ottla_formats::codec::BadObject;
use ottla_machine::Offset;
use ottla_record::Batch;

use super::chunk::Chunk;
use super::index::{ChunkEntry, SegmentIndex};
use super::scanner::{ScanOutput, Scanner};
use crate::read::time_lookup::{time, times};

/// A job that owns its inputs.
#[derive(Clone, Debug)]
pub enum RemoteJob {
    /// Adds a read of the local log to a segment.
    Scan(Box<Scanner>, Bytes),
    /// Verifies the index of the segment with this id.
    Index(Bytes, u64),
    /// Verifies a chunk.
    Chunk(Bytes, ChunkEntry),
    /// Extracts the timestamps of a batch's records.
    Times(Bytes),
}

/// The result of a successful [`RemoteJob`].
#[derive(Clone, Debug)]
pub enum RemoteProduct {
    /// The result of `Scan`.
    Scanned(Box<Scanner>, ScanOutput),
    /// The result of `Index`.
    Index(Arc<SegmentIndex>),
    /// The result of `Chunk`.
    Chunk(Arc<Chunk>),
    /// The result of `Times`; see [`record_times`].
    Times(Bytes),
}

impl RemoteJob {
    pub(crate) fn run(self) -> Result<RemoteProduct, String> {
        let describe = |why: BadObject| why.to_string();
        Ok(match self {
            RemoteJob::Scan(mut scanner, read) => {
                let output = scanner.scan(&read)?;
                RemoteProduct::Scanned(scanner, output)
            }
            RemoteJob::Index(object, id) => {
                let mut index = SegmentIndex::parse(&object, id).map_err(describe)?;
                // No reader needs the producers, which would keep the whole object in the cache.
                index.producers = Bytes::new();
                RemoteProduct::Index(index.into())
            }
            RemoteJob::Chunk(object, entry) => {
                RemoteProduct::Chunk(Chunk::parse(object, &entry).map_err(describe)?.into())
            }
            RemoteJob::Times(batch) => {
                let times = Batch::parse(&batch).and_then(times);
                RemoteProduct::Times(times.map_err(|why| why.to_string())?)
            }
        })
    }
}

/// The offset and timestamp of each record in a [`RemoteProduct::Times`].
pub fn record_times(times: &[u8]) -> impl Iterator<Item = (Offset, i64)> {
    let all = times.as_chunks().0.iter().map(time);
    all.map(|(offset, timestamp)| (Offset(offset), timestamp))
}
