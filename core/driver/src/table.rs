//! The table of open files, indexed by descriptor slot, handle, inode and name. It also includes
//! removed files that are being truncated in slices.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_machine::{Dir, File, Name, Switch};

use crate::call::{Fd, Opened};
use crate::file::OpenFile;
use crate::limits::{CONCURRENT_TRUNCATIONS, SLICES_LEFT, remove_slice};
use crate::removal::OpenNodes;
use crate::slots::Slots;

/// The open files. A slot holds `None` while its file is being opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) slots: Slots<Option<OpenFile>>,
    pub(crate) by_file: BTreeMap<File, u32>,
    /// The open slots by inode, which lets a removal detect that a file is in use.
    pub(crate) nodes: BTreeSet<(Dir, u64, u32)>,
    /// The slots that removals have taken.
    pub(crate) truncating: BTreeSet<u32>,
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

    /// Frees the space of all removed files immediately, because the disk is full.
    pub(crate) fn skip_slicing(&mut self) {
        for slot in &self.truncating {
            if let Some(Some(open)) = self.slots.get_mut(*slot) {
                open.skip_slicing();
            }
        }
    }

    /// The number of bytes by which to truncate a removed file. It grows with the backlog, so that
    /// removal keeps up with writes. `has_backlog` means that more removals are waiting for a slot.
    pub(crate) fn slice(&mut self, has_backlog: bool, switch: Switch) -> u64 {
        let least = remove_slice(switch);
        if self.truncating.is_empty() {
            return least;
        }
        if has_backlog {
            return least * CONCURRENT_TRUNCATIONS.of(switch) as u64;
        }
        let slots = &mut self.slots;
        let opened = self.truncating.iter().map(|slot| {
            let entry = slots.get_mut(*slot);
            entry.map_or(0, |open| open.as_ref().map_or(0, OpenFile::len))
        });
        let all: u64 = opened.sum();
        (all / SLICES_LEFT / least).max(1) * least
    }

    pub(crate) fn known(&mut self, file: File) -> Option<&mut OpenFile> {
        let slot = *self.by_file.get(&file)?;
        Some(self.open(slot))
    }
}

/// A removal's view of the open files in its log directory.
pub(crate) struct NodesOf<'a> {
    pub(crate) root: Dir,
    pub(crate) table: &'a mut Table,
    /// Files that may have a call to issue.
    pub(crate) runnable: &'a mut VecDeque<u32>,
    pub(crate) switch: Switch,
}

impl OpenNodes for NodesOf<'_> {
    fn adopt(&mut self, node: u64) -> bool {
        let range = (self.root, node, 0)..=(self.root, node, u32::MAX);
        let mut slots = self.table.nodes.range(range).map(|(_, _, slot)| *slot);
        let Some(slot) = slots.next() else {
            return false;
        };
        // With two readers, neither knows whether it is the last, so the kernel frees the file.
        if slots.next().is_none() {
            self.table.open(slot).unlinked = true;
        }
        true
    }

    fn slot(&mut self) -> Option<Fd> {
        if self.table.truncating.len() >= CONCURRENT_TRUNCATIONS.of(self.switch) {
            return None;
        }
        let slot = self.table.slots.insert(None);
        self.table.truncating.insert(slot);
        Some(Fd(slot))
    }

    fn release(&mut self, file: Fd) {
        self.table.slots.remove(file.0);
        self.table.truncating.remove(&file.0);
    }

    fn truncate_in_slices(&mut self, file: Fd, opened: Opened) {
        let entry = self.table.slots.get_mut(file.0);
        let open = OpenFile::truncating(file.0, self.root, opened, self.switch);
        *entry.expect("the removal has reserved a slot") = Some(open);
        self.runnable.push_back(file.0);
    }
}
