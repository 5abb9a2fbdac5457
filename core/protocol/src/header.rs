//! Reads request headers in the version that matches the request.
//!
//! A request header has version 1, or version 2 if the body is flexible. Version 0 was used only by
//! a retired API. The client ID has the non-compact encoding in both versions, so it can be read
//! before the API version is validated.

use crate::ApiKey;
use crate::messages::RequestHeader;
use crate::wire::{DecodeError, Reader};

impl<'a> RequestHeader<'a> {
    /// Reads a header in the version implied by its API key and API version. Fails on an unknown
    /// key.
    pub fn read(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut ahead = r.clone();
        let (api_key, api_version) = (ahead.i16()?, ahead.i16()?);
        let key = ApiKey::from_i16(api_key).ok_or(DecodeError::Key {
            key: api_key.into(),
        })?;
        RequestHeader::decode(r, key.request_header_version(api_version))
    }
}
