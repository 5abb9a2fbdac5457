//! Zero-copy parsing of the records in a batch.
//!
//! Invariants:
//! - Complete records: every returned record has been fully parsed, including its headers, and its
//!   contents match its declared length exactly.

use std::borrow::Cow;
use std::io::Read;
use std::ops::ControlFlow;

use crate::Malformed;
use crate::compression::read;
use crate::cursor::Cursor;

/// The records of a batch, either borrowed from it or decompressed into an owned buffer.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    bytes: Cow<'a, [u8]>,
    count: i32,
}

impl<'a> Records<'a> {
    pub(crate) fn new(bytes: Cow<'a, [u8]>, count: i32) -> Result<Records<'a>, Malformed> {
        if count < 0 {
            return Err(Malformed::Count);
        }
        Ok(Records { bytes, count })
    }

    /// The record count from the batch header. It is verified only once `iter` has finished without
    /// an error.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// The uncompressed bytes of all the records.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Iterates over the records in order. An incorrect record count yields an error as the last
    /// item, and the iterator ends after any error.
    pub fn iter(&self) -> RecordsIter<'_> {
        RecordsIter {
            cursor: Cursor(&self.bytes),
            left: self.count,
        }
    }
}

impl<'r> IntoIterator for &'r Records<'_> {
    type Item = Result<Record<'r>, Malformed>;
    type IntoIter = RecordsIter<'r>;

    fn into_iter(self) -> RecordsIter<'r> {
        self.iter()
    }
}

/// An iterator over the records of one batch.
#[derive(Clone, Debug)]
pub struct RecordsIter<'r> {
    cursor: Cursor<'r>,
    left: i32,
}

impl<'r> RecordsIter<'r> {
    /// Creates an iterator over uncompressed records without their batch. `count` is the record
    /// count from the batch header.
    pub fn over(bytes: &'r [u8], count: i32) -> RecordsIter<'r> {
        RecordsIter {
            cursor: Cursor(bytes),
            left: count,
        }
    }

    /// The number of bytes from the next record to the end of the input.
    pub fn remaining_bytes(&self) -> usize {
        self.cursor.0.len()
    }

    /// Whether the input ended before the declared number of records.
    pub(crate) fn is_short(&self) -> bool {
        self.left > 0 && self.cursor.is_empty()
    }

    fn end(&mut self) {
        self.cursor = Cursor(&[]);
        self.left = 0;
    }
}

impl<'r> Iterator for RecordsIter<'r> {
    type Item = Result<Record<'r>, Malformed>;

    fn next(&mut self) -> Option<Result<Record<'r>, Malformed>> {
        let next = match (self.left > 0, self.cursor.is_empty()) {
            (false, true) => return None,
            (false, false) | (true, true) => Err(Malformed::Count),
            (true, false) => Record::parse(&mut self.cursor),
        };
        match next {
            Ok(_) => self.left -= 1,
            Err(_) => self.end(),
        }
        Some(next)
    }
}

/// The initial buffer size for streaming decompression.
const PIECE: usize = 256 << 10;

/// Reads `count` records from `reader` and calls `visit` for each, until it returns `Break`. The
/// buffer must fit at least one record and grows to at most `limit` bytes.
pub(crate) fn stream<B>(
    reader: &mut dyn Read,
    count: i32,
    limit: usize,
    mut visit: impl FnMut(&Record<'_>) -> ControlFlow<B>,
) -> Result<Option<B>, Malformed> {
    let mut buffer = vec![0; PIECE.min(limit)];
    let (mut from, mut to) = (0, 0);
    let mut left = count;
    while left > 0 {
        let mut cursor = Cursor(&buffer[from..to]);
        match Record::parse(&mut cursor) {
            Err(Malformed::Short) => {
                buffer.copy_within(from..to, 0);
                (from, to) = (0, to - from);
                if to == buffer.len() {
                    buffer.resize(to.saturating_mul(2).min(limit), 0);
                }
                if to == buffer.len() {
                    return Err(Malformed::TooLarge);
                }
                match read(reader, &mut buffer[to..])? {
                    0 => return Err(Malformed::Count),
                    more => to += more,
                }
            }
            record => {
                if let ControlFlow::Break(seen) = visit(&record?) {
                    return Ok(Some(seen));
                }
                from = to - cursor.0.len();
                left -= 1;
            }
        }
    }
    match from == to && read(reader, &mut [0])? == 0 {
        true => Ok(None),
        false => Err(Malformed::Count),
    }
}

/// One record, borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The offset relative to the batch's base offset; see `Header::offset_of`.
    pub offset_delta: i32,
    /// The timestamp relative to the batch's base timestamp; see `Header::timestamp_of`.
    pub timestamp_delta: i64,
    /// The key. A null key is distinct from an empty one.
    pub key: Option<&'a [u8]>,
    /// The value. In a compacted topic, a null value is a tombstone.
    pub value: Option<&'a [u8]>,
    attributes: u8,
    headers: Headers<'a>,
}

impl<'a> Record<'a> {
    fn parse(cursor: &mut Cursor<'a>) -> Result<Record<'a>, Malformed> {
        let len = usize::try_from(cursor.varint()?).map_err(|_| Malformed::Record)?;
        let mut body = Cursor(cursor.take(len)?);
        // A field that extends past the record's end makes the record invalid, not truncated.
        let record = Record::parse_body(&mut body).map_err(|_| Malformed::Record)?;
        if body.is_empty() {
            Ok(record)
        } else {
            Err(Malformed::Record)
        }
    }

    fn parse_body(body: &mut Cursor<'a>) -> Result<Record<'a>, Malformed> {
        let attributes = body.byte()?;
        let timestamp_delta = body.varlong()?;
        let offset_delta = body.varint()?;
        let key = body.nullable()?;
        let value = body.nullable()?;
        let count = u32::try_from(body.varint()?).map_err(|_| Malformed::Record)?;
        let headers = Headers {
            cursor: *body,
            left: count,
        };
        for _ in 0..count {
            RecordHeader::parse(body)?;
        }
        Ok(Record {
            offset_delta,
            timestamp_delta,
            key,
            value,
            attributes,
            headers,
        })
    }

    /// Rejects a record that Java reads, but that kafka-python cannot get past.
    pub(crate) fn check_readable(&self) -> Result<(), Malformed> {
        // The attributes have no defined bits, and kafka-python reads them as a varint.
        if 0x80 <= self.attributes {
            return Err(Malformed::Attributes);
        }
        match self.headers().all(|it| str::from_utf8(it.key).is_ok()) {
            true => Ok(()),
            false => Err(Malformed::HeaderKey),
        }
    }

    /// The headers in their original order, including duplicates and null values.
    pub fn headers(&self) -> Headers<'a> {
        self.headers
    }
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// The key. It is UTF-8 in a validated batch, but Kafka stores any bytes.
    pub key: &'a [u8],
    /// The value. A null value is distinct from an empty one.
    pub value: Option<&'a [u8]>,
}

impl<'a> RecordHeader<'a> {
    fn parse(cursor: &mut Cursor<'a>) -> Result<RecordHeader<'a>, Malformed> {
        let key = cursor.nullable()?.ok_or(Malformed::Record)?;
        Ok(RecordHeader {
            key,
            value: cursor.nullable()?,
        })
    }
}

/// An iterator over the headers of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    cursor: Cursor<'a>,
    left: u32,
}

impl<'a> Iterator for Headers<'a> {
    type Item = RecordHeader<'a>;

    fn next(&mut self) -> Option<RecordHeader<'a>> {
        self.left = self.left.checked_sub(1)?;
        // This cannot fail, because parsing the record validated its headers.
        RecordHeader::parse(&mut self.cursor).ok()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

impl ExactSizeIterator for Headers<'_> {}
