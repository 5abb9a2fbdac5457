//! EndQuorumEpochRequest: key 54, versions 0 to 1, flexible from 1. Generated from `specs/EndQuorumEpoch.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};
use std::borrow::Cow;

use super::end_quorum_epoch_response as response_types;

/// EndQuorumEpochRequest: key 54, versions 0 to 1, flexible from 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EndQuorumEpochRequest<'a> {
    /// All versions, nullable.
    pub cluster_id: Option<Cow<'a, str>>,
    /// All versions.
    pub topics: Vec<TopicData<'a>>,
    /// Version 1.
    pub leader_endpoints: Vec<LeaderEndpoint<'a>>,
}

impl<'a> EndQuorumEpochRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::EndQuorumEpoch;
    /// The first version.
    pub const MIN_VERSION: i16 = 0;
    /// The last version that Kafka serves.
    pub const MAX_VERSION: i16 = 1;
    /// The first flexible version.
    pub const FIRST_FLEXIBLE: i16 = 1;

    /// Decodes the message.
    pub fn decode(r: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> {
        if !(0..=1).contains(&version) {
            return Err(DecodeError::Version {
                of: "EndQuorumEpochRequest",
                version: version.into(),
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        let mut it = Self::default();
        it.cluster_id = r.nullable_string(flexible, true)?;
        it.topics = r.array(flexible, version)?;
        if version == 1 {
            it.leader_endpoints = r.array(flexible, version)?;
        }
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(0..=1).contains(&version) {
            return Err(EncodeError::Version {
                of: "EndQuorumEpochRequest",
                version,
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        w.nullable_string(self.cluster_id.as_deref(), flexible)?;
        w.array(&self.topics, flexible, version)?;
        if version == 1 {
            w.array(&self.leader_endpoints, flexible, version)?;
        }
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

/// Part of EndQuorumEpochRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicData<'a> {
    /// All versions.
    pub topic_name: Cow<'a, str>,
    /// All versions.
    pub partitions: Vec<PartitionData>,
}

impl<'a> Element<'a> for TopicData<'a> {
    const LEAST: usize = 3;

    fn read(r: &mut Reader<'a>, flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.topic_name = r.string(flexible)?;
        it.partitions = r.array(flexible, version)?;
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    fn write(&self, w: &mut Writer, flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.string(&self.topic_name, flexible)?;
        w.array(&self.partitions, flexible, version)?;
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

/// Part of EndQuorumEpochRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionData {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub leader_id: i32,
    /// All versions.
    pub leader_epoch: i32,
    /// Version 0.
    pub preferred_successors: Vec<i32>,
    /// Version 1.
    pub preferred_candidates: Vec<ReplicaInfo>,
}

impl Element<'_> for PartitionData {
    const LEAST: usize = 14;

    fn read(r: &mut Reader<'_>, flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.leader_id = r.i32()?;
        it.leader_epoch = r.i32()?;
        if version == 0 {
            it.preferred_successors = r.array(flexible, version)?;
        }
        if version == 1 {
            it.preferred_candidates = r.array(flexible, version)?;
        }
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    fn write(&self, w: &mut Writer, flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.i32(self.leader_id);
        w.i32(self.leader_epoch);
        if version == 0 {
            w.array(&self.preferred_successors, flexible, version)?;
        }
        if version == 1 {
            w.array(&self.preferred_candidates, flexible, version)?;
        }
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

/// Part of EndQuorumEpochRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReplicaInfo {
    /// All versions.
    pub candidate_id: i32,
    /// All versions.
    pub candidate_directory_id: Uuid,
}

impl Element<'_> for ReplicaInfo {
    const LEAST: usize = 21;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.candidate_id = r.i32()?;
        it.candidate_directory_id = r.uuid()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i32(self.candidate_id);
        w.uuid(self.candidate_directory_id);
        w.tags();
        Ok(())
    }
}

/// Part of EndQuorumEpochRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LeaderEndpoint<'a> {
    /// All versions.
    pub name: Cow<'a, str>,
    /// All versions.
    pub host: Cow<'a, str>,
    /// All versions.
    pub port: u16,
}

impl<'a> Element<'a> for LeaderEndpoint<'a> {
    const LEAST: usize = 5;

    fn read(r: &mut Reader<'a>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.name = r.string(true)?;
        it.host = r.string(true)?;
        it.port = r.u16()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.string(&self.name, true)?;
        w.string(&self.host, true)?;
        w.u16(self.port);
        w.tags();
        Ok(())
    }
}

impl<'a> EndQuorumEpochRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(&self, _version: i16, error: i16) -> response_types::EndQuorumEpochResponse<'a> {
        response_types::EndQuorumEpochResponse {
            error_code: error,
            ..Default::default()
        }
    }

    /// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
    pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {
        self.topics.iter().any(|it| is(&it.topic_name, Uuid::ZERO))
    }
}
