//! Reports replica directory assignments to the controller until the metadata reflects them
//! (KIP-858). A replica may be in a different log directory than recorded, or lost. A lost replica
//! leaves the ISR and ELR, and another replica leads.

use std::collections::BTreeMap;

use ottla_machine::{Effects, Now};
use ottla_metadata::Partition as Metadata;
use ottla_protocol::Uuid;

use crate::partition::Partition;
use crate::{Shard, ShardReply, Timer, limits};

/// The copies about which the metadata may be wrong.
#[derive(Clone, Debug, Default)]
pub(crate) struct Placing {
    /// By slot, what was told last.
    told: BTreeMap<u32, Uuid>,
    /// They are to be told now.
    due: bool,
}

impl Placing {
    /// Schedules a resend, because the controller may not have received the assignments.
    pub fn again(&mut self) {
        self.due = true;
    }
}

impl Shard {
    /// This copy was found somewhere, or lost.
    pub(crate) fn place(&mut self, slot: u32) {
        if let Some(dir) = self.misplaced(slot) {
            self.placing.due |= self.placing.told.insert(slot, dir) != Some(dir);
        }
    }

    /// Tells of them at once: the next broker of these directories may have to know.
    pub(crate) fn tell_places(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if !std::mem::take(&mut self.placing.due) || self.stage != crate::Stage::Running {
            return;
        }
        let slots = std::mem::take(&mut self.placing.told).into_keys();
        let misplaced = slots.filter_map(|slot| Some((slot, self.misplaced(slot)?)));
        self.placing.told = misplaced.collect();
        if self.placing.told.is_empty() {
            return;
        }
        let placed = self.placing.told.iter();
        let placed = placed.map(|(slot, dir)| (self.partitions[*slot].id, *dir));
        fx.reply(ShardReply::Placed(placed.collect()));
        let again = now.mono.after_ms(limits::PLACE_AGAIN_MS);
        self.schedule.timers.set(Timer::Places, Some(again));
    }

    /// Where a copy is, if the metadata say something else.
    fn misplaced(&self, slot: u32) -> Option<Uuid> {
        let partition = self.partitions.get(slot)?;
        if partition.is_damaged() {
            let lost = partition.others_keep_it() && !self.is_known_lost(partition);
            return lost.then_some(Metadata::LOST);
        }
        let dir = self.dirs[partition.dir].id;
        let says = self.assigned(&partition.metadata)?;
        // What was never placed is known to be in the only directory.
        let told = self.dirs.len() > 1 || self.was_moved(partition);
        (partition.is_open() && says != dir && told).then_some(dir)
    }

    /// Whether the metadata say that this node's copy is gone. At older levels they do not say where copies are, and only take it out.
    pub(crate) fn is_known_lost(&self, partition: &Partition) -> bool {
        match self.assigned(&partition.metadata) {
            Some(dir) => dir == Metadata::LOST,
            None => !self.counts(partition),
        }
    }

    /// Whether this node's copy may lead, or is waited for.
    pub(crate) fn counts(&self, partition: &Partition) -> bool {
        let (node, metadata) = (self.node(), &partition.metadata);
        metadata.isr.contains(&node) || metadata.elr.contains(&node)
    }
}
