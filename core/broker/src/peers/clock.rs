//! A query of the [wall clock](crate::health::wall_clock) on the wire: ApiVersions with a reserved
//! software name. Ottla responds with one feature of that name, and its system clock as the
//! features' epoch. Every listener serves that request without an ACL, and Kafka responds to it as
//! to any client.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_machine::WallMs;
use ottla_protocol::messages::api_versions_response::FinalizedFeatureKey;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{EncodeError, Reader, Writer};

use crate::health::wall_clock::ClockReading;

/// The first version with software names and features.
pub(super) const VERSIONS: RangeInclusive<i16> = 3..=3;

/// The software name of the request, and the feature of the response.
pub(crate) const NAME: &str = "ottla-clock";

pub(super) fn write_request(w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    let request = ApiVersionsRequest {
        client_software_name: NAME.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };
    request.encode(w, version)
}

pub(crate) fn response(system_clock: WallMs) -> ApiVersionsResponse<'static> {
    ApiVersionsResponse {
        finalized_features_epoch: system_clock.0,
        finalized_features: vec![FinalizedFeatureKey {
            name: NAME.into(),
            ..FinalizedFeatureKey::default()
        }],
        ..ApiVersionsResponse::default()
    }
}

pub(super) fn read(result: Result<(i16, Bytes), Failure>) -> ClockReading {
    let (version, body) = match result {
        Ok(response) => response,
        Err(Failure::Unsupported { .. }) => return ClockReading::Unsupported,
        Err(_) => return ClockReading::Failed,
    };
    match ApiVersionsResponse::decode(&mut Reader::new(&body), version) {
        Ok(it) if it.finalized_features.iter().any(|it| it.name == NAME) => {
            ClockReading::Time(WallMs(it.finalized_features_epoch))
        }
        Ok(_) => ClockReading::Unsupported,
        Err(_) => ClockReading::Failed,
    }
}
