//! Copies a restored segment from its source's directory to the partition's own, one object at a
//! time. The copy has no effect until the manifest lists it.
//!
//! It gets a new id and the leader's epoch, so the sweep treats it like an upload. Its index omits
//! the source's producers, because this cluster assigns the same ids again.

use bytes::Bytes;
use ottla_log::remote::{RemoteSegment, SegmentIndex};
use ottla_machine::{Precondition, StoreOp, StoreOutput};
use ottla_record::crc32c;

#[derive(Clone, Debug)]
enum Stage {
    ReadingIndex,
    ReadingChunk(usize),
    WritingChunk(usize, Bytes),
    WritingIndex(Bytes),
    Done,
}

#[derive(Clone, Debug)]
pub(super) struct SegmentCopy {
    /// The id of the source's segment.
    pub original: u64,
    pub segment: RemoteSegment,
    from: String,
    to: String,
    index: SegmentIndex,
    stage: Stage,
}

impl SegmentCopy {
    /// Starts copying the segment with this id and directory to `segment`, in the partition's `dir`.
    pub fn new((original, from): (u64, String), segment: RemoteSegment, dir: &str) -> SegmentCopy {
        SegmentCopy {
            original,
            segment,
            from,
            to: format!("{dir}/{}", segment.name()),
            index: SegmentIndex::default(),
            stage: Stage::ReadingIndex,
        }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// The next operation, unless the copy is done. A failed one is repeated.
    pub fn next_operation(&self) -> Option<StoreOp> {
        let put = |key, object: &Bytes| StoreOp::Put(key, object.clone(), Precondition::None);
        Some(match &self.stage {
            Stage::ReadingIndex => StoreOp::Get(SegmentIndex::key(&self.from)),
            Stage::ReadingChunk(number) => {
                StoreOp::Get(SegmentIndex::chunk_key(&self.from, *number))
            }
            Stage::WritingChunk(number, chunk) => {
                put(SegmentIndex::chunk_key(&self.to, *number), chunk)
            }
            Stage::WritingIndex(index) => put(SegmentIndex::key(&self.to), index),
            Stage::Done => return None,
        })
    }

    /// Handles that operation's output. An error means that the source is missing or corrupt.
    pub fn on_done(&mut self, output: StoreOutput) -> Result<(), String> {
        let advanced = self.advance(output);
        advanced.map_err(|why| format!("cannot copy {} in the object store: {why}", self.from))
    }

    fn advance(&mut self, output: StoreOutput) -> Result<(), String> {
        self.stage = match (&self.stage, output) {
            (Stage::ReadingIndex, StoreOutput::Object(object, _)) => {
                let index = SegmentIndex::parse(&object, self.original);
                self.index = index.map_err(|why| format!("its index is corrupt ({why})"))?;
                self.stage_of_chunk(0)
            }
            (Stage::ReadingChunk(number), StoreOutput::Object(chunk, _)) => {
                if crc32c(&chunk) != self.index.chunks[*number].crc {
                    return Err(format!("chunk {number} is corrupt"));
                }
                Stage::WritingChunk(*number, chunk)
            }
            (Stage::ReadingIndex, _) => return Err("its index is missing".to_owned()),
            (Stage::ReadingChunk(number), _) => return Err(format!("chunk {number} is missing")),
            (&Stage::WritingChunk(number, _), _) => self.stage_of_chunk(number + 1),
            (Stage::WritingIndex(_) | Stage::Done, _) => Stage::Done,
        };
        Ok(())
    }

    fn stage_of_chunk(&mut self, number: usize) -> Stage {
        if number < self.index.chunks.len() {
            return Stage::ReadingChunk(number);
        }
        self.index.id = self.segment.id;
        self.index.producers = Bytes::new();
        let index = self.index.to_bytes();
        self.segment.index_size = index.len() as u32;
        Stage::WritingIndex(index)
    }
}
