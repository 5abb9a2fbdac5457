//! This node leads, others replicate: what they ask for is what they have promised. And the other way round.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Level, NodeId, Offset, Part};
use ottla_protocol::ErrorCode;
use ottla_record::{BuilderSettings, Compression};
use ottla_shard::{
    Answer, Fetched, Follower, Isolation, IsrOutcome, Query, Read, ShardCommand, Source,
};

use crate::disk::Disk;
use crate::world::{Setting, World, batch, list, partition, read_at, watching};

fn by(node: i32) -> Isolation {
    Isolation::Replica(Follower {
        node: NodeId(node),
        epoch: 5,
    })
}

/// What a replica asks for.
fn replicating(node: i32, from: i64) -> Read {
    Read {
        isolation: by(node),
        log_start: Offset(0),
        ..read_at(1, 0, from)
    }
}

#[test]
fn what_every_member_has_promised_is_acknowledged() {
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
    assert_eq!(world.ready, [key], "a replica hears of what is written");
    assert_eq!(world.told_producer(ticket), None);
    let given = world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!((given.next, given.high_watermark), (Offset(1), Offset(0)));
    assert_eq!(world.told_producer(ticket), None, "it may be lost there");
    world.answer_read(replicating(2, 1)).expect("an answer");
    world.run();
    assert_eq!(world.told_producer(ticket), Some(Ok(0)));
    assert_eq!(world.all(1, 0), [(0, "for two".to_owned())]);
    assert_eq!(world.wishes, []);
}

#[test]
fn who_falls_behind_is_left_out_and_who_has_caught_up_comes_in() {
    let mut world = World::new(Setting::clean(2));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    let ticket = world.produce(1, 0, -1, "held up");
    world.run();
    world.pass(29_000);
    world.run();
    assert_eq!(world.wishes, []);
    world.pass(20_000);
    world.run();
    let wish = world.wishes.pop().expect("the other one is not heard of");
    let members: Vec<i32> = wish.isr.iter().map(|it| it.node.0).collect();
    assert_eq!(members, [1]);
    assert_eq!(
        world.told_producer(ticket),
        None,
        "the controller has not said so yet"
    );
    let granted = IsrOutcome::Granted(vec![NodeId(1)], 1);
    let altered = ShardCommand::Altered(partition(1, 0), wish.leader_epoch, granted);
    world.ask(altered);
    world.run();
    assert_eq!(world.told_producer(ticket), Some(Ok(0)));
    // It comes back, and has everything.
    world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!(world.wishes, []);
    world.answer_read(replicating(2, 1)).expect("an answer");
    let wish = world.wishes.pop().expect("it has caught up");
    assert_eq!((wish.partition_epoch, wish.isr.len()), (1, 2));
    assert_eq!((wish.isr[0].epoch, wish.isr[1].epoch), (-1, 5));
}

/// A broker that is about to stop still fetches for a moment.
#[test]
fn who_is_about_to_stop_is_not_waited_for() {
    let mut world = World::new(Setting::clean(3));
    for node in [1, 2, 3] {
        world.cluster.broker(node, "");
    }
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    world.cluster.stops(3);
    let mut world = world.up();
    world.answer_read(replicating(3, 0)).expect("an answer");
    assert_eq!(world.wishes, []);
    let ticket = world.produce(1, 0, -1, "for two");
    world.run();
    world.answer_read(replicating(2, 1)).expect("an answer");
    world.run();
    assert_eq!(world.told_producer(ticket), Some(Ok(0)));
}

/// It had caught up and was killed before the controller heard of it. With it in the wish, nobody else would come in before it is back.
#[test]
fn who_has_died_keeps_nobody_out() {
    let mut world = World::new(Setting::clean(8));
    for node in [1, 2, 3] {
        world.cluster.broker(node, "");
    }
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1]);
    let mut world = world.up();
    world.answer_read(replicating(3, 0)).expect("an answer");
    let wish = world.wishes.pop().expect("it has everything");
    let refused = ShardCommand::Altered(partition(1, 0), wish.leader_epoch, IsrOutcome::Refused);
    world.ask(refused);
    world.cluster.stops(3);
    world.follow();
    world.pass(1_000);
    world.run();
    world.answer_read(replicating(2, 0)).expect("an answer");
    let wish = world.wishes.pop().expect("it has everything, too");
    let members: Vec<i32> = wish.isr.iter().map(|it| it.node.0).collect();
    assert_eq!(members, [1, 2]);
}

/// A batch as it lies in the leader's log.
fn led(base_offset: i64, leader_epoch: i32, values: &[&str]) -> Bytes {
    let settings = BuilderSettings {
        base_offset,
        leader_epoch,
        ..BuilderSettings::default()
    };
    batch(values, Compression::None, settings, 1000)
}

/// Answers the fetch that is under way, which asks for this offset, and all that comes of it is done.
pub fn give(world: &mut World, from: i64, change: impl FnOnce(&mut Fetched)) {
    answer(world, from, change);
    world.run();
}

fn answer(world: &mut World, from: i64, change: impl FnOnce(&mut Fetched)) {
    let round = world.rounds.pop();
    let round = round.unwrap_or_else(|| panic!("the leader was not asked: {:?}", world.notes));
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
        records: Bytes::new(),
    };
    change(&mut fetched);
    let fetched = Some(vec![fetched]);
    world.ask(ShardCommand::Fetched(round.leader, round.number, fetched));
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
fn following_in_small_segments(seed: u64) -> World {
    let mut world = following(seed);
    world.cluster.config("t", "internal.segment.bytes", "100");
    world.follow();
    world.run();
    world
}

fn after_a_power_cut(world: World) -> World {
    let (media, cluster) = world.cut();
    let mut world = World::over(media, cluster, Setting::seed(5)).up();
    world.run();
    world
}

#[test]
fn a_follower_asks_for_more_when_it_has_promised_what_it_was_given() {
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

/// Its fetch session tells it only once.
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
fn a_follower_syncs_what_it_was_given_only_where_acknowledged_means_durable() {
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

/// What was committed when the old leader died was not told to this one: it says so only when its followers have it (KIP-207).
#[test]
fn a_new_leader_does_not_say_where_the_end_is_before_it_knows() {
    let mut world = following(11);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a", "b"]));
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    let (earliest, latest, newest, later) = (-2, -1, -3, i64::MAX);
    let ask = |world: &mut World, timestamp| match world.question(1, 0, list(timestamp)) {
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
fn what_another_leader_did_not_have_is_cut_off() {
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
        assert!(text.contains(&format!("format {magic}")) && text.contains("delete-records"));
        assert!(
            !text.contains("damaged") && warnings.next().is_none(),
            "{text}"
        );
    }
}

#[test]
fn a_damaged_batch_is_told_once_and_asked_for_again_after_a_pause() {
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
fn what_a_leader_sends_to_a_node_that_stops_is_dropped() {
    let mut world = following(13);
    world.ask(ShardCommand::Stop);
    world.settle();
    answer(&mut world, 0, |it| it.records = led(0, 1, &["late"]));
    world.run();
    assert_eq!(world.stopped, Some(true));
    assert_eq!(world.notes, []);
}

/// Half of it may be gone by then, which after a clean stop would be damage.
#[test]
fn a_stop_in_the_middle_of_a_cut_is_clean_and_keeps_the_copy() {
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
        "cut before the stop, or after it"
    );
}

/// A fetch over several partitions holds what it was given when this node led, while it waits for the rest.
#[test]
fn a_log_is_cut_behind_the_reads_that_may_name_it() {
    let mut world = World::new(Setting::clean(12));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    world.produce(1, 0, 1, &"never acknowledged ".repeat(1_000));
    world.run();
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let mut world = World::over(media, cluster, Setting::clean(12)).up();
    world.reads_since = world.now.mono;
    let read = world.answer_read(replicating(2, 0)).expect("it leads");
    let is_range = |part: &Part| matches!(part, Part::File { .. });
    assert!(read.records.0.iter().any(is_range));
    let whole = world.bytes(&read.records);
    world.cluster.elect(1, 0, 2);
    world.follow();
    world.pass(1);
    give(&mut world, 1, |it| {
        it.diverging = Some((LeaderEpoch(0), Offset(0)))
    });
    world.pass(60_000);
    assert_eq!(world.bytes(&read.records), whole);
    world.reads_since = world.now.mono;
    world.run();
    give(&mut world, 0, |it| it.records = led(0, 1, &["another"]));
}

#[test]
fn who_is_too_far_behind_begins_where_the_leader_does() {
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

/// Its marker lay in what the leader has deleted.
#[test]
fn who_begins_anew_forgets_the_transactions_that_were_open() {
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
fn a_follower_without_room_rests_and_then_takes_the_same_epochs() {
    let mut world = following_in_small_segments(1);
    give(&mut world, 0, |it| it.records = led(0, 0, &["a"]));
    // The leader has compacted what lay between.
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
fn a_copy_goes_back_below_its_start_for_a_leader_that_was_elected_uncleanly() {
    let mut world = following_in_small_segments(1);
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
fn a_round_names_only_the_partitions_that_have_moved() {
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

/// Whoever has deleted them waits until every copy in sync says so.
#[test]
fn a_copy_tells_soon_what_was_deleted_while_its_checkpoints_were_saved() {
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

/// DeleteRecords may end within a batch, which comes whole.
#[test]
fn a_log_may_begin_within_its_leaders_first_batch() {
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
fn who_is_not_in_sync_is_given_so_much_a_second() {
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
    // Two has both: whoever lacks them is not in sync.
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
fn a_copy_that_comes_leaves_room_for_others() {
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
    // In sync it is waited for.
    world.cluster.isr(1, 0, &[1, 2]);
    world.follow();
    world.run();
    give(&mut world, 3, |_| {});
}

#[test]
fn a_deletion_is_answered_when_every_copy_in_sync_has_it() {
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

/// A client's read that any copy may answer.
fn nearest(from: i64, beside: Option<i32>) -> Read {
    Read {
        source: Source::Nearest(beside.map(NodeId)),
        ..read_at(1, 0, from)
    }
}

#[test]
fn a_reader_is_sent_to_the_copy_in_its_rack_once_that_has_what_it_wants() {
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
    let Answer::Producers(producers) = world.question(1, 0, Query::Producers) else {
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
        match world.question(1, 0, question) {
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
fn a_follower_serves_what_is_committed_to_who_knows_its_leader() {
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
fn a_follower_that_has_more_than_its_leader_is_cut() {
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
fn a_damaged_copy_begins_anew_once_it_counts_no_more() {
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
    assert_eq!(world.moved, [partition(1, 0)], "the controller is told");
    assert!(world.rounds.is_empty(), "it is in sync for others still");
    world.cluster.isr(1, 0, &[2]);
    world.cluster.lose(1, 0);
    world.follow();
    world.run();
    give(&mut world, 0, |it| {
        it.records = led(0, 1, &["kept by the other one"])
    });
    give(&mut world, 1, |it| it.high_watermark = Offset(1));
    assert_eq!(world.moved.len(), 2, "it is there again");
}
