//! The steps of which a history consists.

use ottla_replica::succession::Step;

use crate::nodes::{Node, Nodes};

/// What has happened to the log of a node that was down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// Nothing.
    None,
    /// The record at this offset is corrupt.
    Corrupt(u8),
    /// The records from this offset on are corrupt.
    CorruptTail(u8),
    /// The log ends at this offset, and no inventory or marker shows that it was longer.
    RollBack(u8),
    /// A power loss has torn the write at this offset, which was not synced.
    Tear(u8),
    /// A power loss has removed the writes from this offset on, which were not synced.
    TearOff(u8),
}

/// What a starting node finds on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    /// The change of its log.
    pub fault: Fault,
    /// The end offset in its inventory, which lags by any amount.
    pub inventory: u8,
    /// Whether that inventory is lost, with its leader epochs. This counts as a further damage.
    pub has_lost_inventory: bool,
    /// Its stored high watermark, which lags by any amount.
    pub high_watermark: u8,
}

/// One step of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The leader appends a new record.
    Append,
    /// A follower truncates where it diverges, or else fetches one record.
    Fetch(Node),
    /// The leader raises its high watermark.
    Commit,
    /// A follower adopts the leader's high watermark.
    Learn(Node),
    /// The leader removes these followers from the ISR.
    Shrink(Nodes),
    /// The leader adds a follower to the ISR.
    Expand(Node),
    /// A follower in the ISR ends its doubt.
    Confirm(Node),
    /// The leader proposes this ISR without itself, so that another replica leads.
    Resign(Nodes),
    /// A follower replaces the leader.
    TakeOver(Node),
    /// The controller moves the leadership to another member of the ISR.
    Elect(Node),
    /// The controller fences these brokers, and they return.
    Outage(Nodes),
    /// A running node finds that the record at this offset is corrupt.
    Corrupt(Node, u8),
    /// A node crashes or stops, starts again and recovers its log.
    Restart(Node, Disk),
    /// The first replica fills its hole at this offset from the second.
    Fill(Node, u8, Node),
    /// An elected replica takes this step, after responses from these replicas.
    Succeed(Step, Nodes),
    /// A replica tries to fill its holes from these replicas, and remembers the result.
    Search(Node, Nodes),
    /// An operator accepts the loss of a replica's holes, and waives its wait for silent replicas.
    AcceptLoss(Node),
    /// That replica gives up the records that none of these replicas supplies.
    GiveUp(Node, Nodes),
    /// The first replica stores that the second, whose broker is down, is no longer its partner.
    Exclude(Node, Node),
    /// A node stops, and never returns.
    Depart(Node),
    /// A node restarts and registers as after an unclean shutdown, which removes it from the ELR.
    RestartUncleanly(Node),
    /// An operator assigns the partition to these nodes.
    Reassign(Nodes),
}
