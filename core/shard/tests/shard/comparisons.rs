//! A restarted replica compares its log with the others' before it leads, and a lost one nominates a
//! successor.

use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::ErrorCode;
use ottla_shard::{Fetched, LOG_END_PROBE, Read, limits};

use crate::inventory::{edit, end, flip_last_bit, save_inventory, segment, start};
use crate::replication::{following, give, led, replicating};
use crate::world::{Setting, World};

/// A follower of node 2 with two records.
fn with_records() -> World {
    let mut world = following(1);
    world.cluster.broker(2, "rack");
    give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
    give(&mut world, 1, |it| it.records = led(1, 1, &["b"]));
    world
}

/// That follower crashes, loses its last record to a flipped bit, and is elected.
fn elected_after_a_loss(is_peer_fenced: bool) -> World {
    let (mut disk, mut cluster) = end(with_records(), false);
    edit(&mut disk, "t-0", &segment(0), |it| flip_last_bit(it));
    cluster.elect(1, 0, 1);
    if is_peer_fenced {
        cluster.fence(2);
    }
    World::over(disk.media, cluster, Setting::seed(1)).up()
}

fn leads(world: &World) -> bool {
    let replica = world.shard.logs().next().expect("a replica");
    replica.leader_epoch.is_some()
}

fn ends_at(offset: i64) -> impl FnOnce(&mut Fetched) {
    move |it| it.diverging = Some((LeaderEpoch(1), Offset(offset)))
}

/// Responds as the leader to the probe of a lost replica.
pub fn show_open_log(world: &mut World) {
    assert_eq!(world.rounds[0].wanted[0].last_epoch, LOG_END_PROBE);
    give(world, 0, ends_at(1));
}

#[test]
fn elected_replica_fetches_its_lost_tail_before_it_leads() {
    let mut world = elected_after_a_loss(false);
    assert!(!leads(&world));
    assert_eq!(world.rounds[0].wanted[0].last_epoch, LOG_END_PROBE);
    give(&mut world, 0, ends_at(2));
    assert!(!leads(&world));
    give(&mut world, 1, |it| {
        it.records = led(1, 1, &["b"]);
        it.high_watermark = Offset(2);
    });
    assert!(leads(&world));
    assert_eq!(world.all(1, 0), [(0, "a".to_owned()), (1, "b".to_owned())]);
}

#[test]
fn elected_replica_ignores_a_log_that_diverges_from_its_own() {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, ends_at(9));
    give(&mut world, 1, ends_at(0));
    assert!(leads(&world));
    assert_eq!(
        world.shard.logs().next().expect("a replica").assigned,
        Offset(1)
    );
}

#[test]
fn elected_replica_copies_a_final_gap_only_if_it_is_committed() {
    for (high_watermark, expected_end) in [(2, 2), (65, 65)] {
        let mut world = elected_after_a_loss(false);
        give(&mut world, 0, ends_at(65));
        give(&mut world, 1, |it| {
            it.records = [led(1, 1, &["b"]), led(64, 1, &["c"])].concat().into();
            it.high_watermark = Offset(high_watermark);
        });
        assert!(leads(&world));
        let replica = world.shard.logs().next().expect("a replica");
        assert_eq!(replica.assigned, Offset(expected_end));
    }
}

#[test]
fn replica_of_kafka_does_not_delay_the_leader() {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, |it| {
        it.error = Some(ErrorCode::NotLeaderOrFollower)
    });
    assert!(leads(&world));
}

#[test]
fn wait_for_a_replica_that_is_down_is_bounded() {
    let mut world = elected_after_a_loss(true);
    world.pass(limits::REPLICA_WAIT_MS - 1_000);
    assert!(!leads(&world) && world.rounds.is_empty());
    world.pass(1_000);
    assert!(leads(&world));
}

#[test]
fn elected_replica_that_cannot_fetch_committed_records_is_lost() {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, |it| {
        ends_at(9)(it);
        it.high_watermark = Offset(9);
    });
    give(&mut world, 1, |it| {
        it.error = Some(ErrorCode::OffsetOutOfRange)
    });
    assert!(world.shard.logs().next().expect("a replica").damaged);
    assert_eq!(
        world.placed.last().map(|it| it.1),
        Some(ottla_metadata::Partition::LOST)
    );
}

#[test]
fn follower_serves_its_uncommitted_records_only_to_its_leader() {
    let mut world = with_records();
    let read = |node| Read {
        current_leader_epoch: LeaderEpoch(1),
        ..replicating(node, 0)
    };
    assert_eq!(world.answer_read(read(2)).map(|it| it.next), Ok(Offset(2)));
    let rejected = world.answer_read(read(3)).map(|it| it.next);
    assert_eq!(rejected, Err(ErrorCode::NotLeaderOrFollower));
    let probe = Read {
        last_fetched_epoch: LOG_END_PROBE,
        ..read(3)
    };
    let end = world.answer_read(probe).map(|it| it.diverging);
    assert_eq!(end, Ok(Some((LeaderEpoch(1), Offset(2)))));
}

/// The last eligible replica, which has committed two records with this ISR, restarts corrupt.
fn lost_last_leader(isr: &[i32], is_clean: bool) -> World {
    let mut world = with_records();
    give(&mut world, 2, |it| it.high_watermark = Offset(2));
    world.cluster.isr(1, 0, isr);
    world.follow();
    save_inventory(&mut world);
    let (mut disk, mut cluster) = end(world, is_clean);
    edit(&mut disk, "t-0", &segment(0), Vec::clear);
    cluster.lose(1, 0);
    cluster.lose_leader(1, 0);
    start(disk, cluster, is_clean)
}

#[test]
fn lost_replica_nominates_only_a_replica_with_all_committed_records() {
    // The ISR, whether the shutdown was clean, the other log's end, and whether it is nominated.
    let cases: [(&[i32], bool, i64, bool); 5] = [
        (&[1, 2], false, 2, true),
        (&[1, 2], false, 1, false),
        (&[1], true, 2, true),
        (&[1], true, 1, false),
        (&[1], false, 2, false),
    ];
    for (isr, is_clean, other_end, is_nominated) in cases {
        let mut world = lost_last_leader(isr, is_clean);
        give(&mut world, 0, ends_at(other_end));
        let nominees = world.wishes.iter().flat_map(|it| &it.isr);
        let nominees: Vec<NodeId> = nominees.map(|it| it.node).collect();
        let expected = Vec::from_iter(is_nominated.then_some(NodeId(2)));
        assert_eq!(nominees, expected, "{isr:?}, {is_clean}, {other_end}");
    }
}

#[test]
fn lost_replica_nominates_only_once_the_elr_is_empty() {
    let mut world = lost_last_leader(&[1, 2], false);
    for (elr, nominations) in [(&[2][..], 0), (&[], 1)] {
        world.cluster.elr(1, 0, elr);
        world.follow();
        world.run();
        give(&mut world, 0, ends_at(2));
        assert_eq!(world.wishes.len(), nominations);
    }
}

#[test]
fn corrupt_replica_keeps_its_files_until_the_leader_shows_an_open_log() {
    // The second response is that of a leader which does not support probes, such as Kafka.
    let responses: [fn(&mut Fetched); 2] = [
        |it| ends_at(2)(it),
        |it| it.error = Some(ErrorCode::OffsetOutOfRange),
    ];
    for respond in responses {
        let mut world = with_records();
        save_inventory(&mut world);
        let (mut disk, mut cluster) = end(world, true);
        edit(&mut disk, "t-0", &segment(0), Vec::clear);
        cluster.lose(1, 0);
        cluster.isr(1, 0, &[2]);
        let mut world = start(disk, cluster, true);
        let is_set_aside = |world: &World| {
            let names = world.disk.names("");
            names.iter().any(|it| it.ends_with("-stray"))
        };
        for error in [
            ErrorCode::KafkaStorageError,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::TopicAuthorizationFailed,
        ] {
            give(&mut world, 0, |it| it.error = Some(error));
            world.pass(limits::REPLICATION_BACKOFF_MS);
            assert!(!is_set_aside(&world), "{error:?}");
        }
        give(&mut world, 0, respond);
        assert!(is_set_aside(&world));
    }
}
