//! DescribeLogEndsRequest: key 24004, version 0, flexible from 0. Generated from `specs/DescribeLogEnds.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};

use super::describe_log_ends_response as response_types;

/// DescribeLogEndsRequest: key 24004, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLogEndsRequest {
    /// All versions.
    pub replica_id: i32,
    /// All versions.
    pub topics: Vec<DescribeLogEndsTopic>,
}

impl DescribeLogEndsRequest {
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
                of: "DescribeLogEndsRequest",
                version: version.into(),
            });
        }

        let mut it = Self::default();
        it.replica_id = r.i32()?;
        it.topics = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "DescribeLogEndsRequest",
                version,
            });
        }

        w.i32(self.replica_id);
        w.array(&self.topics, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of DescribeLogEndsRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLogEndsTopic {
    /// All versions.
    pub topic_id: Uuid,
    /// All versions.
    pub partitions: Vec<DescribeLogEndsPartition>,
}

impl Element<'_> for DescribeLogEndsTopic {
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

/// Part of DescribeLogEndsRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeLogEndsPartition {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub current_leader_epoch: i32,
    /// All versions.
    pub log_start_offset: i64,
}

impl Element<'_> for DescribeLogEndsPartition {
    const LEAST: usize = 17;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.current_leader_epoch = r.i32()?;
        it.log_start_offset = r.i64()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.i32(self.current_leader_epoch);
        w.i64(self.log_start_offset);
        w.tags();
        Ok(())
    }
}

impl DescribeLogEndsRequest {
    /// The response that rejects the entire request with this error code.
    pub fn refused(&self, _version: i16, error: i16) -> response_types::DescribeLogEndsResponse {
        response_types::DescribeLogEndsResponse {
            topics: self
                .topics
                .iter()
                .map(|it| response_types::DescribeLogEndsTopicResult {
                    topic_id: it.topic_id,
                    partitions: it
                        .partitions
                        .iter()
                        .map(|it| response_types::DescribeLogEndsPartitionResult {
                            partition_index: it.partition_index,
                            error_code: error,
                            ..Default::default()
                        })
                        .collect(),
                })
                .collect(),
        }
    }

    /// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
    pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {
        self.topics.iter().any(|it| is("", it.topic_id))
    }
}
