//! ConsumerGroupTargetAssignmentMetadataValue: key 6, version 0, flexible from 0. Generated from `specs/ConsumerGroupTargetAssignmentMetadataValue.spec`.

use crate::wire::{DecodeError, EncodeError, Reader, Writer};

/// ConsumerGroupTargetAssignmentMetadataValue: key 6, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConsumerGroupTargetAssignmentMetadataValue {
    /// All versions.
    pub assignment_epoch: i32,
    /// All versions, tag 0.
    pub assignment_timestamp: i64,
}

impl ConsumerGroupTargetAssignmentMetadataValue {
    /// The record type.
    pub const KEY: u16 = 6;
    /// The first version.
    pub const MIN_VERSION: i16 = 0;
    /// The last version that Kafka serves.
    pub const MAX_VERSION: i16 = 0;
    /// The first flexible version.
    pub const FIRST_FLEXIBLE: i16 = 0;

    /// Decodes the message.
    pub fn decode(r: &mut Reader<'_>, version: i16) -> Result<Self, DecodeError> {
        if version != 0 {
            return Err(DecodeError::Version {
                of: "ConsumerGroupTargetAssignmentMetadataValue",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.assignment_epoch = r.i32()?;
        for _ in 0..r.tags()? {
            let field = r.enter()?;
            match field.tag {
                0 => it.assignment_timestamp = r.i64()?,
                _ => {
                    r.rest();
                }
            }
            r.leave(field)?;
        }
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "ConsumerGroupTargetAssignmentMetadataValue",
                version,
            });
        }

        w.i32(self.assignment_epoch);
        let tags = w.tags();
        if self.assignment_timestamp != 0 {
            let tag = w.open_tag(tags, 0);
            w.i64(self.assignment_timestamp);
            w.close_tag(tag)?;
        }
        Ok(())
    }
}
