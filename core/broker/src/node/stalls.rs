//! Feeds the [stall detector](crate::log_dirs::stall_detector), and reports its results. `handover`
//! acts on them.

use ottla_machine::{Dir, Effect, Effects, Emit, Level, Now};
use ottla_shard::ShardCommand;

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

    /// Tracks the disk operations among the effects after the first `known`.
    pub(super) fn track_disk_operations(&mut self, known: usize, fx: &Effects<Broker>) {
        for effect in &fx.list()[known..] {
            // The boot uses all directories, and the node leads nothing at that time.
            if let Effect::Disk(op, what) = effect
                && op.owner.part != crate::log_dirs::boot::BOOT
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
            _ => self.durable_epoch.dir_of(op).or(metadata_dir),
        });
        let stalled: Vec<Dir> = self.stalls.stalled().collect();
        for dir in before.iter().chain(&stalled) {
            if before.contains(dir) != stalled.contains(dir) {
                self.on_stall_changed(now, *dir, stalled.contains(dir), fx);
            }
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
}
