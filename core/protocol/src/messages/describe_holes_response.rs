//! DescribeHolesResponse: key 24001, version 0, flexible from 0. Generated from `specs/DescribeHoles.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use std::borrow::Cow;

/// DescribeHolesResponse: key 24001, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeHolesResponse<'a> {
    /// All versions.
    pub throttle_time_ms: i32,
    /// All versions.
    pub topics: Vec<DescribeHolesTopicResult<'a>>,
}

impl<'a> DescribeHolesResponse<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::DescribeHoles;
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
                of: "DescribeHolesResponse",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.throttle_time_ms = r.i32()?;
        it.topics = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "DescribeHolesResponse",
                version,
            });
        }

        w.i32(self.throttle_time_ms);
        w.array(&self.topics, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeHolesResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeHolesTopicResult<'a> {
    /// All versions.
    pub name: Cow<'a, str>,
    /// All versions.
    pub partitions: Vec<DescribeHolesPartitionResult>,
}

impl<'a> Element<'a> for DescribeHolesTopicResult<'a> {
    const LEAST: usize = 3;

    fn read(r: &mut Reader<'a>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.name = r.string(true)?;
        it.partitions = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.string(&self.name, true)?;
        w.array(&self.partitions, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeHolesResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeHolesPartitionResult {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub error_code: i16,
    /// All versions.
    pub has_failed: bool,
    /// All versions.
    pub awaits_replicas: bool,
    /// All versions.
    pub has_unconfirmed_end: bool,
    /// All versions.
    pub accepts_loss: bool,
    /// All versions.
    pub holes: Vec<DescribedHole>,
    /// All versions.
    pub transactions: Vec<DescribedTransaction>,
}

impl Element<'_> for DescribeHolesPartitionResult {
    const LEAST: usize = 13;

    fn read(r: &mut Reader<'_>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.error_code = r.i16()?;
        it.has_failed = r.bool()?;
        it.awaits_replicas = r.bool()?;
        it.has_unconfirmed_end = r.bool()?;
        it.accepts_loss = r.bool()?;
        it.holes = r.array(true, version)?;
        it.transactions = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.i16(self.error_code);
        w.bool(self.has_failed);
        w.bool(self.awaits_replicas);
        w.bool(self.has_unconfirmed_end);
        w.bool(self.accepts_loss);
        w.array(&self.holes, true, version)?;
        w.array(&self.transactions, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeHolesResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribedHole {
    /// All versions.
    pub start_offset: i64,
    /// All versions.
    pub end_offset: i64,
}

impl Element<'_> for DescribedHole {
    const LEAST: usize = 17;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.start_offset = r.i64()?;
        it.end_offset = r.i64()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i64(self.start_offset);
        w.i64(self.end_offset);
        w.tags();
        Ok(())
    }
}

/// Part of DescribeHolesResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribedTransaction {
    /// All versions.
    pub producer_id: i64,
    /// All versions.
    pub producer_epoch: i16,
    /// All versions.
    pub first_offset: i64,
    /// All versions.
    pub last_timestamp: i64,
    /// All versions.
    pub is_outcome_rejected: bool,
}

impl Element<'_> for DescribedTransaction {
    const LEAST: usize = 28;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.producer_id = r.i64()?;
        it.producer_epoch = r.i16()?;
        it.first_offset = r.i64()?;
        it.last_timestamp = r.i64()?;
        it.is_outcome_rejected = r.bool()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i64(self.producer_id);
        w.i16(self.producer_epoch);
        w.i64(self.first_offset);
        w.i64(self.last_timestamp);
        w.bool(self.is_outcome_rejected);
        w.tags();
        Ok(())
    }
}
