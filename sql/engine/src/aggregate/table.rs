//! Groups the rows of a table. A change first removes the key's previous row from its group, so
//! the state has the group and the contribution of each row.

use super::groups::{Groups, Row};
use crate::error::{Error, Result};
use crate::store::{FIRST_SLAB, Index, Key, Map};

pub(super) struct TableGroups {
    pub(super) keys: Index,
    pub(super) members: Map,
}

impl TableGroups {
    pub(super) fn new() -> TableGroups {
        TableGroups {
            keys: Index::default(),
            members: Map::new(FIRST_SLAB + 1),
        }
    }

    /// Replaces the row of a table's key, or deletes it.
    pub(super) fn set(
        &mut self,
        groups: &mut Groups,
        member: Key,
        row: &Row,
        exists: bool,
    ) -> Result<()> {
        if let Some(old) = self.members.get(member)? {
            let parse = || {
                let (length, rest) = old.split_first_chunk()?;
                rest.split_at_checked(u32::from_be_bytes(*length) as usize)
            };
            let (key, contribution) = parse().ok_or_else(Error::corrupt)?;
            let slot = self.keys.find(&mut groups.slab, Key::new(key), &[])?;
            let slot = slot.ok_or_else(Error::corrupt)?;
            groups
                .functions
                .retract(&mut groups.slab, slot, contribution, row.time)?;
            groups.touch(slot);
        }
        if !exists {
            return self.members.set(member, None);
        }
        let mut new = [&(row.key.bytes.len() as u32).to_be_bytes(), row.key.bytes].concat();
        groups
            .functions
            .write_contribution(row.arguments, row.index, &mut new);
        self.members.set(member, Some(&new))?;
        groups.add(&mut self.keys, &[], row)
    }

    /// Removes the groups without rows. This waits for a checkpoint, because an update of a group's
    /// only row must not emit a tombstone.
    pub(super) fn remove_empty(&mut self, groups: &mut Groups) -> Result<()> {
        let Groups {
            slab, functions, ..
        } = groups;
        let empty = slab
            .changed()
            .iter()
            .filter(|it| functions.is_empty(slab.value(**it)));
        for key in empty.map(|it| slab.key(*it).to_vec()).collect::<Vec<_>>() {
            self.keys.set(slab, Key::new(&key), &[], None)?;
        }
        Ok(())
    }

    pub(super) fn evict(&mut self) {
        self.keys = Index::default();
        self.members.evict();
    }
}
