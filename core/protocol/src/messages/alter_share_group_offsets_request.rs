//! AlterShareGroupOffsetsRequest: key 91, version 0, flexible from 0. Generated from `specs/AlterShareGroupOffsets.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};
use std::borrow::Cow;

use super::alter_share_group_offsets_response as response_types;

/// AlterShareGroupOffsetsRequest: key 91, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterShareGroupOffsetsRequest<'a> {
    /// All versions.
    pub group_id: Cow<'a, str>,
    /// All versions.
    pub topics: Vec<AlterShareGroupOffsetsRequestTopic<'a>>,
}

impl<'a> AlterShareGroupOffsetsRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::AlterShareGroupOffsets;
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
                of: "AlterShareGroupOffsetsRequest",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.group_id = r.string(true)?;
        it.topics = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "AlterShareGroupOffsetsRequest",
                version,
            });
        }

        w.string(&self.group_id, true)?;
        w.array(&self.topics, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of AlterShareGroupOffsetsRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterShareGroupOffsetsRequestTopic<'a> {
    /// All versions.
    pub topic_name: Cow<'a, str>,
    /// All versions.
    pub partitions: Vec<AlterShareGroupOffsetsRequestPartition>,
}

impl<'a> Element<'a> for AlterShareGroupOffsetsRequestTopic<'a> {
    const LEAST: usize = 3;

    fn read(r: &mut Reader<'a>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.topic_name = r.string(true)?;
        it.partitions = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.string(&self.topic_name, true)?;
        w.array(&self.partitions, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of AlterShareGroupOffsetsRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterShareGroupOffsetsRequestPartition {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub start_offset: i64,
}

impl Element<'_> for AlterShareGroupOffsetsRequestPartition {
    const LEAST: usize = 13;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.start_offset = r.i64()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.i64(self.start_offset);
        w.tags();
        Ok(())
    }
}

impl<'a> AlterShareGroupOffsetsRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(
        &self,
        _version: i16,
        error: i16,
    ) -> response_types::AlterShareGroupOffsetsResponse<'a> {
        response_types::AlterShareGroupOffsetsResponse {
            error_code: error,
            ..Default::default()
        }
    }

    /// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
    pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {
        self.topics.iter().any(|it| is(&it.topic_name, Uuid::ZERO))
    }
}
