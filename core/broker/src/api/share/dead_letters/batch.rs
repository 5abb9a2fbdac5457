//! Builds a record batch of dead letters, with Kafka's `__dlq.errors.*` headers.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Builder, BuilderSettings, RecordHeader};
use ottla_shard::{Extracted, ExtractedRecord};
use ottla_share::{Cause, DeadLetter};

use super::target::Target;
use crate::limits;

/// An upper bound of a record's framing: the lengths of its fields, and its deltas.
const RECORD_FRAME: usize = 32;

/// An upper bound of the lengths of a header's key and value.
const HEADER_FRAME: usize = 10;

const HEADER_PREFIX: &[u8] = b"__dlq.errors.";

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
    /// The number of dead letters in it.
    pub count: u64,
    /// The first source offset that has no record, and so no dead letter.
    pub first_without_record: Option<Offset>,
}

/// Builds a batch from the first of `letters`, of which there must be one. Fails with its offset if
/// the first record has to be copied, but is unreadable or too large for the topic.
pub(super) fn build<'a>(
    timestamp: i64,
    origin: &Origin<'_>,
    letters: impl Iterator<Item = (Offset, &'a DeadLetter)>,
    read: &Extracted,
    target: &Target,
) -> Result<DeadLetterBatch, Offset> {
    let mut builder = Builder::new(BuilderSettings::default());
    let (mut next, mut first_without_record, mut count) = (Offset(0), None, 0);
    for (offset, letter) in letters.take_while(|it| it.0 < read.next) {
        let record = find(read, offset);
        if record.is_none() && !read.omitted.iter().any(|it| it.contains(&offset)) {
            first_without_record.get_or_insert(offset);
            next = offset.plus(1);
            continue;
        }
        let copy = record.filter(|_| target.copies_records);
        let key = copy.and_then(|it| it.key.as_deref());
        let value = copy.and_then(|it| it.value.as_deref());
        let values = header_values(origin, offset, letter);
        let headers = headers(copy, &values);
        let size = builder.size() + record_size(key, value, &headers);
        let lacks_copy = target.copies_records && copy.is_none();
        let is_rejected = lacks_copy || target.max_bytes < size;
        if 0 < count && (is_rejected || limits::DEAD_LETTER_BYTES < size) {
            break;
        }
        if is_rejected {
            return Err(offset);
        }
        builder.append(timestamp, key, value, &headers);
        count += 1;
        next = offset.plus(1);
    }
    Ok(DeadLetterBatch {
        bytes: (0 < count).then(|| builder.finish()),
        next,
        count,
        first_without_record,
    })
}

/// The record's own headers, followed by those that describe its failure.
fn headers<'a>(
    copy: Option<&'a ExtractedRecord>,
    failure: &'a [(&'static str, String)],
) -> Vec<RecordHeader<'a>> {
    let own = copy.into_iter().flat_map(|it| &it.headers);
    // A dead letter that was run again still describes its previous failure.
    let own = own.filter(|(key, _)| !key.starts_with(HEADER_PREFIX));
    let own = own.map(|(key, value)| RecordHeader {
        key,
        value: value.as_deref(),
    });
    let added = failure.iter().map(|(key, value)| RecordHeader {
        key: key.as_bytes(),
        value: Some(value.as_bytes()),
    });
    own.chain(added).collect()
}

fn find(copies: &Extracted, offset: Offset) -> Option<&ExtractedRecord> {
    let at = copies.records.binary_search_by_key(&offset, |it| it.offset);
    at.ok().map(|at| &copies.records[at])
}

fn record_size(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader<'_>]) -> usize {
    let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = (headers.iter()).map(|it| HEADER_FRAME + it.key.len() + length(it.value));
    RECORD_FRAME + length(key) + length(value) + headers.sum::<usize>()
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
