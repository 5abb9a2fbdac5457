//! Without its offsets, a returning group starts at `auto.offset.reset`, and most clients then skip
//! their backlog. A group that is absent for `offsets.retention.minutes` therefore keeps them. Only
//! the number of such groups is limited, and those that have been absent longest expire first.
//!
//! One expiration scan counts the absent groups, and the next deletes the excess.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Level, Offset};

use crate::group::turn::Turn;

/// The groups whose offsets the current scan deletes once they are overdue.
#[derive(Clone, Debug)]
enum Excess {
    Groups(BTreeSet<Arc<str>>),
    All,
}

/// One coordinator's groups with overdue offsets.
#[derive(Clone, Debug)]
pub(in crate::group) struct AbsentGroups {
    /// The groups that the current scan has spared, each with the offset of its latest record.
    spared: BTreeMap<Arc<str>, Offset>,
    excess: Excess,
}

impl Default for AbsentGroups {
    fn default() -> AbsentGroups {
        AbsentGroups {
            spared: BTreeMap::new(),
            excess: Excess::Groups(BTreeSet::new()),
        }
    }
}

impl AbsentGroups {
    /// Makes the current scan delete all overdue offsets.
    pub(in crate::group) fn spare_none(&mut self) {
        self.spared.clear();
        self.excess = Excess::All;
    }

    /// Decides whether a group keeps an overdue offset. Its latest record is at `changed`.
    pub(super) fn spares<E>(
        &mut self,
        turn: &Turn<'_, E>,
        group: &Arc<str>,
        changed: Offset,
    ) -> bool {
        let is_excess = match &self.excess {
            Excess::Groups(groups) => groups.contains(group),
            Excess::All => true,
        };
        if is_excess || turn.view.settings.offsets_retention_absent_groups == 0 {
            return false;
        }
        self.spared.insert(Arc::clone(group), changed);
        true
    }

    /// Selects the groups that the next scan deletes.
    pub(super) fn on_scan_ended<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        let limit = turn.view.settings.offsets_retention_absent_groups;
        let spared = std::mem::take(&mut self.spared).into_iter();
        let mut oldest: Vec<_> = spared.map(|(group, changed)| (changed, group)).collect();
        oldest.sort_unstable();
        oldest.truncate(oldest.len().saturating_sub(limit));
        if let Some((_, first)) = oldest.first() {
            let text = format!(
                "more than {limit} groups of one coordinator have been absent for \
                 offsets.retention.minutes: the next check deletes the offsets of the oldest {}, \
                 starting with group {first:?}. To keep more groups, raise \
                 offsets.retention.absent.groups and restart the node",
                oldest.len()
            );
            turn.fx.note(Level::Warn, text);
        }
        let excess = oldest.into_iter().map(|(_, group)| group);
        self.excess = Excess::Groups(excess.collect_btree());
    }
}
