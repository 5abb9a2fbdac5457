//! Injects corruption of the metadata log into any broker and into a minority of the voters. Every
//! oracle keeps checking: the cluster must keep all committed records, and heal by itself.

use ottla_machine::NodeId;

use super::World;
use super::disks::Extent;
use crate::atlas::Entry;
use crate::draw::Domain;
use crate::history::Seen;
use crate::metadata_damage;
use crate::topology::index;
use crate::trace::Lane;

impl World {
    pub(super) fn corrupt_metadata(&mut self, id: NodeId, place: u64, is_running: bool) {
        if !self.spares_metadata(id) {
            return;
        }
        let mut stream = self.around.draw.stream(Domain::Damage, place);
        let log = self.view(id).metadata_log().filter(|_| is_running);
        let what = match log {
            Some(log) => {
                let committed = log.high_watermark.0.min(self.observer.metadata.log.end());
                let media = &mut self.around.node(id).media;
                let flipped = metadata_damage::damage_running(media, committed, &mut stream);
                self.flipped.extend(flipped.clone().map(|it| (id, it)));
                flipped.map(|it| it.what)
            }
            None => {
                self.stop_for_editing(id);
                metadata_damage::damage_stopped(&mut self.around.node(id).media, &mut stream)
            }
        };
        let Some(what) = what else { return };
        self.reached("a node's metadata files were corrupted");
        self.say(Lane::Fault, || format!("node {id}: {what}"));
        if log.is_some() {
            // A truncation reads the log again. If it meets the flaw first, the node stops.
            self.note(id, Entry::Failed { what });
        }
        self.note_loss(id, false, true);
        self.tell(Lane::Disk(id), id, &Seen::MetadataCorrupted);
    }

    /// Whether a node has got rid of the last file that was corrupted while it ran.
    pub(super) fn has_superseded_corruption(&self, id: NodeId) -> bool {
        let flipped = self.flipped.get(&id);
        flipped.is_some_and(|it| it.is_superseded(self.view(id).media))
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
