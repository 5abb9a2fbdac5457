//! Connections that the driver accepts before it delivers the `Start` command.

use ottla_machine::Endpoint;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::ApiVersionsRequest;

use super::controlled_shutdown::CONTROLLER;
use super::shutdown::frame;
use super::*;

fn assert_served(world: &mut World, conn: Conn) {
    let request = ApiVersionsRequest::default();
    let request = frame(ApiKey::ApiVersions, 0, |w, v| request.encode(w, v));
    world.send(conn, &request);
    world.quiet();
    assert_eq!(world.answers(conn, ApiKey::ApiVersions, 0).len(), 1);
}

#[test]
fn voter_that_connects_before_start_is_served_before_the_quorum_forms() {
    let voter = |(id, host): (i32, &str)| {
        let host = host.into();
        (NodeId(id), Endpoint { host, port: 9093 })
    };
    let mut start = starting(&[], 1);
    start.quorum = QuorumSettings {
        voters: [(1, "localhost"), (2, "two")].map(voter).into(),
        open: true,
        ..QuorumSettings::default()
    };
    let mut world = World::unstarted(empty(), 1);
    let conn = world.connect_to(CONTROLLER);
    world.start(start);
    world.quiet();
    assert_served(&mut world, conn);
    assert_eq!(world.told, []);
}

#[test]
fn client_that_connects_before_start_is_served_once_the_node_is_ready() {
    let mut world = World::unstarted(empty(), 1);
    let conn = world.connect();
    world.start(starting(&[], 1));
    assert_served(&mut world.up(), conn);
}
