//! Acts on the results of the [stall detector](crate::stall_detector).
//!
//! | stalled | the node |
//! |---|---|
//! | any log directory | hands its partitions there to other ISR members, and stops fetching them |
//! | the metadata directory | also resigns as quorum leader, and asks to be fenced |
//!
//! None of this needs the disk, and all of it ends with the stall. Each check repeats the requests,
//! because they can be lost and the node can be elected again.

use ottla_controller::IsrChange;
use ottla_machine::{Dir, Effect, Effects, Emit, Level, Now, plant};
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
            // The boot uses all directories, and the node leads nothing at that time.
            if let Effect::Disk(op, what) = effect
                && op.owner.part != crate::boot::BOOT
            {
                self.stalls.on_issued(*op, what);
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
        plant!(fx, "stalled-node-keeps-leading" => return);
        let is_stalled = self.is_metadata_dir_stalled();
        self.metadata_node_mut().set_stalled(now, is_stalled, fx);
        if self.rejects_clients() {
            self.front_mut().context.connections.close_clients(fx);
        } else if matches!(self.state, NodeState::Serving) {
            stalled
                .into_iter()
                .for_each(|dir| self.hand_over(now, dir, fx));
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

    /// Leaves the ISR of each partition in `dir` that this node leads, unless it is the only member.
    fn hand_over(&mut self, now: Now, dir: Dir, fx: &mut Effects<Broker>) {
        let node = self.front_mut().context.config.node_id;
        let changes = self.shard.partitions_in(dir).filter_map(|id| {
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
