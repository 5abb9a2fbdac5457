//! Partition directories that belong to no topic. They are counted once, after the first image is
//! applied, and reported to the operator. They are left in place; Kafka would rename them and would
//! not serve them either.

use std::ops::Bound;

use ottla_machine::{Effects, Emit, Level, Name, Spend};

use crate::{Shard, limits};

/// How far the count is.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrphanDirectories {
    after: Option<Name>,
    count: usize,
    first: Vec<Name>,
    told: bool,
}

impl Shard {
    /// Whether the count can go on.
    pub(crate) fn counts_orphans(&self) -> bool {
        let known = self.image.is_some() && !self.changes.any();
        self.stage == crate::Stage::Running && known && !self.orphan_directories.told
    }

    /// A slice of the count.
    pub(crate) fn count_orphans(&mut self, fx: &mut Effects<Shard>) {
        if !self.counts_orphans() {
            return;
        }
        let after = self.orphan_directories.after.take();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut seen = 0;
        for name in self
            .opener
            .unopened(from)
            .take(limits::SLICE.of(self.switch))
        {
            seen += 1;
            if !self.directories.owners.contains_key(name)
                && !self.directories.waiting.contains_key(name)
            {
                self.orphan_directories.count += 1;
                if self.orphan_directories.first.len() < limits::NAMED_DIRECTORIES {
                    self.orphan_directories.first.push(name.clone());
                }
            }
            self.orphan_directories.after = Some(name.clone());
        }
        fx.spend(Spend::Partitions, seen);
        if seen == limits::SLICE.of(self.switch) {
            return;
        }
        self.orphan_directories.told = true;
        if self.orphan_directories.count > 0 {
            let names: Vec<&str> = self
                .orphan_directories
                .first
                .iter()
                .map(Name::as_str)
                .collect();
            let text = format!(
                "no topic of this cluster claims {} of the directories found ({}): they are left alone; move them away if they are not wanted",
                self.orphan_directories.count,
                names.join(", ")
            );
            fx.note(Level::Warn, text);
        }
    }
}
