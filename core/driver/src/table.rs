//! The table of open files, indexed by descriptor slot, handle, inode and name.

use std::collections::BTreeSet;

use ottla_machine::{Dir, File, IdMap, Name};

use crate::file::OpenFile;
use crate::slots::Slots;

/// The open files. A slot holds `None` while its file is being opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) slots: Slots<Option<OpenFile>>,
    pub(crate) by_file: IdMap<File, u32>,
    /// The open slots by inode.
    pub(crate) nodes: BTreeSet<(Dir, u64, u32)>,
    /// The open slots by file name. `None` sorts before all names and serves as a range bound.
    names: BTreeSet<(Dir, Option<Name>, u32)>,
}

impl Table {
    pub(crate) fn open(&mut self, slot: u32) -> &mut OpenFile {
        let entry = self.slots.get_mut(slot).and_then(Option::as_mut);
        entry.expect("a file with an outstanding call is in the table")
    }

    /// Sets the name of an open file.
    pub(crate) fn name(&mut self, slot: u32, dir: Dir, name: Name) {
        self.unname(slot);
        self.names.insert((dir, Some(name.clone()), slot));
        self.open(slot).name = Some((dir, name));
    }

    /// Marks an open file as having no known name.
    pub(crate) fn unname(&mut self, slot: u32) {
        if let Some((dir, name)) = self.open(slot).name.take() {
            self.names.remove(&(dir, Some(name), slot));
        }
    }

    /// The open files named `name` in the directory that has the handles `dirs`.
    pub(crate) fn named(&self, dirs: &[Dir], name: &Name) -> Vec<u32> {
        let name = Some(name.clone());
        let of = |dir: &Dir| (*dir, name.clone(), 0)..=(*dir, name.clone(), u32::MAX);
        let found = dirs.iter().flat_map(|dir| self.names.range(of(dir)));
        found.map(|(.., slot)| *slot).collect()
    }

    /// The open files in these directories.
    pub(crate) fn below(&self, dirs: &[Dir]) -> Vec<u32> {
        let of = |dir: &Dir| (*dir, None, 0)..(Dir(dir.0 + 1), None, 0);
        let found = dirs.iter().flat_map(|dir| self.names.range(of(dir)));
        found.map(|(.., slot)| *slot).collect()
    }

    /// Visits every open file with the same inode as `file`, including closed handles that still
    /// have queued ranges.
    pub(crate) fn each_alias(&mut self, file: File, mut visit: impl FnMut(&mut OpenFile)) {
        let Some((root, node)) = self.known(file).map(|open| (open.root(), open.node)) else {
            return;
        };
        for (.., slot) in self.nodes.range((root, node, 0)..=(root, node, u32::MAX)) {
            let entry = self.slots.get_mut(*slot).and_then(Option::as_mut);
            visit(entry.expect("an indexed file is in the table"));
        }
    }

    pub(crate) fn known(&mut self, file: File) -> Option<&mut OpenFile> {
        let slot = *self.by_file.get(&file)?;
        Some(self.open(slot))
    }
}
