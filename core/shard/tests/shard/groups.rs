//! The group coordinator on a disk: an acknowledged offset commit survives every failure.

use ottla_coordinator::{CommitOffsets, MemberIdentity, NewCommit, Request, Response};
use ottla_machine::Ticket;
use ottla_media::Media;
use ottla_protocol::ErrorCode;
use ottla_shard::{Answer, ShardCommand};

use crate::cluster::{Cluster, topic_id};
use ottla_testdisk::Disk;

use crate::world::{Setting, World, partition};

const OFFSETS: u8 = 9;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 4);
    cluster.topic("__consumer_offsets", OFFSETS, 2);
    cluster.config("__consumer_offsets", "cleanup.policy", "compact");
    cluster
}

fn world(seed: u64) -> World {
    World::over(Media::new(1 << 30), cluster(), Setting::seed(seed)).up()
}

impl World {
    fn coordinate(&mut self, request: Request) -> Ticket {
        let ticket = self.ticket();
        self.ask(ShardCommand::Coordinate(
            ticket,
            partition(OFFSETS, 0),
            request,
        ));
        ticket
    }

    fn commit(&mut self, group: &str, at: i32, offset: i64) -> Ticket {
        self.commit_with(group, &[at], offset, "")
    }

    fn commit_with(&mut self, group: &str, at: &[i32], offset: i64, metadata: &str) -> Ticket {
        let commit = |partition: &i32| NewCommit {
            topic: "t".into(),
            topic_id: topic_id(1),
            partition: *partition,
            offset,
            leader_epoch: -1,
            metadata: metadata.into(),
        };
        self.coordinate(Request::Commit(Box::new(CommitOffsets {
            identity: MemberIdentity {
                group: group.into(),
                generation: -1,
                member: "".into(),
                instance: None,
            },
            knows_group_not_found: true,
            retention_ms: -1,
            commits: at.iter().map(commit).collect(),
            transaction: None,
        })))
    }

    fn said(&self, ticket: Ticket) -> Option<Response> {
        match self.answers.get(&ticket)? {
            Answer::Group(response) => Some(response.clone()),
            other => panic!("W1: {other:?}"),
        }
    }

    fn is_committed(&self, ticket: Ticket) -> bool {
        matches!(
            self.said(ticket),
            Some(Response::Committed(Ok(said))) if said[0].error == ErrorCode::None
        )
    }

    /// The committed offsets of four partitions, or -1.
    fn committed(&mut self, group: &str) -> Result<Vec<i64>, ErrorCode> {
        let ticket = self.coordinate(Request::FetchOffsets {
            group: group.into(),
            member: None,
            topics: Some(vec![("t".into(), vec![0, 1, 2, 3])]),
            require_stable: false,
        });
        self.run();
        match self.said(ticket) {
            Some(Response::Offsets(topics)) => {
                let found = topics[0]
                    .1
                    .iter()
                    .map(|(_, it)| it.as_ref().map(|it| it.offset));
                Ok(found.map(|it| it.unwrap_or(-2)).collect())
            }
            Some(Response::Refused(error)) => Err(error),
            other => panic!("W1: {other:?}"),
        }
    }
}

#[test]
fn acknowledged_commits_survive_a_power_loss_at_any_moment() {
    for seed in 2..60 {
        let mut world = world(seed);
        let mut tickets = Vec::new();
        for offset in 0..40 {
            let at = (offset % 4) as i32;
            tickets.push((at, offset, world.commit("g", at, offset)));
            // The power fails after a few settles, with work still in flight.
            for _ in 0..world.rng.below(4) {
                world.turn();
            }
        }
        let mut told = [-1; 4];
        for (at, offset, ticket) in &tickets {
            if world.is_committed(*ticket) {
                told[*at as usize] = *offset;
            }
        }
        let (media, cluster) = world.power_loss();
        let mut again = World::over(media, cluster, Setting::seed(seed)).up();
        let found = again.committed("g").expect("it is loaded");
        for at in 0..4 {
            assert!(
                found[at] >= told[at],
                "seed {seed}: {found:?} after {told:?}"
            );
        }
    }
}

#[test]
fn coordinator_loads_in_slices_and_reports_load_in_progress() {
    let mut world = world(1);
    for offset in 0..3_000 {
        world.commit(&format!("g{}", offset % 7), (offset % 4) as i32, offset);
        if offset % 50 == 0 {
            world.run();
        }
    }
    world.run();
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let mut again = World::over(media, cluster, Setting::clean(1));
    again.run();
    again.follow();
    let mut loading = 0;
    let answer = loop {
        let ticket = again.coordinate(Request::Describe("g3".into()));
        again.turn();
        match again.said(ticket) {
            Some(Response::Refused(ErrorCode::CoordinatorLoadInProgress)) => loading += 1,
            Some(answer) => break answer,
            None => panic!("the response is immediate"),
        }
    };
    assert!(loading > 3, "{loading}");
    assert!(matches!(answer, Response::Described(Ok(_))));
    let found = again.committed("g3").expect("it is loaded");
    assert!(found.iter().all(|it| *it > 2_900), "{found:?}");
}

/// Commits offset 7 for one group per entry of `kilobytes`, each in a batch of about that size.
fn commit_batches_of(world: &mut World, kilobytes: &[usize]) {
    for (nth, size) in kilobytes.iter().enumerate() {
        let metadata = "m".repeat(if *size == 0 { 0 } else { 1_000 });
        let partitions = vec![0; (*size).max(1)];
        let ticket = world.commit_with(&format!("g{nth}"), &partitions, 7, &metadata);
        world.run();
        assert!(world.is_committed(ticket));
    }
}

fn assert_all_loaded(world: &mut World, groups: usize, context: &str) {
    for nth in 0..groups {
        let found = world.committed(&format!("g{nth}"));
        assert_eq!(found, Ok(vec![7, -1, -1, -1]), "g{nth}, {context}");
    }
}

/// The tail cache holds small, medium and large batches in three different ways.
#[test]
fn new_coordinator_loads_batches_of_every_size_in_every_order() {
    const SIZES: [usize; 4] = [0, 6, 20, 200];
    for order in 0..SIZES.len().pow(3) {
        let kilobytes = [order % 4, order / 4 % 4, order / 16].map(|at| SIZES[at]);
        let mut world = world(1);
        commit_batches_of(&mut world, &kilobytes);
        for leader in [2, 1] {
            world.cluster.elect(OFFSETS, 0, leader);
            world.follow();
            world.run();
        }
        assert_all_loaded(&mut world, 3, &format!("batches of {kilobytes:?} kB"));
    }
}

#[test]
fn read_of_an_earlier_leader_epoch_is_not_taken_for_the_start_of_the_log() {
    let mut world = world(1);
    commit_batches_of(&mut world, &[300; 6]);
    for steps in 0..40 {
        world.cluster.elect(OFFSETS, 0, 1);
        world.follow();
        for _ in 0..steps {
            world.happen();
            world.settle();
        }
        // The next coordinator starts loading while the disk still works for the previous one.
        world.cluster.elect(OFFSETS, 0, 1);
        world.follow();
        (0..3).for_each(|_| world.settle());
        world.run();
        assert_all_loaded(&mut world, 6, &format!("election after {steps} steps"));
    }
}

#[test]
fn full_disk_rejects_a_commit_and_loses_no_acknowledged_one() {
    let mut world = World::over(Media::new(400_000), cluster(), Setting::seed(1)).up();
    let mut told = 0;
    for offset in 1.. {
        let ticket = world.commit(&format!("{}{offset}", "long".repeat(500)), 0, offset);
        let last = world.commit("g", 0, offset);
        world.run();
        assert!(
            world.said(ticket).is_some() && world.said(last).is_some(),
            "W1"
        );
        if world.is_committed(last) {
            told = offset;
        } else {
            break;
        }
        assert!(offset < 1_000, "the disk never fills up");
    }
    assert!(told > 0 && world.offline.is_empty());
    world.run();
    assert_eq!(world.committed("g").expect("it goes on")[0], told);
    world.disk.media.resize(1 << 30);
    let ticket = world.commit("g", 0, told + 1);
    world.run();
    assert!(world.is_committed(ticket));
}

#[test]
fn topic_deletion_and_shutdown_fail_pending_requests() {
    let mut world = world(1);
    let ticket = world.commit("g", 0, 5);
    world.cluster.remove(OFFSETS);
    world.follow();
    world.run();
    let gone = Some(Response::Refused(ErrorCode::NotCoordinator));
    assert_eq!(world.said(ticket), gone);
    assert_eq!(world.committed("g").err(), Some(ErrorCode::NotCoordinator));
    assert_eq!(world.shard.groups().count(), 0);
}

/// After a clean shutdown, opening checks only the last batch. The loader checks the others.
#[test]
fn corrupt_commit_stops_the_coordinator_until_its_loss_is_accepted() {
    let mut world = world(1);
    let mut ends = Vec::new();
    let path = "__consumer_offsets-0/00000000000000000000.log";
    for at in 0..4 {
        world.commit("g", at, 7);
        world.run();
        ends.push(world.disk.bytes(path).expect("it is there").len());
    }
    assert!(world.stop());
    let (media, cluster) = world.killed();
    for damaged in 0..4 {
        let mut disk = Disk::over(media.clone());
        let mut bytes = disk.bytes(path).expect("it is there").to_vec();
        bytes[ends[damaged] - 1] ^= 1;
        disk.put("__consumer_offsets-0", "00000000000000000000.log", &bytes);
        for setting in [Setting::clean(1), Setting::seed(1)] {
            let mut again = World::over(disk.media.clone(), cluster.clone(), setting).up();
            // The repair tries to restore the batch first.
            again.serve(2, &[]);
            assert!(again.committed("g").is_err(), "{:?}", again.notes);
            again.query(OFFSETS, 0, ottla_shard::Query::AcceptLoss);
            again.serve(2, &[]);
            let mut left = vec![7; 4];
            left[damaged] = -1;
            assert_eq!(again.committed("g"), Ok(left), "{:?}", again.notes);
        }
    }
}

#[test]
fn corrupt_commit_is_fetched_again_if_another_replica_has_it() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 4);
    cluster.topic_on("__consumer_offsets", OFFSETS, 1, &[1, 2], &[1]);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::seed(1)).up();
    let path = "__consumer_offsets-0/00000000000000000000.log";
    world.commit("g", 0, 7);
    world.run();
    let first_end = world.disk.bytes(path).expect("it is there").len();
    world.commit("g", 1, 7);
    world.run();
    assert!(world.stop());
    let intact = world.batches("__consumer_offsets-0");
    let (media, mut cluster) = world.killed();
    cluster.broker(2, "rack");
    let mut disk = Disk::over(media);
    let mut bytes = disk.bytes(path).expect("it is there").to_vec();
    bytes[first_end - 1] ^= 1;
    disk.put("__consumer_offsets-0", "00000000000000000000.log", &bytes);
    cluster.isr(OFFSETS, 0, &[1, 2]);
    cluster.elect(OFFSETS, 0, 2);

    let mut world = World::over(disk.media, cluster, Setting::seed(2)).up();
    world.run();
    world.serve(3, &[(2, &intact)]);
    assert_eq!(world.moved(), [], "the replica keeps its other records");
    world.cluster.elect(OFFSETS, 0, 1);
    world.follow();
    world.serve(1, &[(2, &intact)]);
    assert_eq!(world.committed("g"), Ok(vec![7, 7, -1, -1]));
}

/// Compaction removed the last records of a sealed segment, and the next segment is empty.
#[test]
fn log_that_ends_in_a_compaction_gap_is_loaded() {
    let mut world = world(1);
    world.commit("g", 0, 7);
    world.run();
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let mut disk = Disk::over(media);
    disk.put("__consumer_offsets-0", "00000000000000000005.log", b"");
    let mut world = World::over(disk.media, cluster, Setting::seed(1)).up();
    assert_eq!(world.committed("g"), Ok(vec![7, -1, -1, -1]));
    let ticket = world.commit("g", 1, 8);
    world.run();
    assert!(world.is_committed(ticket));
    assert_eq!(world.committed("g"), Ok(vec![7, 8, -1, -1]));
}

#[test]
fn coordinator_waits_for_the_repair_of_a_corrupt_commit() {
    let mut cluster = Cluster::new();
    cluster.broker(2, "a");
    cluster.topic("t", 1, 4);
    cluster.topic_on("__consumer_offsets", OFFSETS, 1, &[1, 2], &[1]);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::uncached()).up();
    for offset in [5, 6] {
        world.commit_with("g", &[0, 1, 2, 3], offset, &"m".repeat(3_000));
        world.run();
    }
    let intact = world.batches("__consumer_offsets-0");
    let segment = world
        .disk
        .media
        .status("__consumer_offsets-0/00000000000000000000.log");
    let segment = segment.expect("a segment");
    let last = segment.len - 1;
    (world.disk.media.rot(segment.node, last, last + 1, |_| 1)).expect("a file");
    world.cluster.elect(OFFSETS, 0, 1);
    world.follow();
    world.serve_repairs(2, &[]);
    assert_eq!(
        world.committed("g"),
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    world.serve_repairs(10, &[]);
    assert_eq!(
        world.committed("g"),
        Err(ErrorCode::CoordinatorLoadInProgress),
        "the silent replica may have the commit"
    );
    let mut outdated = intact.clone();
    outdated.pop_last();
    world.serve_repairs(20, &[(2, &outdated)]);
    assert!(world.committed("g").is_err(), "no replica has it");
    world.serve_repairs(40, &[(2, &intact)]);
    assert_eq!(world.committed("g"), Ok(vec![6; 4]));
}
