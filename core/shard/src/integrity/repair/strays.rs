//! Removes the `-stray` directory of a replaced replica, or of truncated records, once the replica
//! has been intact and in the ISR for [`limits::STRAY_RETENTION_MS`]. A restart starts that again.
//!
//! The id in such a name is the first half of the topic id, and a time. No other `-stray` directory
//! has that form, so the directories of earlier topics and those of Kafka are never removed.

use ottla_log::files::aside_name;
use ottla_machine::{Emit, Level, Name, Now, Time, sometimes};

use crate::lifecycle::opener::Opener;
use crate::log_dirs::log_dir::LogDirs;
use crate::partition::{Partition, Partitions};
use crate::state::operations::Operations;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, limits};

#[derive(Clone, Debug)]
struct Stray {
    dir: usize,
    name: Name,
    /// The directory name and the id that its name consists of.
    partition: Name,
    id: [u8; 16],
    in_sync_since: Option<Time>,
}

impl Stray {
    fn parse(dir: usize, name: Name) -> Option<Stray> {
        let (partition, id) = name.as_str().strip_suffix("-stray")?.rsplit_once('.')?;
        Some(Stray {
            dir,
            partition: Name::new(partition).ok()?,
            id: u128::from_str_radix(id, 16).ok()?.to_be_bytes(),
            name,
            in_sync_since: None,
        })
    }

    fn is_replaced_by(&self, partition: &Partition) -> bool {
        let topic_id = partition.id.topic_id.0;
        self.id[..8] == topic_id[..8]
            && self.id != topic_id
            && self.name == aside_name(&partition.dir_name, &self.id, "stray")
    }
}

/// The `-stray` directories of all log directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strays(Vec<Stray>);

impl Strays {
    pub fn add(&mut self, now: Now, dir: usize, name: Name, timers: &mut ShardTimers) {
        self.0.extend(Stray::parse(dir, name));
        self.schedule(now, timers);
    }

    fn schedule(&self, now: Now, timers: &mut ShardTimers) {
        let at = now.mono.after_ms(limits::STRAY_CHECK_MS);
        timers.set(ShardTimer::Strays, (!self.0.is_empty()).then_some(at));
    }

    /// Removes the directories that are due.
    pub fn on_timer(
        &mut self,
        now: Now,
        (partitions, opener): (&Partitions, &Opener),
        dirs: &mut LogDirs,
        operations: &mut Operations,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        let retention_ms = limits::STRAY_RETENTION_MS.of(fx.switch()) as i64;
        let is_due = |stray: &mut Stray| {
            let slot = opener.owner_of(&stray.partition);
            let partition = slot.and_then(|it| partitions.get(it));
            let is_in_sync = partition.is_some_and(|it| {
                let is_intact = it
                    .open_log()
                    .is_some_and(|it| it.corrupt_ranges().next().is_none());
                stray.is_replaced_by(it) && is_intact && it.metadata.isr.contains(&it.node)
            });
            stray.in_sync_since = is_in_sync.then(|| stray.in_sync_since.unwrap_or(now.mono));
            (stray.in_sync_since).is_some_and(|it| it.after_ms(retention_ms) <= now.mono)
        };
        for Stray { dir, name, .. } in self.0.extract_if(.., is_due) {
            sometimes!(fx, "the directory of a replaced replica was removed");
            let text = format!("removing {name}, because its replica has been in sync for a day");
            fx.note(Level::Info, text);
            dirs.remove_directory(dir, name, operations, fx);
        }
        self.schedule(now, timers);
    }
}
