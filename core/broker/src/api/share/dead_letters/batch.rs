//! Builds a record batch of dead letters, with Kafka's `__dlq.errors.*` headers.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Builder, BuilderSettings, RecordHeader};
use ottla_shard::{Extracted, ExtractedRecord};
use ottla_share::{Cause, DeadLetter};

use super::target::Target;
use crate::limits;

/// An upper bound of a record's framing: the lengths of its fields and headers, and its deltas.
const RECORD_FRAME: usize = 48;

/// The origin of the records, as their headers name it.
pub(super) struct Origin<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub partition: i32,
}

/// The dead letters of one round.
pub(super) struct DeadLetterBatch {
    /// The record batch, unless none of the offsets has a record.
    pub bytes: Option<Bytes>,
    /// The source offset after the last one that it covers.
    pub next: Offset,
    /// The first source offset whose key and value should have been copied, but were not.
    pub first_without_copy: Option<Offset>,
    /// The first source offset that has no record, and so no dead letter.
    pub first_without_record: Option<Offset>,
}

/// Builds a batch from the first of `letters`, of which there must be one. A record that is
/// unreadable or too large for the topic gets only the headers.
pub(super) fn build<'a>(
    timestamp: i64,
    origin: &Origin<'_>,
    letters: impl Iterator<Item = (Offset, &'a DeadLetter)>,
    read: &Extracted,
    target: &Target,
) -> DeadLetterBatch {
    let mut builder = Builder::new(BuilderSettings::default());
    let empty_size = builder.size();
    let max_bytes = target.max_bytes;
    let (mut next, mut first_without_copy, mut first_without_record) = (Offset(0), None, None);
    for (offset, letter) in letters.take_while(|it| it.0 < read.next) {
        let record = find(read, offset);
        if record.is_none() && !read.omitted.iter().any(|it| it.contains(&offset)) {
            first_without_record.get_or_insert(offset);
            next = offset.plus(1);
            continue;
        }
        let values = header_values(origin, offset, letter);
        let headers = values.each_ref().map(|(key, value)| RecordHeader {
            key: key.as_bytes(),
            value: Some(value.as_bytes()),
        });
        let frame = RECORD_FRAME
            + values
                .iter()
                .map(|it| it.0.len() + it.1.len())
                .sum::<usize>();
        let copy = record.filter(|_| target.copies_records);
        let copy = copy.filter(|it| empty_size + frame + size_of(it) <= max_bytes);
        let size = builder.size() + frame + copy.map_or(0, size_of);
        if builder.count() > 0 && size > max_bytes.min(limits::DEAD_LETTER_BYTES) {
            break;
        }
        if target.copies_records && copy.is_none() {
            first_without_copy.get_or_insert(offset);
        }
        let key = copy.and_then(|it| it.key.as_deref());
        let value = copy.and_then(|it| it.value.as_deref());
        builder.append(timestamp, key, value, &headers);
        next = offset.plus(1);
    }
    DeadLetterBatch {
        bytes: (0 < builder.count()).then(|| builder.finish()),
        next,
        first_without_copy,
        first_without_record,
    }
}

fn find(copies: &Extracted, offset: Offset) -> Option<&ExtractedRecord> {
    let at = copies.records.binary_search_by_key(&offset, |it| it.offset);
    at.ok().map(|at| &copies.records[at])
}

fn size_of(record: &ExtractedRecord) -> usize {
    let fields = [&record.key, &record.value].into_iter().flatten();
    fields.map(Bytes::len).sum()
}

fn header_values(
    origin: &Origin<'_>,
    offset: Offset,
    letter: &DeadLetter,
) -> [(&'static str, String); 6] {
    // Applications compare these texts, so they are Kafka's.
    let message = match letter.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    };
    let delivery_count = letter.delivery_count.to_string();
    [
        ("__dlq.errors.topic", origin.topic.to_owned()),
        ("__dlq.errors.partition", origin.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", origin.group.to_owned()),
        ("__dlq.errors.delivery.count", delivery_count),
        ("__dlq.errors.message", message.to_owned()),
    ]
}
