//! The faults of single log directories, and the operator who repairs them. A node keeps running
//! without a failed directory, and uses it again only after a restart.

use ottla_machine::{Fault, Level, NodeId, Note};

use super::World;
use crate::draw::Domain;
use crate::environment::agenda::FaultEnd;
use crate::history::fault_log::{Entry, Slow};
use crate::oracle::Violation;
use crate::script::topology::{index, node_of};
use crate::script::{DirFault, MS, Nanos, SECOND};

/// The shutdown timeout of a restart after a repair.
const RESTART_TIMEOUT: Nanos = 30 * SECOND;

impl World {
    pub(super) fn inject_into_dir(&mut self, id: NodeId, dir: usize, what: DirFault, lasts: Nanos) {
        let (dir, until) = (
            dir % self.script.topology.node(id).log_dirs(),
            self.end_of(lasts),
        );
        let disk = &mut self.env.node(id).disks[dir];
        match what {
            DirFault::Stalls => {
                disk.stalled = disk.stalled.max(until);
                self.late(id, Slow::Dir(dir), lasts);
            }
            DirFault::Slows(delay) => {
                (disk.slow, disk.delay) = (until, delay);
                // Operations that have started by then still take their time.
                let (what, until) = (Slow::Disk, until + delay);
                self.record_fault(id, Entry::Late { what, until });
            }
            DirFault::Fills => {
                disk.full = disk.full.max(until);
                self.record_fault(id, Entry::Full { until });
            }
            DirFault::Fails if dir > 0 => disk.broken = disk.broken.max(until),
            DirFault::Replaced if dir > 0 => self.replace_dir(id, dir),
            DirFault::Fails | DirFault::Replaced => {}
        }
    }

    pub(super) fn watch_for_moved_coordinator(&mut self, id: NodeId, note: &Note) {
        // The coordinator stops at some point between these two messages.
        let steps = [": moving to log directory", ": moved to log directory"];
        if note.text.starts_with("__") && steps.iter().any(|it| note.text.contains(it)) {
            self.record_fault(id, Entry::Reloaded);
        }
    }

    /// Plans a restart if the node reports that a log directory is offline, or that a single node
    /// has given up reading a partition's directory. Only a fault of a disk justifies either.
    pub(super) fn watch_for_offline_dir(&mut self, id: NodeId, note: &Note) {
        let is_offline = note.text.starts_with("log directory") && note.text.contains("is offline");
        let is_unreadable = !self.script.is_cluster()
            && note.text.starts_with("a partition is offline")
            && (note.text.contains(&Fault::Broken.to_string())
                || note
                    .text
                    .contains("The end of the log is therefore unknown"));
        if note.level != Level::Error || !(is_offline || is_unreadable) {
            return;
        }
        let life = self.nodes[index(id)].life;
        if !self.fault_log.of(id).disk_failed_in_this_life() {
            let what = format!("node {id} has no disk fault, but {}", note.text);
            return self.fail(Violation::new("log-dirs", what));
        }
        let disks = self.env.node(id).disks;
        let works_at = disks.iter().map(|it| it.broken).fold(self.now, Nanos::max);
        let delay = self.env.draw.below(Domain::Restart, life.into(), 2, 4_000) * MS;
        let until = self.end_of(works_at - self.now + delay);
        self.node(id).needs_repair = true;
        self.record_fault(id, Entry::Offline { until });
        self.schedule_end(until, FaultEnd::Offline(life));
    }

    pub(super) fn restart_for_repair(&mut self, life: u32) {
        let id = node_of(life);
        let node = &self.nodes[index(id)];
        if node.life == life && node.process.is_some() {
            self.request_stop(id, RESTART_TIMEOUT);
        }
    }
}
