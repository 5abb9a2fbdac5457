//! Converts between [`MetadataRecord`]s and the record values in the `__cluster_metadata` log and
//! its snapshots. A value consists of a frame version, the record type, the record version and the
//! body.
//!
//! Invariants:
//! - No trailing bytes: decoding consumes the entire value. As in Kafka, bytes after the body are
//!   an error.

use crate::messages::MetadataRecord;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};
use bytes::Bytes;

/// The only version of the frame.
const FRAME_VERSION: u32 = 1;

/// Decodes the frame and returns the record type, the record version and the body.
pub fn decode(value: &[u8]) -> Result<(u16, i16, &[u8]), DecodeError> {
    let mut r = Reader::new(value);
    let frame = r.uvarint()?;
    if frame != FRAME_VERSION {
        return Err(DecodeError::Version {
            of: "metadata record frame",
            version: frame as i32,
        });
    }
    let key = r.uvarint()?;
    let key = u16::try_from(key).map_err(|_| DecodeError::Key { key: key as i32 })?;
    let version = r.uvarint()?;
    let version = i16::try_from(version).map_err(|_| DecodeError::Version {
        of: "metadata record",
        version: version as i32,
    })?;
    Ok((key, version, r.rest()))
}

/// Encodes the frame. The caller then writes the body.
pub fn encode(key: u16, version: i16, w: &mut Writer) {
    w.uvarint(FRAME_VERSION);
    w.uvarint(key.into());
    w.uvarint(version.unsigned_abs().into());
}

impl<'a> MetadataRecord<'a> {
    /// Decodes a record's value.
    pub fn decode(value: &'a [u8]) -> Result<Self, DecodeError> {
        let (key, version, body) = decode(value)?;
        let mut r = Reader::new(body);
        let record = MetadataRecord::decode_body(key, version, &mut r)?;
        r.end()?;
        Ok(record)
    }

    /// Encodes a record's value.
    pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
        crate::data(|w| {
            encode(self.key(), version, w);
            self.encode_body(w, version)
        })
    }

    /// The version in which Kafka 4.3 writes this record when `metadata.version` is 30.
    ///
    /// This is the latest version, except that a broker registration change uses the oldest version
    /// that can represent it.
    pub fn write_version(&self) -> i16 {
        match self {
            MetadataRecord::BrokerRegistrationChange(change)
                if change.cordoned_log_dirs.is_some() =>
            {
                3
            }
            MetadataRecord::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => 2,
            MetadataRecord::BrokerRegistrationChange(change)
                if change.in_controlled_shutdown != 0 =>
            {
                1
            }
            MetadataRecord::BrokerRegistrationChange(_) => 0,
            _ => self.max_version(),
        }
    }
}
