//! Acts on the results of the [stall detector](crate::stall_detector).
//!
//! | stalled | the node |
//! |---|---|
//! | the metadata directory | resigns as quorum leader, and requests fencing once that is safe |
//! | only other directories | hands over each partition there once that is safe |
//!
//! A node that cannot apply metadata hands over no single partition, because it would keep naming
//! itself as the leader. None of this needs the disk, and all of it ends with the stall.

use ottla_controller::IsrChange;
use ottla_machine::{Dir, Effect, Effects, Emit, Level, Now, Part, plant};
use ottla_shard::ShardCommand;

use super::NodeState;
use crate::Broker;

impl Broker {
    /// Whether the directory of the metadata log is stalled.
    pub fn is_metadata_dir_stalled(&self) -> bool {
        self.stalls
            .stalled()
            .any(|dir| Some(dir) == self.metadata_dir())
    }

    /// Whether that directory is stalled, and the node can give up all of its leaderships.
    pub fn wants_fencing(&self) -> bool {
        self.wants_fencing
    }

    fn metadata_dir(&self) -> Option<Dir> {
        self.start.as_ref()?.dirs.first().copied()
    }

    /// Whether clients must use other brokers. This one is fenced but cannot apply that change, so
    /// it would keep naming itself as their leader.
    pub(super) fn rejects_clients(&self) -> bool {
        self.metadata_node
            .as_ref()
            .is_some_and(|it| it.is_fenced_for_stall())
    }

    /// Tracks the disk operations among the effects after the first `known`.
    pub(super) fn track_disk_operations(&mut self, known: usize, fx: &Effects<Broker>) {
        for effect in &fx.list()[known..] {
            match effect {
                // The boot uses all directories, and the node leads nothing at that time.
                Effect::Disk(op, what) if op.owner.part != crate::boot::BOOT => {
                    self.stalls.on_issued(*op, what);
                }
                Effect::Send(_, parts)
                    if parts.0.iter().any(|it| matches!(it, Part::File { .. })) =>
                {
                    self.stalls.on_range_sent();
                }
                _ => {}
            }
        }
    }

    pub(super) fn check_stalls(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if self.stalls.deadline().is_none_or(|at| now.mono < at) {
            return;
        }
        let before: Vec<Dir> = self.stalls.stalled().collect();
        let metadata_dir = self.metadata_dir();
        self.stalls.on_time(now.mono, |op| match op.owner.part {
            ottla_shard::LOGS | ottla_shard::OWN => self.shard.dir_of(op),
            _ => metadata_dir,
        });
        let stalled: Vec<Dir> = self.stalls.stalled().collect();
        for dir in before.iter().chain(&stalled) {
            if before.contains(dir) != stalled.contains(dir) {
                self.on_stall_changed(now, *dir, stalled.contains(dir), fx);
            }
        }
        let is_serving = matches!(self.state, NodeState::Serving);
        if self.stalls.take_probe() && is_serving {
            self.shard.probe_dirs(&mut self.shard_fx);
        }
        let is_stalled = self.is_metadata_dir_stalled();
        // The decision lasts for the stall, because followers stop fetching from a fenced broker.
        let wants_fencing =
            is_stalled && (self.shard.hand_over_all(now, &mut self.shard_fx) || self.wants_fencing);
        self.wants_fencing = wants_fencing;
        plant!(fx, "stalled-node-keeps-leading" => return);
        self.metadata_node_mut()
            .set_stalled(now, is_stalled, wants_fencing, fx);
        if self.rejects_clients() {
            self.front_mut().context.connections.close_clients(fx);
        } else if is_serving && !is_stalled && !stalled.is_empty() {
            self.hand_over(now, fx);
        }
    }

    fn on_stall_changed(&mut self, now: Now, dir: Dir, is_stalled: bool, fx: &mut Effects<Broker>) {
        self.command_shard(now, ShardCommand::Stalled(dir, is_stalled));
        let (name, timeout_ms) = (self.dir_name(dir), self.stalls.timeout_ms());
        let text = match is_stalled {
            true => format!(
                "log directory {name} is stalled: a disk operation has been blocked for \
                 {timeout_ms} ms (log.dir.stall.timeout.ms). Other nodes take over its \
                 leaderships if they can; check the disk and the kernel log"
            ),
            false => format!("log directory {name} is no longer stalled"),
        };
        fx.note(Level::Warn, text);
    }

    /// Leaves the ISR of each stalled partition whose followers can take over.
    fn hand_over(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if !self.metadata_node_mut().may_hand_over() {
            return;
        }
        let node = self.front_mut().context.config.node_id;
        let ready = self.shard.hand_over_stalled(now, &mut self.shard_fx);
        let changes = ready.into_iter().filter_map(|id| {
            let partition = self.image.partition(id.topic_id, id.index)?;
            let others = partition.isr.iter().filter(|it| **it != node);
            (partition.leader == node && partition.isr.len() > 1).then(|| IsrChange {
                topic_id: id.topic_id,
                index: id.index,
                leader_epoch: partition.leader_epoch,
                partition_epoch: partition.partition_epoch,
                // No member joins, so none needs a broker epoch.
                isr: others.map(|it| (*it, -1)).collect(),
            })
        });
        let changes: Vec<IsrChange> = changes.collect();
        self.metadata_node_mut().hand_over(now, &changes, fx);
    }
}
