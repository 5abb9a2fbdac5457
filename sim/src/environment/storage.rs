//! The one to three log directories of a node, each on a disk of its own.
//!
//! All share one [`Media`]. The first log directory is its root, and the others are mounted in
//! directories that the hosts hide. A sync covers only one directory, so the disks lose their
//! unsynced changes independently.
//!
//! Hosts use the raw paths. Oracles and faults name a partition's files without a log directory,
//! and [`Storage`] finds them. A failed move can leave a partition on two disks. The copy that the
//! node has opened or renamed last then counts.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use ottla_machine::Dir;
use ottla_media::{Media, MediaError, Opening, Status};

use crate::environment::flaws::Flaws;

/// The most log directories of a node.
pub const MAX_DIRS: usize = 3;

/// The name of each log directory in `log.dirs`.
pub const DIR_NAMES: [&str; MAX_DIRS] = ["data", "disk2", "disk3"];

/// The handle of the log directory with this index.
pub fn handle(dir: usize) -> Dir {
    Dir(dir as u64)
}

/// The raw path of a path in a log directory.
pub fn raw_path(dir: usize, path: &str) -> Cow<'_, str> {
    match (dir, path) {
        (0, _) => path.into(),
        (_, "") => DIR_NAMES[dir].into(),
        _ => format!("{}/{path}", DIR_NAMES[dir]).into(),
    }
}

/// The log directory of a raw path, and the path in it.
pub fn split(raw: &str) -> (usize, &str) {
    let (first, rest) = raw.split_once('/').unwrap_or((raw, ""));
    let mounted = (1..MAX_DIRS).find(|dir| DIR_NAMES[*dir] == first);
    mounted.map_or((0, raw), |dir| (dir, rest))
}

/// At most `most` entries of a directory after the name `after`, without the other disks.
pub fn list_raw(
    media: &Media,
    raw: &str,
    after: Option<&str>,
    most: usize,
) -> Result<Vec<(String, Status)>, MediaError> {
    let mut entries = media.list(raw, after, most.saturating_add(MAX_DIRS))?;
    entries.retain(|(name, _)| !raw.is_empty() || split(name).0 == 0);
    entries.truncate(most);
    Ok(entries)
}

/// For each partition directory, the log directories in which the node has used it, latest first.
#[derive(Clone, Debug, Default)]
pub struct Uses(BTreeMap<String, Vec<usize>>);

impl Uses {
    /// Records that the node opens this file. It opens `partition.metadata` before any log.
    pub fn on_open(&mut self, raw: &str) {
        if let Some((partition, name)) = raw.rsplit_once('/')
            && name.starts_with("partition.metadata")
        {
            self.on_renamed(partition);
        }
    }

    /// Records that the node has renamed something to this path.
    pub fn on_renamed(&mut self, raw: &str) {
        let (dir, name) = split(raw);
        if !name.contains('/') && name.ends_with(|it: char| it.is_ascii_digit()) {
            let dirs = self.0.entry(name.to_owned()).or_default();
            dirs.retain(|it| *it != dir);
            dirs.insert(0, dir);
        }
    }
}

/// The disks of one node. Its methods take paths without a log directory.
#[derive(Clone, Debug)]
pub struct Storage {
    /// The files, by their raw paths.
    pub raw: Media,
    /// Tells the copies of a partition apart.
    pub uses: Uses,
    /// The bad bytes that reads of the node meet.
    pub flaws: Flaws,
    dirs: usize,
}

impl Storage {
    /// One empty log directory.
    pub fn new(capacity: u64) -> Storage {
        Storage::with_dirs(capacity, 1)
    }

    /// This many empty log directories.
    pub fn with_dirs(capacity: u64, dirs: usize) -> Storage {
        let mut raw = Media::new(capacity);
        for name in &DIR_NAMES[1..dirs] {
            let mounted = raw.make_dir(name).and_then(|()| raw.sync_dir(""));
            mounted.expect("the root exists");
        }
        Storage {
            raw,
            uses: Uses::default(),
            flaws: Flaws::default(),
            dirs,
        }
    }

    /// The indexes of the log directories.
    pub fn dirs(&self) -> std::ops::Range<usize> {
        0..self.dirs
    }

    /// The log directories that have an entry of this name, starting with the one that counts.
    pub fn dirs_with(&self, name: &str) -> impl Iterator<Item = usize> {
        let used = self.uses.0.get(name).map_or(&[][..], |it| it);
        let unused = self.dirs().filter(|dir| !used.contains(dir));
        let all = used.iter().copied().chain(unused);
        all.filter(move |dir| self.raw.status(&raw_path(*dir, name)).is_ok())
    }

    /// The log directory of a path, or the first if no directory has it.
    pub fn dir_of(&self, path: &str) -> usize {
        if self.dirs == 1 {
            return 0;
        }
        let name = path.split_once('/').map_or(path, |(name, _)| name);
        self.dirs_with(name).next().unwrap_or(0)
    }

    fn resolve<'a>(&self, path: &'a str) -> Cow<'a, str> {
        raw_path(self.dir_of(path), path)
    }

    /// See [`Media::status`].
    pub fn status(&self, path: &str) -> Result<Status, MediaError> {
        self.raw.status(&self.resolve(path))
    }

    /// The entries of a directory. The empty path lists all log directories together.
    pub fn list(&self, path: &str) -> Result<BTreeMap<String, Status>, MediaError> {
        let mut entries = BTreeMap::new();
        for dir in self.dirs() {
            if path.is_empty() || dir == self.dir_of(path) {
                entries.extend(list_raw(&self.raw, &raw_path(dir, path), None, usize::MAX)?);
            }
        }
        Ok(entries)
    }

    /// See [`Media::open`].
    pub fn open(&mut self, path: &str, how: Opening) -> Result<Status, MediaError> {
        self.raw.open(&self.resolve(path), how)
    }

    /// See [`Media::unlink`].
    pub fn unlink(&mut self, path: &str) -> Result<(), MediaError> {
        self.raw.unlink(&self.resolve(path))
    }

    /// See [`Media::sync_dir`].
    pub fn sync_dir(&mut self, path: &str) -> Result<(), MediaError> {
        self.raw.sync_dir(&self.resolve(path))
    }

    /// Durably removes everything in a log directory, or only its entry `name`.
    pub fn erase(&mut self, dir: usize, name: Option<&str>) {
        let root = raw_path(dir, "");
        let entries = list_raw(&self.raw, &root, None, usize::MAX).expect("it is mounted");
        for (entry, _) in entries {
            if name.is_none_or(|name| name == entry) {
                remove_all(&mut self.raw, &raw_path(dir, &entry)).expect("it was listed");
            }
        }
        self.raw.sync_dir(&root).expect("it is mounted");
    }

    /// See [`Media::durable_image`].
    pub fn durable_image(&self) -> Storage {
        Storage {
            raw: self.raw.durable_image(),
            uses: self.uses.clone(),
            flaws: self.flaws.clone(),
            dirs: self.dirs,
        }
    }
}

/// For the calls that take an inode instead of a path.
impl Deref for Storage {
    type Target = Media;

    fn deref(&self) -> &Media {
        &self.raw
    }
}

impl DerefMut for Storage {
    fn deref_mut(&mut self) -> &mut Media {
        &mut self.raw
    }
}

/// Removes a file or a directory tree. A missing path is not an error.
pub fn remove_all(media: &mut Media, raw: &str) -> Result<(), MediaError> {
    match media.status(raw) {
        Err(_) => Ok(()),
        Ok(status) if !status.is_dir => media.unlink(raw),
        Ok(_) => {
            for (name, _) in media.list(raw, None, usize::MAX)? {
                remove_all(media, &format!("{raw}/{name}"))?;
            }
            media.remove_dir(raw)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_on_two_disks_resolves_to_the_copy_in_use() {
        let mut storage = Storage::with_dirs(1 << 20, 3);
        for raw in ["disk2/t-0", "disk3/t-0"] {
            storage.raw.make_dir(raw).expect("the disk is mounted");
        }
        assert_eq!(storage.dir_of("t-0/x"), 1);
        storage.uses.on_open("disk3/t-0/partition.metadata");
        assert_eq!(storage.dir_of("t-0/x"), 2);
        storage.erase(2, None);
        assert_eq!(storage.dir_of("t-0/x"), 1);
        let names = storage.list("").expect("the root exists").into_keys();
        assert_eq!(names.collect::<Vec<_>>(), ["t-0"]);
    }
}
