//! Builds a record batch of dead letters, with Kafka's `__dlq.errors.*` headers.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Builder, BuilderSettings, RecordHeader};
use ottla_shard::{Extracted, ExtractedRecord};
use ottla_share::{Cause, DeadLetter};

use crate::limits;

/// An upper bound of a record's framing: the lengths of its fields and headers, and its deltas.
const RECORD_FRAME: usize = 48;

/// The origin of the records, as their headers name it.
pub(super) struct Origin<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub partition: i32,
}

/// A batch with at least one dead letter.
pub(super) struct DeadLetterBatch {
    pub bytes: Bytes,
    /// The source offset after the last one in the batch.
    pub next: Offset,
    /// The first source offset whose key and value should have been copied, but were not.
    pub first_without_copy: Option<Offset>,
}

/// Builds a batch from the first of `letters`, of which there must be one. `copies` has their
/// records if the group asks for those. A record that is missing or too large for `max_bytes` gets
/// only the headers.
pub(super) fn build<'a>(
    timestamp: i64,
    origin: &Origin<'_>,
    letters: impl Iterator<Item = (Offset, &'a DeadLetter)>,
    copies: Option<&Extracted>,
    max_bytes: usize,
) -> DeadLetterBatch {
    let mut builder = Builder::new(BuilderSettings::default());
    let empty_size = builder.size();
    let (mut next, mut first_without_copy) = (Offset(0), None);
    for (offset, letter) in letters.take_while(|it| copies.is_none_or(|all| it.0 < all.next)) {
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
        let copy = copies.and_then(|all| find(all, offset));
        let copy = copy.filter(|it| empty_size + frame + size_of(it) <= max_bytes);
        let size = builder.size() + frame + copy.map_or(0, size_of);
        if builder.count() > 0 && size > max_bytes.min(limits::DEAD_LETTER_BYTES) {
            break;
        }
        if copies.is_some() && copy.is_none() {
            first_without_copy.get_or_insert(offset);
        }
        let key = copy.and_then(|it| it.key.as_deref());
        let value = copy.and_then(|it| it.value.as_deref());
        builder.append(timestamp, key, value, &headers);
        next = offset.plus(1);
    }
    DeadLetterBatch {
        bytes: builder.finish(),
        next,
        first_without_copy,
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
