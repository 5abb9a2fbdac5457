//! Replaces an unusable replica of a replicated partition: its durable data is corrupt, or its disk
//! is gone. Its earlier promises must stop counting first. Then it restarts empty and fetches
//! everything from the leader.
//!
//! | replica | event | next |
//! |---|---|---|
//! | Damaged, Refused | detected | the same; the controller is notified that it is lost ([`crate::placing`]) |
//! | Damaged, Refused | the metadata marks it lost, it is in no ISR or ELR, and another node leads | Looking (its directory is renamed), then Named |
//! | Damaged, Refused | no other replica can lead | unchanged |
//!
//! - Z1: a replica is reset only while it is in neither the ISR nor the ELR.

use ottla_machine::{Effects, Emit, Level, Now, sometimes};

use crate::Shard;
use crate::partition::directory::DirectoryCheck;
use crate::partition::sync::Unflushed;
use crate::partition::{Partition, Stage};

impl Partition {
    /// Whether other nodes have replicas.
    pub fn others_keep_it(&self) -> bool {
        self.metadata.replicas.len() > 1
    }
}

impl Shard {
    /// Tells the operator why a copy is not used.
    pub(crate) fn tell_refusal(&self, slot: u32, why: &str, fx: &mut Effects<Shard>) {
        let others = self
            .partitions
            .get(slot)
            .is_some_and(Partition::others_keep_it);
        let (level, text) = match others {
            true => (
                Level::Warn,
                "a copy cannot be used, and is fetched anew once another node leads its partition",
            ),
            false => (Level::Error, "a partition is not served, the others are"),
        };
        fx.note(level, format!("{text}: {why}"));
    }

    /// A copy is not served, or the metadata say something new of such a one.
    pub(crate) fn replace_lost(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let lost = |partition: &&Partition| {
            let here = !partition.leaving && !self.dirs[partition.dir].offline;
            here && partition.is_damaged() && partition.others_keep_it()
        };
        let Some(partition) = self.partitions.get(slot).filter(lost) else {
            return;
        };
        if self.may_come_back(partition) || self.stage != crate::Stage::Running {
            return;
        }
        if !self.is_known_lost(partition) {
            return self.place(slot);
        }
        let (leader, node) = (partition.metadata.leader, self.node());
        let led = partition.metadata.has_leader() && leader != node;
        if led && !self.counts(partition) {
            return self.begin_anew(now, slot, fx); // Z1
        }
        let text = format!(
            "{}: no other copy may lead, so this one is left as it is: restore its directory from a backup and start the node again, or let another \
             one lead that may lack records (kafka-leader-election.sh --election-type unclean)",
            partition.dir_name
        );
        let partition = &mut self.partitions[slot];
        if partition.told != text {
            partition.told.clone_from(&text);
            fx.note(Level::Error, text);
        }
    }

    /// What is left of it is put aside, and the name is free for another one.
    fn begin_anew(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        sometimes!(fx, "a lost copy began anew");
        self.partitions.renew(slot);
        let owner = self.log_owner(slot);
        let names = self.log_names.range();
        let partition = &mut self.partitions[slot];
        let (at, name, key) = (partition.dir, partition.dir_name.clone(), partition.key());
        let refused = matches!(partition.stage, Stage::Refused(_));
        partition.anew = true;
        partition.names = names;
        partition.reopening = None;
        // Offsets that were flushed are given again.
        partition.unflushed = Unflushed::default();
        partition.told.clear();
        self.dirs[at].checkpoints.forget(&key);
        if refused || self.opener.home(&name).is_some() {
            let mut id = partition.id.topic_id.0;
            // It may happen again.
            id[8..].copy_from_slice(&now.wall.0.to_be_bytes());
            let aside = DirectoryCheck::set_aside(owner, self.dirs[at].dir, name, id, fx);
            partition.stage = Stage::Looking(aside);
        } else {
            partition.stage = Stage::Named;
            self.try_name(slot);
        }
    }
}
