//! The disks that a starting node may find, and the log that recovery makes of them. The rules are
//! those of `core/log/src/open/holes.rs`.

use crate::action::{Disk, Fault};
use crate::cluster::{Cluster, Omission, Replica};
use crate::nodes::Node;

/// The faults that a power loss can cause.
pub fn tears(cluster: &Cluster, node: Node) -> impl Iterator<Item = Fault> {
    let replica = &cluster.replicas[node];
    let synced = cluster.committed_end(node).max(replica.high_watermark);
    let synced = synced.max(replica.unconfirmed_end.unwrap_or(0));
    // Only a synced record can have become a hole.
    let synced = synced.max(replica.log.holes().last().map_or(0, |it| it + 1));
    (synced..replica.log.end()).flat_map(|it| [Fault::Tear(it), Fault::TearOff(it)])
}

/// The disks with this fault. The inventory may have been saved at any time, but does not pass a
/// hole that may be a torn write. Repeated restarts lower the stored high watermark to any value.
pub fn disks(cluster: &Cluster, node: Node, fault: Fault) -> impl Iterator<Item = Disk> {
    let replica = &cluster.replicas[node];
    let lag = u8::from(fault == Fault::None);
    let stored = replica.high_watermark.saturating_sub(lag)..=replica.high_watermark;
    let durable_end = match fault {
        Fault::None if replica.log.holes().next().is_none() => 0,
        Fault::RollBack(end) | Fault::Tear(end) | Fault::TearOff(end) => end,
        _ => replica.log.end(),
    };
    let may_be_torn = |it: &u8| replica.unconfirmed_end.is_some_and(|end| end <= *it);
    let durable_end = match replica.log.holes().find(may_be_torn) {
        Some(hole) if !cluster.omits(Omission::InventoryLimit) => durable_end.min(hole),
        _ => durable_end,
    };
    (0..=durable_end).flat_map(move |inventory| {
        stored.clone().map(move |high_watermark| Disk {
            fault,
            inventory,
            has_lost_inventory: false,
            high_watermark,
        })
    })
}

/// Opens a log to which the disk's fault has happened.
pub fn recover(replica: &mut Replica, disk: Disk) {
    let marked = replica.unconfirmed_end;
    let durable_end = disk.inventory.max(marked.unwrap_or(0));
    let log = &mut replica.log;
    let has_bad_tail = log.intact_end() < log.end();
    log.truncate(log.intact_end());
    if disk.has_lost_inventory {
        log.guess_epochs(0);
        replica.partners = None;
    }
    let may_be_torn = has_bad_tail || log.holes().any(|it| durable_end <= it);
    replica.unconfirmed_end = match log.end() < durable_end {
        true => Some(durable_end),
        false => marked.or(may_be_torn.then_some(durable_end)),
    };
    replica.high_watermark = disk.high_watermark;
}

/// Truncates a follower's log. No Fetch can validate a log that ends with a guess, so that hole is
/// removed too, which puts the end in doubt.
pub fn truncate(replica: &mut Replica, end: u8) {
    replica.truncate(end);
    let log = &replica.log;
    if let Some(start) = (log.intact_end()..log.end()).find(|it| log.is_guess(*it)) {
        replica.truncate(start);
        replica.unconfirmed_end.get_or_insert(start);
    }
}
