//! The metrics that a shard reports for its replicas.

use std::collections::BTreeMap;

use ottla_machine::{Inspect, Machine};

use crate::world::{Setting, World};

#[derive(Default)]
pub struct Shown(pub BTreeMap<&'static str, i64>);

impl Inspect for Shown {
    fn counter(&mut self, name: &'static str, _: &[(&'static str, &str)], value: u64) {
        self.0.insert(name, value as i64);
    }

    fn gauge(&mut self, name: &'static str, _: &[(&'static str, &str)], value: i64) {
        self.0.insert(name, value);
    }
}

#[test]
fn under_replicated_partitions_are_counted() {
    let mut world = World::new(Setting::clean(6));
    world.cluster.topic_on("t", 1, 2, &[1, 2, 3], &[1, 2, 3]);
    world.cluster.topic_on("others", 2, 1, &[2, 1], &[2]);
    world.cluster.elect(2, 0, 2);
    world.cluster.config("t", "min.insync.replicas", "2");
    let mut world = world.up();
    let mut health = |isr: &[i32]| {
        world.cluster.isr(1, 0, isr);
        world.follow();
        world.run();
        let mut shown = Shown::default();
        world.shard.inspect(&mut shown);
        [
            "leadercount",
            "underreplicatedpartitions",
            "underminisrpartitioncount",
            "atminisrpartitioncount",
            "isrshrinks_total",
            "isrexpands_total",
        ]
        .map(|name| {
            let name = format!("kafka_server_replicamanager_{name}");
            shown.0[&*name]
        })
    };
    assert_eq!(health(&[1, 2, 3]), [2, 0, 0, 0, 0, 0]);
    assert_eq!(health(&[1, 2]), [2, 1, 0, 1, 1, 0]);
    assert_eq!(health(&[1]), [2, 1, 1, 0, 2, 0]);
    assert_eq!(health(&[1, 2, 3]), [2, 0, 0, 0, 2, 1]);
}

fn scrape(world: &World) -> BTreeMap<&'static str, i64> {
    let mut shown = Shown::default();
    world.shard.inspect(&mut shown);
    shown.0
}

#[test]
fn only_the_leader_reports_offsets() {
    let mut world = World::new(Setting::clean(7));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1]);
    let mut world = world.up();
    world.produce(1, 0, -1, "record");
    world.run();
    assert_eq!(scrape(&world)["kafka_topic_partition_current_offset"], 1);
    world.cluster.isr(1, 0, &[1, 2]);
    world.cluster.elect(1, 0, 2);
    world.follow();
    world.run();
    let page = scrape(&world);
    assert!(!page.contains_key("kafka_topic_partition_current_offset"));
    assert!(!page.contains_key("kafka_topic_partition_oldest_offset"));
    assert!(page["kafka_log_log_size"] > 0);
}

#[test]
fn topic_counters_do_not_drop_when_a_replica_moves_away() {
    let mut world = World::new(Setting::clean(8));
    world.cluster.topic("t", 1, 2);
    let mut world = world.up();
    world.produce(1, 0, -1, "moves");
    world.produce(1, 1, -1, "stays");
    world.run();
    world.cluster.reassign(1, 0, 2);
    world.follow();
    world.run();
    let page = scrape(&world);
    assert_eq!(page["ottla_replicas"], 1);
    assert_eq!(page["kafka_server_brokertopicmetrics_messagesin_total"], 2);
}
