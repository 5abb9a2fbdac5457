//! Topologies, and the topics that they need.

use std::sync::Arc;

use ottla_coordinator::{
    CopartitionGroup, StreamsGroupState, StreamsHeartbeatResult, StreamsStatus, Subtopology,
    Topology,
};
use ottla_protocol::ErrorCode;

use super::harness::*;
use crate::world::World;

/// Joins a coordinator that has topic t with 4 partitions and topic u with 2.
fn join(subtopologies: Vec<Subtopology>) -> StreamsHeartbeatResult {
    Thread::running("a", topology(subtopologies)).beat(&mut World::new(&IMMEDIATE))
}

fn missing(result: &StreamsHeartbeatResult) -> Vec<(&str, i32)> {
    let topics = result.missing_topics.iter();
    topics.map(|it| (&*it.name, it.partitions)).collect()
}

/// Makes all inputs one copartition group.
fn joined(mut subtopology: Subtopology) -> Subtopology {
    subtopology.copartition_groups.push(CopartitionGroup {
        source_topics: (0..subtopology.source_topics.len() as i16).collect(),
        source_regexes: Vec::new(),
        repartition_sources: (0..subtopology.repartition_sources.len() as i16).collect(),
    });
    subtopology
}

#[test]
fn group_is_ready_only_while_its_topics_are_correct() {
    let mut world = World::new(&[IMMEDIATE[0]]);
    let mut a = Thread::new("a");
    let steps: [(&[(&str, i32)], _); 6] = [
        (&[], Some(StreamsStatus::MissingSourceTopics)),
        (&[("t", 4)], Some(StreamsStatus::MissingInternalTopics)),
        (&[("t", 4), ("log", 4)], None),
        (
            &[("t", 6), ("log", 4)],
            Some(StreamsStatus::IncorrectlyPartitionedTopics),
        ),
        (&[("t", 6), ("log", 6)], None),
        (&[("log", 6)], Some(StreamsStatus::MissingSourceTopics)),
    ];
    for (topics, problem) in steps {
        // Tasks are withdrawn even within the assignment interval.
        world.pass(if a.active().is_empty() { 1_000 } else { 0 });
        world.topics(topics);
        let result = a.beat(&mut world);
        assert_eq!(statuses(&result), Vec::from_iter(problem));
        let tasks = problem.map_or_else(|| topics[0].1, |_| 0);
        assert_eq!(a.active(), Vec::from_iter(0..tasks));
        let creates = problem == Some(StreamsStatus::MissingInternalTopics);
        assert_eq!(
            missing(&result),
            Vec::from_iter(creates.then_some(("log", 4)))
        );
        let group = describe(&mut world);
        assert_eq!(
            group.state == StreamsGroupState::NotReady,
            problem.is_some()
        );
        assert_eq!(
            group.topology.unwrap().subtopologies[0].changelogs[0].partitions,
            tasks
        );
        a.beat(&mut world);
    }
}

#[test]
fn tasks_are_revoked_if_their_topic_is_recreated_with_fewer_partitions() {
    let mut world = World::new(&IMMEDIATE);
    let mut a = Thread::new("a");
    for partitions in [6, 3] {
        world.topics(&[("t", partitions), ("log", partitions)]);
        for _ in 0..3 {
            a.beat(&mut world);
        }
        assert_eq!(a.active(), Vec::from_iter(0..partitions));
    }
}

#[test]
fn internal_topics_inherit_the_largest_partition_count() {
    let mut last = subtopology("0", &[], &["r2"], &[]);
    last.changelogs.push(internal("log"));
    let middle = subtopology("1", &[], &["r1"], &["r2"]);
    let first = subtopology("2", &["u", "t"], &[], &["r1"]);
    let mut subtopologies = vec![last, middle, first];
    assert_eq!(
        missing(&join(subtopologies.clone())),
        [("log", 4), ("r1", 4), ("r2", 4)]
    );
    subtopologies[1].repartition_sources[0].partitions = 7;
    assert_eq!(
        missing(&join(subtopologies)),
        [("log", 7), ("r1", 7), ("r2", 7)]
    );
}

#[test]
fn copartitioned_topics_get_equal_partition_counts() {
    let from_t = subtopology("0", &["t"], &[], &["r1"]);
    let from_u = subtopology("1", &["u"], &[], &["r2"]);
    let with_source = joined(subtopology("2", &["u"], &["r1"], &[]));
    assert_eq!(
        missing(&join(vec![from_t.clone(), with_source.clone()])),
        [("r1", 2)]
    );
    let mut both = vec![
        from_t.clone(),
        from_u,
        joined(subtopology("2", &[], &["r1", "r2"], &[])),
    ];
    assert_eq!(missing(&join(both.clone())), [("r1", 4), ("r2", 4)]);
    both[2].repartition_sources[1].partitions = 3;
    assert_eq!(missing(&join(both)), [("r1", 3), ("r2", 3)]);

    let mut fixed = with_source;
    fixed.repartition_sources[0].partitions = 3;
    for unequal in [
        vec![joined(subtopology("0", &["t", "u"], &[], &[]))],
        vec![from_t, fixed],
    ] {
        assert_eq!(
            statuses(&join(unequal)),
            [StreamsStatus::IncorrectlyPartitionedTopics]
        );
    }
}

#[test]
fn invalid_topologies_are_rejected_without_a_record() {
    let changes: [fn(&mut Topology); 11] = [
        |it| it.epoch = -1,
        |it| it.subtopologies[1].id = "0".into(),
        |it| it.subtopologies[1].id = "1".repeat(256).into(),
        |it| it.subtopologies[0].source_topics.clear(),
        |it| it.subtopologies[0].repartition_sinks.clear(),
        |it| it.subtopologies[0] = subtopology("0", &[], &["r"], &["r"]),
        |it| it.subtopologies[1].changelogs[0].partitions = 4,
        |it| it.subtopologies[1].repartition_sources[0].partitions = -1,
        |it| {
            it.subtopologies[1].copartition_groups[0]
                .source_topics
                .push(0)
        },
        |it| it.subtopologies[0].source_topics = vec!["t".into(); 20_000],
        |it| {
            let more = (2..2_001).map(|id| subtopology(&id.to_string(), &["t"], &[], &[]));
            it.subtopologies.extend(more);
        },
    ];
    let mut world = World::new(&IMMEDIATE);
    let mut reader = joined(subtopology("1", &[], &["r"], &[]));
    reader.changelogs.push(internal("log"));
    let valid = topology(vec![subtopology("0", &["t"], &[], &["r"]), reader]);
    for (at, change) in changes.iter().enumerate() {
        let mut topology = valid.clone();
        change(&mut topology);
        let request = Thread::running("a", topology).request();
        assert_eq!(
            error(&mut world, request),
            ErrorCode::StreamsInvalidTopology,
            "{at}"
        );
    }
    assert!(world.log.records.is_empty());
    Thread::running("a", valid).beat(&mut world);
}

#[test]
fn task_count_and_topic_creation_are_bounded() {
    let with_partitions = |partitions| {
        let mut reader = subtopology("1", &[], &["r"], &[]);
        reader.repartition_sources[0].partitions = partitions;
        reader.changelogs = ["a", "b"].map(internal).into();
        join(vec![subtopology("0", &["t"], &[], &["r"]), reader])
    };
    assert_eq!(
        missing(&with_partitions(5_000)),
        [("a", 5_000), ("b", 5_000)]
    );
    let huge = with_partitions(i32::MAX);
    assert_eq!(missing(&huge), []);
    assert!(
        huge.statuses[0].1.contains("the limit is 50000"),
        "{huge:?}"
    );
}

#[test]
fn member_needs_the_groups_topology_or_an_older_one() {
    let mut world = World::new(&IMMEDIATE);
    let parts = [("0", "t"), ("1", "u")].map(|(id, topic)| subtopology(id, &[topic], &[], &[]));
    let mut a = Thread::new("a");
    let mut join = |epoch, subtopologies: &[&Subtopology]| {
        let subtopologies = subtopologies.iter().copied().cloned().collect();
        a.join.topology = Some(Arc::new(Topology {
            epoch,
            subtopologies,
        }));
        let result = call(&mut world, a.request());
        result.map(|it| statuses(&it)).map_err(|it| it.0)
    };
    assert_eq!(join(1, &[&parts[0], &parts[1]]), Ok(vec![]));
    assert_eq!(join(1, &[&parts[1], &parts[0]]), Ok(vec![]));
    assert_eq!(join(1, &[&parts[0]]), Err(ErrorCode::InvalidRequest));
    assert_eq!(
        join(2, &[&parts[0], &parts[1]]),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(
        join(0, &[&parts[0]]),
        Ok(vec![StreamsStatus::StaleTopology])
    );
}
