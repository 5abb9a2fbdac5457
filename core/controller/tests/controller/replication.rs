//! Topics have up to three replicas and need two in sync, unless somebody chose otherwise.

use std::sync::Arc;

use ottla_controller::{
    ConfigAlteration, ConfigChange, Controller, Heartbeat, IsrChange, NewPartitions, NewTopic,
    Reassignment, Request, Response, internal_topic, is_one_disk_chosen, limits,
};
use ottla_machine::{Cause, NodeId, NullEmit, Ticket};
use ottla_metadata::config::StaticConfig;
use ottla_metadata::{Partition, Resource};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRecord;

use crate::world::{ONE, TWO, World, alive, at, code, registration};

const THREE: NodeId = NodeId(3);
const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
const TRANSACTIONS_MIN_ISR: &str = "transaction.state.log.min.isr";
const MIN_ISR: &str = "min.insync.replicas";

type Settings<'a> = &'a [(&'a str, &'a str)];

fn cluster(brokers: i32, controller_settings: Settings<'_>) -> World {
    let mut world = World::fresh(controller_settings);
    for id in 1..=brokers {
        world.join(NodeId(id), 1, -1);
    }
    world
}

/// Starts another controller on the same log, without the records that `drops` selects.
fn reopened(
    world: &World,
    settings: Settings<'_>,
    drops: fn(&MetadataRecord<'_>) -> bool,
) -> World {
    let mut next = World::over(Controller::new(), world.log.start, settings);
    assert!(next.runtime.end().is_empty());
    for (offset, record) in (world.log.start..).zip(&world.log.values) {
        if !drops(&MetadataRecord::decode(record).unwrap()) {
            let producer = None;
            let entry = ottla_machine::Entry::Record { producer, record };
            next.runtime.load(ottla_machine::Offset(offset), entry);
        }
    }
    next.runtime.skip(world.runtime.end_offset());
    next.log.values.clone_from(&world.log.values);
    next.begin();
    next.wait(0);
    next
}

fn restarted(world: &World, settings: Settings<'_>) -> World {
    reopened(world, settings, |_| false)
}

/// The cluster as an earlier release would have stored it, after its upgrade.
fn upgraded(world: &World, settings: Settings<'_>) -> World {
    reopened(
        world,
        settings,
        |record| matches!(record, MetadataRecord::Config(it) if it.resource_name.starts_with("replication/")),
    )
}

fn topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic {
        partitions,
        replication_factor,
        ..NewTopic::with_defaults(name)
    }
}

fn create(world: &mut World, name: &str, partitions: i32, factor: i16) {
    let results = world.create(vec![topic(name, partitions, factor)]);
    assert_eq!(code(&results[0].1), ErrorCode::None);
}

/// Creates a topic as a broker with these settings does when it knows of `brokers` brokers.
fn create_internal(
    world: &mut World,
    name: &str,
    brokers: usize,
    settings: Settings<'_>,
) -> ErrorCode {
    let mut statics = StaticConfig::new();
    let partitions = [
        ("offsets.topic.num.partitions", "6"),
        ("transaction.state.log.num.partitions", "6"),
    ];
    for (key, value) in partitions.iter().chain(settings) {
        statics.set(key, value).unwrap();
    }
    let topic = internal_topic(name, &statics.for_cluster_size(brokers)).unwrap();
    code(&world.create(vec![topic])[0].1)
}

fn partitions(world: &World, name: &str) -> Vec<Arc<Partition>> {
    let topic = world.image().topic_named(name).unwrap();
    topic.partitions.to_vec()
}

fn replica_counts(world: &World, name: &str) -> Vec<usize> {
    let partitions = partitions(world, name);
    partitions.iter().map(|it| it.replicas.len()).collect()
}

/// The first partition's settled replicas and its adding ones, sorted.
fn shape(world: &World, name: &str) -> [Vec<i32>; 2] {
    let partition = &partitions(world, name)[0];
    [false, true].map(|is_adding| {
        let replicas = partition.replicas.iter();
        let replicas = replicas.filter(|id| partition.adding.contains(id) == is_adding);
        let mut ids: Vec<i32> = replicas.map(|id| id.0).collect();
        ids.sort_unstable();
        ids
    })
}

fn add_partitions(world: &mut World, name: &str, count: i32) {
    let response = world.send(Request::CreatePartitions {
        topics: vec![NewPartitions {
            name: name.to_owned(),
            count,
            assignments: None,
        }],
        validate_only: false,
    });
    assert!(matches!(response, Response::CreatePartitions(it) if it[0].1.is_ok()));
}

fn min_isr(world: &World, name: &str) -> i64 {
    let layers = world.image().layers(Some(name), ONE, &world.view.statics);
    layers.integer(MIN_ISR)
}

fn is_chosen(world: &World, name: &str) -> bool {
    let topic = world.image().topic_named(name).unwrap();
    is_one_disk_chosen(world.image(), &world.view.statics, topic)
}

/// Adds a broker, and runs the round that follows.
fn grow(world: &mut World, id: NodeId) {
    world.join(id, 1, -1);
    world.wait(0);
}

fn set_fenced(world: &mut World, id: NodeId, want_fence: bool) {
    let epoch = world.image().broker(id).unwrap().epoch;
    let beat = alive(id, epoch, world.runtime.end_offset());
    world.beat(Heartbeat { want_fence, ..beat }).unwrap();
}

/// The leaders report that all active replicas of a topic are in sync. The next round follows.
fn catch_up(world: &mut World, name: &str) {
    let topic_id = world.image().topic_named(name).unwrap().id;
    for (index, partition) in (0..).zip(partitions(world, name)) {
        let is_active = |id: &&NodeId| world.image().broker(**id).unwrap().is_active();
        let active = partition.replicas.iter().filter(is_active);
        let isr = active.map(|id| (*id, -1)).collect();
        let response = world.send(Request::AlterPartition {
            broker: partition.leader,
            epoch: world.image().broker(partition.leader).unwrap().epoch,
            partitions: vec![IsrChange {
                topic_id,
                index,
                leader_epoch: partition.leader_epoch,
                partition_epoch: partition.partition_epoch,
                isr,
            }],
        });
        let accepted =
            matches!(&response, Response::AlterPartition(Ok(states)) if states[0].error.is_none());
        assert!(accepted, "{response:?}");
    }
    world.wait(limits::GROWTH_ROUND_MS);
}

fn reassign(world: &mut World, name: &str, replicas: Option<&[i32]>) {
    let response = world.send(Request::AlterPartitionReassignments {
        partitions: vec![Reassignment {
            topic: name.to_owned(),
            index: 0,
            replicas: replicas.map(<[i32]>::to_vec),
        }],
        factor_may_change: true,
    });
    assert_eq!(
        response,
        Response::AlterPartitionReassignments(vec![Ok(())])
    );
}

fn alter(world: &mut World, resource: Resource, replaces: bool, change: (&str, ConfigChange)) {
    let response = world.send(Request::AlterConfigs {
        resources: vec![ConfigAlteration {
            resource,
            replaces,
            changes: vec![(change.0.to_owned(), change.1)],
        }],
        validate_only: false,
    });
    assert_eq!(response, Response::AlterConfigs(vec![Ok(())]));
}

fn set_cluster_min_isr(world: &mut World, value: &str) {
    let change = (MIN_ISR, ConfigChange::Set(value.to_owned()));
    alter(world, Resource::cluster(), false, change);
}

#[test]
fn topics_get_one_replica_per_broker_up_to_three() {
    for (brokers, replicas) in [(1, 1), (2, 2), (3, 3), (5, 3)] {
        // The requesting broker may not have seen the other registrations yet.
        for known in [1, brokers as usize] {
            let mut world = cluster(brokers, &[]);
            create(&mut world, "t", 6, -1);
            create(&mut world, "_schemas", 6, -1);
            create_internal(&mut world, OFFSETS, known, &[]);
            create_internal(&mut world, TRANSACTIONS, known, &[]);
            for name in ["t", "_schemas", OFFSETS, TRANSACTIONS] {
                assert_eq!(replica_counts(&world, name), [replicas; 6]);
                assert_eq!(min_isr(&world, name), 2);
            }
        }
    }
}

#[test]
fn broker_that_is_down_gets_its_replica() {
    let mut world = cluster(3, &[]);
    set_fenced(&mut world, THREE, true);
    create(&mut world, "t", 2, -1);
    assert_eq!(replica_counts(&world, "t"), [3, 3]);
}

#[test]
fn automatic_topics_grow_as_brokers_join_one_after_another() {
    let mut world = cluster(1, &[]);
    create(&mut world, "t", 6, -1);
    create_internal(&mut world, OFFSETS, 1, &[]);
    for (id, replicas) in [(2, 2), (3, 3), (4, 3)] {
        grow(&mut world, NodeId(id));
        for name in ["t", OFFSETS] {
            assert_eq!(replica_counts(&world, name), [replicas; 6]);
            for partition in partitions(&world, name) {
                let writable = partition.isr.len();
                assert_eq!(partition.replication_factor(), writable);
            }
            catch_up(&mut world, name);
        }
    }
    let mut preferred = [0; 3];
    for partition in partitions(&world, "t") {
        assert_eq!(partition.replication_factor(), 3);
        preferred[partition.replicas[0].0 as usize - 1] += 1;
    }
    assert_eq!(preferred, [2, 2, 2]);
}

#[test]
fn second_replica_counts_although_the_third_broker_fails() {
    let mut world = cluster(1, &[]);
    create(&mut world, "t", 1, -1);
    grow(&mut world, TWO);
    grow(&mut world, THREE);
    assert_eq!(shape(&world, "t"), [vec![1], vec![2]]);
    catch_up(&mut world, "t");
    set_fenced(&mut world, THREE, true);
    world.wait(limits::GROWTH_ROUND_MS);
    assert_eq!(shape(&world, "t"), [vec![1, 2], vec![3]], "it may return");
    grow(&mut world, NodeId(4));
    assert_eq!(shape(&world, "t"), [vec![1, 2], vec![4]]);
    world.send(Request::UnregisterBroker(NodeId(4)));
    world.wait(limits::GROWTH_ROUND_MS);
    assert_eq!(shape(&world, "t"), [vec![1, 2], vec![]]);
}

#[test]
fn reassignment_to_the_automatic_factor_leaves_the_topic_automatic() {
    let mut world = cluster(1, &[]);
    create(&mut world, "t", 1, -1);
    grow(&mut world, TWO);
    grow(&mut world, THREE);
    reassign(&mut world, "t", Some(&[1, 2, 3]));
    set_fenced(&mut world, THREE, true);
    catch_up(&mut world, "t");
    assert_eq!(shape(&world, "t"), [vec![1, 2], vec![]]);
    set_fenced(&mut world, THREE, false);
    world.wait(0);
    assert_eq!(shape(&world, "t"), [vec![1, 2], vec![3]]);
}

#[test]
fn reassignment_above_a_later_setting_keeps_the_replica_of_a_failed_broker() {
    let mut world = cluster(1, &[]);
    create(&mut world, "t", 1, -1);
    let mut world = restarted(&world, &[("default.replication.factor", "1")]);
    grow(&mut world, TWO);
    grow(&mut world, THREE);
    reassign(&mut world, "t", Some(&[1, 2, 3]));
    set_fenced(&mut world, THREE, true);
    catch_up(&mut world, "t");
    set_fenced(&mut world, THREE, false);
    world.wait(limits::GROWTH_ROUND_MS);
    catch_up(&mut world, "t");
    assert_eq!(shape(&world, "t"), [vec![1, 2, 3], vec![]]);
}

#[test]
fn new_target_drops_an_adding_replica_that_has_not_caught_up() {
    let mut world = cluster(4, &[]);
    world.topic("t", &[&[1]]);
    reassign(&mut world, "t", Some(&[1, 2, 3]));
    reassign(&mut world, "t", Some(&[1, 2, 4]));
    assert_eq!(shape(&world, "t"), [vec![1], vec![2, 4]]);
    reassign(&mut world, "t", None);
    assert_eq!(shape(&world, "t"), [vec![1], vec![]]);
}

#[test]
fn later_replication_factor_setting_limits_growth() {
    // The brokers at the topic's creation, the setting, and the replicas in the end.
    for (brokers, setting, replicas) in [(1, "1", 1), (1, "2", 2), (2, "1", 2), (1, "5", 3)] {
        let mut world = cluster(brokers, &[]);
        create(&mut world, "t", 1, -1);
        let mut world = restarted(&world, &[("default.replication.factor", setting)]);
        for id in brokers + 1..=3 {
            grow(&mut world, NodeId(id));
            catch_up(&mut world, "t");
        }
        add_partitions(&mut world, "t", 2);
        assert_eq!(replica_counts(&world, "t"), [replicas; 2], "{setting}");
        assert_eq!(is_chosen(&world, "t"), replicas == 1);
    }
}

#[test]
fn growth_copies_a_few_partitions_at_a_time_and_survives_a_failover() {
    let window = limits::GROWING_PARTITIONS;
    let mut world = cluster(1, &[]);
    create(&mut world, "t", 2 * window as i32 + 1, -1);
    let grown = |world: &World| {
        replica_counts(world, "t")
            .iter()
            .filter(|it| **it == 2)
            .count()
    };
    grow(&mut world, TWO);
    world.wait(limits::GROWTH_ROUND_MS);
    assert_eq!(grown(&world), window);
    let mut world = restarted(&world, &[]);
    assert_eq!(grown(&world), window);
    catch_up(&mut world, "t");
    assert_eq!(grown(&world), 2 * window);
    catch_up(&mut world, "t");
    assert_eq!(grown(&world), 2 * window + 1);
}

#[test]
fn new_broker_that_fails_does_not_hold_up_the_next_one() {
    let count = limits::GROWING_PARTITIONS + 1;
    let mut world = cluster(1, &[]);
    create(&mut world, "a", limits::GROWING_PARTITIONS as i32, -1);
    grow(&mut world, TWO);
    set_fenced(&mut world, TWO, true);
    grow(&mut world, THREE);
    assert!(
        partitions(&world, "a")
            .iter()
            .all(|it| it.replicas.contains(&THREE))
    );

    // A new partition does not wait for the older ones.
    add_partitions(&mut world, "a", count as i32);
    assert_eq!(partitions(&world, "a")[count - 1].replication_factor(), 3);
}

#[test]
fn chosen_replication_factor_is_never_changed() {
    let mut world = cluster(1, &[]);
    create(&mut world, "requested", 1, 1);
    create(&mut world, "_schemas", 1, 1);
    world.topic("assigned", &[&[1]]);
    // Only the broker has this setting.
    create_internal(&mut world, OFFSETS, 1, &[(OFFSETS_REPLICAS, "1")]);
    for name in ["reduced", "cancelled", "reordered"] {
        create(&mut world, name, 1, -1);
    }
    grow(&mut world, TWO);
    catch_up(&mut world, "reduced");
    catch_up(&mut world, "reordered");
    reassign(&mut world, "reduced", Some(&[1]));
    reassign(&mut world, "cancelled", None);
    reassign(&mut world, "reordered", Some(&[2, 1]));
    grow(&mut world, THREE);
    for name in [
        "requested",
        "_schemas",
        "assigned",
        OFFSETS,
        "reduced",
        "cancelled",
    ] {
        assert_eq!(replica_counts(&world, name)[0], 1, "{name}");
        assert_eq!(is_chosen(&world, name), name != "cancelled", "{name}");
    }
    assert_eq!(replica_counts(&world, "reordered"), [3]);

    // The choice outlives the setting.
    let mut world = cluster(1, &[("default.replication.factor", "1")]);
    create(&mut world, "t", 1, -1);
    let mut world = restarted(&world, &[]);
    grow(&mut world, TWO);
    assert_eq!(replica_counts(&world, "t"), [1]);
}

#[test]
fn explicit_replication_factor_waits_for_enough_brokers() {
    let three = [(OFFSETS_REPLICAS, "3")];
    for (of_broker, of_controller) in [(&three[..], &[][..]), (&[][..], &three[..])] {
        let mut world = cluster(2, of_controller);
        let result = create_internal(&mut world, OFFSETS, 2, of_broker);
        assert_eq!(result, ErrorCode::InvalidReplicationFactor);
    }
}

#[test]
fn deleted_topic_leaves_no_entry() {
    let mut world = cluster(1, &[]);
    let entries = |world: &World| {
        let configs = world.image().configs();
        configs
            .filter(|(resource, _)| resource.name.starts_with("replication/"))
            .count()
    };
    create(&mut world, "t", 1, -1);
    assert_eq!(entries(&world), 1);
    let topics = vec![(Some("t".to_owned()), ottla_protocol::Uuid::ZERO)];
    world.send(Request::DeleteTopics { topics });
    assert_eq!(entries(&world), 0);
}

#[test]
fn creation_waits_briefly_for_the_brokers_of_three_controllers() {
    for (arrivals, replicas) in [(&[TWO, THREE][..], 3), (&[TWO], 2), (&[], 1)] {
        let voters = [("controller.quorum.voters", "1@a:1,2@b:1,3@c:1")];
        let mut world = cluster(1, &voters);
        create(&mut world, "explicit", 1, 1);
        let ticket = Ticket {
            request: 1,
            generation: 0,
            slot: 0,
        };
        let request = Request::CreateTopics {
            topics: vec![topic("t", 1, -1)],
            validate_only: false,
        };
        let cause = Cause::Request(ticket, request);
        let World {
            runtime, log, view, ..
        } = &mut world;
        let outcome = runtime.step(at(0), view, cause, log, &mut NullEmit);
        assert!(outcome.replies.is_empty());
        for id in arrivals {
            world.try_register(registration(*id, 1, -1)).unwrap();
        }
        let due_ms = if replicas == 3 { 0 } else { limits::FORMING_MS };
        if 0 < due_ms {
            world.wait(due_ms - 1);
        }
        assert_eq!(world.runtime.waiting(), [ticket]);
        let World {
            runtime, log, view, ..
        } = &mut world;
        let _ = runtime.on_time(at(due_ms), view, log, &mut NullEmit);
        let replies = runtime.on_high_watermark(runtime.end_offset()).replies;
        assert!(matches!(&replies[..], [(to, Response::CreateTopics(_))] if *to == ticket));
        assert_eq!(replica_counts(&world, "t"), [replicas]);
    }
}

#[test]
fn higher_min_isr_in_the_file_applies_until_a_request_overrides_it() {
    let mut world = cluster(3, &[(MIN_ISR, "1")]);
    create(&mut world, "t", 1, -1);
    assert_eq!(min_isr(&world, "t"), 1);
    assert!(is_chosen(&world, "t"));
    let mut world = restarted(&world, &[(MIN_ISR, "2")]);
    assert_eq!(min_isr(&world, "t"), 2);
    set_cluster_min_isr(&mut world, "1");
    for (configured, expected) in [("2", 1), ("3", 3), ("1", 3)] {
        world = restarted(&world, &[(MIN_ISR, configured)]);
        assert_eq!(min_isr(&world, "t"), expected);
    }
}

#[test]
fn upgrade_changes_only_new_topics_and_the_minimum_of_the_offsets() {
    let mut old = cluster(3, &[(MIN_ISR, "1")]);
    create(&mut old, "single", 1, 1);
    create(&mut old, "double", 1, 2);
    create_internal(&mut old, OFFSETS, 3, &[]);
    set_fenced(&mut old, THREE, true);
    let mut world = upgraded(&old, &[]);
    assert_eq!(min_isr(&world, OFFSETS), 1, "it cannot spare a replica yet");
    set_fenced(&mut world, THREE, false);
    catch_up(&mut world, OFFSETS);
    assert_eq!(min_isr(&world, OFFSETS), 2);
    grow(&mut world, NodeId(4));
    for (name, replicas) in [("single", 1), ("double", 2)] {
        assert_eq!(replica_counts(&world, name), [replicas]);
        assert_eq!(min_isr(&world, name), 1);
        assert!(!is_chosen(&world, name));
    }
    create(&mut world, "new", 1, -1);
    assert_eq!(replica_counts(&world, "new"), [3]);
    assert_eq!(min_isr(&world, "new"), 2);

    set_cluster_min_isr(&mut world, "1");
    create(&mut world, "newer", 1, -1);
    assert_eq!(min_isr(&world, "newer"), 1);
    assert!(is_chosen(&world, "double") && !is_chosen(&world, "single"));
}

#[test]
fn state_topics_of_an_upgraded_node_grow_and_get_the_default_minimum() {
    let mut old = cluster(1, &[(MIN_ISR, "1"), (TRANSACTIONS_MIN_ISR, "1")]);
    create(&mut old, "t", 1, 1);
    create(&mut old, "_schemas", 1, 1);
    create_internal(&mut old, OFFSETS, 1, &[]);
    create_internal(&mut old, TRANSACTIONS, 1, &[(TRANSACTIONS_MIN_ISR, "1")]);
    for (settings, replicas) in [(&[][..], 2), (&[(OFFSETS_REPLICAS, "1")], 1)] {
        let mut world = upgraded(&old, settings);
        grow(&mut world, TWO);
        for (name, replicas) in [
            ("t", 1),
            ("_schemas", replicas),
            (OFFSETS, replicas),
            (TRANSACTIONS, 2),
        ] {
            assert_eq!(replica_counts(&world, name)[0], replicas, "{name}");
            assert_eq!(min_isr(&world, name), replicas as i64, "{name}");
        }
    }
}

#[test]
fn removing_a_topics_minimum_does_not_expose_an_unchosen_one() {
    let mut old = cluster(3, &[(MIN_ISR, "1")]);
    create(&mut old, "old", 1, -1);
    let mut world = upgraded(&old, &[]);
    create(&mut world, "new", 1, -1);
    let set = |value: &str| ConfigChange::Set(value.to_owned());
    let delete = || (MIN_ISR, ConfigChange::Delete);
    for (name, expected) in [("old", 1), ("new", 2)] {
        alter(
            &mut world,
            Resource::topic(name),
            true,
            ("retention.ms", set("-1")),
        );
        assert_eq!(min_isr(&world, name), expected);
        alter(&mut world, Resource::topic(name), false, delete());
        assert_eq!(min_isr(&world, name), expected);
    }
    for (own, expected) in [("3", 2), ("1", 1)] {
        alter(
            &mut world,
            Resource::topic("new"),
            false,
            (MIN_ISR, set(own)),
        );
        alter(&mut world, Resource::topic("new"), false, delete());
        assert_eq!(min_isr(&world, "new"), expected);
    }
    create(&mut world, "newer", 1, -1);
    set_cluster_min_isr(&mut world, "1");
    alter(&mut world, Resource::topic("newer"), false, delete());
    assert_eq!(min_isr(&world, "newer"), 1);
}

#[test]
fn transaction_log_has_a_minimum_of_one_only_by_its_setting() {
    let one = [(TRANSACTIONS_MIN_ISR, "1")];
    for (of_controller, expected) in [(&[][..], 2), (&one[..], 1)] {
        let mut world = cluster(2, of_controller);
        // A broker of 0.4.0 sends this request without the setting.
        create_internal(&mut world, TRANSACTIONS, 2, &one);
        assert_eq!(min_isr(&world, TRANSACTIONS), expected);
        assert_eq!(is_chosen(&world, TRANSACTIONS), expected == 1);
        assert!(!is_chosen(
            &upgraded(&world, &[(MIN_ISR, "1")]),
            TRANSACTIONS
        ));
    }
}
