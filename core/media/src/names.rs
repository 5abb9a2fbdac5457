//! The directory tree: its cached state, its durable state, and the ordered list of unsynced
//! changes between the two.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{MediaError, Node};

const ROOT: Node = Node(0);

/// A change to the target of one directory entry.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    dir: Node,
    name: String,
    before: Option<Node>,
    after: Option<Node>,
}

/// An atomic directory change: a creation, removal or rename.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The sequence number of the change, counted from the creation of the disk.
    number: u64,
    edits: Vec<Edit>,
}

impl Change {
    /// The nodes that lose a name through this change.
    fn released(&self) -> impl Iterator<Item = Node> {
        self.edits.iter().filter_map(|edit| edit.before)
    }

    /// The nodes that lose a name without getting a new one.
    fn gone(&self) -> impl Iterator<Item = Node> {
        let renamed = |node: &Node| self.edits.iter().any(|edit| edit.after == Some(*node));
        self.released().filter(move |node| !renamed(node))
    }
}

/// The link count of each node. Nodes without links are omitted.
#[derive(Clone, Debug, Default)]
struct Links(BTreeMap<Node, u64>);

impl Links {
    fn of(&self, node: Node) -> u64 {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn add(&mut self, node: Node) {
        *self.0.entry(node).or_default() += 1;
    }

    fn sub(&mut self, node: Node) {
        if let Some(links) = self.0.get_mut(&node) {
            *links -= 1;
            if *links == 0 {
                self.0.remove(&node);
            }
        }
    }
}

#[derive(Clone, Debug)]
struct Tree {
    /// Each directory is shared copy-on-write between clones of the disk.
    dirs: BTreeMap<Node, Arc<BTreeMap<String, Node>>>,
    links: Links,
}

impl Tree {
    /// Sets or removes a directory entry, and returns its previous target.
    fn set(&mut self, dir: Node, name: &str, node: Option<Node>) -> Option<Node> {
        let entries = Arc::make_mut(self.dirs.get_mut(&dir)?);
        let before = match node {
            Some(node) => entries.insert(name.to_owned(), node),
            None => entries.remove(name),
        };
        if let Some(node) = node {
            self.links.add(node);
        }
        if let Some(before) = before {
            self.links.sub(before);
        }
        before
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Names {
    cached: Tree,
    durable: Tree,
    pending: Vec<Change>,
    /// The links that the pending changes would add to the durable tree.
    promised: Links,
    changes: u64,
    orphans: BTreeSet<Node>,
}

impl Default for Names {
    fn default() -> Names {
        let root = Tree {
            dirs: [(ROOT, Arc::default())].into(),
            links: Links::default(),
        };
        Names {
            cached: root.clone(),
            durable: root,
            pending: Vec::new(),
            promised: Links::default(),
            changes: 0,
            orphans: BTreeSet::new(),
        }
    }
}

impl Names {
    pub(crate) fn find(&self, path: &str) -> Option<Node> {
        path.split('/')
            .filter(|part| !part.is_empty())
            .try_fold(ROOT, |dir, name| {
                self.cached.dirs.get(&dir)?.get(name).copied()
            })
    }

    pub(crate) fn find_dir(&self, path: &str) -> Result<Node, MediaError> {
        let node = self.find(path).ok_or(MediaError::NotFound)?;
        if self.is_dir(node) {
            Ok(node)
        } else {
            Err(MediaError::WrongKind)
        }
    }

    pub(crate) fn is_dir(&self, node: Node) -> bool {
        self.cached.dirs.contains_key(&node)
    }

    pub(crate) fn entries(&self, dir: Node) -> impl Iterator<Item = (&str, Node)> {
        self.cached
            .dirs
            .get(&dir)
            .into_iter()
            .flat_map(|entries| entries.iter())
            .map(|(name, node)| (name.as_str(), *node))
    }

    /// Visits every file and directory with its path.
    pub(crate) fn walk(&self, mut each: impl FnMut(String, Node)) {
        let mut dirs = vec![(String::new(), ROOT)];
        while let Some((path, dir)) = dirs.pop() {
            for (name, node) in self.entries(dir) {
                let path = match path.as_str() {
                    "" => name.to_owned(),
                    path => format!("{path}/{name}"),
                };
                if self.is_dir(node) {
                    dirs.push((path.clone(), node));
                }
                each(path, node);
            }
        }
    }

    /// Whether the node has a name, or could have one again after a power failure.
    pub(crate) fn leads_to(&self, node: Node) -> bool {
        let links = [&self.cached.links, &self.durable.links, &self.promised];
        links.iter().any(|links| links.of(node) > 0)
    }

    pub(crate) fn link(&mut self, path: &str, node: Node) -> Result<(), MediaError> {
        let (dir, name) = self.place(path)?;
        self.apply(vec![(dir, name, Some(node))]);
        Ok(())
    }

    pub(crate) fn make_dir(&mut self, path: &str, node: Node) -> Result<(), MediaError> {
        self.link(path, node)?;
        self.cached.dirs.insert(node, Arc::default());
        // An unlinked empty directory is unreachable, so the durable tree can contain it from the
        // start.
        self.durable.dirs.insert(node, Arc::default());
        Ok(())
    }

    pub(crate) fn remove(&mut self, path: &str) -> Result<(), MediaError> {
        let (dir, name) = self.place(path)?;
        self.apply(vec![(dir, name, None)]);
        Ok(())
    }

    pub(crate) fn rename(&mut self, from: &str, to: &str) -> Result<(), MediaError> {
        let node = self.find(from).ok_or(MediaError::NotFound)?;
        let (from_dir, from_name) = self.place(from)?;
        let (to_dir, to_name) = self.place(to)?;
        match self.find(to) {
            Some(target) if target == node => return Ok(()),
            Some(target) if self.is_dir(target) != self.is_dir(node) => {
                return Err(MediaError::WrongKind);
            }
            Some(target) if self.entries(target).next().is_some() => {
                return Err(MediaError::NotEmpty);
            }
            _ => {}
        }
        self.apply(vec![
            (from_dir, from_name, None),
            (to_dir, to_name, Some(node)),
        ]);
        Ok(())
    }

    /// The sequence number of the next change. A directory sync that starts now covers all earlier
    /// changes.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Makes every change to `dir` before `end` durable, along with the changes that it depends on.
    pub(crate) fn sync(&mut self, dir: Node, end: u64) {
        let mut wanted: BTreeSet<Node> = [dir].into();
        let mut durable = Vec::new();
        let mut rest = Vec::new();
        // Iterate backwards to collect dependencies. A rename from another directory depends on the
        // earlier changes to its source. Removing a directory depends on the removals in it.
        for change in std::mem::take(&mut self.pending).into_iter().rev() {
            let touches = change.edits.iter().any(|edit| wanted.contains(&edit.dir));
            if touches && change.number < end {
                wanted.extend(change.edits.iter().map(|edit| edit.dir));
                wanted.extend(change.gone());
                durable.push(change);
            } else {
                rest.push(change);
            }
        }
        rest.reverse();
        self.pending = rest;
        durable.reverse();
        for change in durable {
            self.make_durable(&change);
        }
    }

    pub(crate) fn sync_all(&mut self) {
        for change in std::mem::take(&mut self.pending) {
            self.make_durable(&change);
        }
    }

    /// Applies a power failure. Each pending change survives completely or not at all.
    pub(crate) fn power_cut(&mut self, mut survives: impl FnMut(u64) -> bool) {
        if self.pending.is_empty() {
            return;
        }
        for (nth, change) in std::mem::take(&mut self.pending).into_iter().enumerate() {
            let possible = change
                .edits
                .iter()
                .all(|edit| self.durable.dirs.contains_key(&edit.dir));
            if survives(nth as u64) && possible {
                self.make_durable(&change);
            } else {
                self.unpromise(&change);
            }
            self.orphans
                .extend(change.edits.iter().filter_map(|edit| edit.after));
            self.orphans.extend(change.released());
        }
        self.cached = self.durable.clone();
    }

    /// The nodes that lost a name since the last call.
    pub(crate) fn take_orphans(&mut self) -> BTreeSet<Node> {
        std::mem::take(&mut self.orphans)
    }

    fn place(&self, path: &str) -> Result<(Node, String), MediaError> {
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        Ok((self.find_dir(dir)?, name.to_owned()))
    }

    fn apply(&mut self, edits: Vec<(Node, String, Option<Node>)>) {
        let mut change = Change {
            number: self.changes,
            edits: Vec::new(),
        };
        self.changes += 1;
        for (dir, name, after) in edits {
            let before = self.cached.set(dir, &name, after);
            if let Some(node) = after {
                self.promised.add(node);
            }
            change.edits.push(Edit {
                dir,
                name,
                before,
                after,
            });
        }
        self.orphans.extend(change.released());
        self.pending.push(change);
    }

    fn make_durable(&mut self, change: &Change) {
        for edit in &change.edits {
            self.durable.set(edit.dir, &edit.name, edit.after);
        }
        self.unpromise(change);
        self.orphans.extend(change.released());
    }

    fn unpromise(&mut self, change: &Change) {
        for node in change.edits.iter().filter_map(|edit| edit.after) {
            self.promised.sub(node);
        }
    }
}
