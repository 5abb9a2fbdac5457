//! Summarizes what startup found, with one log line for each kind of finding: open transactions,
//! replicas in missing log directories, and directories that belong to no topic. The last are left
//! in place (`unassigned`); Kafka would rename them and would not serve them either.

use std::fmt;

use ottla_machine::{Emit, Level, Name};

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::Partition;
use crate::{ShardEffects, limits};

/// The findings so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartupReport {
    /// Partitions with a transaction that was open when the previous run ended.
    open_transactions: Findings,
    /// Partitions in a log directory that this node does not have now.
    elsewhere: Findings,
    logged: bool,
    orphans: Findings,
}

/// A count, with the first few items by name.
#[derive(Clone, Debug, Default)]
struct Findings {
    count: usize,
    first: Vec<String>,
}

impl Findings {
    fn add(&mut self, item: impl fmt::Display) {
        self.count += 1;
        if self.first.len() < limits::NAMED_DIRECTORIES {
            self.first.push(item.to_string());
        }
    }

    /// The count and the list of names, if there are findings.
    fn summary(&self) -> Option<(usize, String)> {
        (self.count > 0).then(|| (self.count, self.first.join(", ")))
    }
}

impl StartupReport {
    pub fn on_opened(&mut self, partition: &Partition) {
        let unstable = partition
            .replica()
            .and_then(|it| it.log().first_unstable_offset());
        if let Some(from) = unstable.filter(|_| !self.logged) {
            self.open_transactions
                .add(format_args!("{} from offset {from}", partition.dir_name));
        }
    }

    /// Records a replica in a missing log directory, unless it will be fetched again.
    pub fn on_elsewhere(&mut self, partition: &Partition, dirs: &LogDirs) {
        if !partition.is_replicated() || partition.may_return(dirs) {
            self.elsewhere.add(&partition.dir_name);
        }
    }

    pub fn on_orphan(&mut self, name: &Name) {
        self.orphans.add(name);
    }

    /// Logs the directories that are left in place, once all are known.
    pub fn log_orphans(&self, fx: &mut ShardEffects) {
        if let Some((count, names)) = self.orphans.summary() {
            let text = format!(
                "{count} of the partition directories ({names}) belong to no topic of this \
                 cluster. They are left in place. If the controllers were restored from a \
                 backup, these may be the only copies of topics that were created after it: keep \
                 them, and see docs/controllers.md. Otherwise, move them away if you do not need \
                 them"
            );
            fx.note(Level::Warn, text);
        }
    }

    /// Logs the findings about partitions. The caller waits until all logs are open.
    pub fn log_once(&mut self, fx: &mut ShardEffects) {
        if std::mem::replace(&mut self.logged, true) {
            return;
        }
        if let Some((count, names)) = self.open_transactions.summary() {
            let text = format!(
                "a transaction was open at startup in {count} of the partitions ({names}); \
                 read_committed consumers wait there until it commits, aborts or times out. If one \
                 stays open, run `ottla doctor`"
            );
            // Not a warning: any restart can find transactions in flight.
            fx.note(Level::Info, text);
        }
        if let Some((count, names)) = self.elsewhere.summary() {
            let text = format!(
                "{count} of the partitions ({names}) may be in a missing log directory and \
                 are not served. Add that directory, or a copy of it, to log.dirs. If it is lost, \
                 stop the node and remove every failed directory from log.dirs. To restart a \
                 partition empty, create an empty directory with its name in another one"
            );
            fx.note(Level::Error, text);
        }
    }
}
