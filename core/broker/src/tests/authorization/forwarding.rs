//! Forwarded requests are authorized as their clients.

use std::sync::Arc;

use bytes::Bytes;
use ottla_channel::Versions;
use ottla_machine::Conn;
use ottla_metadata::acl::Operation::*;
use ottla_metadata::acl::ResourceType::{Cluster, Topic};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Reader, data};

use super::*;
use crate::api::admin::forwarded;
use crate::request::caller::{Caller, Principal, Proof};
use crate::request::envelope;
use crate::request::forwarding::Forwarded;
use crate::security::authorization::Authorizer;
use crate::tests::harness::{opened, request};

/// Version 0, the type `User`, the name `alice`, the token flag, and no tagged fields.
const ALICE: &[u8] = b"\0\0\x05User\x06alice\x01\0";

fn unregister() -> Vec<u8> {
    request(ApiKey::UnregisterBroker, 0, 42, |w, v| {
        UnregisterBrokerRequest { broker_id: 5 }.encode(w, v)
    })
}

/// A broker whose controller is another node, and what it forwards of this request.
fn forward(acls: &[Acl], frame: &[u8]) -> (Harness, Conn, Forwarded) {
    let mut harness = secured(&[]);
    harness.set_acls(acls);
    let conn = harness.connect();
    harness.client(conn).want = None;
    let (now, front) = (harness.now, &mut harness.front);
    front.context.controller_is_elsewhere = true;
    front.on_received(now, conn, Bytes::copy_from_slice(frame));
    front.work(now, &mut harness.fx);
    let call = front.context.forwarded.next(now).expect("a request");
    let sent = forwarded::prepare(&mut front.context, now, call).expect("a valid request");
    (harness, conn, sent)
}

fn alice() -> Arc<Caller> {
    Arc::new(Caller {
        principal: Principal::user("alice"),
        address: "10.0.0.7".parse().ok(),
        proof: Proof::Token,
    })
}

#[test]
fn envelope_carries_the_principal_the_token_flag_and_the_address() {
    let (_, _, mut sent) = forward(&[], &unregister());
    sent.call.caller = alice();
    let bytes = data(|w| envelope::write_request(&sent, w)).expect("an envelope");
    let decoded = EnvelopeRequest::decode(&mut Reader::new(&bytes), 0).expect("an envelope");
    assert_eq!(decoded.request_principal.as_deref(), Some(ALICE));
    assert_eq!(*decoded.client_host_address, [10, 0, 0, 7]);
    assert_eq!(*decoded.request_data, unregister()[4..]);
    assert_eq!(envelope::read_caller(&decoded).as_ref(), Ok(&*alice()));
}

/// Sends UnregisterBroker in an envelope. Returns the errors of the envelope and of its contents,
/// or `None` if the request has reached the controller.
fn on_behalf_of(harness: &mut Harness, principal: &[u8], address: &[u8]) -> Option<(i16, i16)> {
    let envelope = EnvelopeRequest {
        request_data: unregister()[4..].to_vec().into(),
        request_principal: Some(principal.into()),
        client_host_address: address.into(),
    };
    let conn = harness.connect_to(CONTROLLER);
    harness.send(
        conn,
        &request(ApiKey::Envelope, 0, 42, |w, v| envelope.encode(w, v)),
    );
    if harness.requests.pop_front().is_some() {
        return None;
    }
    answered!(harness, conn, Envelope, 0, EnvelopeResponse, |it| {
        let inner = it.response_data.map_or(0, |data| {
            let data = Bytes::from(data.to_vec());
            let reader = &mut opened(ApiKey::UnregisterBroker, 0, &data).1;
            UnregisterBrokerResponse::decode(reader, 0)
                .expect("a response")
                .error_code
        });
        Some((it.error_code, inner))
    })
}

#[test]
fn controller_authorizes_the_sender_and_then_the_client() {
    let (here, elsewhere) = ([10, 0, 0, 7], [10, 0, 0, 8]);
    let of_alice = Acl {
        principal: "User:alice".to_owned(),
        host: "10.0.0.7".to_owned(),
        ..allow(Alter, Cluster)
    };
    let mut harness = secured(&[]);
    harness.set_acls(std::slice::from_ref(&of_alice));
    assert_eq!(
        on_behalf_of(&mut harness, ALICE, &here),
        Some((CLUSTER_DENIED, 0))
    );
    harness.set_acls(&[allow(All, Cluster)]);
    assert_eq!(
        on_behalf_of(&mut harness, ALICE, &here),
        Some((0, CLUSTER_DENIED))
    );
    harness.set_acls(&[allow(ClusterAction, Cluster), of_alice]);
    assert_eq!(
        on_behalf_of(&mut harness, ALICE, &elsewhere),
        Some((0, CLUSTER_DENIED))
    );
    assert_eq!(on_behalf_of(&mut harness, ALICE, &here), None);
}

#[test]
fn envelope_without_a_usable_caller_or_acls_is_rejected() {
    let mut harness = secured(&[("super.users", "User:ANONYMOUS;User:alice")]);
    let error = |code: ErrorCode| Some((code.code(), 0));
    for principal in [
        &b""[..],
        &ALICE[..9],
        b"\0\x01\x05User\x06alice\0\0",
        b"\0\0\x07User:a\x02b\0\0",
    ] {
        let outcome = on_behalf_of(&mut harness, principal, &[0; 4]);
        assert_eq!(outcome, error(ErrorCode::PrincipalDeserializationFailure));
    }
    assert_eq!(
        on_behalf_of(&mut harness, ALICE, &[0; 5]),
        error(ErrorCode::InvalidRequest)
    );
    assert_eq!(on_behalf_of(&mut harness, ALICE, &[0; 16]), None);
    let context = &mut harness.front.context;
    context.authorizer = Authorizer::new(&context.config.statics, context.switch);
    assert_eq!(
        on_behalf_of(&mut harness, ALICE, &[0; 4]),
        error(ErrorCode::NotController)
    );
    assert!(!crate::api::serves(ApiKey::Envelope, 0, false));
}

#[test]
fn envelope_errors_are_retried_or_end_the_request() {
    let respond = |error: ErrorCode| {
        let (mut harness, conn, sent) = forward(&[], &unregister());
        let response = message!(EnvelopeResponse {
            error_code: error.code()
        });
        let response = data(|w| response.encode(w, 0)).ok();
        let next = forwarded::on_envelope(&mut harness.front.context, harness.now, &sent, response);
        harness.turn();
        (harness, conn, next)
    };
    assert_eq!(respond(ErrorCode::NotController).2, Some(None));
    let (mut harness, conn, next) = respond(ErrorCode::UnsupportedVersion);
    assert!(next.is_none() && harness.closed(conn));
    let (mut harness, conn, _) = respond(ErrorCode::ClusterAuthorizationFailed);
    answered!(
        harness,
        conn,
        UnregisterBroker,
        0,
        UnregisterBrokerResponse,
        |it| assert_eq!(it.error_code, ErrorCode::UnknownServerError.code())
    );
    assert!(harness.notes.iter().any(|it| it.contains("super.users")));
}

#[test]
fn version_that_the_controller_lacks_is_not_forwarded() {
    let (mut harness, conn, sent) = forward(&[], &unregister());
    let context = &mut harness.front.context;
    context.controller_versions = Some(Versions::new(&ApiVersionsResponse::default()));
    assert!(forwarded::prepare(context, harness.now, sent.call).is_none());
    harness.turn();
    assert!(harness.closed(conn));
}

#[test]
fn auto_creation_is_forwarded_as_the_client() {
    let topic = message!(metadata_request::MetadataRequestTopic {
        name: Some("t".into())
    });
    let metadata = message!(MetadataRequest {
        topics: Some(vec![topic])
    });
    let frame = request(ApiKey::Metadata, 12, 42, |w, v| metadata.encode(w, v));
    let (mut harness, conn, sent) = forward(&[allow(All, Topic)], &frame);
    assert_eq!(
        (sent.call.key, sent.call.caller.proof),
        (ApiKey::CreateTopics, Proof::None)
    );
    assert!(harness.front.context.requests.is_empty());

    harness.topic("t", 1);
    let created = message!(create_topics_response::CreatableTopicResult { name: "t".into() });
    let response = message!(CreateTopicsResponse {
        topics: vec![created]
    });
    let inner = ottla_protocol::response(sent.call.key, 7, sent.call.correlation_id, |w| {
        response.encode(w, 7)
    });
    let response = message!(EnvelopeResponse {
        response_data: Some(inner.expect("a response").bytes[4..].to_vec().into())
    });
    let response = data(|w| response.encode(w, 0)).ok();
    let body = forwarded::on_envelope(&mut harness.front.context, harness.now, &sent, response);
    harness
        .front
        .on_forwarded(harness.now, sent.call, body.expect("a body"));
    harness.turn();
    answered!(harness, conn, Metadata, 12, MetadataResponse, |it| {
        assert_eq!(
            (it.topics[0].error_code, it.topics[0].partitions.len()),
            (0, 1)
        )
    });
}

#[test]
fn request_whose_envelope_would_be_too_large_is_rejected() {
    let (mut harness, conn, mut sent) = forward(&[], &unregister());
    let limit = sent.call.head.len() + sent.call.body.len();
    let context = &mut harness.front.context;
    Arc::make_mut(&mut context.config).socket_request_max_bytes = limit as i32;
    sent.call.caller = alice();
    assert!(forwarded::prepare(context, harness.now, sent.call).is_none());
    harness.turn();
    answered!(
        harness,
        conn,
        UnregisterBroker,
        0,
        UnregisterBrokerResponse,
        |it| assert_eq!(it.error_code, ErrorCode::InvalidRequest.code())
    );
}
