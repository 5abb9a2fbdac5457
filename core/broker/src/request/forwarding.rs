//! Client requests being forwarded to the controller. If the controller is unknown or has changed,
//! they wait briefly and go to the next one, because most clients treat a controller failover as an
//! error.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_controller::ApiError;
use ottla_machine::{Now, Time};
use ottla_metadata::Resource;
use ottla_protocol::messages::{
    AddRaftVoterResponse, AlterClientQuotasResponse, AlterConfigsResponse,
    AlterPartitionReassignmentsResponse, AlterUserScramCredentialsResponse, CreateAclsResponse,
    CreateDelegationTokenResponse, CreatePartitionsResponse, CreateTopicsResponse,
    DeleteAclsResponse, DeleteTopicsResponse, DescribeQuorumResponse, ElectLeadersResponse,
    ExpireDelegationTokenResponse, IncrementalAlterConfigsResponse,
    ListPartitionReassignmentsResponse, RemoveRaftVoterResponse, RenewDelegationTokenResponse,
    UnregisterBrokerResponse, UpdateFeaturesResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Reader};

use super::pending_request::ApiCall;
use crate::limits;

/// A client's request on its way to the controller.
#[derive(Clone, Debug)]
pub(crate) struct Forwarded {
    /// The request as the client sent it.
    pub call: ApiCall,
    /// The body that the controller gets.
    pub body: Bytes,
    /// The config resources that were left out of `body`, in the order of the request.
    pub rejected: Vec<Rejected>,
}

impl Forwarded {
    /// Forwards a request unchanged.
    pub fn whole(call: ApiCall) -> Forwarded {
        Forwarded {
            body: call.body.clone(),
            call,
            rejected: Vec::new(),
        }
    }
}

/// A config resource that this broker rejects without the controller.
#[derive(Clone, Debug)]
pub(crate) struct Rejected {
    /// Its position in the request.
    pub index: usize,
    pub resource: Resource,
    pub refusal: ApiError,
}

/// The requests that wait to be forwarded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forwarding {
    ready: VecDeque<ApiCall>,
    /// Requests in their retry backoff, the earliest first.
    later: VecDeque<(Time, ApiCall)>,
}

impl Forwarding {
    /// Queues a request.
    pub fn add(&mut self, call: ApiCall) {
        self.ready.push_back(call);
    }

    /// Takes the next request that is due.
    pub fn next(&mut self, now: Now) -> Option<ApiCall> {
        let due = self.later.pop_front_if(|(at, _)| *at <= now.mono);
        due.map(|(_, call)| call).or_else(|| self.ready.pop_front())
    }

    /// Schedules a retry of a request that no controller served. Returns the request instead if it
    /// has timed out.
    pub fn again(&mut self, now: Now, call: ApiCall) -> Option<ApiCall> {
        if call.since.after_ms(limits::FORWARDED_TIMEOUT_MS) <= now.mono {
            return Some(call);
        }
        let at = now.mono.after_ms(limits::FORWARD_BACKOFF_MS);
        self.later.push_back((at, call));
        None
    }

    /// When the next retry is due.
    pub fn deadline(&self) -> Option<Time> {
        self.later.front().map(|(at, _)| *at)
    }
}

/// Whether a response reports that its sender is not the controller.
pub(crate) fn is_not_controller(call: &ApiCall, body: &[u8]) -> bool {
    let r = &mut Reader::new(body);
    // The quorum's APIs use another error code.
    let none = match call.key {
        ApiKey::DescribeQuorum | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::NotController,
    };
    let none = none.code();
    // Some entries may have failed validation with other errors.
    macro_rules! any {
        ($response:ident, $each:ident) => {{
            let read = $response::decode(r, call.version);
            read.is_ok_and(|it| it.$each.iter().any(|one| one.error_code == none))
        }};
    }
    macro_rules! whole {
        ($response:ident) => {
            $response::decode(r, call.version).is_ok_and(|it| it.error_code == none)
        };
    }
    match call.key {
        ApiKey::CreateTopics => any!(CreateTopicsResponse, topics),
        ApiKey::DeleteTopics => any!(DeleteTopicsResponse, responses),
        ApiKey::AlterConfigs => any!(AlterConfigsResponse, responses),
        ApiKey::CreatePartitions => any!(CreatePartitionsResponse, results),
        // Version 0 has only per-partition errors.
        ApiKey::ElectLeaders if call.version == 0 => {
            ElectLeadersResponse::decode(r, 0).is_ok_and(|it| {
                let mut topics = it.replica_election_results.iter();
                topics.any(|topic| {
                    topic
                        .partition_result
                        .iter()
                        .any(|one| one.error_code == none)
                })
            })
        }
        ApiKey::ElectLeaders => whole!(ElectLeadersResponse),
        ApiKey::IncrementalAlterConfigs => any!(IncrementalAlterConfigsResponse, responses),
        ApiKey::UpdateFeatures => whole!(UpdateFeaturesResponse),
        ApiKey::AlterPartitionReassignments => whole!(AlterPartitionReassignmentsResponse),
        ApiKey::ListPartitionReassignments => whole!(ListPartitionReassignmentsResponse),
        ApiKey::UnregisterBroker => whole!(UnregisterBrokerResponse),
        ApiKey::AddRaftVoter => whole!(AddRaftVoterResponse),
        ApiKey::RemoveRaftVoter => whole!(RemoveRaftVoterResponse),
        ApiKey::DescribeQuorum => whole!(DescribeQuorumResponse),
        ApiKey::CreateAcls => any!(CreateAclsResponse, results),
        ApiKey::DeleteAcls => any!(DeleteAclsResponse, filter_results),
        ApiKey::AlterClientQuotas => any!(AlterClientQuotasResponse, entries),
        ApiKey::AlterUserScramCredentials => any!(AlterUserScramCredentialsResponse, results),
        ApiKey::CreateDelegationToken => whole!(CreateDelegationTokenResponse),
        ApiKey::RenewDelegationToken => whole!(RenewDelegationTokenResponse),
        ApiKey::ExpireDelegationToken => whole!(ExpireDelegationTokenResponse),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Writer;
    use ottla_protocol::messages::create_topics_response::CreatableTopicResult;

    use super::*;
    use crate::request::pending_request::ReplyTarget;

    #[test]
    fn not_controller_is_detected_among_other_errors() {
        let call = ApiCall {
            reply_to: ReplyTarget::Internal,
            caller: crate::request::caller::Caller::this_node(),
            key: ApiKey::CreateTopics,
            version: 7,
            since: Time::ZERO,
            correlation_id: 1,
            listener: 0,
            head: Bytes::new(),
            body: Bytes::new(),
            pins: 0,
        };
        let says = |codes: &[ErrorCode]| {
            let of = |code: &ErrorCode| CreatableTopicResult {
                error_code: code.code(),
                ..CreatableTopicResult::default()
            };
            let response = CreateTopicsResponse {
                topics: codes.iter().map(of).collect(),
                ..CreateTopicsResponse::default()
            };
            let mut w = Writer::new();
            response.encode(&mut w, 7).expect("a response");
            is_not_controller(&call, &w.finish().0)
        };
        assert!(says(&[ErrorCode::InvalidRequest, ErrorCode::NotController]));
        assert!(!says(&[ErrorCode::InvalidRequest, ErrorCode::None]));
    }
}
