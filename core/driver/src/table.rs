//! The table of open files, indexed by descriptor slot, handle, inode and name. It also includes
//! removed files that are being truncated in slices.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_machine::{Dir, File, Name, Switch};

use crate::call::{Fd, Opened};
use crate::file::OpenFile;
use crate::limits::{SLICES_LEFT, STRIPPED, remove_slice};
use crate::removal::OpenNodes;
use crate::slots::Slots;

/// The open files. A slot holds `None` while its file is being opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) places: Slots<Option<OpenFile>>,
    pub(crate) by_file: BTreeMap<File, u32>,
    /// The open slots by inode, which lets a removal detect that a file is in use.
    pub(crate) nodes: BTreeSet<(Dir, u64, u32)>,
    /// The slots that removals have taken.
    pub(crate) stripped: BTreeSet<u32>,
    /// The open slots by file name. `None` sorts before all names and serves as a range bound.
    names: BTreeSet<(Dir, Option<Name>, u32)>,
}

impl Table {
    pub(crate) fn open(&mut self, place: u32) -> &mut OpenFile {
        let entry = self.places.get_mut(place).and_then(Option::as_mut);
        entry.expect("D2: a call's file is in its place")
    }

    /// Sets the name of an open file.
    pub(crate) fn name(&mut self, place: u32, dir: Dir, name: Name) {
        self.unname(place);
        self.names.insert((dir, Some(name.clone()), place));
        self.open(place).name = Some((dir, name));
    }

    /// Marks an open file as having no known name.
    pub(crate) fn unname(&mut self, place: u32) {
        if let Some((dir, name)) = self.open(place).name.take() {
            self.names.remove(&(dir, Some(name), place));
        }
    }

    /// The open files named `name` in the directory that has the handles `dirs`.
    pub(crate) fn named(&self, dirs: &[Dir], name: &Name) -> Vec<u32> {
        let name = Some(name.clone());
        let of = |dir: &Dir| (*dir, name.clone(), 0)..=(*dir, name.clone(), u32::MAX);
        let found = dirs.iter().flat_map(|dir| self.names.range(of(dir)));
        found.map(|(.., place)| *place).collect()
    }

    /// The open files in these directories.
    pub(crate) fn below(&self, dirs: &[Dir]) -> Vec<u32> {
        let of = |dir: &Dir| (*dir, None, 0)..(Dir(dir.0 + 1), None, 0);
        let found = dirs.iter().flat_map(|dir| self.names.range(of(dir)));
        found.map(|(.., place)| *place).collect()
    }

    /// Frees the space of all removed files immediately, because the disk is full.
    pub(crate) fn hurry(&mut self) {
        for place in &self.stripped {
            if let Some(Some(open)) = self.places.get_mut(*place) {
                open.hurry();
            }
        }
    }

    /// The number of bytes by which to truncate a removed file. It grows with the backlog, so that
    /// removal keeps up with writes. `crowded` means that more removals are waiting for a slot.
    pub(crate) fn slice(&mut self, crowded: bool, switch: Switch) -> u64 {
        let least = remove_slice(switch);
        if self.stripped.is_empty() {
            return least;
        }
        if crowded {
            return least * STRIPPED.of(switch) as u64;
        }
        let places = &mut self.places;
        let opened = self.stripped.iter().map(|place| {
            let entry = places.get_mut(*place);
            entry.map_or(0, |open| open.as_ref().map_or(0, OpenFile::len))
        });
        let all: u64 = opened.sum();
        (all / SLICES_LEFT / least).max(1) * least
    }

    pub(crate) fn known(&mut self, file: File) -> Option<&mut OpenFile> {
        let place = *self.by_file.get(&file)?;
        Some(self.open(place))
    }
}

/// A removal's view of the open files in its log directory.
pub(crate) struct NodesOf<'a> {
    pub(crate) root: Dir,
    pub(crate) table: &'a mut Table,
    /// Files that may have a call to issue.
    pub(crate) stirred: &'a mut VecDeque<u32>,
    pub(crate) switch: Switch,
}

impl OpenNodes for NodesOf<'_> {
    fn adopt(&mut self, node: u64) -> bool {
        let range = (self.root, node, 0)..=(self.root, node, u32::MAX);
        let mut places = self.table.nodes.range(range).map(|(_, _, place)| *place);
        let Some(place) = places.next() else {
            return false;
        };
        // With two readers neither knows whether it is the last: then the kernel frees it in one go.
        if places.next().is_none() {
            self.table.open(place).unlinked = true;
        }
        true
    }

    fn place(&mut self) -> Option<Fd> {
        if self.table.stripped.len() >= STRIPPED.of(self.switch) {
            return None;
        }
        let place = self.table.places.insert(None);
        self.table.stripped.insert(place);
        Some(Fd(place))
    }

    fn release(&mut self, file: Fd) {
        self.table.places.remove(file.0);
        self.table.stripped.remove(&file.0);
    }

    fn strip(&mut self, file: Fd, opened: Opened) {
        let entry = self.table.places.get_mut(file.0);
        let open = OpenFile::stripped(file.0, self.root, opened, self.switch);
        *entry.expect("R1: a place was taken") = Some(open);
        self.stirred.push_back(file.0);
    }
}
