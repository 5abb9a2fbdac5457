//! A record as people see it, and the only conversion between that and the stored bytes.

use std::borrow::Cow;

use ottla_client::{ConsumerRecord, Outgoing, RecordHeader};

use crate::shell::is_control;

/// A decoded record. Filters and output formats see only this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition's index.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// Milliseconds since the epoch, or -1 if the record has no timestamp.
    pub timestamp: i64,
    /// The key. `None` differs from an empty key.
    pub key: Option<Cow<'a, [u8]>>,
    /// The value. `None` is a tombstone.
    pub value: Option<Cow<'a, [u8]>>,
    /// The headers in their original order. Names can repeat.
    pub headers: Vec<RecordHeader<'a>>,
    /// How often a share group has delivered the record, or 0 outside a share group.
    pub delivery_count: i16,
}

/// A record to produce, before it is encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value. `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// The names and values of the headers.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Milliseconds since the epoch. The default is the time of sending.
    pub timestamp: Option<i64>,
    /// The partition. By default the key selects it.
    pub partition: Option<i32>,
}

/// Converts keys and values between their stored form and the form that people read and write.
/// Both forms are the same bytes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Codec {
    header_limit: Option<usize>,
}

impl Codec {
    /// Decodes only the first headers of a record. A small compressed batch can hold millions.
    pub fn with_header_limit(limit: usize) -> Codec {
        let header_limit = Some(limit);
        Codec { header_limit }
    }

    /// Decodes a fetched record.
    pub fn decode<'a>(&self, record: &'a ConsumerRecord) -> Record<'a> {
        let limit = self.header_limit.unwrap_or(usize::MAX);
        Record {
            topic: record.topic(),
            partition: record.partition(),
            offset: record.offset(),
            timestamp: record.timestamp(),
            key: record.key().map(Cow::Borrowed),
            value: record.value().map(Cow::Borrowed),
            headers: record.headers().take(limit).collect(),
            delivery_count: record.delivery_count(),
        }
    }

    /// Encodes a draft and hands it to a producer. This waits only for metadata and buffer space.
    pub async fn send(
        &self,
        producer: &ottla_client::Producer,
        topic: &str,
        draft: &Draft,
    ) -> Result<ottla_client::Delivery, ottla_client::Error> {
        let headers = draft.headers.iter().map(|(key, value)| RecordHeader {
            key,
            value: value.as_deref(),
        });
        let headers: Vec<_> = headers.collect();
        let record = Outgoing {
            key: draft.key.as_deref(),
            value: draft.value.as_deref(),
            headers: &headers,
            timestamp: (draft.timestamp).unwrap_or_else(ottla_client::Producer::now_ms),
            partition: draft.partition,
        };
        producer.send_outgoing(topic, &record).await
    }
}

/// Appends bytes as one line of text, with escapes for unprintable characters and invalid UTF-8.
pub fn write_printable(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                _ if c == '\t' || !is_control(c) => {
                    out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ if c.is_ascii() => out.extend((c as u8).escape_ascii()),
                _ => out.extend(c.escape_unicode().map(|it| it as u8)),
            }
        }
        out.extend(chunk.invalid().escape_ascii());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_text_has_no_control_characters() {
        let mut out = Vec::new();
        write_printable("é\t\x1b[2J\n\u{9b}\u{202e}".as_bytes(), &mut out);
        write_printable(b"\xff\0", &mut out);
        let expected = "é\t\\x1b[2J\\n\\u{9b}\\u{202e}\\xff\\x00";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
