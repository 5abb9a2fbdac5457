//! The directory table. A handle maps to a parent and a name rather than a path, so it stays valid
//! across renames.
//!
//! Exclusive rename: while a directory is being renamed, no outstanding call has a path through it.
//!
//! | State | Entered when |
//! |---|---|
//! | known | `MakeDir` completes; log directories are known from the start |
//! | held | a rename of the directory is requested; calls through it wait |
//! | gone | the directory is removed, or replaced by a rename |

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{Dir, Name};

use crate::call::Path;

#[derive(Clone, Debug)]
struct DirNode {
    /// `None` for a root.
    parent: Option<(Dir, Name)>,
    /// The number of outstanding calls with a path through this directory.
    passing: u32,
    held: bool,
    renaming: bool,
    gone: bool,
}

/// The reason a handle cannot be resolved to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoPath {
    /// A directory in the path was removed or never existed.
    Gone,
    /// A directory in the path is about to be renamed.
    Held,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Dirs {
    nodes: BTreeMap<Dir, DirNode>,
    /// The handles of each name. A directory has more than one if `MakeDir` was repeated. `None`
    /// sorts before all names and serves as a range bound.
    by_name: BTreeSet<(Dir, Option<Name>, Dir)>,
}

impl Dirs {
    pub(crate) fn new(roots: impl IntoIterator<Item = Dir>) -> Dirs {
        let node = || DirNode {
            parent: None,
            passing: 0,
            held: false,
            renaming: false,
            gone: false,
        };
        Dirs {
            nodes: roots.into_iter().map(|root| (root, node())).collect(),
            by_name: BTreeSet::new(),
        }
    }

    /// Binds the handle `made` to the subdirectory `name` of `dir`.
    pub(crate) fn add(&mut self, dir: Dir, name: &Name, made: Dir) {
        let node = DirNode {
            parent: Some((dir, name.clone())),
            passing: 0,
            held: false,
            renaming: false,
            gone: false,
        };
        let before = self.nodes.insert(made, node);
        assert!(
            before.is_none(),
            "directory handle {made:?} is already in use"
        );
        self.by_name.insert((dir, Some(name.clone()), made));
    }

    /// The path of a directory.
    pub(crate) fn path(&self, dir: Dir) -> Result<Path, NoPath> {
        let mut names: Vec<&str> = Vec::new();
        let mut at = dir;
        loop {
            let node = self.nodes.get(&at).ok_or(NoPath::Gone)?;
            if node.gone {
                return Err(NoPath::Gone);
            }
            if node.held {
                return Err(NoPath::Held);
            }
            match &node.parent {
                Some((parent, name)) => {
                    names.push(name.as_str());
                    at = *parent;
                }
                None => break,
            }
        }
        names.reverse();
        Ok(Path {
            root: at,
            rest: names.join("/").into(),
        })
    }

    /// The handles of the subdirectory `name` of `dir`.
    pub(crate) fn named(&self, dir: Dir, name: &Name) -> Vec<Dir> {
        let name = Some(name.clone());
        self.by_name
            .range((dir, name.clone(), Dir(0))..=(dir, name, Dir(u64::MAX)))
            .map(|(_, _, made)| *made)
            .collect()
    }

    /// All handles that refer to the same directory as `dir`.
    pub(crate) fn aliases(&self, dir: Dir) -> Vec<Dir> {
        let node = self.nodes.get(&dir);
        let Some((parent, name)) = node.and_then(|node| node.parent.as_ref()) else {
            return vec![dir];
        };
        let parents = self.aliases(*parent);
        let aliases = parents.iter().flat_map(|parent| self.named(*parent, name));
        aliases.collect()
    }

    /// The given directories and all their descendants.
    pub(crate) fn with_all_below(&self, mut dirs: Vec<Dir>) -> Vec<Dir> {
        let mut next = 0;
        while let Some(dir) = dirs.get(next).copied() {
            let inside = (dir, None, Dir(0))..(Dir(dir.0 + 1), None, Dir(0));
            dirs.extend(self.by_name.range(inside).map(|(.., dir)| *dir));
            next += 1;
        }
        dirs
    }

    /// Records the start (`begins`) or end of a call with a path through `dir`. Returns whether a
    /// waiting rename may now proceed.
    pub(crate) fn pass(&mut self, dir: Dir, begins: bool) -> bool {
        let mut free = false;
        let mut at = Some(dir);
        while let Some(here) = at {
            let Some(node) = self.nodes.get_mut(&here) else {
                break;
            };
            at = node.parent.as_ref().map(|(parent, _)| *parent);
            if begins {
                node.passing += 1;
                continue;
            }
            node.passing -= 1;
            free |= node.held && node.passing == 0;
            if node.gone && node.passing == 0 {
                self.nodes.remove(&here);
            }
        }
        free
    }

    /// Holds these directories for a rename. Returns whether the rename can start now.
    pub(crate) fn hold(&mut self, dirs: &[Dir]) -> bool {
        let mut quiet = true;
        for dir in dirs {
            if let Some(node) = self.nodes.get_mut(dir) {
                node.held = true;
                quiet &= node.passing == 0 && !node.renaming;
            }
        }
        if quiet {
            for dir in dirs {
                if let Some(node) = self.nodes.get_mut(dir) {
                    node.renaming = true;
                }
            }
        }
        quiet
    }

    /// Releases the hold of a waiting rename, which will try again.
    pub(crate) fn cancel_hold(&mut self, dir: Dir) {
        if let Some(node) = self.nodes.get_mut(&dir) {
            node.held = node.renaming;
        }
    }

    /// Releases these directories after their rename has finished.
    pub(crate) fn release(&mut self, dirs: &[Dir]) {
        for dir in dirs {
            if let Some(node) = self.nodes.get_mut(dir) {
                node.held = false;
                node.renaming = false;
            }
        }
    }

    /// Updates the parent and name of renamed directories.
    pub(crate) fn rename(&mut self, dirs: &[Dir], to: (Dir, &Name)) {
        for dir in dirs {
            let node = self
                .nodes
                .get_mut(dir)
                .expect("a held directory is in the table");
            assert!(
                node.passing == 0,
                "exclusive rename: a call is using the directory"
            );
            let new = Some((to.0, to.1.clone()));
            if let Some((parent, name)) = std::mem::replace(&mut node.parent, new) {
                self.by_name.remove(&(parent, Some(name), *dir));
            }
            self.by_name.insert((to.0, Some(to.1.clone()), *dir));
        }
    }

    /// Marks these directories as removed.
    pub(crate) fn forget(&mut self, dirs: &[Dir]) {
        for dir in dirs {
            let Some(node) = self.nodes.get_mut(dir) else {
                continue;
            };
            node.gone = true;
            if let Some((parent, name)) = node.parent.clone() {
                self.by_name.remove(&(parent, Some(name), *dir));
            }
            if node.passing == 0 {
                self.nodes.remove(dir);
            }
        }
    }
}
