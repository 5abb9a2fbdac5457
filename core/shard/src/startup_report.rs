//! Summarizes the partitions found at startup for the operator. It collects opened logs and
//! unusable partitions, and emits one note of each kind once all are open.

use ottla_machine::{Effects, Emit, LeaderEpoch, Level};
use ottla_metadata::Partition as Metadata;
use ottla_protocol::Uuid;

use crate::partition::Partition;
use crate::{Shard, limits};

/// What was found so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartupReport {
    /// Transactions that were open when the last life ended. Readers of committed records wait at the first one.
    unfinished: Places,
    /// Partitions that lie in a directory of this node that is not served.
    elsewhere: Places,
    told: bool,
}

/// Partitions of one kind.
#[derive(Clone, Debug, Default)]
struct Places {
    count: usize,
    first: Vec<String>,
}

impl Places {
    fn add(&mut self, place: String) {
        self.count += 1;
        if self.first.len() < limits::NAMED_DIRECTORIES {
            self.first.push(place);
        }
    }
}

impl Shard {
    /// A log is open: does it end in an unfinished transaction?
    pub(crate) fn note_opened(&mut self, slot: u32) {
        let partition = self.partitions.get(slot);
        let Some((partition, replica)) =
            partition.and_then(|partition| Some((partition, partition.replica()?)))
        else {
            return;
        };
        let unstable = replica.log().first_unstable_offset();
        if let Some(from) = unstable.filter(|_| !self.startup_report.told) {
            let place = format!("{} from offset {from}", partition.dir_name);
            self.startup_report.unfinished.add(place);
        }
        self.place(slot);
    }

    /// Whether the metadata place a partition in a directory that is not served. When nothing was found of it, an empty log here would hide it.
    /// Where a directory has failed, one that had lived before the metadata said where may lie there.
    pub(crate) fn is_elsewhere(&self, partition: &Partition) -> bool {
        let placed = self.is_placed(partition, |_| true);
        let has_lived = partition.metadata.leader_epoch > LeaderEpoch(0);
        let has_all = self.start.as_ref().is_none_or(|start| start.has_all_dirs);
        let failed = !has_all || self.dirs.iter().any(|dir| dir.offline);
        self.is_placed(partition, |id| self.dirs.iter().all(|dir| dir.id != id))
            || (!placed && has_lived && failed)
    }

    /// Whether somebody has moved a partition to where it lies.
    pub(crate) fn was_moved(&self, partition: &Partition) -> bool {
        self.is_placed(partition, |id| self.dirs[partition.dir].id != id)
    }

    fn is_placed(&self, partition: &Partition, there: impl Fn(Uuid) -> bool) -> bool {
        let assigned = self.assigned(&partition.metadata);
        assigned.is_some_and(|id| ![Uuid::ZERO, Uuid::ONE].contains(&id) && there(id))
    }

    /// Whether it may lie on a disk that is not there now: it comes back with that.
    pub(crate) fn may_come_back(&self, partition: &Partition) -> bool {
        let has_all = self.start.as_ref().is_none_or(|start| start.has_all_dirs);
        let failed = !has_all || self.dirs.iter().any(|dir| dir.offline);
        failed
            && self.assigned(&partition.metadata) != Some(Metadata::LOST)
            && self.is_elsewhere(partition)
    }

    pub(crate) fn note_elsewhere(&mut self, slot: u32) {
        let stays = |it: &&Partition| !it.others_keep_it() || self.may_come_back(it);
        if let Some(partition) = self.partitions.get(slot).filter(stays) {
            let place = partition.dir_name.to_string();
            self.startup_report.elsewhere.add(place);
        }
    }

    /// Tells of them, once all that is to be opened is open.
    pub(crate) fn tell_startup_report(&mut self, fx: &mut Effects<Shard>) {
        if self.startup_report.told || !self.caught_up || !self.opener.is_idle() {
            return;
        }
        self.startup_report.told = true;
        let StartupReport {
            unfinished,
            elsewhere,
            ..
        } = &self.startup_report;
        if unfinished.count > 0 {
            let text = format!(
                "a transaction was open at startup in {} of the partitions ({}); read_committed consumers wait there \
                 until it commits, aborts or times out. If one stays open, run kafka-transactions.sh find-hanging",
                unfinished.count,
                unfinished.first.join(", ")
            );
            // Not a warning: any restart can find transactions in flight.
            fx.note(Level::Info, text);
        }
        if elsewhere.count > 0 {
            let text = format!(
                "{} of the partitions lie in a log directory of this node that it does not have now ({}) and are not served: name it in \
                 log.dirs; or stop the node, and move theirs into another one, with their lines of log-start-offset-checkpoint; an empty \
                 directory of its name begins a partition anew",
                elsewhere.count,
                elsewhere.first.join(", ")
            );
            fx.note(Level::Error, text);
        }
    }
}
