//! Properties of replica placement, checked on clusters generated from seeds.

use std::collections::{BTreeMap, BTreeSet};

use ottla_controller::{NewPartitions, NewTopic, Registration, Request, Response};
use ottla_machine::{NodeId, Rng};
use ottla_metadata::Image;

use crate::world::{World, alive, registration};

const RACKS: [Option<&str>; 4] = [Some("a"), Some("b"), Some("c"), None];

fn register(world: &mut World, id: NodeId, rack: Option<&str>, active: bool) {
    let request = Request::RegisterBroker(Registration {
        rack: rack.map(str::to_owned),
        ..registration(id, 1, -1)
    });
    let Response::RegisterBroker(Ok(epoch)) = world.send(request) else {
        panic!("broker {id} was not registered");
    };
    if active {
        let caught_up = alive(id, epoch, world.runtime.end_offset());
        assert!(!world.beat(caught_up).unwrap().fenced);
    }
}

fn create(world: &mut World, partitions: i32, replication_factor: i16) {
    let topic = NewTopic {
        partitions,
        replication_factor,
        ..NewTopic::with_defaults("t")
    };
    assert!(world.create(vec![topic])[0].1.is_ok());
}

fn grow(world: &mut World, count: i32) {
    let topics = vec![NewPartitions {
        name: "t".to_owned(),
        count,
        assignments: None,
    }];
    let response = world.send(Request::CreatePartitions {
        topics,
        validate_only: false,
    });
    assert!(matches!(response, Response::CreatePartitions(results) if results[0].1.is_ok()));
}

fn assignment(image: &Image) -> Vec<Vec<NodeId>> {
    let partitions = image.topic_named("t").unwrap().partitions.iter();
    partitions.map(|it| it.replicas.clone()).collect()
}

/// The difference between the most and the fewest occurrences of any of `brokers`.
fn imbalance(brokers: &[NodeId], occurrences: &[NodeId]) -> usize {
    let count = |id: &NodeId| occurrences.iter().filter(|it| *it == id).count();
    let counts = || brokers.iter().map(count);
    counts().max().unwrap() - counts().min().unwrap()
}

fn check_partition(image: &Image, replicas: &[NodeId], context: &str) {
    let broker = |id: &NodeId| image.broker(*id).unwrap();
    let distinct: BTreeSet<&NodeId> = replicas.iter().collect();
    assert_eq!(
        distinct.len(),
        replicas.len(),
        "distinct replicas, active leader: {context}"
    );
    assert!(
        broker(&replicas[0]).is_active(),
        "distinct replicas, active leader: {context}"
    );

    let all_racks: BTreeSet<_> = image.brokers().map(|it| &it.rack).collect();
    let racks: BTreeSet<_> = replicas.iter().map(|id| &broker(id).rack).collect();
    let possible = all_racks.len().min(replicas.len());
    assert_eq!(racks.len(), possible, "rack spread: {context}");

    let mut spare = image.brokers().filter(|it| !replicas.contains(&it.id));
    let has_spare = spare.any(|it| it.is_active());
    for fenced in replicas.iter().map(broker).filter(|it| !it.is_active()) {
        let mut rack = image.brokers().filter(|it| it.rack == fenced.rack);
        let rack_is_down = rack.all(|it| !it.is_active());
        assert!(
            rack_is_down || !has_spare,
            "active brokers first: {context}"
        );
    }
}

#[test]
fn placement_spans_racks_and_balances_leaders_in_any_cluster() {
    for seed in 0..300 {
        let mut rng = Rng::new([1; 32]).child(seed);
        let mut world = World::fresh(&[]);
        let brokers = 1 + rng.below(9);
        let first_rack = rng.below(4);
        for id in 1..=brokers {
            let rack = RACKS[(first_rack + rng.below(4 - first_rack)) as usize];
            let active = id == 1 || rng.below(5) > 0;
            register(&mut world, NodeId(id as i32), rack, active);
        }
        let replicas = 1 + rng.below(brokers.min(5)) as usize;
        let mut partitions = 1 + rng.below(30) as i32;
        create(&mut world, partitions, replicas as i16);
        for _ in 0..rng.below(4) {
            partitions += 1 + rng.below(4) as i32;
            grow(&mut world, partitions);
        }

        let image = world.image();
        let placed = assignment(image);
        let context = format!("seed {seed}: {placed:?}");
        for partition in &placed {
            assert_eq!(partition.len(), replicas, "{context}");
            check_partition(image, partition, &context);
        }
        let mut racks: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for broker in image.brokers().filter(|it| it.is_active()) {
            racks.entry(&broker.rack).or_default().push(broker.id);
        }
        let active: Vec<NodeId> = racks.values().flatten().copied().collect();
        let leaders: Vec<NodeId> = placed.iter().map(|it| it[0]).collect();
        assert!(
            imbalance(&active, &leaders) <= 1,
            "leader balance: {context}"
        );
        // A broker is ahead by at most one replica for each position in the replica list.
        for rack in racks.values() {
            assert!(imbalance(rack, &placed.concat()) <= replicas, "{context}");
        }
    }
}

#[test]
fn equal_racks_share_replicas_exactly() {
    let mut world = World::fresh(&[]);
    let brokers: Vec<NodeId> = (1..=6).map(NodeId).collect();
    for (id, rack) in brokers.iter().zip(["a", "a", "b", "b", "c", "c"]) {
        register(&mut world, *id, Some(rack), true);
    }
    create(&mut world, 12, 3);
    assert_eq!(imbalance(&brokers, &assignment(world.image()).concat()), 0);
}

/// The second replicas of the partitions that `leader` leads, in all topics.
fn successors(image: &Image, leader: NodeId) -> Vec<NodeId> {
    let partitions = image.topics().flat_map(|it| it.partitions.iter());
    let led = partitions.filter(|it| it.replicas[0] == leader);
    led.map(|it| it.replicas[1]).collect()
}

#[test]
fn partitions_of_one_leader_fail_over_to_all_brokers_that_may_follow_it() {
    let layouts: [&[&str]; 5] = [
        &[""; 3],
        &[""; 5],
        &["a", "b", "c"],
        &["a", "a", "b", "b", "c", "c"],
        &["a", "a", "a", "b", "b"],
    ];
    for (racks, factor) in layouts.iter().flat_map(|it| [(it, 2), (it, 3)]) {
        let mut world = World::fresh(&[]);
        let brokers = || (1..).map(NodeId).zip(racks.iter().copied());
        for (id, rack) in brokers() {
            register(&mut world, id, Some(rack).filter(|it| !it.is_empty()), true);
        }
        create(&mut world, 24 * racks.len() as i32, factor);
        for (leader, own) in brokers() {
            let others = brokers().filter(|it| it.0 != leader && (own.is_empty() || it.1 != own));
            let others: Vec<NodeId> = others.map(|it| it.0).collect();
            let found = successors(world.image(), leader);
            let allowed = if racks.len() == 5 && !own.is_empty() {
                6
            } else {
                1
            };
            assert!(
                imbalance(&others, &found) <= allowed,
                "{racks:?}, {factor} replicas, leader {leader}: {found:?}"
            );
        }
    }
}

#[test]
fn topics_with_one_partition_fail_over_to_all_brokers() {
    let mut world = World::fresh(&[]);
    for id in 1..=4 {
        register(&mut world, NodeId(id), None, true);
    }
    let topic = |number| NewTopic {
        partitions: 1,
        replication_factor: 3,
        ..NewTopic::with_defaults(&format!("t{number}"))
    };
    let results = world.create((0..120).map(topic).collect());
    assert!(results.iter().all(|it| it.1.is_ok()));
    for leader in (1..=4).map(NodeId) {
        let found = BTreeSet::from_iter(successors(world.image(), leader));
        assert_eq!(found.len(), 3, "leader {leader}: {found:?}");
    }
}
