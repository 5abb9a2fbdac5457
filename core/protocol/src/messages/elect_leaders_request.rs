//! ElectLeadersRequest: key 43, versions 0 to 2, flexible from 2. Generated from `specs/ElectLeaders.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};
use std::borrow::Cow;

use super::elect_leaders_response as response_types;

/// ElectLeadersRequest: key 43, versions 0 to 2, flexible from 2.
#[derive(Clone, Debug, PartialEq)]
pub struct ElectLeadersRequest<'a> {
    /// Versions 1+.
    pub election_type: i8,
    /// All versions, nullable.
    pub topic_partitions: Option<Vec<TopicPartitions<'a>>>,
    /// All versions.
    pub timeout_ms: i32,
}

impl Default for ElectLeadersRequest<'_> {
    fn default() -> Self {
        Self {
            election_type: 0,
            topic_partitions: Some(Vec::new()),
            timeout_ms: 60000,
        }
    }
}

impl<'a> ElectLeadersRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::ElectLeaders;
    /// The first version.
    pub const MIN_VERSION: i16 = 0;
    /// The last version that Kafka serves.
    pub const MAX_VERSION: i16 = 2;
    /// The first flexible version.
    pub const FIRST_FLEXIBLE: i16 = 2;

    /// Decodes the message.
    pub fn decode(r: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> {
        if !(0..=2).contains(&version) {
            return Err(DecodeError::Version {
                of: "ElectLeadersRequest",
                version: version.into(),
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        let mut it = Self::default();
        if version >= 1 {
            it.election_type = r.i8()?;
        }
        it.topic_partitions = r.nullable_array(flexible, version, true)?;
        it.timeout_ms = r.i32()?;
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(0..=2).contains(&version) {
            return Err(EncodeError::Version {
                of: "ElectLeadersRequest",
                version,
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        if version >= 1 {
            w.i8(self.election_type);
        } else if self.election_type != 0 {
            return Err(EncodeError::lost("ElectionType", version));
        }
        w.nullable_array(self.topic_partitions.as_deref(), flexible, version)?;
        w.i32(self.timeout_ms);
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

/// Part of ElectLeadersRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicPartitions<'a> {
    /// All versions.
    pub topic: Cow<'a, str>,
    /// All versions.
    pub partitions: Vec<i32>,
}

impl<'a> Element<'a> for TopicPartitions<'a> {
    const LEAST: usize = 3;

    fn read(r: &mut Reader<'a>, flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.topic = r.string(flexible)?;
        it.partitions = r.array(flexible, version)?;
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    fn write(&self, w: &mut Writer, flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.string(&self.topic, flexible)?;
        w.array(&self.partitions, flexible, version)?;
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

impl<'a> ElectLeadersRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(&self, version: i16, error: i16) -> response_types::ElectLeadersResponse<'a> {
        response_types::ElectLeadersResponse {
            error_code: if version >= 1 { error } else { 0 },
            replica_election_results: if version < 1 {
                self.topic_partitions
                    .iter()
                    .flatten()
                    .map(|it| response_types::ReplicaElectionResult {
                        topic: it.topic.clone(),
                        partition_result: it
                            .partitions
                            .iter()
                            .map(|it| response_types::PartitionResult {
                                partition_id: it.to_owned(),
                                error_code: error,
                                ..Default::default()
                            })
                            .collect(),
                    })
                    .collect()
            } else {
                Vec::new()
            },
            ..Default::default()
        }
    }

    /// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
    pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {
        self.topic_partitions
            .iter()
            .flatten()
            .any(|it| is(&it.topic, Uuid::ZERO))
    }
}
