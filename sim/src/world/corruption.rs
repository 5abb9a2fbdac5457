//! Injects corruption into a minority of the voters, or into any replicas of a partition that still
//! have each committed batch between them. Every oracle keeps checking: the cluster must keep all
//! committed records, and heal by itself.

use std::collections::BTreeSet;

use ottla_machine::NodeId;

use super::World;
use super::disks::Extent;
use crate::draw::Domain;
use crate::faults::corruption::{metadata, replica};
use crate::history::fault_log::Entry;
use crate::history::{Partition, Seen};
use crate::readers::journal;
use crate::readers::observer::{Assignment, Loss};
use crate::script::topology::index;
use crate::world::trace::Lane;

/// Corruption that a restart need not reveal, or that has not restarted the node.
#[derive(Clone, Debug)]
pub(super) enum Latent {
    Metadata(metadata::Flipped),
    Segment(Partition, replica::FlawedSegment),
}

impl World {
    pub(super) fn corrupt_metadata(&mut self, id: NodeId, place: u64, is_running: bool) {
        if !self.spares_metadata(id) {
            return;
        }
        let mut stream = self.env.draw.stream(Domain::Damage, place);
        let log = self.view(id).metadata_log().filter(|_| is_running);
        let what = match log {
            Some(log) => {
                let committed = log.high_watermark.0.min(self.observer.metadata.log.end());
                let media = &mut self.env.node(id).media;
                let flipped = metadata::corrupt_running(media, committed, &mut stream);
                let latent = flipped.clone().map(Latent::Metadata);
                self.latent.extend(latent.map(|it| (id, it)));
                flipped.map(|it| it.what)
            }
            None => {
                self.stop_for_editing(id);
                metadata::corrupt_stopped(&mut self.env.node(id).media, &mut stream)
            }
        };
        let Some(what) = what else { return };
        self.reached("a node's metadata files were corrupted");
        self.trace(Lane::Fault, || format!("node {id}: {what}"));
        if log.is_some() {
            // A truncation reads the log again. If it meets the flaw first, the node stops.
            self.record_fault(id, Entry::Failed { what });
        }
        self.record_loss(id, false, true);
        self.notify(Lane::Disk(id), id, &Seen::MetadataCorrupted);
    }

    pub(super) fn corrupt_replica(&mut self, id: NodeId, place: u64, is_running: bool) {
        let is_corruption = |it: &Loss| it.of_replica.is_some() && !it.of_data;
        let is_spare = !self.script.is_lossy()
            && self.is_tolerated()
            && self.observer.losses.iter().flatten().all(is_corruption)
            && self.observer.losses[index(id)].is_none()
            && self.nodes[index(id)].unmounted.is_none();
        let partitions = self.spare_replicas(id);
        if !is_spare || partitions.is_empty() {
            return;
        }
        let mut stream = self.env.draw.stream(Domain::Damage, place);
        let partition = *stream.pick(&partitions);
        let log = &self.observer.partitions[&partition].log;
        let (dir, committed) = (log.dir.clone(), log.end());
        if !is_running {
            self.stop_for_editing(id);
        }
        let intact = self.intact_batches(partition);
        let media = &mut self.env.node(id).media;
        let before = media.clone();
        let corruption = match is_running {
            true => replica::corrupt_running(media, &dir, committed, &mut stream),
            false => replica::corrupt_stopped(media, &dir, &mut stream),
        };
        let Some(corruption) = corruption else { return };
        if self.is_corrupt_anywhere(partition) {
            if !self.intact_batches(partition).is_superset(&intact) {
                self.env.node(id).media = before;
                return;
            }
            self.reached("several replicas of a partition were corrupt");
        }
        self.reached("a replica's files were corrupted");
        self.trace(Lane::Fault, || format!("node {id}: {}", corruption.what));
        let latent = corruption.flawed.map(|it| Latent::Segment(partition, it));
        self.latent.extend(latent.map(|it| (id, it)));
        if corruption.is_producer_state {
            self.record_fault(id, Entry::ProducerStateLost(partition));
        }
        self.record_loss(id, false, false);
        if let Some(loss) = &mut self.observer.losses[index(id)] {
            loss.of_replica = Some(partition);
            loss.is_unlisted = corruption.is_unlisted;
            loss.is_traceless = corruption.is_traceless;
        }
        self.notify(Lane::Disk(id), id, &Seen::DiskLost);
    }

    fn is_corrupt_anywhere(&self, partition: Partition) -> bool {
        let mut losses = self.observer.losses.iter().flatten();
        losses.any(|it| it.of_replica == Some(partition))
    }

    /// The base offsets of the committed batches that any replica could read.
    fn intact_batches(&self, partition: Partition) -> BTreeSet<i64> {
        let log = &self.observer.partitions[&partition].log;
        let assignment = self.observer.assignment(partition);
        let intact_on = |id: &NodeId| {
            let mut media = self.view(*id).media.clone();
            journal::settle(&mut media);
            log.intact(&media)
        };
        let replicas = assignment.iter().flat_map(|it| &it.replicas);
        replicas.flat_map(intact_on).collect()
    }

    /// The node's replicas that have records, and whose records another replica has too. If another
    /// node has a corrupt replica of some, only those.
    fn spare_replicas(&self, id: NodeId) -> Vec<Partition> {
        let is_spare = |(partition, _, it): &(Partition, _, &Assignment)| {
            let truth = &self.observer.partitions[partition];
            let has_other = it.isr.iter().chain(&it.elr).any(|other| *other != id);
            it.replicas.contains(&id) && has_other && !truth.log.is_empty() && !truth.unclean
        };
        let spare = self.observer.assignments().filter(is_spare);
        let mut spare: Vec<Partition> = spare.map(|(partition, ..)| partition).collect();
        if spare.iter().any(|it| self.is_corrupt_anywhere(*it)) {
            spare.retain(|it| self.is_corrupt_anywhere(*it));
        }
        spare
    }

    /// Whether a node has found its last corruption, which happened in the process `life`.
    pub(super) fn has_found_corruption(&self, id: NodeId, life: u32) -> bool {
        let view = self.view(id);
        match self.latent.get(&id) {
            None => view.life != life,
            Some(Latent::Metadata(it)) => view.life != life || it.is_superseded(view.media),
            Some(Latent::Segment(partition, it)) => {
                let truth = self.observer.partitions.get(partition);
                // A node that was down when its replica moved away never opens the files again.
                let assignment = self.observer.assignment(*partition);
                let has_moved = assignment.is_some_and(|it| !it.replicas.contains(&id));
                has_moved
                    || truth.is_none_or(|truth| it.is_repaired(view.media, truth.highest_start))
            }
        }
    }

    /// A second fault before the repair could destroy the evidence of the first.
    fn spares_metadata(&self, id: NodeId) -> bool {
        let is_voter = self.script.topology.node(id).role.is_controller();
        self.script.is_cluster()
            && !self.script.is_lossy()
            && self.is_tolerated()
            && self.observer.losses[index(id)].is_none()
            && self.nodes[index(id)].unmounted.is_none()
            && (!is_voter || self.spares_voter(id, Extent::Everything))
    }
}
