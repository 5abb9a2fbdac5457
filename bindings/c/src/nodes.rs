//! Finds partition leaders and injects faults into single nodes of a cluster.

use std::mem::MaybeUninit;
use std::time::Duration;

use crate::broker::{OttlaBroker, with};
use crate::error::OttlaError;
use crate::pointers::{Text, given};

/// Finds the leader of a partition. If the leader is stopped or isolated, this waits for a new one.
///
/// `node`: output for its node id.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_leader(
    broker: Option<&OttlaBroker>,
    topic: Text,
    partition: i32,
    node: Option<&mut MaybeUninit<i32>>,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let node = given(node, "the output pointer for the node")?;
        node.write(broker.leader(topic.read("the topic")?, partition)?);
        Ok(())
    })
}

/// Restarts a node with the same data and port, and waits until it has caught up. If no majority of
/// the nodes is running, this returns immediately.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_start_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.start_node(node)?))
}

/// Stops a node cleanly, after moving its partition leaderships to other nodes.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_stop_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.stop_node(node)?))
}

/// Kills a node as `kill -9` would. Written data survives, whether it was synced or not.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_crash_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.crash_node(node)?))
}

/// Simulates a power failure of one node: it loses the data that was not synced. Requires an
/// in-memory cluster.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_power_cut_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.power_cut_node(node)?))
}

/// Fills a node's disk until `ottla_heal`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_disk_full_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.disk_full_node(node)?))
}

/// Adds latency to a node's disk until `ottla_heal`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_slow_disk_node(
    broker: Option<&OttlaBroker>,
    node: i32,
    by_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        Ok(broker.slow_disk_node(node, Duration::from_millis(by_ms))?)
    })
}

/// Freezes a node until `ottla_resume_node`. Connections stay open but get no responses.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_pause_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.pause_node(node)?))
}

/// Resumes a paused node.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_resume_node(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.resume_node(node)?))
}

/// Partitions the network between two nodes until `ottla_heal`. Clients still reach both.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_cut(
    broker: Option<&OttlaBroker>,
    one: i32,
    other: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.cut(one, other)?))
}

/// Partitions the network between a node and its clients until `ottla_heal`. Other nodes still
/// reach it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_cut_clients(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.cut_clients(node)?))
}

/// Partitions a node from all other nodes until `ottla_heal`. Clients still reach it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_isolate(
    broker: Option<&OttlaBroker>,
    node: i32,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.isolate(node)?))
}

/// Isolates a partition's leader until `ottla_heal`. A new leader is elected after
/// `broker.session.timeout.ms`, which defaults to 2 seconds here.
///
/// `node`: optional output for the id of the isolated node.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_isolate_leader(
    broker: Option<&OttlaBroker>,
    topic: Text,
    partition: i32,
    node: Option<&mut MaybeUninit<i32>>,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let isolated = broker.isolate_leader(topic.read("the topic")?, partition)?;
        node.map(|node| node.write(isolated));
        Ok(())
    })
}
