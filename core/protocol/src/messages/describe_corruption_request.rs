//! DescribeCorruptionRequest: key 24003, version 0, flexible from 0. Generated from `specs/DescribeCorruption.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

use super::describe_corruption_response as response_types;

/// DescribeCorruptionRequest: key 24003, version 0, flexible from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeCorruptionRequest {}

impl DescribeCorruptionRequest {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::DescribeCorruption;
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
                of: "DescribeCorruptionRequest",
                version: version.into(),
            });
        }

        let it = Self::default();
        r.skip_tags()?;
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if version != 0 {
            return Err(EncodeError::Version {
                of: "DescribeCorruptionRequest",
                version,
            });
        }

        w.tags();
        Ok(())
    }
}

impl DescribeCorruptionRequest {
    /// The response that rejects the entire request with this error code.
    pub fn refused(
        &self,
        _version: i16,
        error: i16,
    ) -> response_types::DescribeCorruptionResponse<'static> {
        response_types::DescribeCorruptionResponse {
            error_code: error,
            ..Default::default()
        }
    }
}
