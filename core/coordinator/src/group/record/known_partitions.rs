//! Ottla's own field of a committed offset. It is a tagged field of version 4, so Kafka and earlier
//! releases skip it (KIP-915). The generated codec has only Kafka's fields.

use bytes::Bytes;
use ottla_protocol::{DecodeError, EncodeError, Reader, data};

use super::COMMIT_VERSION;

/// Far above Kafka's tags, which count up from 0.
const TAG: u32 = 10_000;

/// Reads up to the tagged fields of a value, and returns their number.
fn skip_to_tags(value: &mut Reader<'_>) -> Result<u32, DecodeError> {
    let (_offset, _leader_epoch) = (value.i64()?, value.i32()?);
    let (_metadata, _timestamp) = (value.string(true)?, value.i64()?);
    value.uvarint()
}

pub(super) fn decode(value: &[u8]) -> Result<Option<i32>, DecodeError> {
    let mut value = Reader::new(value);
    if value.i16()? != COMMIT_VERSION {
        return Ok(None);
    }
    for _ in 0..skip_to_tags(&mut value)? {
        let tag = value.uvarint()?;
        let size = value.uvarint()?;
        let field = value.take(size as usize)?;
        if tag == TAG {
            return Reader::new(field).i32().map(Some);
        }
    }
    Ok(None)
}

/// Adds the field to a value that the generated codec has encoded.
pub(super) fn append(value: &[u8], count: i32) -> Result<Bytes, EncodeError> {
    let mut reader = Reader::new(value);
    let tags = reader.i16().and_then(|_| skip_to_tags(&mut reader));
    let tags = tags.expect("the value was just encoded");
    assert!(tags < 127, "the number of tags takes one byte");
    data(|w| {
        w.raw(&value[..reader.position() - 1]);
        w.uvarint(tags + 1);
        w.raw(reader.rest());
        w.uvarint(TAG);
        w.uvarint(4);
        w.i32(count);
        Ok(())
    })
}
