//! Whoever may be elected has all that clients were told: the members of the ISR and the eligible replicas (KIP-966). Judged all the time, so a copy that lacks
//! something shows before an election makes a loss of it.
//!
//! Images lag behind the controller, and a leader may know more than any of them: what clients were told binds only the images that came after it.

use std::collections::BTreeMap;

use ottla_machine::{NodeId, Offset};
use ottla_metadata::Image;

use super::World;
use super::shape::Plot;
use super::truth::Place;

/// What clients had been told at one moment.
#[derive(Default)]
struct Told {
    /// No metadata were committed beyond this then.
    metadata_end: Offset,
    ends: BTreeMap<Place, Offset>,
}

/// See above.
#[derive(Default)]
pub struct InSync {
    binding: Told,
    /// It binds once an image has caught up with it.
    next: Option<Told>,
    /// The run goes on until clients feel what a copy lacks.
    pub is_off: bool,
}

impl World {
    /// Looks at the newest metadata, and at the copies of the nodes that serve.
    pub(super) fn judge_in_sync(&mut self) -> Result<(), String> {
        let Some(image) = self.image().filter(|_| !self.in_sync.is_off).cloned() else {
            return Ok(());
        };
        let binds = |told: &Told| told.metadata_end <= image.offset.plus(1);
        if let Some(next) = self.in_sync.next.take_if(|next| binds(next)) {
            self.in_sync.binding = next;
        }
        if self.in_sync.next.is_none() {
            self.in_sync.next = self.told();
        }
        if !binds(&self.in_sync.binding) {
            return Ok(()); // all who knew more have been restarted
        }
        let Some(why) = self.lacking(&image) else {
            return Ok(());
        };
        self.oracle = "who may lead has all";
        Err(why)
    }

    /// A replica that may lead by this image, and lacks something.
    fn lacking(&self, image: &Image) -> Option<String> {
        for (id, life) in self.serving() {
            for copy in life.broker.logs().filter(|it| it.is_open() && !it.leaving) {
                let place = (copy.id.topic_id, copy.id.index);
                let told = self.in_sync.binding.ends.get(&place);
                let Some((told, partition)) = told.zip(image.partition(place.0, place.1)) else {
                    continue;
                };
                // A disk that has rotted cannot tell what it has lost, and stays eligible.
                let eligible =
                    partition.elr.contains(&NodeId(id)) && self.shape.plot != Plot::Disks;
                let has = match self.shape.syncs() {
                    true => copy.flushed,
                    false => copy.written,
                };
                if has < *told && (eligible || partition.isr.contains(&NodeId(id))) {
                    return Some(format!(
                        "node {id} may lead {}-{} with records up to {has}, and clients were told of those up to {told}",
                        copy.topic, place.1
                    ));
                }
            }
        }
        None
    }

    /// `None`: too few voters are there to know how far the metadata may be committed.
    fn told(&self) -> Option<Told> {
        let voters = self.serving().filter(|(id, _)| *id <= self.shape.voters);
        let logs = voters.filter_map(|(_, life)| life.broker.metadata_log());
        let metadata_ends: Vec<Offset> = logs.map(|log| log.assigned).collect();
        if 2 * metadata_ends.len() <= self.shape.voters as usize {
            return None;
        }
        let ends = self.truth.told.iter().filter_map(|(place, records)| {
            let (last, _) = records.last_key_value()?;
            Some((*place, Offset(last + 1)))
        });
        Some(Told {
            metadata_end: metadata_ends.into_iter().max()?,
            ends: ends.collect(),
        })
    }
}
