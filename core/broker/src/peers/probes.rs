//! A probe of the [failure detector](crate::failure_detector) on the wire: DescribeConfigs for the
//! broker's own id. Every Kafka release rejects that request on any other broker, so a successful
//! response identifies the broker.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_metadata::resource_type;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_protocol::{EncodeError, Reader, Writer};

use crate::failure_detector::{Probe, ProbeResult};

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
            match DescribeConfigsResponse::decode(&mut Reader::new(&body), version) {
                Ok(it) if matches!(&it.results[..], [one] if one.error_code == 0) => {
                    ProbeResult::Reached
                }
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
            ProbeResult::Silent
        }
    }
}
