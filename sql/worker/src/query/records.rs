//! The records of one batch of output rows, on their way to the output topic.

use ottla_client::{Outgoing, RecordHeader};
use ottla_sql_engine::Headers;
use ottla_sql_formats::{Encoded, unpack_headers};

pub(super) struct Records {
    pub encoded: Encoded,
    /// The headers of each record. It may be empty if no record has any.
    pub headers: Vec<Option<Headers>>,
    /// The time of their encoding.
    pub now_ms: i64,
    /// A later timestamp becomes this one.
    pub latest_ms: i64,
    /// The ascending indexes of the records that the topic would reject.
    pub skipped: Vec<usize>,
}

impl Records {
    pub fn without_headers(&self) -> impl Iterator<Item = Outgoing<'_>> {
        self.encoded.records(self.now_ms).map(|it| Outgoing {
            timestamp: it.timestamp.min(self.latest_ms),
            ..it
        })
    }

    /// Completes the record with this index. `buffer` holds its headers.
    #[inline]
    pub fn with_headers<'a: 'b, 'b>(
        &'a self,
        index: usize,
        mut record: Outgoing<'b>,
        buffer: &'b mut Vec<RecordHeader<'a>>,
    ) -> Outgoing<'b> {
        if let Some(Some(packed)) = self.headers.get(index) {
            buffer.clear();
            buffer.extend(unpack_headers(packed));
            record.headers = buffer;
        }
        record
    }

    /// The timestamps that count for the watermark of a reader.
    pub fn times(&self) -> impl Iterator<Item = i64> {
        let with_values = self.without_headers().filter(|it| it.value.is_some());
        with_values.map(|it| it.timestamp)
    }
}
