//! Parses the records that `node/client/stage.js` has written into one buffer.
//!
//! A record is its timestamp as `f64`, then as `i32` the index of its topic, its partition and its
//! header count, then its key, its value, and each header's name and value. These four start with
//! their length as `i32`. Numbers are little-endian, and -1 means null or not set.

use ottla::client::{Outgoing, RecordHeader};

/// A record that borrows from the buffer.
pub(super) struct Staged<'a> {
    pub(super) topic: usize,
    timestamp: Option<i64>,
    partition: Option<i32>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Vec<RecordHeader<'a>>,
}

impl<'a> Staged<'a> {
    /// Removes the first record from `rest`. Returns `None` if it is malformed.
    #[inline]
    pub(super) fn parse(rest: &mut &'a [u8]) -> Option<Staged<'a>> {
        let timestamp = f64::from_le_bytes(array(rest)?) as i64;
        let (topic, partition, header_count) = (int(rest)?, int(rest)?, int(rest)?);
        let (key, value) = (field(rest)?, field(rest)?);
        let mut headers = Vec::new();
        for _ in 0..header_count {
            let (key, value) = (field(rest)??, field(rest)?);
            headers.push(RecordHeader { key, value });
        }
        Some(Staged {
            topic: topic.try_into().ok()?,
            timestamp: (0 <= timestamp).then_some(timestamp),
            partition: (0 <= partition).then_some(partition),
            key,
            value,
            headers,
        })
    }

    /// `now_ms` is the timestamp unless the record has one.
    #[inline]
    pub(super) fn outgoing(&self, now_ms: i64) -> Outgoing<'_> {
        Outgoing {
            key: self.key,
            value: self.value,
            headers: &self.headers,
            timestamp: self.timestamp.unwrap_or(now_ms),
            partition: self.partition,
        }
    }
}

#[inline]
fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

#[inline]
fn int(rest: &mut &[u8]) -> Option<i32> {
    array(rest).map(i32::from_le_bytes)
}

#[inline]
fn field<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(int(rest)?) {
        Ok(len) => rest.split_off(..len).map(Some),
        Err(_) => Some(None),
    }
}
