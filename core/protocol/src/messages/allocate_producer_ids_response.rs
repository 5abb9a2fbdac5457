//! AllocateProducerIdsResponse: key 67, version 0, flexible from 0. Generated from `specs/AllocateProducerIds.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

/// AllocateProducerIdsResponse: key 67, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AllocateProducerIdsResponse {
    /// All versions.
    pub throttle_time_ms: i32,
    /// All versions.
    pub error_code: i16,
    /// All versions.
    pub producer_id_start: i64,
    /// All versions.
    pub producer_id_len: i32,
}

impl AllocateProducerIdsResponse {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::AllocateProducerIds;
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
                of: "AllocateProducerIdsResponse",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.throttle_time_ms = r.i32()?;
        it.error_code = r.i16()?;
        it.producer_id_start = r.i64()?;
        it.producer_id_len = r.i32()?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "AllocateProducerIdsResponse",
                version,
            });
        }

        w.i32(self.throttle_time_ms);
        w.i16(self.error_code);
        w.i64(self.producer_id_start);
        w.i32(self.producer_id_len);
        w.tags();
        Ok(())
    }
}
