//! Keeps a replica's [`Partners`] in step with the brokers that are down. Its `Integrity` chooses
//! them, the inventory stores them, and reads and fetches ask which nodes they admit.
//!
//! Invariants
//! - An exclusion applies immediately. A readmission applies once it is durable.

use ottla_log::inventory::Partners;
use ottla_machine::NodeId;
use ottla_metadata::Image;

use super::{Partition, Partitions};
use crate::log_dirs::checkpoints::Checkpoints;
use crate::log_dirs::log_dir::LogDirs;

/// The partners of one replica. It has none, and needs no memory, while all brokers run.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartnerState(Option<Box<Versions>>);

#[derive(Clone, Copy, Debug)]
struct Versions {
    /// The version that the next save stores.
    current: Option<Partners>,
    /// The nodes that this version and all stored ones admit.
    admitted: Option<Partners>,
}

impl PartnerState {
    fn new(current: Option<Partners>, stored: Option<Partners>) -> PartnerState {
        let admitted = Partners::common(current, stored);
        PartnerState(admitted.map(|_| Box::new(Versions { current, admitted })))
    }

    pub fn current(&self) -> Option<Partners> {
        self.0.as_ref()?.current
    }

    fn admitted(&self) -> Option<Partners> {
        self.0.as_ref()?.admitted
    }

    /// Whether the replica may send records to `node`, and fetch them from it.
    pub fn admits(&self, node: NodeId) -> bool {
        Partners::admit(self.admitted(), node)
    }

    /// Whether a stored inventory may claim more than the current version does.
    pub fn awaits_save(&self) -> bool {
        self.current() != self.admitted()
    }
}

impl Partition {
    /// Takes the partners from the inventory, when the log opens for the first time.
    pub fn load_partners(&mut self, dirs: &LogDirs) {
        if !self.opening.has_opened() {
            let stored = self.inventory_entry(dirs).and_then(|it| it.partners);
            self.partners = PartnerState::new(stored, stored);
        }
    }

    /// Admits the current partners, if every stored inventory has them.
    pub(super) fn admit_saved_partners(&mut self, checkpoints: &Checkpoints) {
        let current = self.partners.current();
        if self.partners.awaits_save() && checkpoints.has_stored_partners(&self.key(), current) {
            self.partners = PartnerState::new(current, current);
        }
    }

    /// The partners that the metadata calls for.
    fn next_partners(&self, image: &Image) -> Option<Partners> {
        let metadata = &self.metadata;
        let old = self.partners.current();
        let may_change = old.is_some() || metadata.isr.len() < metadata.replicas.len();
        let Some(log) = self.open_log().filter(|_| may_change) else {
            return old;
        };
        let is_absent = |node: NodeId| {
            let is_down = image.broker(node).is_some_and(|it| !it.is_active());
            is_down && node != metadata.leader && !metadata.isr.contains(&node)
        };
        let others = metadata.replicas.iter().copied();
        let others = others.filter(|it| *it != self.node);
        let view = self.integrity_view();
        let now = (metadata.leader_epoch, log.assigned());
        (self.integrity).partners(view, old, now, others, is_absent)
    }
}

impl Partitions {
    /// Excludes the replicas whose brokers are down, and readmits those that have returned.
    pub fn review_partners(&mut self, slot: u32, image: &Image) {
        let Some(partition) = self.get_mut(slot) else {
            return;
        };
        let next = partition.next_partners(image);
        if next != partition.partners.current() {
            partition.partners = PartnerState::new(next, partition.partners.admitted());
            self.mark_offsets_changed(slot);
        }
    }
}
