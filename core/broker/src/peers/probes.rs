//! A probe of the [failure detector](crate::health::failure_detector) on the wire: DescribeConfigs
//! for the broker's own id. Every Kafka release rejects that request on any other broker, so a
//! successful response identifies the broker.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_metadata::resource_type;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Writer};

use crate::health::failure_detector::{Probe, ProbeResult};

pub(super) const VERSIONS: RangeInclusive<i16> = 1..=4;

pub(super) fn write_request(
    probe: &Probe,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: resource_type::BROKER,
            resource_name: probe.broker.to_string().into(),
            configuration_keys: Some(vec!["node.id".into()]),
        }],
        ..DescribeConfigsRequest::default()
    };
    request.encode(w, version)
}

pub(super) fn read_result(result: Result<(i16, Bytes), Failure>) -> ProbeResult {
    match result {
        Ok((version, body)) => {
            let response = DescribeConfigsResponse::decode(&mut Reader::new(&body), version);
            let error = match response.as_ref().map(|it| &it.results[..]) {
                Ok([one]) => ErrorCode::from_code(one.error_code),
                _ => None,
            };
            match error {
                Some(ErrorCode::None) => ProbeResult::Reached,
                // Any broker would deny this node. Probing continues, because an ACL can be added.
                Some(ErrorCode::ClusterAuthorizationFailed) => ProbeResult::Rejected,
                _ => ProbeResult::Stranger,
            }
        }
        Err(Failure::Refused) => ProbeResult::Refused,
        Err(Failure::Disconnected) => ProbeResult::Dropped,
        Err(Failure::TimedOut | Failure::QueueFull) => ProbeResult::Silent,
        Err(Failure::Unsupported { .. } | Failure::Malformed) => ProbeResult::Stranger,
        Err(Failure::Tls(failure)) if failure.is_transient() => ProbeResult::Dropped,
        // Some process is alive there. Probing continues, because the credentials can be repaired.
        Err(Failure::Tls(_) | Failure::LoginRejected | Failure::UnsupportedMechanism) => {
            ProbeResult::Rejected
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::data;
    use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;

    use super::*;

    #[test]
    fn denied_probe_does_not_count_as_another_broker() {
        for (error, expected) in [
            (ErrorCode::None, ProbeResult::Reached),
            (ErrorCode::ClusterAuthorizationFailed, ProbeResult::Rejected),
            (ErrorCode::InvalidRequest, ProbeResult::Stranger),
        ] {
            let response = DescribeConfigsResponse {
                throttle_time_ms: 0,
                results: vec![DescribeConfigsResult {
                    error_code: error.code(),
                    ..DescribeConfigsResult::default()
                }],
            };
            let body = data(|w| response.encode(w, 4)).expect("a response");
            assert_eq!(read_result(Ok((4, body))), expected);
        }
    }
}
