//! Borrowed views of one record batch and of a sequence of batches.
//!
//! Invariants:
//! - Exact size: `Batch::bytes` is exactly `Header::size` bytes long, and at least `HEADER_LEN`.

use std::borrow::Cow;
use std::ops::ControlFlow;

use crate::compression::streams::decompressor;
use crate::compression::{Decompressed, decompress_prefix};
use crate::header::{ATTRIBUTES_AT, HEADER_LEN, Header};
use crate::records::{Record, Records, RecordsIter, stream};
use crate::{Compression, Malformed, crc32c, decompress};

/// A borrowed view of a complete record batch.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    header: Header,
    bytes: &'a [u8],
}

/// A summary of all the records in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The offset delta of the first record without a key.
    pub first_without_key: Option<i32>,
    /// The smallest timestamp of any record.
    pub min_timestamp: i64,
    /// The largest timestamp of any record.
    pub max_timestamp: i64,
    /// The offset delta of the first record that has `max_timestamp`.
    pub max_timestamp_at: i32,
    /// The uncompressed size of the records in bytes.
    pub unpacked: usize,
}

/// Iterates over the records of a batch that may be too large to decompress into memory at once.
#[derive(Clone, Debug)]
pub struct Stream<'a> {
    batch: Batch<'a>,
    /// All the records, if they fit within the limit.
    whole: Option<Records<'a>>,
    /// The size limit of one record otherwise.
    record_limit: usize,
}

impl Stream<'_> {
    /// Also accepts records of up to `bytes`. The buffer grows only as far as a record requires.
    pub fn allowing_records_of(mut self, bytes: usize) -> Self {
        self.record_limit = self.record_limit.max(bytes);
        self
    }

    /// Calls `visit` for each record in order. If `visit` returns `Break`, stops and returns its
    /// value.
    ///
    /// Fails with `TooLarge` only if a single record exceeds half of the limit, or if a zstd frame
    /// needs a window larger than 8 MiB.
    pub fn each<B>(
        &self,
        mut visit: impl FnMut(&Record<'_>) -> ControlFlow<B>,
    ) -> Result<Option<B>, Malformed> {
        let Some(records) = &self.whole else {
            let header = &self.batch.header;
            let mut reader = decompressor(header.compression()?, self.batch.payload())?;
            return stream(&mut *reader, header.records_count, self.record_limit, visit);
        };
        for record in records {
            if let ControlFlow::Break(seen) = visit(&record?) {
                return Ok(Some(seen));
            }
        }
        Ok(None)
    }
}

impl<'a> Batch<'a> {
    /// Parses the batch at the start of `bytes` and ignores any bytes after it. Does not verify the
    /// checksum.
    pub fn parse(bytes: &'a [u8]) -> Result<Batch<'a>, Malformed> {
        let header = Header::parse(bytes)?;
        let bytes = bytes.get(..header.size()).ok_or(Malformed::Short)?;
        Ok(Batch { header, bytes })
    }

    /// The header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The raw bytes of the batch, including the header.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The bytes after the header, without decompressing them.
    pub fn payload(&self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// Whether the checksum matches the contents.
    pub fn crc_is_right(&self) -> bool {
        crc32c(&self.bytes[ATTRIBUTES_AT..]) == self.header.crc
    }

    /// Returns the records, decompressing them to at most `limit` bytes if necessary.
    pub fn records(&self, limit: usize) -> Result<Records<'a>, Malformed> {
        let bytes = match self.header.compression()? {
            Compression::None => Cow::Borrowed(self.payload()),
            codec => Cow::Owned(decompress(codec, self.payload(), limit)?),
        };
        Records::new(bytes, self.header.records_count)
    }

    /// Returns a streaming reader that holds at most `limit` decompressed bytes at a time.
    pub fn stream(&self, limit: usize) -> Result<Stream<'a>, Malformed> {
        let (codec, count) = (self.header.compression()?, self.header.records_count);
        let whole = match codec {
            Compression::None => Some(Cow::Borrowed(self.payload())),
            _ => match decompress_prefix(codec, self.payload(), limit)? {
                Decompressed::Complete(records) => Some(Cow::Owned(records)),
                Decompressed::Prefix(_) => None,
            },
        };
        Ok(Stream {
            batch: *self,
            whole: whole.map(|bytes| Records::new(bytes, count)).transpose()?,
            // The buffer doubles when it grows.
            record_limit: limit / 2,
        })
    }

    /// Validates a produced batch. It must have at least one record, and as many as its offset range
    /// has offsets. The records must be complete, consecutive and readable by every client.
    ///
    /// Decompresses at most `limit` bytes. An error found within the limit takes precedence over
    /// `TooLarge`.
    pub fn survey(&self, limit: usize) -> Result<Survey, Malformed> {
        self.check_count()?;
        match self.header.compression()? {
            Compression::None => self.walk(self.payload(), true),
            codec => match decompress_prefix(codec, self.payload(), limit)? {
                Decompressed::Complete(records) => self.walk(&records, true),
                Decompressed::Prefix(records) => self.walk(&records, false),
            },
        }
    }

    fn check_count(&self) -> Result<(), Malformed> {
        let count = self.header.records_count;
        if count <= 0 || self.header.last_offset_delta != count - 1 {
            Err(Malformed::Count)
        } else {
            Ok(())
        }
    }

    /// Validates and summarizes the records. If `whole` is false, `bytes` is only a prefix of them.
    fn walk(&self, bytes: &[u8], whole: bool) -> Result<Survey, Malformed> {
        let mut survey = Survey {
            first_without_key: None,
            min_timestamp: i64::MAX,
            max_timestamp: i64::MIN,
            max_timestamp_at: 0,
            unpacked: bytes.len(),
        };
        let mut records = RecordsIter::over(bytes, self.header.records_count);
        for expected in 0.. {
            if !whole && records.is_short() {
                return Err(Malformed::TooLarge);
            }
            let Some(record) = records.next() else { break };
            let record = match record {
                Err(Malformed::Short) if !whole => return Err(Malformed::TooLarge),
                record => record?,
            };
            if record.offset_delta != expected {
                return Err(Malformed::Offsets);
            }
            record.check_readable()?;
            if record.key.is_none() && survey.first_without_key.is_none() {
                survey.first_without_key = Some(expected);
            }
            let timestamp = self.header.timestamp_of(&record);
            survey.min_timestamp = survey.min_timestamp.min(timestamp);
            if timestamp > survey.max_timestamp {
                survey.max_timestamp = timestamp;
                survey.max_timestamp_at = expected;
            }
        }
        if whole {
            Ok(survey)
        } else {
            // The prefix contains all the declared records, yet more data follows.
            Err(Malformed::Count)
        }
    }
}

/// An iterator over consecutive batches in a buffer. It yields an error for the first malformed or
/// truncated batch and then ends.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> Batches<'a> {
    /// Creates an iterator over `bytes`, which must start at a batch boundary.
    pub fn new(bytes: &'a [u8]) -> Batches<'a> {
        Batches {
            rest: bytes,
            position: 0,
            failed: false,
        }
    }

    /// The byte position of the next batch. All batches before it were well formed.
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, Malformed>;

    fn next(&mut self) -> Option<Result<Batch<'a>, Malformed>> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        let next = Batch::parse(self.rest);
        match &next {
            Ok(batch) => {
                self.rest = &self.rest[batch.bytes.len()..];
                self.position += batch.bytes.len();
            }
            Err(_) => self.failed = true,
        }
        Some(next)
    }
}
