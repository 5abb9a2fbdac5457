//! SaslAuthenticateRequest: key 36, versions 0 to 2, flexible from 2. Generated from `specs/SaslAuthenticate.spec`.

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};
use std::borrow::Cow;

use super::sasl_authenticate_response as response_types;

/// SaslAuthenticateRequest: key 36, versions 0 to 2, flexible from 2.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SaslAuthenticateRequest<'a> {
    /// All versions.
    pub auth_bytes: Cow<'a, [u8]>,
}

impl<'a> SaslAuthenticateRequest<'a> {
    /// The API key.
    pub const KEY: ApiKey = ApiKey::SaslAuthenticate;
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
                of: "SaslAuthenticateRequest",
                version: version.into(),
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        let mut it = Self::default();
        it.auth_bytes = r.bytes(flexible)?;
        if flexible {
            r.skip_tags()?;
        }
        Ok(it)
    }

    /// Encodes the message.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(0..=2).contains(&version) {
            return Err(EncodeError::Version {
                of: "SaslAuthenticateRequest",
                version,
            });
        }
        let flexible = version >= Self::FIRST_FLEXIBLE;

        w.bytes(&self.auth_bytes, flexible)?;
        if flexible {
            w.tags();
        }
        Ok(())
    }
}

impl<'a> SaslAuthenticateRequest<'a> {
    /// The response that rejects the entire request with this error code.
    pub fn refused(
        &self,
        _version: i16,
        error: i16,
    ) -> response_types::SaslAuthenticateResponse<'a> {
        response_types::SaslAuthenticateResponse {
            error_code: error,
            ..Default::default()
        }
    }
}
