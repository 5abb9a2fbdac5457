//! Copies the keys, values and headers of selected records out of their batches. It runs as a job,
//! because the batches may be compressed.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Batch, Batches, Record};

use crate::limits::{EXTRACTED_BYTES, decompression_limit};

/// The records to extract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Sorted and disjoint ranges of offsets.
    pub offsets: Vec<Range<Offset>>,
    /// The limit on the total size of the records. A larger record is left out.
    pub max_bytes: usize,
}

/// The contents of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtractedRecord {
    /// Its offset.
    pub offset: Offset,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// The key and value of each header.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// The selected records of some batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extracted {
    /// The records, in offset order.
    pub records: Vec<ExtractedRecord>,
    /// The offsets of records that are too large, and of corrupt batches.
    pub omitted: Vec<Range<Offset>>,
    /// The offset from which to continue. All other selected offsets below it have no record.
    pub next: Offset,
}

impl Selection {
    fn contains(&self, offset: Offset) -> bool {
        let at = self.offsets.partition_point(|it| it.end <= offset);
        self.offsets.get(at).is_some_and(|it| it.start <= offset)
    }

    fn overlaps(&self, batch: &Batch<'_>) -> bool {
        let header = batch.header();
        let at = (self.offsets).partition_point(|it| it.end.0 <= header.base_offset);
        let range = self.offsets.get(at);
        range.is_some_and(|it| it.start.0 < header.next_offset())
    }
}

/// The memory for a copy. An empty header takes much more there than in its batch.
fn copy_size(record: &Record<'_>) -> usize {
    let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let entry = size_of::<(Bytes, Option<Bytes>)>();
    let headers = record
        .headers()
        .map(|it| entry + it.key.len() + length(it.value));
    length(record.key) + length(record.value) + headers.sum::<usize>()
}

/// Extracts the selected records from the complete batches at the start of `batches`.
pub(crate) fn extract(batches: &[u8], selection: &Selection) -> Extracted {
    let mut extracted = Extracted::default();
    let mut left = selection.max_bytes.min(EXTRACTED_BYTES);
    for batch in Batches::new(batches).map_while(Result::ok) {
        let header = *batch.header();
        extracted.next = Offset(header.next_offset());
        if header.is_control() || !selection.overlaps(&batch) {
            continue;
        }
        let offsets = Offset(header.base_offset)..extracted.next;
        if !batch.crc_is_right() {
            extracted.omitted.push(offsets);
            continue;
        }
        let stream = batch.stream(decompression_limit(header.size()));
        let stopped = stream.and_then(|records| {
            records.each(|record| {
                let offset = Offset(header.offset_of(record));
                if !selection.contains(offset) {
                    return ControlFlow::Continue(());
                }
                let size = copy_size(record);
                if size > selection.max_bytes {
                    extracted.omitted.push(offset..offset.plus(1));
                    return ControlFlow::Continue(());
                }
                if size > left && !extracted.records.is_empty() {
                    return ControlFlow::Break(offset);
                }
                left = left.saturating_sub(size);
                let headers = record.headers().map(|it| {
                    (
                        Bytes::copy_from_slice(it.key),
                        it.value.map(Bytes::copy_from_slice),
                    )
                });
                extracted.records.push(ExtractedRecord {
                    offset,
                    key: record.key.map(Bytes::copy_from_slice),
                    value: record.value.map(Bytes::copy_from_slice),
                    headers: headers.collect(),
                });
                ControlFlow::Continue(())
            })
        });
        extracted
            .omitted
            .extend(stopped.is_err().then_some(offsets));
        if let Ok(Some(offset)) = stopped {
            extracted.next = offset;
            break;
        }
    }
    extracted
}
