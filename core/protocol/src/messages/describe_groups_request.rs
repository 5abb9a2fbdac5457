//! DescribeGroupsRequest: key 15, versions 0 to 6, flexible from 5. Generated from `specs/DescribeGroups.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};
use std::borrow::Cow;

use super::describe_groups_response as response_types;

/// DescribeGroupsRequest: key 15, versions 0 to 6, flexible from 5.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeGroupsRequest<'a> {
    /// All versions.
    pub groups: Vec<Cow<'a, str>>,
    /// Versions 3+.
    pub include_authorized_operations: bool,
}

impl<'a> DescribeGroupsRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::DescribeGroups;
    /// The first version.
    pub const MIN_VERSION: i16 = 0;
    /// The last version that Kafka serves.
    pub const MAX_VERSION: i16 = 6;
    /// The first flexible version.
    pub const FIRST_FLEXIBLE: i16 = 5;

    /// Decodes the message.
    pub fn decode(r: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> {
        if !(0..=6).contains(&version) {
            return Err(DecodeError::Version {
                of: "DescribeGroupsRequest",
                version: version.into(),
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        let mut it = Self::default();
        it.groups = r.array(flexible, version)?;
        if version >= 3 {
            it.include_authorized_operations = r.bool()?;
        }
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(0..=6).contains(&version) {
            return Err(EncodeError::Version {
                of: "DescribeGroupsRequest",
                version,
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        w.array(&self.groups, flexible, version)?;
        if version >= 3 {
            w.bool(self.include_authorized_operations);
        } else if self.include_authorized_operations {
            return Err(EncodeError::lost("IncludeAuthorizedOperations", version));
        }
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

impl<'a> DescribeGroupsRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(&self, _version: i16, error: i16) -> response_types::DescribeGroupsResponse<'a> {
        response_types::DescribeGroupsResponse {
            groups: self
                .groups
                .iter()
                .map(|it| response_types::DescribedGroup {
                    error_code: error,
                    group_id: it.clone(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }
    }
}
