//! The log start offset that a follower reports to its leader.

use std::collections::BTreeSet;

use ottla_machine::Offset;
use ottla_shard::{Fetched, ShardCommand};

use crate::replication::{answer, following_in_small_segments, give, led};
use crate::world::{Setting, World};

#[test]
fn follower_leaves_retention_to_its_leader() {
    for (name, value) in [("retention.ms", "1"), ("retention.bytes", "0")] {
        let mut world = following_in_small_segments(1);
        give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
        give(&mut world, 1, |it| it.records = led(1, 1, &["b"]));
        give(&mut world, 2, |it| it.high_watermark = Offset(2));
        world.cluster.config("t", name, value);
        world.follow();
        world.pass(1_000);
        let starts: Vec<_> = world.shard.logs().map(|it| it.log_start).collect();
        assert_eq!(starts, [Offset(0)], "{name}");
    }
}

#[test]
fn follower_reports_its_leaders_start_once_it_is_durable() {
    let mut has_reported = BTreeSet::new();
    for turns in 0..60 {
        let mut world = following_in_small_segments(turns);
        give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
        give(&mut world, 1, |it| it.records = led(1, 1, &["b"]));
        give(&mut world, 2, |it| it.high_watermark = Offset(2));
        answer(&mut world, 2, |it| {
            it.high_watermark = Offset(2);
            it.log_start = Offset(2);
        });
        world.settle();
        for _ in 0..turns {
            world.turn();
        }
        if turns == 59 {
            world.pass(1_000);
        }
        // A session's response omits the idle partition.
        let round = world.rounds.remove(0);
        let idle = Some(Vec::new());
        world.ask(ShardCommand::Fetched(round.leader, round.number, idle));
        world.settle();
        let Some(reported) = world.rounds[0].wanted.first().map(|it| it.log_start) else {
            continue;
        };
        has_reported.insert(reported);
        let (media, cluster) = world.power_loss();
        let mut world = World::over(media, cluster, Setting::seed(5)).up();
        world.run();
        let recovered = world.rounds[0].wanted[0].log_start;
        assert!(recovered >= reported, "{turns} turns");
    }
    assert_eq!(has_reported.last(), Some(&Offset(2)));
}

#[test]
fn diverged_follower_restarts_if_it_ends_at_a_log_start_inside_a_batch() {
    // The follower learns of the log start offset with that batch, or before it.
    for knows_start in [false, true] {
        let mut world = following_in_small_segments(1);
        give(&mut world, 0, |it| it.records = led(0, 0, &["x", "y"]));
        let trim = |it: &mut Fetched| (it.log_start, it.high_watermark) = (Offset(2), Offset(4));
        if knows_start {
            give(&mut world, 2, trim);
        }
        for _ in 0..2 {
            give(&mut world, 2, |it| {
                trim(it);
                it.records = led(1, 1, &["b", "c", "d"]);
            });
        }
        let logs = world.shard.logs().map(|it| it.log_start..it.assigned);
        assert_eq!(Vec::from_iter(logs), [Offset(2)..Offset(4)]);
    }
}
