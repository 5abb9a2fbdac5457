//! Decides whether the records that a follower truncates after a clean election may have been
//! acknowledged. Its high watermark lags, so it cannot tell that from the records themselves.
//!
//! A cleanly elected leader has every acknowledged record, unless its disk has lost some. That
//! takes a restart, after which it compares its log with those of the replicas that respond. So the
//! follower must have been absent, and another replica's broker must have restarted meanwhile.

use std::collections::BTreeMap;

use ottla_machine::Offset;
use ottla_metadata::{Broker, Image};

use crate::partition::Partition;

/// The feature of a broker whose previous run has ended in a crash.
const AFTER_CRASH: &str = "ottla.after.crash";

/// The offsets in the metadata log from which this node's replicas may have been absent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Absences {
    /// That of the previous run's last checkpoint, or 0 if it has written none.
    previous_run: Offset,
    /// Those of the replicas that have left their ISR in this run, by slot.
    left_isr: BTreeMap<u32, Offset>,
}

impl Absences {
    pub fn start(&mut self, previous_run: Offset) {
        self.previous_run = previous_run;
    }

    /// Handles a replica that has left its ISR at this offset or later.
    pub fn on_left_isr(&mut self, slot: u32, since: Offset) {
        self.left_isr.insert(slot, since);
    }

    pub fn forget(&mut self, slot: u32) {
        self.left_isr.remove(&slot);
    }

    /// Whether another replica may have lost records, and has then led without asking this one.
    pub fn has_missed_restart(&self, slot: u32, partition: &Partition, image: &Image) -> bool {
        let since = *self.left_isr.get(&slot).unwrap_or(&self.previous_run);
        // A broker epoch is the offset of its registration.
        let has_restarted = |broker: &Broker| match since {
            Offset(0) => broker.features.iter().any(|it| it.name == AFTER_CRASH),
            _ => since.0 <= broker.epoch,
        };
        let (metadata, node) = (&partition.metadata, partition.node);
        let others = metadata.replicas.iter().filter(|it| **it != node);
        let mut brokers = others.filter_map(|it| image.broker(*it));
        !metadata.isr.contains(&node) && brokers.any(|it| has_restarted(it))
    }
}
