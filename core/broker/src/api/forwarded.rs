//! Client requests that only the controller can serve. If the controller is another node, they are
//! sent there in the client's version, and its response is passed back. Not an API.

mod configs;

use bytes::Bytes;
use ottla_machine::plant;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use ottla_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Writer};

use crate::connection::Reply;
use crate::forwarding::Forwarded;
use crate::pending_request::ApiCall;
use crate::request_context::RequestContext;

/// Whether only the controller can serve this API.
pub(crate) fn is_controller_api(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::AlterConfigs
            | ApiKey::CreatePartitions
            | ApiKey::ElectLeaders
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UnregisterBroker
            | ApiKey::UpdateFeatures
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
    )
}

/// Checks that a request can be decoded. The controller would close the connection on a malformed
/// one, which fails the requests of other clients too.
pub(super) fn check_syntax(call: &ApiCall) -> Result<(), DecodeError> {
    refusal(call.key, call.version, &call.body, 0, &mut Writer::new()).map(drop)
}

/// Validates a request before it is forwarded. Returns `None` if nothing remains to forward, and
/// the client has its response.
pub(crate) fn prepare(context: &mut RequestContext, call: ApiCall) -> Option<Forwarded> {
    let validated = configs::validate(&call, context.config.node_id);
    plant!(context.switch, "broker-config-forwarded-unvalidated" => let validated = None);
    let Some((rejected, valid)) = validated.filter(|(rejected, _)| !rejected.is_empty()) else {
        return Some(Forwarded::whole(call));
    };
    for it in &rejected {
        context.counters.error(call.key, it.refusal.0);
    }
    let Some(body) = configs::without(&call, &rejected) else {
        context.reply(call.reply_to, Reply::Close);
        return None;
    };
    let forwarded = Forwarded {
        call,
        body,
        rejected,
    };
    if valid > 0 {
        return Some(forwarded);
    }
    let reply = match configs::merge(&forwarded, None) {
        Some(body) => relay(context, &forwarded.call, &body),
        None => Reply::Close,
    };
    context.reply(forwarded.call.reply_to, reply);
    None
}

/// The body for the client, given the controller's. `None` if the controller's is malformed.
pub(crate) fn complete(forwarded: &Forwarded, body: Bytes) -> Option<Bytes> {
    match forwarded.rejected.is_empty() {
        true => Some(body),
        false => configs::merge(forwarded, Some(&body)),
    }
}

/// A response with a body that is already encoded.
pub(crate) fn relay(context: &mut RequestContext, call: &ApiCall, body: &[u8]) -> Reply {
    context.encode(call, |w, _| {
        w.raw(body);
        Ok(())
    })
}

/// Responds with REQUEST_TIMED_OUT because no controller was found in time. Clients retry that
/// error.
pub(crate) fn reject(context: &mut RequestContext, call: &ApiCall) -> Reply {
    let error = ErrorCode::RequestTimedOut;
    context.counters.error(call.key, error);
    let mut read = Ok(());
    let reply = context.encode(call, |w, version| {
        let written = refusal(call.key, version, &call.body, error.code(), w);
        written.unwrap_or_else(|why| {
            read = Err(why);
            Ok(())
        })
    });
    match read {
        Ok(()) => reply,
        Err(_) => Reply::Close,
    }
}

fn refusal(
    key: ApiKey,
    version: i16,
    body: &[u8],
    error: i16,
    w: &mut Writer,
) -> Result<Result<(), EncodeError>, DecodeError> {
    let r = &mut Reader::of_request(body);
    macro_rules! refused {
        ($request:ident) => {
            $request::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        };
    }
    Ok(match key {
        ApiKey::CreateTopics => refused!(CreateTopicsRequest),
        ApiKey::DeleteTopics => refused!(DeleteTopicsRequest),
        ApiKey::AlterConfigs => refused!(AlterConfigsRequest),
        ApiKey::CreatePartitions => refused!(CreatePartitionsRequest),
        ApiKey::ElectLeaders => refused!(ElectLeadersRequest),
        ApiKey::IncrementalAlterConfigs => refused!(IncrementalAlterConfigsRequest),
        ApiKey::AlterPartitionReassignments => refused!(AlterPartitionReassignmentsRequest),
        ApiKey::ListPartitionReassignments => refused!(ListPartitionReassignmentsRequest),
        ApiKey::UnregisterBroker => refused!(UnregisterBrokerRequest),
        ApiKey::DescribeQuorum => refused!(DescribeQuorumRequest),
        ApiKey::AddRaftVoter => refused!(AddRaftVoterRequest),
        ApiKey::RemoveRaftVoter => refused!(RemoveRaftVoterRequest),
        _ => refused!(UpdateFeaturesRequest),
    })
}
