//! Tests how a client handles a broker that misbehaves. Generated runs test it with real brokers.

use std::sync::Arc;

use ottla_protocol::messages::ApiVersionsResponse;
use ottla_protocol::{ApiKey, response};

use super::{Act, Client};
use crate::draw::Draw;
use crate::environment::net::{ClientSocketEvent, Link, NODE};
use crate::oracle::rig;
use crate::script::SECOND;

/// Responds to a client's first request with a changed response, and waits for any timeout. Returns
/// whether the client reported it as answered, as garbled and as lost.
fn outcome(change: fn(&mut Vec<u8>)) -> [bool; 3] {
    let script = Arc::new(rig::script(vec![rig::create(1)]));
    let (mut client, link) = (Client::new(script, 0, Draw::new(1)), Link::new(1, 1));
    let mut acts = Vec::new();
    client.on_time(SECOND, 0, &mut acts);
    client.connecting(NODE, link);
    client.on_net(SECOND, 0, ClientSocketEvent::Connected(link), &mut acts);
    let Some(Act::SentRequest(request)) = acts.iter().find(|it| matches!(it, Act::SentRequest(_)))
    else {
        panic!("no request was sent: {acts:?}");
    };
    let (version, body) = (request.version, ApiVersionsResponse::default());
    let frame = response(ApiKey::ApiVersions, version, 1, |it| {
        body.encode(it, version)
    });
    let mut bytes = frame.unwrap().bytes.to_vec();
    change(&mut bytes);
    let first = request.number;
    client.on_net(
        SECOND,
        0,
        ClientSocketEvent::Received(link, bytes.into()),
        &mut acts,
    );
    client.on_time(600 * SECOND, 0, &mut acts);
    [
        acts.iter().any(|it| matches!(it, Act::Responded(..))),
        acts.iter().any(|it| matches!(it, Act::Garbled(..))),
        acts.iter()
            .any(|it| matches!(it, Act::Lost(lost) if lost.number == first)),
    ]
}

#[test]
fn invalid_response_is_reported() {
    assert_eq!(outcome(|_| {}), [true, false, false]);
    let changes: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes[0] = 0xff,
        |bytes| bytes[7] ^= 1,
        |bytes| {
            bytes.push(0);
            bytes[3] += 1;
        },
        |bytes| {
            bytes.pop();
            bytes[3] -= 1;
        },
    ];
    for change in changes {
        assert_eq!(outcome(change), [false, true, true]);
    }
}

#[test]
fn request_without_a_complete_response_times_out() {
    assert_eq!(outcome(|bytes| bytes.truncate(6)), [false, false, true]);
}
