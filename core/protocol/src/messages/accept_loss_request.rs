//! AcceptLossRequest: key 24002, version 0, flexible from 0. Generated from `specs/AcceptLoss.spec`.

use crate::wire::{DecodeError, Element, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};
use std::borrow::Cow;

use super::accept_loss_response as response_types;

/// AcceptLossRequest: key 24002, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AcceptLossRequest<'a> {
    /// All versions.
    pub topics: Vec<AcceptLossTopic<'a>>,
}

impl<'a> AcceptLossRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::AcceptLoss;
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
                of: "AcceptLossRequest",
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
                of: "AcceptLossRequest",
                version,
            });
        }

        w.array(&self.topics, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of AcceptLossRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AcceptLossTopic<'a> {
    /// All versions.
    pub name: Cow<'a, str>,
    /// All versions.
    pub partitions: Vec<AcceptLossPartition>,
}

impl<'a> Element<'a> for AcceptLossTopic<'a> {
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

/// Part of AcceptLossRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AcceptLossPartition {
    /// All versions.
    pub partition_index: i32,
    /// All versions.
    pub transactions: Vec<AcceptLossTransaction>,
}

impl Element<'_> for AcceptLossPartition {
    const LEAST: usize = 6;

    fn read(r: &mut Reader<'_>, _flexible: bool, version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.partition_index = r.i32()?;
        it.transactions = r.array(true, version)?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, version: i16) -> Result<(), EncodeError> {
        w.i32(self.partition_index);
        w.array(&self.transactions, true, version)?;
        w.tags();
        Ok(())
    }
}

/// Part of AcceptLossRequest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AcceptLossTransaction {
    /// All versions.
    pub first_offset: i64,
    /// All versions.
    pub outcome: i8,
}

impl Element<'_> for AcceptLossTransaction {
    const LEAST: usize = 10;

    fn read(r: &mut Reader<'_>, _flexible: bool, _version: i16) -> Result<Self, DecodeError> {
        let mut it = Self::default();
        it.first_offset = r.i64()?;
        it.outcome = r.i8()?;
        r.skip_tags()?;
        Ok(it)
    }

    fn write(&self, w: &mut Writer, _flexible: bool, _version: i16) -> Result<(), EncodeError> {
        w.i64(self.first_offset);
        w.i8(self.outcome);
        w.tags();
        Ok(())
    }
}

impl<'a> AcceptLossRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(&self, _version: i16, error: i16) -> response_types::AcceptLossResponse<'a> {
        response_types::AcceptLossResponse {
            topics: self
                .topics
                .iter()
                .map(|it| response_types::AcceptLossTopicResult {
                    name: it.name.clone(),
                    partitions: it
                        .partitions
                        .iter()
                        .map(|it| response_types::AcceptLossPartitionResult {
                            partition_index: it.partition_index,
                            error_code: error,
                        })
                        .collect(),
                })
                .collect(),
            ..Default::default()
        }
    }

    /// Whether `is` accepts any topic in the request. An absent name is empty, and an absent id is zero.
    pub fn is_about(&self, is: &dyn Fn(&str, Uuid) -> bool) -> bool {
        self.topics.iter().any(|it| is(&it.name, Uuid::ZERO))
    }
}
