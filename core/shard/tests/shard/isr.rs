//! The ISR changes that this node proposes as leader.

use ottla_media::Media;
use ottla_protocol::ErrorCode;
use ottla_shard::{IsrOutcome, ShardCommand};

use crate::cluster::Cluster;
use crate::relocations::{place, setting};
use crate::reopening::start_move;
use crate::replication::replicating;
use crate::world::{SECOND, Setting, World, at, partition, watching};

#[test]
fn isr_shrinks_on_lag_and_expands_on_catch_up() {
    let mut world = World::new(Setting::clean(2));
    world.cluster.broker(2, "");
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    let ticket = world.produce(1, 0, -1, "held up");
    world.run();
    world.pass(29_000);
    world.run();
    assert_eq!(world.wishes, []);
    world.pass(20_000);
    world.run();
    let wish = world.wishes.pop().expect("the follower has not fetched");
    let members: Vec<i32> = wish.isr.iter().map(|it| it.node.0).collect();
    assert_eq!(members, [1]);
    assert_eq!(
        world.produce_result(ticket),
        None,
        "the controller has not said so yet"
    );
    let granted = IsrOutcome::Granted(1);
    let altered = ShardCommand::Altered(partition(1, 0), wish.leader_epoch, granted);
    world.ask(altered);
    world.cluster.isr(1, 0, &[1]);
    world.follow();
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    // The follower returns and catches up.
    world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!(world.wishes, []);
    world.answer_read(replicating(2, 1)).expect("an answer");
    let wish = world.wishes.pop().expect("it has caught up");
    assert_eq!((wish.partition_epoch, wish.isr.len()), (1, 2));
    assert_eq!((wish.isr[0].epoch, wish.isr[1].epoch), (-1, 5));
}

#[test]
fn follower_of_an_idle_partition_stays_in_sync_for_the_lag_time_after_its_last_fetch() {
    #[derive(Debug)]
    enum Then {
        Nothing,
        Write,
        SessionEnds,
        MetadataChanges,
    }
    for then in [
        Then::Nothing,
        Then::Write,
        Then::SessionEnds,
        Then::MetadataChanges,
    ] {
        let mut world = World::new(Setting::clean(1));
        world.cluster.broker(2, "");
        world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        let mut world = world.up();
        let (read, key) = watching(replicating(2, 0), 3);
        world.answer_read(read).expect("an answer");
        // The leader checks every 15 s, so the last fetch comes just before a check.
        for _ in 0..104 {
            world.pass(1_000);
            world.ask(ShardCommand::FollowerFetched(key.generation));
        }
        match then {
            Then::Nothing => {}
            Then::Write => _ = world.produce(1, 0, 1, "new"),
            Then::SessionEnds => world.ask(ShardCommand::Unwatch(key, partition(1, 0))),
            Then::MetadataChanges => {
                world.cluster.isr(1, 0, &[1, 2]);
                world.follow();
            }
        }
        world.run();
        for seconds in 1..=45 {
            world.pass(1_000);
            world.ask(ShardCommand::FollowerFetched(key.generation + 1));
            assert!(30 < seconds || world.wishes.is_empty(), "{then:?}");
        }
        assert_eq!(world.wishes.len(), 1, "{then:?}");
    }
}

/// The late fetch comes from the fetcher that the partition has left.
#[test]
fn only_a_session_at_the_log_end_keeps_its_follower_in_sync_despite_a_late_fetch() {
    for (from, is_caught_up) in [(1, true), (0, false)] {
        let mut world = World::new(Setting::clean(1));
        world.cluster.broker(2, "");
        world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        let mut world = world.up();
        world.produce(1, 0, -1, "the last record");
        world.run();
        let (read, key) = watching(replicating(2, from), 3);
        let answer = world.answer_read(read).expect("an answer");
        assert_eq!(answer.caught_up, is_caught_up);
        world.answer_read(replicating(2, 0)).expect("an answer");
        for _ in 0..60 {
            world.pass(1_000);
            world.ask(ShardCommand::FollowerFetched(key.generation));
        }
        assert_eq!(world.wishes.is_empty(), is_caught_up);
    }
}

/// A broker that is about to stop still fetches for a moment.
#[test]
fn stopping_broker_is_not_waited_for() {
    let mut world = World::new(Setting::clean(3));
    for node in [1, 2, 3] {
        world.cluster.broker(node, "");
    }
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    world.cluster.stops(3);
    let mut world = world.up();
    let response = world.answer_read(replicating(3, 0));
    assert_eq!(response.err(), Some(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(world.wishes, []);
    let ticket = world.produce(1, 0, -1, "for two");
    world.run();
    world.answer_read(replicating(2, 1)).expect("an answer");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
}

/// A follower catches up and dies before the controller admits it. Proposals that still included it
/// would keep all others out.
#[test]
fn dead_follower_does_not_block_isr_expansion() {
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

#[test]
fn replaced_process_does_not_block_isr_shrink() {
    let mut world = World::new(Setting::clean(9));
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    // The last registration has a higher epoch than the fetches.
    for _ in 0..7 {
        world.cluster.broker(3, "");
    }
    let mut world = world.up();
    world.produce(1, 0, -1, "held up by node 2");
    for _ in 0..5 {
        world.run();
        world.answer_read(replicating(3, 1)).expect("an answer");
        world.pass(10_000);
    }
    world.run();
    let proposal = world.wishes.pop().expect("node 2 lags");
    let members: Vec<i32> = proposal.isr.iter().map(|it| it.node.0).collect();
    assert_eq!(members, [1]);
}

#[test]
fn proposal_is_not_forgotten_during_a_move_between_log_directories() {
    for turns in 0..60 {
        let mut cluster = Cluster::new();
        cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        let mut world = World::over(Media::new(1 << 30), cluster, setting(1)).up();
        world.produce(1, 0, 1, "node 2 never fetches this");
        world.run();
        start_move(&mut world, SECOND, turns);
        // The follower's time runs out at this point of the move.
        world.now = at(world.now.wall.0 + 60_000);
        world.settle();
        (0..3).for_each(|_| world.pass(60_000));
        // A leader that had lost its unresolved proposal would make another.
        assert_eq!(world.wishes.len(), 1, "after {turns} turns");
    }
}

#[test]
fn move_between_log_directories_waits_for_the_outcome_of_a_proposal() {
    let mut cluster = Cluster::new();
    cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = World::over(Media::new(1 << 30), cluster, setting(1)).up();
    world.produce(1, 0, 1, "node 2 never fetches this");
    world.pass(60_000);
    let proposal = world.wishes.pop().expect("node 2 lags");
    // The image overtakes the controller's response.
    world.cluster.isr(1, 0, &[1]);
    world.follow();
    start_move(&mut world, SECOND, 0);
    (0..3).for_each(|_| world.pass(5_000));
    assert_ne!(place(&mut world).0, SECOND);
    let (id, epoch) = (proposal.partition, proposal.leader_epoch);
    world.ask(ShardCommand::Altered(id, epoch, IsrOutcome::Granted(1)));
    (0..3).for_each(|_| world.pass(5_000));
    assert_eq!(place(&mut world).0, SECOND);
}

#[test]
fn unregistered_broker_is_not_proposed() {
    let mut world = World::new(Setting::clean(10));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1]);
    let mut world = world.up();
    world.answer_read(replicating(2, 0)).expect("an answer");
    assert_eq!(world.wishes, []);
}
