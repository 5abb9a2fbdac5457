//! DescribeCorruptionResponse: key 24003, version 0, flexible from 0. Generated from `specs/DescribeCorruption.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use std::borrow::Cow;

/// DescribeCorruptionResponse: key 24003, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeCorruptionResponse<'a> {
    /// All versions.
    pub throttle_time_ms: i32,
    /// All versions.
    pub error_code: i16,
    /// All versions.
    pub replicas: Vec<CorruptReplica<'a>>,
}

impl<'a> DescribeCorruptionResponse<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::DescribeCorruption;
    /// The first version.
    pub const MIN_VERSION: i16 = 0;
    /// The last version that Kafka serves.
    pub const MAX_VERSION: i16 = 0;
    /// The first flexible version.
    pub const FIRST_FLEXIBLE: i16 = 0;

    /// Decodes the message.
    pub fn decode(r: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> {
        if version != 0 {
            return Err(DecodeError::Version {
                of: "DescribeCorruptionResponse",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.throttle_time_ms = r.i32()?;
        it.error_code = r.i16()?;
        it.replicas = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "DescribeCorruptionResponse",
                version,
            });
        }

        w.i32(self.throttle_time_ms);
        w.i16(self.error_code);
        w.array(&self.replicas, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeCorruptionResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CorruptReplica<'a> {
    /// All versions.
    pub topic: Cow<'a, str>,
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub state: i8,
    /// All versions.
    pub reason: Cow<'a, str>,
}

impl<'a> Element<'a> for CorruptReplica<'a> {
    const LEAST: usize = 8;

    fn read(r: &mut Reader<'a>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.topic = r.string(true)?;
        it.partition_index = r.i32()?;
        it.state = r.i8()?;
        it.reason = r.string(true)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.string(&self.topic, true)?;
        w.i32(self.partition_index);
        w.i8(self.state);
        w.string(&self.reason, true)?;
        w.tags();
        Ok(())
    }
}
