//! Maps directory handles to paths. Several handles may name one directory, and follow its renames.
//!
//! Handles name the root or come from `MakeDir`. A directory and everything below it are gone once
//! it is removed, or replaced by a rename.

use std::collections::BTreeMap;

use ottla_machine::{Dir, Name};

use crate::environment::storage::{DIR_NAMES, handle};

#[derive(Clone, Debug)]
struct Place {
    /// `None` for the root.
    parent: Option<(usize, Name)>,
    gone: bool,
}

/// The directories behind the handles.
#[derive(Clone, Debug)]
pub(super) struct Dirs {
    places: Vec<Place>,
    by_identity: BTreeMap<Dir, usize>,
    by_name: BTreeMap<(usize, Name), usize>,
}

impl Dirs {
    /// Only the log directories are known.
    pub(super) fn new(root: Dir) -> Dirs {
        let mut dirs = Dirs {
            places: vec![Place {
                parent: None,
                gone: false,
            }],
            by_identity: BTreeMap::from([(root, 0)]),
            by_name: BTreeMap::new(),
        };
        for (dir, name) in DIR_NAMES.iter().enumerate().skip(1) {
            dirs.add(root, &Name::new(name).expect("it is valid"), handle(dir));
        }
        dirs
    }

    /// The raw path, or `None` if the directory is gone or unknown.
    pub(super) fn path(&self, dir: Dir) -> Option<String> {
        let mut names: Vec<&str> = Vec::new();
        let mut at = *self.by_identity.get(&dir)?;
        loop {
            let place = &self.places[at];
            if place.gone {
                return None;
            }
            match &place.parent {
                Some((parent, name)) => {
                    names.push(name.as_str());
                    at = *parent;
                }
                None => break,
            }
        }
        names.reverse();
        Some(names.join("/"))
    }

    /// The path of a name in a directory.
    pub(super) fn join(&self, dir: Dir, name: &Name) -> Option<String> {
        let mut path = self.path(dir)?;
        if !path.is_empty() {
            path.push('/');
        }
        path.push_str(name.as_str());
        Some(path)
    }

    /// Binds the handle `made` to the directory `name` in `dir`.
    pub(super) fn add(&mut self, dir: Dir, name: &Name, made: Dir) {
        let key = (self.by_identity[&dir], name.clone());
        let place = *self.by_name.entry(key).or_insert_with_key(|key| {
            self.places.push(Place {
                parent: Some(key.clone()),
                gone: false,
            });
            self.places.len() - 1
        });
        let before = self.by_identity.insert(made, place);
        assert!(before.is_none(), "handle {made:?} is already in use");
    }

    /// Records a rename. The handles of a renamed directory follow it.
    pub(super) fn rename(&mut self, from: (Dir, &Name), to: (Dir, &Name)) {
        let key = |(dir, name): (Dir, &Name)| (self.by_identity[&dir], name.clone());
        let (from, to) = (key(from), key(to));
        if from == to {
            return;
        }
        self.forget(&to);
        if let Some(place) = self.by_name.remove(&from) {
            self.places[place].parent = Some(to.clone());
            self.by_name.insert(to, place);
        }
    }

    /// Records the removal of a name, which may be a directory's.
    pub(super) fn remove(&mut self, dir: Dir, name: &Name) {
        let key = (self.by_identity[&dir], name.clone());
        self.forget(&key);
    }

    fn forget(&mut self, key: &(usize, Name)) {
        if let Some(place) = self.by_name.remove(key) {
            self.places[place].gone = true;
        }
    }
}
