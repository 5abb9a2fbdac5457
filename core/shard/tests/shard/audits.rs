//! The first remaining replica of a reassignment that adds none verifies its log, and fills its
//! holes, before it lets the controller remove the others.

use ottla_shard::limits;

use crate::holes::{flip, intact, stopped, without};
use crate::inventory::start;
use crate::world::{World, at};

/// An in-sync replica that has not noticed the corruption of these offsets. Node 3 is leaving.
fn shrinking(leader: i32, corrupt: &[i64]) -> World {
    let (disk, mut cluster) = stopped(true);
    cluster.elect(1, 0, leader);
    let mut world = start(disk, cluster, true);
    if leader == 1 {
        world.serve(1, &[(2, &intact()), (3, &intact())]);
        assert!(world.leads());
    }
    for offset in corrupt {
        flip(&mut world.disk, *offset);
    }
    world.cluster.shrink(1, 0, &[3]);
    world.follow();
    world.run();
    world
}

#[test]
fn intact_replica_reports_its_audit_with_the_unchanged_isr() {
    for leader in [1, 2] {
        let mut world = shrinking(leader, &[]);
        world.serve_repairs(1, &[]);
        assert_eq!(world.proposed(), [1, 2, 3], "leader {leader}");
    }
}

#[test]
fn follower_repeats_its_report_until_the_reassignment_ends() {
    let mut world = shrinking(2, &[]);
    world.serve_repairs(1, &[]);
    world.wishes.clear();
    world.pass(limits::AUDIT_RETRY_MS);
    assert_eq!(world.wishes.len(), 1);
    world.cluster.shrink(1, 0, &[]);
    world.follow();
    world.pass(limits::AUDIT_RETRY_MS);
    assert_eq!(world.wishes.len(), 1);
}

#[test]
fn corrupt_replica_reports_only_after_its_repair_from_the_removed_one() {
    for (leader, offset) in [(1, 1), (2, 6), (2, 8)] {
        let mut world = shrinking(leader, &[offset]);
        world.serve_repairs(5, &[(2, &without(&[offset]))]);
        assert_eq!(world.holes(), [(offset, offset + 1)]);
        assert_eq!(world.wishes, [], "node 3 may have the record");
        world.serve_repairs(20, &[(2, &without(&[offset])), (3, &intact())]);
        assert_eq!(world.batches("t-0"), intact());
        assert_eq!(world.proposed(), [1, 2, 3]);
    }
}

#[test]
fn hole_that_no_replica_can_fill_does_not_block_the_reassignment() {
    let mut world = shrinking(2, &[1]);
    world.serve_repairs(20, &[(2, &without(&[1])), (3, &without(&[1]))]);
    assert_eq!(world.holes(), [(1, 2)]);
    assert_eq!(world.proposed(), [1, 2, 3]);
}

#[test]
fn audit_reads_each_segment_once_although_that_outlasts_its_retry() {
    let scrubbed_bytes = |operation_ms: i64| {
        let (disk, mut cluster) = stopped(true);
        cluster.broker_config("log.scrub.bytes.per.second", "0");
        let mut world = start(disk, cluster, true);
        world.cluster.shrink(1, 0, &[3]);
        world.follow();
        for _ in 0..100 {
            world.now = at(world.now.wall.0 + operation_ms);
            world.happen();
            world.settle();
        }
        assert_eq!(world.proposed(), [1, 2, 3]);
        world.metric("ottla_scrubbed_bytes_total")
    };
    assert_eq!(scrubbed_bytes(limits::AUDIT_RETRY_MS), scrubbed_bytes(1));
}
