//! Requests that Kafka brokers forward in envelopes are served like direct ones, and their
//! responses are wrapped.

use ottla_controller::{Request, Response};
use ottla_machine::{Conn, NodeId};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Writer};

use super::harness::{Harness, opened, request};

/// The controller listener is numbered after the client listeners.
const CONTROLLER: u16 = 2;

/// Sends a request in an envelope.
fn pass_on(
    harness: &mut Harness,
    conn: Conn,
    key: ApiKey,
    version: i16,
    body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
) {
    let inside = request(key, version, 7, body);
    let envelope = EnvelopeRequest {
        request_data: inside[4..].into(),
        request_principal: Some(b"a principal".into()),
        client_host_address: (&[127, 0, 0, 1]).into(),
    };
    let bytes = request(ApiKey::Envelope, 0, 42, |w, v| envelope.encode(w, v));
    harness.send(conn, &bytes);
}

/// The error code and contents of the response envelope.
fn sealed(harness: &mut Harness, conn: Conn) -> (i16, Option<Vec<u8>>) {
    answered!(harness, conn, Envelope, 0, EnvelopeResponse, |it| {
        (it.error_code, it.response_data.map(|data| data.to_vec()))
    })
}

fn unregister(harness: &mut Harness, conn: Conn) {
    let asked = UnregisterBrokerRequest { broker_id: 5 };
    pass_on(harness, conn, ApiKey::UnregisterBroker, 0, |w, v| {
        asked.encode(w, v)
    });
}

#[test]
fn enveloped_request_gets_an_enveloped_response() {
    let mut harness = Harness::new();
    let conn = harness.connect_to(CONTROLLER);
    unregister(&mut harness, conn);
    harness.controller(|asked| {
        assert!(matches!(asked, Request::UnregisterBroker(NodeId(5))));
        let why = "There is no such broker.".to_owned();
        Response::UnregisterBroker(Err((ErrorCode::BrokerIdNotRegistered, why)))
    });
    let (code, data) = sealed(&mut harness, conn);
    let data = data.expect("a response").into();
    let (number, mut reader) = opened(ApiKey::UnregisterBroker, 0, &data);
    let answer = UnregisterBrokerResponse::decode(&mut reader, 0).expect("a response");
    assert_eq!((code, number, reader.left()), (0, 7, 0));
    assert_eq!(answer.error_code, ErrorCode::BrokerIdNotRegistered.code());
}

#[test]
fn envelope_reports_not_controller() {
    let mut harness = Harness::new();
    let conn = harness.connect_to(CONTROLLER);
    unregister(&mut harness, conn);
    harness.controller(|_| Response::Refused((ErrorCode::NotController, String::new())));
    let answer = sealed(&mut harness, conn);
    assert_eq!(answer, (ErrorCode::NotController.code(), None));
}

#[test]
fn envelope_with_an_unforwardable_request_is_rejected() {
    let mut harness = Harness::new();
    let conn = harness.connect_to(CONTROLLER);
    let nested = EnvelopeRequest::default();
    pass_on(&mut harness, conn, ApiKey::Envelope, 0, |w, v| {
        nested.encode(w, v)
    });
    let answer = sealed(&mut harness, conn);
    assert_eq!(answer, (ErrorCode::InvalidRequest.code(), None));
    // A truncated body.
    pass_on(&mut harness, conn, ApiKey::UnregisterBroker, 0, |w, _| {
        w.i16(0);
        Ok(())
    });
    let answer = sealed(&mut harness, conn);
    assert_eq!(answer, (ErrorCode::UnsupportedVersion.code(), None));
}
