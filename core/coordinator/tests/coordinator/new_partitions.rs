//! A group reads added partitions and recreated topics from offset 0, whatever its reset policy.

use std::sync::Arc;

use ottla_coordinator::{ConsumerHeartbeat, JoinGroup, Request, Response, SyncGroup};
use ottla_machine::{Entry, Offset, ProducerId};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::GroupRecord;
use ottla_replicated::AppendRejection;

use crate::consumers::driver::{beat, classic_assignment, joining};
use crate::world::{World, identity_of, pending, static_consumer, topic_id};

const NONE: i64 = -1;

impl World {
    /// The offsets that OffsetFetch returns for the first `count` partitions of t.
    pub fn offsets_of_t(&mut self, count: i32) -> Vec<i64> {
        let offsets = self.fetch_all(Some(vec![("t".into(), (0..count).collect())]));
        offsets.into_iter().map(|(_, offset)| offset).collect()
    }

    fn fetch_all(&mut self, topics: Option<Vec<(Arc<str>, Vec<i32>)>>) -> Vec<(i32, i64)> {
        let Response::Offsets(topics) = self.round_trip(fetch(topics)) else {
            panic!("OffsetFetch has failed");
        };
        let partitions = topics.into_iter().flat_map(|(_, partitions)| partitions);
        partitions
            .map(|(index, it)| (index, it.unwrap().offset))
            .collect()
    }

    fn knows_t(&self) -> bool {
        let group = self.runtime.state().group("g");
        let mut commits = group
            .and_then(|it| it.topics.get("t"))
            .into_iter()
            .flatten();
        commits.any(|(_, it)| it.known_partitions.is_some())
    }

    /// Makes the static member i the only one, with these partitions of t. Returns its join.
    pub fn assign_to_static_leader(&mut self, partitions: &[i32]) -> JoinGroup {
        let ticket = self.join(static_consumer("i"));
        self.pass(0);
        self.commit();
        let joined = self.joined(ticket);
        let assignment = (joined.member.clone(), classic_assignment(partitions, b""));
        self.round_trip(Request::Sync(Box::new(SyncGroup {
            identity: identity_of(&joined.member, joined.generation),
            protocol_type: None,
            protocol: None,
            assignments: vec![assignment],
        })));
        static_consumer("i")
    }
}

fn fetch(topics: Option<Vec<(Arc<str>, Vec<i32>)>>) -> Request {
    Request::FetchOffsets {
        group: "g".into(),
        member: None,
        topics,
        require_stable: false,
    }
}

/// A consumer group that has started to read the 4 partitions of t, and has committed nothing.
fn reading(settings: &[(&str, &str)]) -> World {
    let mut world = World::new(settings);
    world.try_beat(joining("a")).unwrap();
    assert_eq!(world.offsets_of_t(4), [NONE; 4]);
    world
}

/// The same group after it has committed partition 0 and stopped.
fn stopped() -> World {
    let mut world = reading(&[]);
    let error = world.committed(identity_of("a", 2), "t", 7);
    assert_eq!(error, ErrorCode::None);
    world.try_beat(beat("a", -1)).unwrap();
    world
}

#[test]
fn added_partitions_start_at_zero_and_idle_ones_have_no_offset() {
    let mut classic = World::new(&[]);
    classic.stable(2);
    assert_eq!(classic.offsets_of_t(1), [NONE]);
    for mut world in [classic, reading(&[])] {
        world.topics(&[("t", 6)]);
        assert_eq!(world.offsets_of_t(7), [NONE, NONE, NONE, NONE, 0, 0, NONE]);
        let records = world.log.records.len();
        assert_eq!(world.fetch_all(None), [(4, 0), (5, 0)]);
        assert_eq!(world.log.records.len(), records);
    }
}

#[test]
fn next_coordinator_finds_partitions_that_were_added_without_one() {
    let mut world = reading(&[]).crash(&[]);
    world.topics(&[("t", 5)]);
    assert_eq!(world.fetch_all(None), [(4, 0)]);
}

#[test]
fn coordinator_learns_the_topics_of_a_group_from_kafka_when_it_loads() {
    let mut world = reading(&[("group.new.partitions.from.start", "false")]);
    world.committed(identity_of("a", 2), "t", 7);
    let mut world = world.crash(&[]);
    world.topics(&[("t", 5)]);
    assert_eq!(world.offsets_of_t(5), [7, NONE, NONE, NONE, 0]);
}

#[test]
fn stopped_group_gets_the_offsets_when_it_returns() {
    let mut world = stopped();
    world.topics(&[("t", 5)]);
    world.pass(3_600_000);
    assert_eq!(world.fetch_all(None), [(0, 7)]);
    world.try_beat(joining("b")).unwrap();
    assert_eq!(world.offsets_of_t(5), [7, NONE, NONE, NONE, 0]);
}

#[test]
fn recreated_topic_starts_at_zero() {
    let mut world = reading(&[]);
    world.committed(identity_of("a", 2), "t", 7);
    world.topics(&[]);
    world.view_changed();
    world.pass(1);
    world.recreate("t", 2);
    assert_eq!(world.offsets_of_t(3), [0, 0, NONE]);
}

#[test]
fn position_in_a_deleted_topic_is_not_committed_for_its_successor() {
    let mut world = reading(&[]);
    world.recreate("t", 2);
    let error = world.committed(identity_of("a", 2), "t", 7);
    assert_eq!(error, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(world.offsets_of_t(2), [0, 0]);
}

#[test]
fn running_group_remembers_a_deleted_topic_until_its_offsets_would_expire() {
    let mut world = World::new(&[
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "1000"),
    ]);
    let by_regex = ConsumerHeartbeat {
        topics: None,
        regex: Some("t".into()),
        ..joining("a")
    };
    world.try_beat(by_regex.clone()).unwrap();
    world.pass(1);
    world.offsets_of_t(1);
    let run = |world: &mut World, seconds| {
        for _ in 0..seconds {
            world.try_beat(by_regex.clone()).unwrap();
            world.pass(1_000);
        }
    };
    run(&mut world, 70);
    world.topics(&[]);
    world.view_changed();
    for is_known in [true, false] {
        run(&mut world, 40);
        assert_eq!(world.knows_t(), is_known);
    }
}

#[test]
fn partition_that_only_the_group_leader_knows_starts_at_zero() {
    let mut world = World::new(&[]);
    world.assign_to_static_leader(&[0, 1, 2, 3, 4]);
    world.offsets_of_t(1);
    assert_eq!(world.offsets_of_t(6), [NONE, NONE, NONE, NONE, 0, NONE]);
}

#[test]
fn fetch_fails_if_the_log_rejects_the_offsets() {
    let mut world = reading(&[]);
    world.topics(&[("t", 5)]);
    world.log.refuse = Some(AppendRejection::Full);
    let refused = Response::Refused(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(world.round_trip(fetch(None)), refused);
    world.log.refuse = None;
    assert_eq!(world.fetch_all(None), [(4, 0)]);
}

#[test]
fn offset_of_an_open_transaction_is_not_overridden() {
    for (commit, expected) in [(true, 9), (false, 0)] {
        let mut world = reading(&[]);
        world.checks_replay = false;
        world.recreate("t", 1);
        let (record, producer) = pending(1, 9);
        let load = |world: &mut World, entry| {
            let offset = Offset(world.log.records.len() as i64);
            world.log.records.push(Default::default());
            world.runtime.load(offset, entry);
        };
        let record = &record;
        load(&mut world, Entry::Record { producer, record });
        world.offsets_of_t(1);
        let producer = (ProducerId(1), 0);
        load(&mut world, Entry::Marker { producer, commit });
        assert_eq!(world.offsets_of_t(1), [expected]);
    }
}

#[test]
fn group_forgets_a_topic_together_with_its_offsets() {
    let removals: [fn(&mut World); 4] = [
        |world| drop(world.round_trip(Request::Delete("g".into()))),
        |world| {
            world.round_trip(Request::DeleteOffsets {
                group: "g".into(),
                topics: vec![("t".into(), vec![0])],
            });
        },
        |world| {
            *world = world.crash(&[("offsets.retention.absent.groups", "0")]);
            world.pass(8 * 24 * 3_600_000);
        },
        |world| {
            world.topics(&[]);
            world.view_changed();
            world.pass(1);
        },
    ];
    for remove in removals {
        let mut world = stopped();
        assert!(world.knows_t());
        remove(&mut world);
        assert!(!world.knows_t());
        world.topics(&[("t", 5)]);
        world.try_beat(joining("b")).unwrap();
        assert_eq!(world.offsets_of_t(5), [NONE; 5]);
    }
}

#[test]
fn setting_leaves_new_partitions_to_the_client() {
    let mut world = reading(&[("group.new.partitions.from.start", "false")]);
    world.topics(&[("t", 5)]);
    assert_eq!(world.offsets_of_t(5), [NONE; 5]);
    assert!(!world.knows_t());
}

#[test]
fn group_without_commits_expires_as_usual() {
    let mut world = reading(&[]);
    assert_eq!(world.fetch_all(None), []);
    world.pass(1_300_000);
    assert_eq!(world.state(), None);
}

#[test]
fn count_is_a_tagged_field_that_other_readers_skip() {
    let world = stopped();
    let mut commits = world.log.records.iter().filter(|(key, _)| key[1] == 1);
    let (key, value) = commits.next_back().unwrap();
    let value = value.as_deref().unwrap();
    let tags = [
        &[2, 0, 16],
        &topic_id("t").0[..],
        &[0x90, 0x4e, 4, 0, 0, 0, 4],
    ]
    .concat();
    assert!(value.ends_with(&tags));
    let Ok(GroupRecord::OffsetCommit(_, Some(commit))) = GroupRecord::decode(key, Some(value))
    else {
        panic!("Kafka's schema does not decode it");
    };
    assert_eq!((commit.offset, commit.topic_id), (7, topic_id("t")));
}

#[test]
fn leader_epoch_tells_which_topic_a_commit_is_for() {
    let topic_id = ottla_protocol::Uuid([255; 16]);
    let first = ottla_metadata::FirstEpoch {
        epoch: ottla_machine::LeaderEpoch(3),
        partitions: 2,
    };
    for (leader_epoch, expected) in [(2, 0), (3, 7)] {
        let mut world = reading(&[]);
        let mut records = crate::world::topic_records("t", topic_id, 2);
        records.push(ottla_metadata::FirstEpoch::record(topic_id, Some(first)));
        world.metadata(&[], records);
        let commit = ottla_coordinator::CommitOffsets {
            identity: identity_of("a", 2),
            knows_group_not_found: true,
            retention_ms: -1,
            commits: vec![ottla_coordinator::NewCommit {
                topic: "t".into(),
                topic_id,
                partition: 0,
                offset: 7,
                leader_epoch,
                metadata: "".into(),
            }],
            transaction: None,
        };
        let response = world.round_trip(Request::Commit(Box::new(commit)));
        assert_eq!(crate::world::errors(response), [ErrorCode::None]);
        assert_eq!(world.offsets_of_t(2), [expected, 0]);
    }
}
