//! Replication, with this node as leader and as follower.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Level, NodeId, Offset};
use ottla_protocol::ErrorCode;
use ottla_record::{BuilderSettings, Compression};
use ottla_shard::{Answer, Fetched, Follower, Isolation, Query, Read, ShardCommand, Source};

use crate::disk::Disk;
use crate::world::{Setting, World, batch, list, partition, read_at, watching};

fn by(node: i32) -> Isolation {
    Isolation::Replica(Follower {
        node: NodeId(node),
        epoch: 5,
    })
}

/// Builds a follower's fetch.
pub(crate) fn replicating(node: i32, from: i64) -> Read {
    Read {
        isolation: by(node),
        log_start: Offset(0),
        ..read_at(1, 0, from)
    }
}

#[test]
fn acks_all_completes_when_every_isr_member_has_promised() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    let (read, key) = watching(replicating(2, 0), 3);
    assert!(
        world
            .answer_read(read)
            .expect("an answer")
            .records
            .is_empty()
    );
    let ticket = world.produce(1, 0, -1, "for two");
    world.run();
    assert_eq!(world.ready, [key], "a follower's watch fires on a write");
    assert_eq!(world.produce_result(ticket), None);
    let given = world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!((given.next, given.high_watermark), (Offset(1), Offset(0)));
    assert_eq!(world.produce_result(ticket), None, "it may be lost there");
    world.answer_read(replicating(2, 1)).expect("an answer");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    assert_eq!(world.all(1, 0), [(0, "for two".to_owned())]);
    assert_eq!(world.wishes, []);
}

#[test]
fn retention_wakes_the_followers_of_an_idle_partition() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    world.cluster.config("t", "internal.segment.bytes", "100");
    let mut world = world.up();
    for value in ["old", "new"] {
        world.produce(1, 0, -1, value);
        world.run();
    }
    world.answer_read(replicating(2, 2)).expect("a response");
    world.run();
    let (read, key) = watching(replicating(2, 2), 3);
    world.answer_read(read).expect("a response");
    world.run();
    assert_eq!(world.ready, []);
    world.cluster.config("t", "retention.bytes", "1");
    world.follow();
    world.run();
    assert_eq!(world.ready, [key]);
}

#[test]
fn follower_fetch_does_not_wait_for_the_leaders_disk() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    world.run();
    world.produce(1, 0, 1, "not written yet");
    let ticket = world.read(replicating(2, 0));
    world.settle();
    assert!(world.answers.contains_key(&ticket));
}

/// A batch as it is stored in the leader's log.
pub(crate) fn led(base_offset: i64, leader_epoch: i32, values: &[&str]) -> Bytes {
    let settings = BuilderSettings {
        base_offset,
        leader_epoch,
        ..BuilderSettings::default()
    };
    batch(values, Compression::None, settings, 1000)
}

/// Responds to the fetch in flight, which must be at this offset, and runs until idle.
pub fn give(world: &mut World, from: i64, change: impl FnOnce(&mut Fetched)) {
    answer(world, from, change);
    world.run();
}

pub(crate) fn answer(world: &mut World, from: i64, change: impl FnOnce(&mut Fetched)) {
    let round = world.rounds.pop();
    let round =
        round.unwrap_or_else(|| panic!("no fetch was sent to the leader: {:?}", world.notes));
    assert!(world.rounds.is_empty() && round.wanted.len() == 1);
    let wanted = round.wanted[0];
    assert_eq!(wanted.from, Offset(from));
    let mut fetched = Fetched {
        partition: wanted.partition,
        leader_epoch: wanted.leader_epoch,
        error: None,
        diverging: None,
        high_watermark: Offset(0),
        log_start: Offset(0),
        log_end: Offset(-1),
        erased_offset: Some(Offset(0)),
        unconfirmed_end: None,
        partners: None,
        records: Bytes::new(),
    };
    change(&mut fetched);
    let fetched = Some(vec![fetched]);
    world.ask(ShardCommand::Fetched(round.leader, round.number, fetched));
}

/// Applies the image, and completes the fetch of the previous fetcher if the replica has left it.
pub fn follow_in_new_fetcher(world: &mut World) {
    world.follow();
    world.run();
    if 1 < world.rounds.len() {
        let old = world.rounds.remove(0);
        world.ask(ShardCommand::Fetched(old.leader, old.number, Some(vec![])));
        world.run();
        world.rounds.retain(|it| it.fetcher != old.fetcher);
    }
}

/// A follower of node 2, in its epoch 1.
pub fn following(seed: u64) -> World {
    let mut world = World::new(Setting::clean(seed));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    world.cluster.elect(1, 0, 2);
    let mut world = world.up();
    world.run();
    world
}

/// The same, with a segment for each batch.
pub fn following_in_small_segments(seed: u64) -> World {
    let mut world = following(seed);
    world.cluster.config("t", "internal.segment.bytes", "100");
    world.follow();
    world.run();
    world
}

fn after_a_power_cut(world: World) -> World {
    let (media, cluster) = world.power_loss();
    let mut world = World::over(media, cluster, Setting::seed(5)).up();
    world.run();
    world
}

#[test]
fn former_leader_with_an_empty_log_accepts_batches_of_an_older_epoch() {
    let mut world = following(3);
    for leader in [1, 2] {
        world.cluster.elect(1, 0, leader);
        world.follow();
        world.run();
    }
    // The fetch from before the elections may still be in flight.
    world.rounds.drain(..world.rounds.len() - 1);
    give(&mut world, 0, |_| {});
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    let round = world.rounds.last().expect("it follows");
    assert_eq!(round.wanted[0].from, Offset(2));
}

#[test]
fn follower_fetches_again_after_it_has_promised() {
    let mut world = following(3);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    give(&mut world, 2, |it| {
        it.records = led(2, 1, &["c"]);
        it.high_watermark = Offset(2);
    });
    give(&mut world, 3, |it| it.high_watermark = Offset(3));
    // It leads now, and serves what was committed.
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    let all = world.all(1, 0);
    assert_eq!(all.len(), 3);
    assert_eq!(all[2], (2, "c".to_owned()));
}

/// The fetch session sends the high watermark only once.
#[test]
fn a_follower_keeps_its_leaders_high_watermark_when_the_isr_changes() {
    let mut world = following(3);
    answer(&mut world, 0, |it| {
        (it.records, it.high_watermark) = (led(0, 1, &["a", "b"]), Offset(2));
    });
    world.cluster.isr(1, 0, &[2, 1]);
    world.follow();
    world.run();
    let copy = world.shard.logs().next().expect("it follows");
    assert_eq!(copy.high_watermark, Offset(2));
}

#[test]
fn follower_syncs_only_with_flush_on_ack() {
    for (flush_on_ack, expected) in [(true, 1), (false, 0)] {
        let mut world = World::new(Setting {
            flush_on_ack,
            ..Setting::clean(3)
        });
        world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        world.cluster.elect(1, 0, 2);
        let mut world = world.up();
        world.run();
        give(&mut world, 0, |it| it.records = led(0, 1, &["made"]));
        let syncs = world.disk.syncs;
        give(&mut world, 1, |it| it.records = led(1, 1, &["written"]));
        assert_eq!(world.disk.syncs - syncs, expected);
        give(&mut world, 2, |_| {});
    }
}

/// The new leader does not know the old one's high watermark, so it withholds the end offset until
/// its followers have caught up (KIP-207).
#[test]
fn new_leader_withholds_the_end_offset_until_followers_catch_up() {
    let mut world = following(11);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    let (earliest, latest, newest, later) = (-2, -1, -3, i64::MAX);
    let ask = |world: &mut World, timestamp| match world.query(1, 0, list(timestamp)) {
        Answer::Offset { offset, .. } => Ok(offset.0),
        Answer::Refused(refused) => Err(refused.error),
        other => panic!("{other:?}"),
    };
    assert_eq!(ask(&mut world, earliest), Ok(0));
    for timestamp in [latest, newest, later] {
        let answer = ask(&mut world, timestamp);
        assert_eq!(answer, Err(ErrorCode::OffsetNotAvailable), "{timestamp}");
    }
    world.answer_read(replicating(2, 2)).expect("an answer");
    world.run();
    assert_eq!(ask(&mut world, latest), Ok(2));
    assert_eq!(ask(&mut world, newest), Ok(0));
    assert_eq!(ask(&mut world, later), Ok(-1));
}

#[test]
fn follower_truncates_records_that_the_new_leader_lacks() {
    let mut world = World::new(Setting::clean(4));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    (0..2).for_each(|_| world.cluster.elect(1, 0, 2));
    let mut world = world.up();
    world.run();
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    give(&mut world, 2, |it| it.records = led(2, 1, &["lost"]));
    give(&mut world, 3, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(2)))
    });
    give(&mut world, 2, |it| {
        it.records = led(2, 2, &["kept"]);
        it.high_watermark = Offset(3);
    });
    give(&mut world, 3, |it| it.high_watermark = Offset(3));
    let world = after_a_power_cut(world);
    let round = world.rounds.last().expect("it follows again");
    assert_eq!(round.wanted[0].from, Offset(3));
    assert_eq!(round.wanted[0].last_epoch, LeaderEpoch(2));
}

#[test]
fn follower_doubts_its_end_if_the_leader_has_an_earlier_epoch_at_its_offsets() {
    for (leaders_end, doubt) in [(1, None), (2, Some(Offset(1)))] {
        let mut world = World::new(Setting::clean(4));
        world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        (0..3).for_each(|_| world.cluster.elect(1, 0, 2));
        let mut world = world.up();
        world.run();
        give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
        give(&mut world, 1, |it| it.records = led(1, 2, &["committed?"]));
        give(&mut world, 2, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(leaders_end)))
        });
        let world = after_a_power_cut(world);
        let log = world.replica().replica().expect("a log").log();
        assert_eq!((log.assigned(), log.unconfirmed_end()), (Offset(1), doubt));
    }
}

#[test]
fn follower_rejects_batches_of_a_later_epoch_than_it_fetched_in() {
    let mut world = following(14);
    let batches = [led(0, 1, &["a"]), led(1, 2, &["of the next leader"])];
    give(&mut world, 0, |it| it.records = batches.concat().into());
    world.pass(100);
    give(&mut world, 1, |_| {});
}

#[test]
fn follower_rejects_a_batch_whose_offsets_would_overflow() {
    let mut world = following(16);
    let mut corrupt = led(0, 1, &["a", "b"]).to_vec();
    corrupt[..8].copy_from_slice(&i64::MAX.to_be_bytes());
    give(&mut world, 0, |it| it.records = corrupt.into());
    world.pass(100);
    give(&mut world, 0, |_| {});
}

#[test]
fn follower_reports_a_batch_with_a_negative_length() {
    let mut world = following(15);
    let mut corrupt = led(0, 1, &["a"]).to_vec();
    corrupt[8] = 0xff;
    give(&mut world, 0, |it| it.records = corrupt.into());
    let warned = world.notes.iter().any(|(level, _)| *level == Level::Warn);
    assert!(warned, "{:?}", world.notes);
}

#[test]
fn old_message_format_is_logged_once_without_blaming_the_leader() {
    for magic in 0..=1 {
        let mut world = following(16);
        // Offset, length, checksum and magic. The message is shorter than a batch header.
        let mut message = [0; 34];
        (message[11], message[16]) = (22, magic);
        for _ in 0..3 {
            give(&mut world, 0, |it| it.records = message.to_vec().into());
            world.pass(ottla_shard::limits::OLD_FORMAT_BACKOFF_MS);
        }
        let mut warnings = world
            .notes
            .iter()
            .filter(|(level, _)| *level >= Level::Warn);
        let (_, text) = warnings.next().expect("a warning");
        assert!(text.contains(&format!("format {magic}")) && text.contains("topic trim"));
        assert!(
            !text.contains("damaged") && warnings.next().is_none(),
            "{text}"
        );
    }
}

#[test]
fn corrupt_batch_is_logged_once_and_fetched_again_after_a_backoff() {
    let mut world = following(12);
    let whole = led(0, 1, &["a", "b"]);
    let mut damaged = whole.to_vec();
    *damaged.last_mut().expect("it has bytes") ^= 1;
    for _ in 0..3 {
        give(&mut world, 0, |it| it.records = damaged.clone().into());
        assert!(world.rounds.is_empty(), "it rests");
        world.pass(100);
    }
    let told = world
        .notes
        .iter()
        .filter(|(level, _)| *level >= Level::Warn);
    assert_eq!(told.count(), 1, "{:?}", world.notes);
    give(&mut world, 0, |it| it.records = whole);
    give(&mut world, 2, |_| {});
}

#[test]
fn fetch_response_is_dropped_during_shutdown() {
    let mut world = following(13);
    world.ask(ShardCommand::Stop);
    world.settle();
    answer(&mut world, 0, |it| it.records = led(0, 1, &["late"]));
    world.run();
    assert_eq!(world.stopped, Some(true));
    assert_eq!(world.notes, []);
}

/// The files may be partly truncated, which would look like corruption after a clean shutdown.
#[test]
fn shutdown_during_truncation_is_clean_and_keeps_the_replica() {
    let mut goes_on_from = BTreeSet::new();
    for turns in 0..60 {
        let mut world = following_in_small_segments(20 + turns);
        for from in 0..5 {
            give(&mut world, from, |it| {
                it.records = led(from, 1, &["kept, or not"])
            });
        }
        answer(&mut world, 5, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(2)))
        });
        for _ in 0..turns {
            world.turn();
        }
        assert!(world.stop(), "{turns} turns");
        let (media, cluster) = world.killed();
        let world = World::over(media, cluster, Setting::clean(turns)).up();
        let refused = world.notes.iter().find(|(level, _)| *level >= Level::Warn);
        assert_eq!(refused, None, "{turns} turns");
        let round = world.rounds.last().expect("it follows again");
        goes_on_from.insert(round.wanted[0].from.0);
    }
    assert_eq!(
        goes_on_from,
        BTreeSet::from([2, 5]),
        "the log is truncated before or after the restart"
    );
}

#[test]
fn directory_removed_during_truncation_loses_only_that_replica() {
    for turns in 0..60 {
        let mut world = following_in_small_segments(20 + turns);
        for from in 0..5 {
            give(&mut world, from, |it| it.records = led(from, 1, &["old"]));
        }
        // Saves the inventory, by which a reopened log detects its losses.
        world.pass(1_000);
        answer(&mut world, 5, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(2)))
        });
        for _ in 0..turns {
            world.turn();
        }
        world.remove_directory("t-0");
        world.run();
        // If the truncation is already over, the scrubber finds the loss.
        world.serve_repairs(15, &[]);
        assert_eq!(world.offline, [""; 0], "{turns} turns");
        if world.placed.last().map(|it| it.1) != Some(ottla_metadata::Partition::LOST) {
            // The log has noticed the loss while it reopened.
            let log = world.replica().replica().expect("a log").log();
            assert_eq!(log.unconfirmed_end(), Some(Offset(2)), "{turns} turns");
            assert_eq!(world.rounds[0].wanted[0].from, Offset(0), "{turns} turns");
        }
    }
}

#[test]
fn topic_deleted_during_truncation_leaves_no_directory() {
    for turns in 0..60 {
        let mut world = following_in_small_segments(20 + turns);
        for from in 0..5 {
            give(&mut world, from, |it| it.records = led(from, 1, &["old"]));
        }
        answer(&mut world, 5, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(2)))
        });
        for _ in 0..turns {
            world.turn();
        }
        world.cluster.remove(1);
        world.follow();
        world.run();
        let left = world.disk.names("");
        let is_left = left.iter().any(|name| name.starts_with("t-"));
        assert!(!is_left, "{turns} turns: {left:?}");
    }
}

#[test]
fn follower_below_the_leaders_log_start_restarts_there() {
    let mut world = following(6);
    give(&mut world, 0, |it| it.records = led(0, 1, &["old"]));
    give(&mut world, 1, |it| {
        it.error = Some(ErrorCode::OffsetOutOfRange);
        it.log_start = Offset(50);
    });
    world.pass(200);
    world.run();
    give(&mut world, 50, |it| {
        it.records = led(50, 1, &["new"]);
        it.high_watermark = Offset(51);
        it.log_start = Offset(50);
    });
    give(&mut world, 51, |it| it.high_watermark = Offset(51));
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    assert_eq!(world.all(1, 0), [(50, "new".to_owned())]);
}

/// The leader has deleted the transaction's marker.
#[test]
fn restarted_follower_forgets_open_transactions() {
    for turns in 0..90 {
        let mut world = following_in_small_segments(turns);
        let open = BuilderSettings {
            leader_epoch: 1,
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 0,
            transactional: true,
            ..BuilderSettings::default()
        };
        give(&mut world, 0, |it| {
            it.records = batch(&["open"], Compression::None, open, 1000)
        });
        give(&mut world, 1, |it| it.records = led(1, 1, &["old"]));
        let too_late = |it: &mut Fetched| {
            (it.error, it.log_start) = (Some(ErrorCode::OffsetOutOfRange), Offset(50))
        };
        answer(&mut world, 2, too_late);
        for _ in 0..turns {
            world.turn();
        }
        let mut world = after_a_power_cut(world);
        assert!(!world.rounds.is_empty(), "{turns} turns: {:?}", world.notes);
        if world.rounds[0].wanted[0].from == Offset(2) {
            give(&mut world, 2, too_late);
        }
        give(&mut world, 50, |it| it.records = led(50, 1, &["new"]));
        let mut world = after_a_power_cut(world);
        give(&mut world, 51, |it| it.high_watermark = Offset(51));
        world.cluster.elect(1, 0, 1);
        world.follow();
        let read = world.answer_read(read_at(1, 0, 50)).expect("it leads");
        assert_eq!(read.last_stable_offset, Offset(51), "{turns} turns");
    }
}

#[test]
fn follower_with_a_full_disk_backs_off_and_accepts_the_same_epochs() {
    let mut world = following_in_small_segments(1);
    give(&mut world, 0, |it| it.records = led(0, 0, &["a"]));
    // The leader has compacted the records in between.
    let both = Bytes::from([led(5, 0, &["b"]), led(6, 1, &["c"])].concat());
    world.disk.full = true;
    give(&mut world, 1, |it| it.records = both.clone());
    assert!(world.rounds.is_empty(), "it rests");
    world.disk.full = false;
    world.pass(1_000);
    assert_eq!(world.rounds[0].wanted[0].last_epoch, LeaderEpoch(0));
    give(&mut world, 1, |it| it.records = both);
    give(&mut after_a_power_cut(world), 7, |_| {});
}

#[test]
fn follower_truncates_below_its_start_after_an_unclean_election() {
    let mut world = following_in_small_segments(1);
    (world.cluster).config("t", "unclean.leader.election.enable", "true");
    world.follow();
    for from in 0..5 {
        give(&mut world, from, |it| {
            it.records = led(from, 0, &["lost"]);
            (it.high_watermark, it.log_start) = (Offset(from), Offset(from));
        });
    }
    give(&mut world, 5, |it| {
        it.diverging = Some((LeaderEpoch(0), Offset(2)))
    });
    give(&mut world, 2, |it| it.records = led(2, 1, &["new"]));
    give(&mut after_a_power_cut(world), 3, |_| {});
}

#[test]
fn fetch_round_lists_only_changed_partitions() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 20, &[1, 2], &[1, 2]);
    (0..20).for_each(|index| world.cluster.elect(1, index, 2));
    let mut world = world.up();
    let mut named = Vec::new();
    for _ in 0..3 {
        world.run();
        let round = world.rounds.pop().expect("it follows");
        named.push(round.wanted.len());
        world.ask(ShardCommand::Fetched(
            round.leader,
            round.number,
            Some(Vec::new()),
        ));
    }
    assert!(named[0] + named[1] >= 20 && named[2] == 0, "{named:?}");
}

/// The leader responds to a fetch of a deleted partition immediately.
#[test]
fn removed_replica_is_not_fetched_while_its_files_are_deleted() {
    let mut world = following(1);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
    world.cluster.remove(1);
    world.follow();
    world.settle();
    answer(&mut world, 1, |it| {
        it.error = Some(ErrorCode::UnknownTopicId)
    });
    world.settle();
    assert!(world.issued().next().is_some(), "the disk is still busy");
    assert!(world.rounds.is_empty());
}

/// DeleteRecords waits until every in-sync follower reports the new start offset.
#[test]
fn follower_promptly_reports_a_deletion_made_during_a_checkpoint_save() {
    for steps in 0..40 {
        let mut world = following(1);
        give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
        give(&mut world, 1, |it| it.records = led(1, 1, &["b"]));
        give(&mut world, 2, |it| it.high_watermark = Offset(2));
        for start in [1, 2] {
            answer(&mut world, 2, |it| {
                (it.high_watermark, it.log_start) = (Offset(2), Offset(start));
            });
            world.settle();
            for _ in 0..steps {
                world.happen();
                world.settle();
            }
        }
        world.run();
        give(&mut world, 2, |it| {
            (it.high_watermark, it.log_start) = (Offset(2), Offset(2));
        });
        let round = world.rounds.last().expect("it follows");
        assert_eq!(round.wanted[0].log_start, Offset(2), "after {steps} steps");
    }
}

/// DeleteRecords may end inside a batch, which is still fetched completely.
#[test]
fn log_can_start_inside_the_leaders_first_batch() {
    let mut world = following(7);
    give(&mut world, 0, |it| {
        it.error = Some(ErrorCode::OffsetOutOfRange);
        it.log_start = Offset(50);
    });
    world.pass(200);
    world.run();
    for (from, end) in [(50, 52), (52, 52)] {
        give(&mut world, from, |it| {
            if from < end {
                it.records = led(48, 1, &["deleted", "too", "new", "newest"]);
            }
            it.high_watermark = Offset(end);
            it.log_start = Offset(50);
        });
    }
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    let kept = [(50, "new".to_owned()), (51, "newest".to_owned())];
    assert!(world.all(1, 0).ends_with(&kept));
}

#[test]
fn leader_throttles_out_of_sync_followers() {
    let mut world = World::new(Setting::clean(4));
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    let throttled = "leader.replication.throttled.replicas";
    world.cluster.config("t", throttled, "0:1");
    let rate = "leader.replication.throttled.rate";
    world.cluster.broker_config(rate, "100");
    let mut world = world.up();
    for value in ["a", "b"] {
        world.produce(1, 0, -1, &value.repeat(100));
        world.run();
    }
    let one = |node, from| Read {
        max_bytes: 1,
        ..replicating(node, from)
    };
    let given = |world: &mut World, read| {
        let answer = world.answer_read(read).expect("an answer");
        !answer.records.is_empty()
    };
    // Node 2 has both batches, so a follower without them is not in sync.
    world.answer_read(replicating(2, 2)).expect("an answer");
    world.run();
    assert!(given(&mut world, one(3, 0)));
    assert!(!given(&mut world, one(3, 1)), "a second has not passed");
    assert!(given(&mut world, one(2, 1)), "producers wait for this one");
    world.pass(5_000);
    world.run();
    assert!(given(&mut world, one(3, 1)));
}

#[test]
fn out_of_sync_follower_throttles_its_fetches() {
    let mut world = World::new(Setting::clean(5));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[2]);
    world.cluster.elect(1, 0, 2);
    let throttled = "follower.replication.throttled.replicas";
    world.cluster.config("t", throttled, "*");
    let rate = "follower.replication.throttled.rate";
    world.cluster.broker_config(rate, "10");
    let mut world = world.up();
    world.run();
    give(&mut world, 0, |it| {
        it.records = led(0, 1, &["far too much"])
    });
    assert!(world.rounds.is_empty(), "it rests");
    world.pass(60_000);
    world.run();
    give(&mut world, 1, |it| it.records = led(1, 1, &["and again"]));
    assert!(world.rounds.is_empty());
    world.cluster.broker_config(rate, "20");
    world.follow();
    world.run();
    give(&mut world, 2, |it| it.records = led(2, 1, &["once more"]));
    assert!(world.rounds.is_empty());
    // An in-sync follower is not throttled.
    world.cluster.isr(1, 0, &[1, 2]);
    world.follow();
    world.run();
    give(&mut world, 3, |_| {});
}

#[test]
fn forgotten_batch_is_reported_until_it_is_written() {
    let mut world = World::new(Setting::clean(7));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    let ticket = world.produce(1, 0, -1, "a");
    world.ask(ShardCommand::Forget(ticket));
    assert!(world.shard.unwritten_appends().eq([ticket]));
    world.run();
    assert_eq!(world.shard.unwritten_appends().count(), 0);
}

#[test]
fn deletion_completes_when_every_isr_member_has_applied_it() {
    let mut world = World::new(Setting::clean(7));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    world.produce(1, 0, 1, "old");
    world.run();
    world.answer_read(replicating(2, 1)).expect("an answer");
    let ticket = world.ticket();
    let delete = Query::DeleteRecords { before: 1 };
    world.ask(ShardCommand::Query(ticket, partition(1, 0), delete));
    world.run();
    assert!(
        !world.answers.contains_key(&ticket),
        "the other one has it still"
    );
    let told = world.answer_read(replicating(2, 1)).expect("an answer");
    assert_eq!(told.log_start_offset, Offset(1));
    let deleted = Read {
        log_start: Offset(1),
        ..replicating(2, 1)
    };
    world.answer_read(deleted).expect("an answer");
    world.run();
    let answer = world.answers.get(&ticket);
    assert!(
        matches!(
            answer,
            Some(Answer::Deleted {
                low_watermark: Offset(1)
            })
        ),
        "{answer:?}"
    );
}

/// A consumer's read that any replica may serve.
fn nearest(from: i64, beside: Option<i32>) -> Read {
    Read {
        source: Source::Nearest(beside.map(NodeId)),
        ..read_at(1, 0, from)
    }
}

#[test]
fn consumer_is_redirected_to_a_follower_in_its_rack_that_has_the_offset() {
    let mut world = World::new(Setting::clean(8));
    for (node, rack) in [(1, "a"), (2, "b"), (3, "b")] {
        world.cluster.broker(node, rack);
    }
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    let mut world = world.up();
    world.produce(1, 0, 1, "letter");
    world.run();
    let sent_to = |world: &mut World, read| {
        let answer = world.answer_read(read).expect("an answer");
        answer.preferred.map(|node| node.0)
    };
    world.answer_read(replicating(3, 1)).expect("an answer");
    world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!(
        sent_to(&mut world, nearest(1, Some(3))),
        None,
        "it lacks that"
    );
    assert_eq!(sent_to(&mut world, nearest(0, Some(3))), Some(2));
    assert_eq!(sent_to(&mut world, nearest(0, None)), None);
    assert_eq!(
        sent_to(&mut world, nearest(0, Some(1))),
        None,
        "this one is as near"
    );
}

#[test]
fn follower_describes_its_producers() {
    let mut world = following(10);
    let settings = BuilderSettings {
        leader_epoch: 1,
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        ..BuilderSettings::default()
    };
    let records = batch(&["a", "b"], Compression::None, settings, 1000);
    give(&mut world, 0, |it| it.records = records);
    let Answer::Producers(producers) = world.query(1, 0, Query::Producers) else {
        panic!("the follower rejected the request");
    };
    let found: Vec<_> = producers
        .iter()
        .map(|it| (it.id, it.last_sequence))
        .collect();
    assert_eq!(found, [(7, 1)]);
}

#[test]
fn follower_lists_offsets_only_for_the_debugging_replica() {
    let mut world = following(11);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    let mut latest = |source, epoch| {
        let question = Query::ListOffset {
            current_leader_epoch: LeaderEpoch(epoch),
            timestamp: -1,
            isolation: by(-2),
            source,
        };
        match world.query(1, 0, question) {
            Answer::Offset {
                offset,
                leader_epoch,
                ..
            } => Ok((offset.0, leader_epoch.0)),
            Answer::Refused(refused) => Err(refused.error),
            other => panic!("{other:?}"),
        }
    };
    let any = Source::Nearest(None);
    assert_eq!(latest(any, -1), Ok((2, 1)));
    assert_eq!(latest(any, 0), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(latest(any, 2), Err(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(
        latest(Source::Leader, 1),
        Err(ErrorCode::NotLeaderOrFollower)
    );
}

#[test]
fn follower_serves_committed_records_in_the_current_leader_epoch() {
    let mut world = following(9);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    let read = world.answer_read(nearest(0, None)).expect("an answer");
    assert!(read.records.is_empty(), "nothing is known to be committed");
    give(&mut world, 2, |it| it.high_watermark = Offset(2));
    let read = world.answer_read(nearest(0, None)).expect("an answer");
    assert_eq!((read.high_watermark, read.next), (Offset(2), Offset(2)));
    let in_epoch = |epoch, from| Read {
        current_leader_epoch: LeaderEpoch(epoch),
        ..nearest(from, None)
    };
    for (read, error) in [
        (read_at(1, 0, 0), ErrorCode::NotLeaderOrFollower),
        (in_epoch(0, 0), ErrorCode::FencedLeaderEpoch),
        (in_epoch(2, 0), ErrorCode::UnknownLeaderEpoch),
        (in_epoch(1, 3), ErrorCode::OffsetOutOfRange),
    ] {
        assert_eq!(world.answer_read(read).err(), Some(error), "{read:?}");
    }
}

#[test]
fn follower_ahead_of_its_leader_truncates() {
    let mut world = following(10);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b", "c"]));
    give(&mut world, 3, |it| {
        it.error = Some(ErrorCode::OffsetOutOfRange);
        (it.log_start, it.log_end) = (Offset(0), Offset(1));
    });
    world.pass(200);
    world.run();
    let round = world.rounds.last().expect("it follows again");
    assert_eq!(round.wanted[0].from, Offset(0), "they came in one batch");
}

#[test]
fn emptied_follower_doubts_its_end_until_it_has_caught_up_in_the_isr() {
    let mut world = World::new(Setting::clean(11));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    world.produce(1, 0, 1, "kept by the other one");
    world.run();
    assert!(world.stop());
    let (media, mut cluster) = world.killed();
    let mut disk = Disk::over(media);
    disk.empty("t-0", false);
    cluster.elect(1, 0, 2);
    let mut world = World::over(disk.media, cluster, Setting::clean(12)).up();
    world.run();
    let doubts_end = |world: &mut World| world.probe(2, -1, 0).unconfirmed_end.is_some();
    give(&mut world, 0, |it| it.high_watermark = Offset(1));
    assert!(doubts_end(&mut world), "the metadata is no evidence");
    world.cluster.isr(1, 0, &[2]);
    follow_in_new_fetcher(&mut world);
    give(&mut world, 0, |it| {
        it.records = led(0, 0, &["kept by the other one"])
    });
    give(&mut world, 1, |it| it.high_watermark = Offset(1));
    assert!(doubts_end(&mut world));
    world.cluster.isr(1, 0, &[1, 2]);
    follow_in_new_fetcher(&mut world);
    give(&mut world, 1, |it| it.high_watermark = Offset(1));
    assert!(!doubts_end(&mut world));
    assert_eq!(world.moved(), [], "the replica is not replaced");
}

#[test]
fn follower_of_an_older_epoch_drops_its_records_in_the_leaders_first_gap() {
    // This replica copies a compacted log that starts at 110, and has its first batch at 150.
    let mut world = following(9);
    give(&mut world, 0, |it| {
        (it.error, it.log_start) = (Some(ErrorCode::OffsetOutOfRange), Offset(110))
    });
    world.pass(1_000);
    give(&mut world, 110, |it| {
        (it.records, it.high_watermark) = (led(150, 1, &["kept"]), Offset(151));
        it.log_start = Offset(110);
    });
    world.cluster.elect(1, 0, 1);
    world.follow();
    let mut diverging = |read, epoch| {
        let read = Read {
            last_fetched_epoch: LeaderEpoch(epoch),
            ..read
        };
        world.answer_read(read).expect("it leads").diverging
    };
    let truncated = Some((LeaderEpoch(0), Offset(110)));
    assert_eq!(diverging(replicating(2, 120), 0), truncated);
    assert_eq!(diverging(replicating(2, 160), 0), truncated);
    assert_eq!(diverging(replicating(2, 110), 0), None);
    assert_eq!(diverging(replicating(2, 151), 1), None);
    // A consumer has read only committed records.
    assert_eq!(diverging(read_at(1, 0, 120), 0), None);
}
