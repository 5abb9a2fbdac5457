//! Reads and sets `throttle_time_ms` in an encoded response, so that no handler has to.

use bytes::Bytes;
use ottla_protocol::messages::{ApiVersionsResponse, ProduceResponse};
use ottla_protocol::{ApiKey, Reader, data};

/// The offset of the field in a response body of this length, if it has one at a known place.
fn offset(key: ApiKey, version: i16, length: usize) -> Option<usize> {
    let first_version = match key {
        // A list precedes the field, and tagged fields may follow it.
        ApiKey::Produce | ApiKey::ApiVersions => return None,
        ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::WriteTxnMarkers
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary
        | ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::DescribeQuorum
        | ApiKey::DescribeLogEnds
        | ApiKey::Envelope => return None,
        ApiKey::OffsetDelete => return Some(2),
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => {
            return length.checked_sub(4 + usize::from(version >= key.first_flexible()));
        }
        ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups => 1,
        ApiKey::ListOffsets | ApiKey::JoinGroup => 2,
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => 3,
        _ => 0,
    };
    (first_version <= version).then_some(0)
}

/// The delay that a response body reports already: that of the controller.
pub fn read(key: ApiKey, version: i16, body: &[u8]) -> i32 {
    let field = offset(key, version, body.len()).and_then(|at| body.get(at..)?.first_chunk());
    field.map_or(0, |it| i32::from_be_bytes(*it))
}

/// The body with this delay, which has the same length. `None` if it has no such field.
pub fn with_delay(key: ApiKey, version: i16, body: &[u8], delay_ms: i32) -> Option<Bytes> {
    macro_rules! encode_again {
        ($response:ident) => {{
            let mut response = $response::decode(&mut Reader::new(body), version).ok()?;
            response.throttle_time_ms = delay_ms;
            let encoded = data(|w| response.encode(w, version)).ok();
            encoded.filter(|it| it.len() == body.len())
        }};
    }
    match key {
        ApiKey::Produce => encode_again!(ProduceResponse),
        // The response to an unsupported version has version 0.
        ApiKey::ApiVersions if version == 0 => None,
        ApiKey::ApiVersions => encode_again!(ApiVersionsResponse),
        _ => {
            let at = offset(key, version, body.len())?;
            let parts = [
                body.get(..at)?,
                &delay_ms.to_be_bytes(),
                body.get(at + 4..)?,
            ];
            Some(parts.concat().into())
        }
    }
}
