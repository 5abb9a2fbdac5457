//! DescribeLogEndsResponse: key 24004, version 0, flexible from 0. Generated from `specs/DescribeLogEnds.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};

/// DescribeLogEndsResponse: key 24004, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLogEndsResponse {
    /// All versions.
    pub topics: Vec<DescribeLogEndsTopicResult>,
}

impl DescribeLogEndsResponse {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::DescribeLogEnds;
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
                of: "DescribeLogEndsResponse",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.topics = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "DescribeLogEndsResponse",
                version,
            });
        }

        w.array(&self.topics, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeLogEndsResponse.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLogEndsTopicResult {
    /// All versions.
    pub topic_id: Uuid,
    /// All versions.
    pub partitions: Vec<DescribeLogEndsPartitionResult>,
}

impl Element<'_> for DescribeLogEndsTopicResult {
    const LEAST: usize = 18;

    fn read(r: &mut Reader<'_>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.topic_id = r.uuid()?;
        it.partitions = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.uuid(self.topic_id);
        w.array(&self.partitions, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeLogEndsResponse.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeLogEndsPartitionResult {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub error_code: i16,
    /// All versions.
    pub log_start_offset: i64,
    /// All versions.
    pub high_watermark: i64,
    /// All versions.
    pub log_end_offset: i64,
    /// All versions.
    pub last_epoch: i32,
    /// All versions.
    pub unconfirmed_from: i64,
    /// All versions.
    pub partners_epoch: i32,
    /// All versions.
    pub partners_from: i64,
    /// All versions.
    pub partners: Vec<i32>,
}

impl Default for DescribeLogEndsPartitionResult {
    fn default() -> Self {
        Self {
            partition_index: 0,
            error_code: 0,
            log_start_offset: -1,
            high_watermark: -1,
            log_end_offset: -1,
            last_epoch: -1,
            unconfirmed_from: -1,
            partners_epoch: -1,
            partners_from: -1,
            partners: Vec::new(),
        }
    }
}

impl Element<'_> for DescribeLogEndsPartitionResult {
    const LEAST: usize = 56;

    fn read(r: &mut Reader<'_>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.error_code = r.i16()?;
        it.log_start_offset = r.i64()?;
        it.high_watermark = r.i64()?;
        it.log_end_offset = r.i64()?;
        it.last_epoch = r.i32()?;
        it.unconfirmed_from = r.i64()?;
        it.partners_epoch = r.i32()?;
        it.partners_from = r.i64()?;
        it.partners = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.i16(self.error_code);
        w.i64(self.log_start_offset);
        w.i64(self.high_watermark);
        w.i64(self.log_end_offset);
        w.i32(self.last_epoch);
        w.i64(self.unconfirmed_from);
        w.i32(self.partners_epoch);
        w.i64(self.partners_from);
        w.array(&self.partners, true, version)?;
        w.tags();
        Ok(())
    }
}
