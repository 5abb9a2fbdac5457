//! A restarted replica compares its log with the others' before it leads, and a lost one keeps its
//! files until its leader has shown a log.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::{ErrorCode, standby};
use ottla_shard::{FETCH_AT_HOLE, Fetched, LOG_END_PROBE, Read, limits};

use crate::cluster::DIR_ID;
use crate::deletion::delete;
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

pub fn ends_at(offset: i64) -> impl FnOnce(&mut Fetched) {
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
    assert!(!world.leads());
    assert_eq!(world.rounds[0].wanted[0].last_epoch, LOG_END_PROBE);
    give(&mut world, 0, ends_at(2));
    assert!(!world.leads());
    give(&mut world, 1, |it| {
        it.records = led(1, 1, &["b"]);
        it.high_watermark = Offset(2);
    });
    assert!(world.leads());
    assert_eq!(world.all(1, 0), [(0, "a".to_owned()), (1, "b".to_owned())]);
}

#[test]
fn elected_replica_takes_a_hole_for_a_torn_write_but_not_another_storage_error() {
    for (error, leads) in [(FETCH_AT_HOLE, true), (ErrorCode::KafkaStorageError, false)] {
        let mut world = elected_after_a_loss(false);
        give(&mut world, 0, |it| {
            ends_at(2)(it);
            it.unconfirmed_end = Some(Offset(0));
        });
        give(&mut world, 1, |it| it.error = Some(error));
        assert_eq!(world.leads(), leads, "{error:?}");
    }
}

#[test]
fn elected_replica_ignores_a_log_that_diverges_from_its_own() {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, ends_at(9));
    give(&mut world, 1, ends_at(0));
    assert!(world.leads());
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
        assert!(world.leads());
        let replica = world.shard.logs().next().expect("a replica");
        assert_eq!(replica.assigned, Offset(expected_end));
    }
}

#[test]
fn leader_that_crashes_before_it_lists_a_copied_gap_fetches_it_again() {
    let mut world = with_records();
    save_inventory(&mut world);
    for _ in 0..2 {
        let (disk, mut cluster) = end(world, false);
        cluster.elect(1, 0, 1);
        world = World::over(disk.media, cluster, Setting::seed(1)).up();
        assert!(!world.leads());
        give(&mut world, 0, ends_at(65));
        give(&mut world, 2, |it| {
            (it.records, it.high_watermark) = (led(64, 1, &["c"]), Offset(65));
        });
        assert!(world.leads());
        assert_eq!(world.replica().assigned, Offset(65));
    }
    let (disk, mut cluster) = end(world, false);
    cluster.fence(2);
    let mut world = start(disk, cluster, false);
    world.pass(86_400_000);
    assert!(!world.leads(), "only node 2 has offset 64 now");
}

#[test]
fn replica_of_kafka_does_not_delay_the_leader() {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, |it| {
        it.error = Some(ErrorCode::UnsupportedVersion)
    });
    assert!(world.leads());
}

#[test]
fn wait_for_a_replica_that_is_down_is_bounded_only_without_a_sign_of_loss() {
    let mut world = elected_after_a_loss(true);
    world.pass(86_400_000);
    assert!(!world.leads() && world.rounds.is_empty());

    for (is_clean, wait_ms) in [(true, 0), (false, limits::FENCED_REPLICA_WAIT_MS)] {
        let (disk, mut cluster) = end(with_records(), is_clean);
        cluster.elect(1, 0, 1);
        cluster.fence(2);
        let setting = Setting {
            clean: is_clean,
            ..Setting::seed(1)
        };
        let mut world = World::over(disk.media, cluster, setting).up();
        assert_eq!(world.leads(), is_clean);
        world.pass(wait_ms);
        assert!(world.leads() && world.rounds.is_empty());
    }
}

/// An elected replica whose log does not continue with the other one's committed records.
fn unable_to_fetch_committed_records() -> World {
    let mut world = elected_after_a_loss(false);
    give(&mut world, 0, |it| {
        ends_at(9)(it);
        it.high_watermark = Offset(9);
    });
    give(&mut world, 1, |it| {
        it.error = Some(ErrorCode::OffsetOutOfRange)
    });
    world
}

#[test]
fn elected_replica_that_cannot_fetch_committed_records_is_lost() {
    let world = unable_to_fetch_committed_records();
    assert!(world.replica().damaged);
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
    let log = world.probe(3, 1, 0);
    assert_eq!((log.last_epoch, log.end), (LeaderEpoch(1), Offset(2)));
}

/// Release 0.4.0 probes with such a fetch, and would take any other response for a confirmed end.
#[test]
fn fetch_after_an_impossible_epoch_is_out_of_range() {
    let fetch = Read {
        current_leader_epoch: LeaderEpoch(1),
        last_fetched_epoch: LeaderEpoch(i32::MAX),
        ..replicating(2, 0)
    };
    let result = with_records().answer_read(fetch).map(|it| it.diverging);
    assert_eq!(result, Err(ErrorCode::OffsetOutOfRange));
}

#[test]
fn last_leader_that_was_marked_lost_opens_and_completes_its_own_log() {
    for is_clean in [false, true] {
        let mut world = with_records();
        give(&mut world, 2, |it| it.high_watermark = Offset(2));
        save_inventory(&mut world);
        let (mut disk, mut cluster) = end(world, is_clean);
        edit(&mut disk, "t-0", &segment(0), Vec::clear);
        cluster.lose(1, 0);
        cluster.lose_leader(1, 0);
        let mut world = start(disk, cluster, is_clean);
        assert_eq!(world.wishes, [], "it names no successor");
        assert_eq!(world.placed.last().map(|it| it.1), Some(DIR_ID));
        world.cluster.place_first(1, 0, DIR_ID);
        world.cluster.elect_uncleanly(1, 0, 1);
        world.follow();
        let other = [(0, led(0, 1, &["a"])), (1, led(1, 1, &["b"]))].into();
        world.serve(2, &[(2, &other)]);
        assert_eq!(world.all(1, 0), [(0, "a".to_owned()), (1, "b".to_owned())]);
    }
}

#[test]
fn corrupt_replica_keeps_its_files_until_the_leader_shows_an_open_log() {
    // The second leader does not support probes, like one of Kafka.
    let responses: [fn(&mut World); 2] = [
        |world| give(world, 0, ends_at(2)),
        |world| {
            for error in [ErrorCode::KafkaStorageError, ErrorCode::OffsetOutOfRange] {
                give(world, 0, |it| {
                    it.error = Some(ErrorCode::UnsupportedVersion)
                });
                world.pass(limits::REPLICATION_BACKOFF_MS);
                give(world, i64::MAX, |it| it.error = Some(error));
                world.pass(limits::REPLICATION_BACKOFF_MS);
            }
        },
    ];
    for respond in responses {
        let mut world = unable_to_fetch_committed_records();
        world.cluster.lose(1, 0);
        world.cluster.isr(1, 0, &[2]);
        world.cluster.elect(1, 0, 2);
        world.follow();
        world.run();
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
        give(&mut world, 0, |it| {
            ends_at(2)(it);
            it.unconfirmed_end = Some(Offset(2));
        });
        world.pass(limits::REPLICATION_BACKOFF_MS);
        assert!(!is_set_aside(&world), "the leader's own end is in doubt");
        respond(&mut world);
        assert!(is_set_aside(&world));
    }
}

/// A replica with two records that restarts, and leads while node 2 is down. Node 2 then returns.
fn leading_without_node_2() -> World {
    let (disk, mut cluster) = end(with_records(), true);
    cluster.fence(2);
    cluster.isr(1, 0, &[1]);
    cluster.elect(1, 0, 1);
    let mut world = start(disk, cluster, true);
    // A fenced broker is not probed, so its fetch must not use up the one repeated comparison.
    let rejected = Some(ErrorCode::UnknownLeaderEpoch);
    assert_eq!(world.answer_read(longer_log()).err(), rejected);
    world.cluster.broker(2, "rack");
    world.follow();
    assert_eq!(world.answer_read(longer_log()).err(), rejected);
    assert!(world.leads());
    world
}

/// The fetch of node 2, which has a third record of the earlier epoch.
fn longer_log() -> Read {
    Read {
        current_leader_epoch: LeaderEpoch(2),
        last_fetched_epoch: LeaderEpoch(1),
        ..replicating(2, 3)
    }
}

#[test]
fn idle_leader_takes_the_records_of_a_replica_that_returns_late() {
    let mut world = leading_without_node_2();
    assert!(world.answer_read(longer_log()).is_err());
    world.run();
    assert!(!world.leads());
    give(&mut world, 0, ends_at(3));
    give(&mut world, 2, |it| it.records = led(2, 1, &["c"]));
    assert!(world.leads());
    let response = world.answer_read(longer_log()).expect("a response");
    assert_eq!(response.diverging, None);
    world.run();
    assert_eq!(world.all(1, 0).last(), Some(&(2, "c".to_owned())));
}

#[test]
fn late_replica_truncates_if_the_leader_has_written_or_cannot_take_its_records() {
    for has_written in [true, false] {
        let mut world = leading_without_node_2();
        if has_written {
            world.produce(1, 0, 1, "new");
            world.run();
        } else {
            assert!(world.answer_read(longer_log()).is_err());
            world.run();
            give(&mut world, 0, ends_at(3));
            give(&mut world, 2, ends_at(1));
        }
        let beyond_its_write = Read {
            from: Offset(9),
            ..longer_log()
        };
        let response = world.answer_read(beyond_its_write).expect("a response");
        assert_eq!(response.diverging, Some((LeaderEpoch(1), Offset(2))));
    }
}

#[test]
fn leader_that_has_deleted_its_own_records_takes_none_of_an_earlier_epoch() {
    let mut world = leading_without_node_2();
    world.produce(1, 0, 1, "new");
    world.run();
    world.query(1, 0, delete(3));
    world.run();
    let beyond_its_write = Read {
        from: Offset(9),
        ..longer_log()
    };
    let response = world.answer_read(beyond_its_write).expect("a response");
    assert_eq!(response.diverging, Some((LeaderEpoch(1), Offset(2))));
    world.run();
    assert!(world.leads());
}

#[test]
fn leader_that_has_been_a_standby_takes_no_records_of_a_late_replica() {
    for is_promoted in [false, true] {
        let mut world = leading_without_node_2();
        world.cluster.config("t", standby::SOURCE, "source");
        world.follow();
        world.run();
        if is_promoted {
            world.cluster.remove_config("t", standby::SOURCE);
            world.follow();
            world.run();
        }
        let response = world.answer_read(longer_log()).expect("a response");
        assert_eq!(response.diverging, Some((LeaderEpoch(1), Offset(2))));
    }
}
