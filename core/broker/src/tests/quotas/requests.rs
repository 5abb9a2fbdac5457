//! `request_percentage`, and the delay in the responses of all APIs.

use ottla_api_cases::case;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Writer};

use super::{CONTROLLER, EACH_USER, Harness, frame, limited, opened};
use crate::api;
use crate::network::quota::{cost, throttle_field};

const REQUESTS: &str = "request_percentage";

fn api_versions() -> Vec<u8> {
    let request = ApiVersionsRequest {
        client_software_name: "software".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    frame("a", ApiKey::ApiVersions, 3, |w, v| request.encode(w, v))
}

#[test]
fn delay_is_set_in_every_response_that_has_the_field() {
    for (&key, of_controller) in ApiKey::ALL.iter().flat_map(|it| [(it, false), (it, true)]) {
        let versions = ottla_protocol::versions(key);
        for version in versions.filter(|it| api::serves(key, *it, of_controller)) {
            let case = case(key, version, of_controller).expect("a served API has a case");
            let mut w = Writer::new();
            let refused = refusal::refuse(key, version, &case.body, 1, &mut w);
            refused.expect("a request").expect("a response");
            let body = w.finish().0;
            let before = (case.show)(&body, version);
            let expected = before.replace("throttle_time_ms: 0", "throttle_time_ms: 77777");
            match throttle_field::with_delay(key, version, &body, 77_777) {
                Some(body) => {
                    assert_ne!(before, expected, "{key} {version}");
                    assert_eq!((case.show)(&body, version), expected, "{key} {version}");
                }
                None => assert!(before == expected || version < 3, "{key} {version}"),
            }
        }
    }
}

#[test]
fn client_that_ignores_delays_gets_its_share_of_a_thread() {
    let mut harness = limited(EACH_USER, REQUESTS, 0.01);
    let conn = harness.connect();
    let request = ListGroupsRequest::default();
    let request = frame("a", ApiKey::ListGroups, 1, |w, v| request.encode(w, v));
    harness.send(conn, &request.repeat(1_000));
    (0..1_000).for_each(|_| harness.pass_ms(100));
    let frames = harness.frames(conn);
    let each = cost::REQUEST_NS + cost::of_fields(frames[0].len() - 4);
    let expected = 110.0 * 100_000.0 / each;
    assert!(
        (frames.len() as f64 - expected).abs() < 2.0,
        "{}",
        frames.len()
    );
    let (_, mut last) = opened(ApiKey::ListGroups, 1, &frames[frames.len() - 1]);
    let last = ListGroupsResponse::decode(&mut last, 1).expect("a response");
    assert!(last.throttle_time_ms > 0);
}

#[test]
fn delay_is_at_most_one_window_and_spares_nodes() {
    let mut harness = Harness::with(&[("quota.window.size.seconds", "2")]);
    harness.set_quota(EACH_USER, REQUESTS, Some(1e-6));
    for (listener, expected) in [(0, 2_000), (CONTROLLER, 0)] {
        let conn = harness.connect_to(listener);
        harness.send(conn, &api_versions());
        let delay_ms = answered!(harness, conn, ApiVersions, 3, ApiVersionsResponse, |it| it
            .throttle_time_ms);
        assert_eq!(delay_ms, expected);
    }
    assert_eq!(
        harness.sample("ottla_throttled_requests_total request_percentage"),
        1
    );
}

#[test]
fn node_requests_are_exempt_only_if_authorized() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [
        ("authorizer.class.name", class),
        ("super.users", "User:node"),
    ];
    let requests = [
        frame("a", ApiKey::WriteTxnMarkers, 1, |w, v| {
            WriteTxnMarkersRequest::default().encode(w, v)
        }),
        frame("a", ApiKey::AddPartitionsToTxn, 4, |w, v| {
            AddPartitionsToTxnRequest::default().encode(w, v)
        }),
        frame("a", ApiKey::ListOffsets, 5, |w, v| {
            ListOffsetsRequest {
                replica_id: 2,
                ..Default::default()
            }
            .encode(w, v)
        }),
        frame("a", ApiKey::Fetch, 11, |w, v| {
            FetchRequest {
                replica_id: 2,
                ..Default::default()
            }
            .encode(w, v)
        }),
    ];
    for request in requests {
        for (user, muted) in [("node", 0), ("eve", 1)] {
            let mut harness = Harness::with(&settings);
            harness.set_quota(EACH_USER, REQUESTS, Some(1e-6));
            let conn = harness.connect_as(user);
            harness.send(conn, &request);
            assert_eq!(harness.sample("ottla_muted_connections"), muted);
        }
    }
}
