//! Removes a `-stray` directory when its records are no longer needed:
//!
//! - The metadata records the deletion of its topic.
//! - Its replica has been intact and in the ISR for [`limits::STRAY_RETENTION_MS`]. A restart
//!   starts that again. It does not apply to the records of a partition's only replica.
//! - It has truncated records, and its partition has [`limits::TRUNCATED_STRAYS`] later ones.

use std::collections::BTreeMap;

use ottla_log::files::StrayKind;
use ottla_machine::{Emit, Level, Name, Now, Time, sometimes};
use ottla_metadata::Image;

use crate::lifecycle::opener::Opener;
use crate::log_dirs::log_dir::LogDirs;
use crate::partition::Partitions;
use crate::partition::stray::StrayName;
use crate::state::operations::Operations;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, limits};

#[derive(Clone, Debug)]
struct Stray {
    dir: usize,
    name: StrayName,
    in_sync_since: Option<Time>,
}

/// The `-stray` directories of all log directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strays {
    all: Vec<Stray>,
    /// The log directories and names of those that are being renamed, by the operation's number. A
    /// removal could overtake the rename.
    pub renaming: BTreeMap<u64, (usize, Name)>,
}

impl Strays {
    pub fn add(&mut self, dir: usize, name: StrayName) {
        self.all.push(Stray {
            dir,
            name,
            in_sync_since: None,
        });
    }

    /// Each one's log directory and name.
    pub fn names(&self) -> impl Iterator<Item = (usize, &Name)> {
        self.all.iter().map(|it| (it.dir, &it.name.name))
    }

    /// Checks them in this turn, because some may belong to a deleted topic.
    pub fn check_now(&self, now: Now, timers: &mut ShardTimers) {
        timers.set(
            ShardTimer::Strays,
            (!self.all.is_empty()).then_some(now.mono),
        );
    }
}

/// The `-stray` directories, with the shared state that they need.
pub(crate) struct StrayRemover<'a> {
    pub state: &'a mut Strays,
    pub partitions: &'a Partitions,
    pub opener: &'a Opener,
    pub image: &'a Image,
    pub dirs: &'a mut LogDirs,
    pub operations: &'a mut Operations,
    pub timers: &'a mut ShardTimers,
}

impl StrayRemover<'_> {
    /// Handles a directory that was just set aside.
    pub fn on_set_aside(&mut self, now: Now, dir: usize, name: StrayName, fx: &mut ShardEffects) {
        if name.is_deleted(self.image) {
            return self.remove(dir, name, "its topic was deleted", fx);
        }
        if name.is(StrayKind::Truncated) {
            self.limit_truncated(&name.partition, fx);
        }
        self.state.add(dir, name);
        self.schedule(now);
    }

    /// Leaves space for one more directory with truncated records of this partition.
    fn limit_truncated(&mut self, partition: &Name, fx: &mut ShardEffects) {
        let slot = self.opener.owner_of(partition);
        let Some(partition) = slot.and_then(|it| self.partitions.get(it)) else {
            return;
        };
        let is_its = |it: &Stray| it.name.is(StrayKind::Truncated) && it.name.belongs_to(partition);
        // Startup lists them by name, and so in the order of their times.
        let mut earlier = Vec::from_iter(self.state.all.extract_if(.., |it| is_its(it)));
        let excess = earlier.len().saturating_sub(limits::TRUNCATED_STRAYS - 1);
        self.state.all.extend(earlier.drain(excess..));
        for Stray { dir, name, .. } in earlier {
            self.remove(dir, name, "its replica has truncated its log again", fx);
        }
    }

    /// Removes the directories that are due.
    pub fn on_timer(&mut self, now: Now, fx: &mut ShardEffects) {
        let retention_ms = limits::STRAY_RETENTION_MS.of(fx.switch()) as i64;
        for mut stray in std::mem::take(&mut self.state.all) {
            let since = stray.in_sync_since.unwrap_or(now.mono);
            stray.in_sync_since = self.is_replaced(&stray.name).then_some(since);
            if stray.name.is_deleted(self.image) {
                self.remove(stray.dir, stray.name, "its topic was deleted", fx);
            } else if stray.in_sync_since.is_some() && since.after_ms(retention_ms) <= now.mono {
                sometimes!(fx, "the directory of a replaced replica was removed");
                let why = "its replica has been in sync for a day";
                self.remove(stray.dir, stray.name, why, fx);
            } else {
                self.state.all.push(stray);
            }
        }
        self.schedule(now);
    }

    /// Whether an intact, in-sync replica has taken the directory's place.
    fn is_replaced(&self, name: &StrayName) -> bool {
        let slot =
            (self.opener.owner_of(&name.partition)).filter(|_| !name.is(StrayKind::OnlyCopy));
        slot.and_then(|it| self.partitions.get(it))
            .is_some_and(|it| {
                let log = it.open_log();
                let is_intact = log.is_some_and(|it| it.corrupt_ranges().next().is_none());
                name.belongs_to(it) && is_intact && it.metadata.isr.contains(&it.node)
            })
    }

    fn remove(&mut self, dir: usize, name: StrayName, why: &str, fx: &mut ShardEffects) {
        let name = name.name;
        fx.note(Level::Info, format!("removing {name}, because {why}"));
        self.dirs.remove_directory(dir, name, self.operations, fx);
    }

    fn schedule(&mut self, now: Now) {
        if !self.state.all.is_empty() && !self.timers.has(ShardTimer::Strays) {
            let at = now.mono.after_ms(limits::STRAY_CHECK_MS);
            self.timers.set(ShardTimer::Strays, Some(at));
        }
    }
}
