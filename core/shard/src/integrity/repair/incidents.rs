//! The record of the corrupt and lost replicas on this node, for metrics and `ottla doctor`. Every
//! kind of detection reports here, at startup or later.
//!
//! | an incident | event | next |
//! |---|---|---|
//! | (none) | a replica is found corrupt or lost | open |
//! | open | its corrupt batches are replaced, or its replacement is in the ISR | repaired |
//! | open | the corrupt records are deleted or readable again, or the replica is removed | (none) |

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{Emit, Inspect, Level, Name, Time, sometimes};
use ottla_protocol::repair::CorruptionState;

use crate::partition::Partition;
use crate::{CorruptReplica, PartitionId, ShardEffects, ShardReply, limits};

/// The reason of an incident that starts with an elected replica's wait.
pub(crate) const AWAITS_REPLICAS: &str =
    "its log may lack committed records, and other replicas have not responded";

/// The most drastic measure of an incident, which its last message names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remedy {
    None,
    /// An attempt has replaced a segment.
    Filled,
    /// An operator has given up some records.
    GivenUp,
    /// The replica was taken out of service, so that all its records are fetched again.
    Replaced,
}

/// A replica that is corrupt or lost now.
#[derive(Clone, Debug)]
pub(super) struct Incident {
    name: Name,
    topic: Arc<str>,
    index: i32,
    why: String,
    /// Whether the node has no means to repair it now.
    pub needs_operator: bool,
    pub remedy: Remedy,
    /// The consecutive attempts that have left corruption.
    pub failures: u32,
    pub retry_at: Time,
}

impl Incident {
    /// Whether the repair has failed if one more attempt leaves corruption.
    pub fn is_at_last_retry(&self) -> bool {
        limits::REPAIR_ATTEMPTS <= self.failures + 1
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Incidents {
    pub open: BTreeMap<PartitionId, Incident>,
    /// The latest repaired ones.
    repaired: VecDeque<Incident>,
    found: u64,
    patched: u64,
    replaced: u64,
    /// The report that the owner has.
    published: Vec<CorruptReplica>,
}

impl Incidents {
    /// Records a finding. Further ones for the same replica belong to the same incident.
    pub fn on_found(&mut self, partition: &Partition, why: &str) {
        // A message continues with advice after its first sentence.
        let why = why.split(". ").next().unwrap_or(why);
        let why = why
            .strip_prefix(&format!("{}: ", partition.dir_name))
            .unwrap_or(why);
        let why = &why[..why.floor_char_boundary(limits::REPORTED_REASON_BYTES)];
        let incident = self.open.entry(partition.id).or_insert_with(|| {
            self.found += 1;
            Incident {
                name: partition.dir_name.clone(),
                topic: partition.topic.clone(),
                index: partition.id.index,
                why: why.to_owned(),
                needs_operator: partition.is_damaged() && !partition.is_replicated(),
                remedy: Remedy::None,
                failures: 0,
                retry_at: Time::ZERO,
            }
        });
        if incident.why == AWAITS_REPLICAS {
            // The finding outlasts the wait, which the operator would otherwise still be told to end.
            why.clone_into(&mut incident.why);
        }
        if partition.is_damaged() {
            incident.remedy = Remedy::Replaced;
        }
        incident.retry_at = Time::ZERO;
    }

    /// Ends the incident of a replica that is intact again.
    pub fn on_intact(&mut self, id: PartitionId, fx: &mut ShardEffects) {
        let incident = self.open.remove(&id).expect("the incident is open");
        let name = &incident.name;
        let how = match incident.remedy {
            Remedy::Replaced => {
                self.replaced += 1;
                "the replica was fetched again and is in sync"
            }
            Remedy::GivenUp => {
                let text = format!("{name}: the records that no replica had were given up");
                return fx.note(Level::Warn, text);
            }
            Remedy::Filled => {
                sometimes!(fx, "a replica was repaired with another replica's batches");
                self.patched += 1;
                "the holes were filled"
            }
            Remedy::None => {
                let text = format!("{name}: the corrupt records are deleted or readable again");
                return fx.note(Level::Info, text);
            }
        };
        fx.note(Level::Info, format!("{name}: repaired: {how}"));
        self.repaired.push_front(incident);
        self.repaired.truncate(limits::REPORTED_INCIDENTS);
    }

    /// Sends the owner the report, if it has changed; see [`ShardReply::Corruption`].
    pub fn publish(&mut self, fx: &mut ShardEffects) {
        let open = |wanted| {
            self.open
                .values()
                .filter(move |it| it.needs_operator == wanted)
        };
        let all = (open(true).map(|it| (CorruptionState::Unrepairable, it)))
            .chain(open(false).map(|it| (CorruptionState::Repairing, it)))
            .chain(
                self.repaired
                    .iter()
                    .map(|it| (CorruptionState::Repaired, it)),
            );
        let replicas = all.map(|(state, it)| CorruptReplica {
            topic: it.topic.clone(),
            index: it.index,
            state,
            reason: it.why.clone(),
        });
        let report = Vec::from_iter(replicas.take(limits::REPORTED_INCIDENTS));
        if self.published != report {
            self.published.clone_from(&report);
            fx.reply(ShardReply::Corruption(report));
        }
    }

    pub fn inspect(&self, out: &mut dyn Inspect) {
        let unrepairable = self.open.values().filter(|it| it.needs_operator).count();
        let repairing = self.open.len() - unrepairable;
        out.gauge("ottla_replicas_repairing", &[], repairing as i64);
        out.gauge("ottla_replicas_unrepairable", &[], unrepairable as i64);
        out.counter("ottla_replica_corruptions_total", &[], self.found);
        for (method, count) in [("batches", self.patched), ("replica", self.replaced)] {
            out.counter("ottla_replica_repairs_total", &[("method", method)], count);
        }
    }
}
