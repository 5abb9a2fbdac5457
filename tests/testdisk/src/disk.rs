//! Performs disk operations on `ottla-media`, with injectable faults.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Fault, File, Kind, Mode, Name, Rng, WallMs,
};
use ottla_media::{Covered, Failed, Media, MediaError, Node, Opening};

use crate::fates::{fates, torn};

/// The log directory.
pub const ROOT: Dir = Dir(1);

/// A disk, and one process's handles to its files and directories.
#[derive(Clone)]
pub struct Disk {
    /// The disk's contents.
    pub media: Media,
    dirs: BTreeMap<Dir, String>,
    files: BTreeMap<File, Node>,
    paths: BTreeMap<File, String>,
    /// Makes syncs report success without making anything durable.
    pub lies: bool,
    /// Makes the disk full except for the driver's reserve: allocations fail, but names and small
    /// files can still be written.
    pub full: bool,
    /// The number of mutating operations that succeed before one fails, and the fault that it fails
    /// with. A failed write leaves an arbitrary subset of its sectors.
    pub fails: Option<(u64, Fault)>,
    /// Like `fails`, but counts and fails only writes.
    pub write_fails: Option<(u64, Fault)>,
    /// Like `fails`, but counts and fails only the opening of files.
    pub open_fails: Option<(u64, Fault)>,
    /// Like `fails`, but for file syncs. A failed sync either keeps the page cache or reverts it to
    /// the durable contents. Later syncs succeed.
    pub sync_fails: Option<(u64, Fault)>,
    /// Every change below this path fails permanently.
    pub broken: Option<String>,
    /// Every read of one of these positions fails.
    pub unreadable: Vec<(Node, u64)>,
    /// The name under which each file was last opened.
    pub opened: BTreeMap<File, String>,
    /// The number of syncs performed.
    pub syncs: u64,
    /// The number of writes performed.
    pub writes: u64,
    /// Chooses what a fault leaves behind.
    rng: Rng,
}

fn fault(error: MediaError) -> Fault {
    match error {
        MediaError::NotFound => Fault::Gone,
        MediaError::NoSpace => Fault::Full,
        other => panic!("the machine issued an invalid operation: {other:?}"),
    }
}

fn join(dir: &str, name: &Name) -> String {
    if dir.is_empty() {
        name.to_string()
    } else {
        format!("{dir}/{name}")
    }
}

impl Disk {
    /// Creates a process with no open files on this disk.
    pub fn over(media: Media) -> Disk {
        Disk {
            media,
            dirs: BTreeMap::from([(ROOT, String::new())]),
            files: BTreeMap::new(),
            paths: BTreeMap::new(),
            broken: None,
            unreadable: Vec::new(),
            lies: false,
            full: false,
            fails: None,
            write_fails: None,
            open_fails: None,
            sync_fails: None,
            opened: BTreeMap::new(),
            syncs: 0,
            writes: 0,
            rng: Rng::new([0x7d; 32]),
        }
    }

    /// Binds `dir` to a top-level directory, as a driver does for each log directory. Creates the
    /// directory if it is missing.
    pub fn mount(&mut self, dir: Dir, path: &str) {
        if self.media.status(path).is_err() {
            self.media
                .make_dir(path)
                .expect("the directory can be created");
            self.media.sync_dir("").expect("the root directory exists");
        }
        self.dirs.insert(dir, path.to_owned());
    }

    /// Kills the process. The page cache survives.
    pub fn killed(self) -> Disk {
        let mut media = self.media;
        media.kill();
        Disk::over(media)
    }

    /// Cuts the power. An arbitrary subset of the unsynced changes survives.
    pub fn cut(self, rng: &mut Rng) -> Disk {
        let mut media = self.media;
        media.power_cut(fates(rng.below(6), rng));
        Disk::over(media)
    }

    /// The number of open files.
    pub fn open_files(&self) -> usize {
        self.files.len()
    }

    fn path(&self, dir: Dir, name: &Name) -> String {
        join(self.dir(dir), name)
    }

    fn dir(&self, dir: Dir) -> &str {
        self.dirs
            .get(&dir)
            .unwrap_or_else(|| panic!("{dir:?} is unknown"))
    }

    fn node(&self, file: File) -> Node {
        *self
            .files
            .get(&file)
            .unwrap_or_else(|| panic!("{file:?} is not open"))
    }

    /// Starts a sync, which covers every operation performed so far.
    pub fn sync_begins(&mut self, file: File) -> (Node, Covered) {
        let node = self.node(file);
        (
            node,
            self.media.sync_begins(node).expect("the file is open"),
        )
    }

    /// Completes a sync. The data that it covers is durable unless a fault is injected.
    pub fn sync_ends(&mut self, node: Node, covered: Covered) -> Result<DiskOutput, Fault> {
        self.syncs += 1;
        if let Some(fault) = due(&mut self.fails).or_else(|| due(&mut self.sync_fails)) {
            let how = [Failed::Keeps, Failed::Reverts][self.rng.below(2) as usize];
            let _ = self.media.sync_fails(node, how);
            return Err(fault);
        }
        if !self.lies {
            self.media.sync_ends(node, covered).map_err(fault)?;
        }
        Ok(DiskOutput::Done)
    }

    /// Performs any operation except a sync.
    pub fn perform(&mut self, op: DiskOp) -> Result<DiskOutput, Fault> {
        if changes(&op) && self.is_broken(&op) {
            return Err(Fault::Broken);
        }
        let writes = matches!(op, DiskOp::Write { .. });
        let fails = changes(&op).then(|| due(&mut self.fails)).flatten();
        let fails = fails.or_else(|| writes.then(|| due(&mut self.write_fails)).flatten());
        let opens = matches!(op, DiskOp::Open { .. });
        let fails = fails.or_else(|| opens.then(|| due(&mut self.open_fails)).flatten());
        if let Some(fault) = fails {
            if let DiskOp::Write { file, at, bytes } = op {
                self.tear(file, at, &bytes.concat());
            }
            return Err(fault);
        }
        match op {
            DiskOp::Allocate { .. } if self.full => Err(Fault::Full),
            DiskOp::Allocate { file, to } => done(self.media.allocate(self.node(file), to)),
            DiskOp::Write { file, at, bytes } => {
                self.writes += 1;
                let bytes = bytes.concat();
                let result = self.media.write(self.node(file), at, &bytes);
                if result == Err(MediaError::NoSpace) {
                    // A kernel may write part of the data before it runs out of space.
                    self.tear(file, at, &bytes[..bytes.len() / 2]);
                }
                done(result)
            }
            DiskOp::Read { file, at, len } | DiskOp::ReadUncached { file, at, len } => {
                let is_hit = |(node, position): &(Node, u64)| {
                    *node == self.node(file) && (at..at + u64::from(len)).contains(position)
                };
                if self.unreadable.iter().any(is_hit) {
                    return Err(Fault::Broken);
                }
                let read = self.media.read(self.node(file), at, len as usize);
                Ok(DiskOutput::Read(read.map_err(fault)?))
            }
            DiskOp::Truncate { file, len } => done(self.media.truncate(self.node(file), len)),
            DiskOp::SetModified { file, to } => {
                done(self.media.set_modified(self.node(file), to.0))
            }
            DiskOp::Close(file) => {
                let node = self.node(file);
                self.files.remove(&file);
                self.media.close(node);
                Ok(DiskOutput::Done)
            }
            DiskOp::Sync(_) | DiskOp::SyncAside(_) => {
                unreachable!("syncs go through sync_begins and sync_ends")
            }
            names => self.perform_names(names),
        }
    }

    fn is_broken(&self, op: &DiskOp) -> bool {
        let Some(broken) = &self.broken else {
            return false;
        };
        let place = match op {
            DiskOp::Open { dir, .. }
            | DiskOp::Remove { dir, .. }
            | DiskOp::MakeDir { dir, .. }
            | DiskOp::SyncDir(dir)
            | DiskOp::Rename { to: (dir, _), .. } => self.dirs.get(dir),
            of_a_file => file_of(of_a_file).and_then(|file| self.paths.get(&file)),
        };
        place.is_some_and(|path| path.starts_with(broken))
    }

    /// Performs an operation on a directory or a name.
    fn perform_names(&mut self, op: DiskOp) -> Result<DiskOutput, Fault> {
        match op {
            DiskOp::Open {
                dir,
                name,
                file,
                mode,
            } => {
                let how = Opening {
                    create: matches!(mode, Mode::Create | Mode::Fresh),
                    truncate: mode == Mode::Fresh,
                };
                let path = self.path(dir, &name);
                if how.create && self.media.status(&path).is_err() && self.media.space().0 == 0 {
                    return Err(Fault::Full);
                }
                self.opened.insert(file, name.to_string());
                self.paths.insert(file, path.clone());
                let status = self.media.open(&path, how).map_err(fault)?;
                assert!(
                    self.files.insert(file, status.node).is_none(),
                    "{file:?} is already open"
                );
                Ok(DiskOutput::Opened { len: status.len })
            }
            DiskOp::Rename { from, to } => {
                let (from, to) = (self.path(from.0, &from.1), self.path(to.0, &to.1));
                self.media.rename(&from, &to).map_err(fault)?;
                for path in self.dirs.values_mut().filter(|path| **path == from) {
                    *path = to.clone();
                }
                Ok(DiskOutput::Done)
            }
            DiskOp::Remove { dir, name } => self.remove(&self.path(dir, &name)),
            DiskOp::MakeDir { dir, name, made } => {
                let path = self.path(dir, &name);
                self.media.make_dir(&path).map_err(fault)?;
                assert!(
                    self.dirs.insert(made, path).is_none(),
                    "{made:?} is already in use"
                );
                Ok(DiskOutput::Done)
            }
            DiskOp::SyncDir(dir) => {
                let path = self.dir(dir).to_owned();
                done(self.media.sync_dir(&path))
            }
            DiskOp::List { dir, after, most } => {
                let path = self.dir(dir).to_owned();
                self.media.status(&path).map_err(fault)?;
                let after = after.map(|name| name.to_string());
                Ok(DiskOutput::Listed(self.list(
                    &path,
                    after.as_deref(),
                    most as usize,
                )))
            }
            DiskOp::Space(_) => {
                let (free, total) = self.media.space();
                let free = if self.full { 0 } else { free };
                Ok(DiskOutput::Space { free, total })
            }
            of_a_file => unreachable!("{of_a_file:?} is a file operation"),
        }
    }

    /// Leaves each sector of a failed write old, new or torn.
    fn tear(&mut self, file: File, at: u64, bytes: &[u8]) {
        let node = self.node(file);
        let rng = &mut self.rng;
        let _ = self.media.write_some(node, at, bytes, |_| torn(rng));
    }

    fn remove(&mut self, path: &str) -> Result<DiskOutput, Fault> {
        match self.media.status(path) {
            Err(_) => Ok(DiskOutput::Done),
            Ok(status) if status.is_dir => {
                for entry in self.list(path, None, usize::MAX) {
                    self.remove(&join(path, &entry.name))?;
                }
                done(self.media.remove_dir(path))
            }
            Ok(_) => done(self.media.unlink(path)),
        }
    }

    /// Lists at most `most` entries of a directory.
    pub fn list(&self, path: &str, after: Option<&str>, most: usize) -> Vec<DirEntry> {
        let listed = self
            .media
            .list(path, after, most)
            .expect("the directory exists");
        let entry = |(name, status): (String, ottla_media::Status)| DirEntry {
            name: Name::new(&name).expect("the name is valid"),
            kind: if status.is_dir { Kind::Dir } else { Kind::File },
            len: status.len,
            modified: status.modified_ms.map(WallMs),
        };
        listed.into_iter().map(entry).collect()
    }

    /// The names in a directory, or none if it does not exist.
    pub fn names(&self, path: &str) -> Vec<String> {
        if self.media.status(path).is_err() {
            return Vec::new();
        }
        let entries = self.list(path, None, usize::MAX);
        entries
            .into_iter()
            .map(|entry| entry.name.to_string())
            .collect()
    }

    /// The contents of a file.
    pub fn bytes(&self, path: &str) -> Option<Bytes> {
        let status = self.media.status(path).ok()?;
        self.media.read(status.node, 0, status.len as usize).ok()
    }

    /// Creates or replaces a file, durably.
    pub fn put(&mut self, dir: &str, name: &str, bytes: &[u8]) {
        if !dir.is_empty() {
            let _ = self.media.make_dir(dir);
            self.media.sync_dir("").expect("the root directory exists");
        }
        let path = if dir.is_empty() {
            name.to_owned()
        } else {
            format!("{dir}/{name}")
        };
        let how = Opening {
            create: true,
            truncate: true,
        };
        let node = self
            .media
            .open(&path, how)
            .expect("the disk has space")
            .node;
        self.media
            .write(node, 0, bytes)
            .expect("the disk has space");
        self.media.sync(node).expect("the disk has space");
        self.media.close(node);
        self.media.sync_dir(dir).expect("the directory exists");
    }

    /// Durably removes the files in a directory and, if `whole` is set, the directory itself.
    pub fn empty(&mut self, dir: &str, whole: bool) {
        for name in self.names(dir) {
            self.media
                .unlink(&format!("{dir}/{name}"))
                .expect("the entry is a file");
        }
        self.media.sync_dir(dir).expect("the directory exists");
        if whole {
            self.media.remove_dir(dir).expect("the directory is empty");
            self.media.sync_dir("").expect("the root directory exists");
        }
    }

    /// Reads a range of an open file, as a zero-copy response does.
    pub fn range(&self, file: File, at: u64, len: usize) -> Bytes {
        self.media
            .read(self.node(file), at, len)
            .expect("the range is readable")
    }
}

/// Counts one operation, and returns the fault if this operation should fail.
fn due(fails: &mut Option<(u64, Fault)>) -> Option<Fault> {
    let (more, fault) = fails.as_mut()?;
    if *more > 0 {
        *more -= 1;
        return None;
    }
    let fault = *fault;
    *fails = None;
    Some(fault)
}

fn done(result: Result<(), MediaError>) -> Result<DiskOutput, Fault> {
    result.map(|()| DiskOutput::Done).map_err(fault)
}

fn changes(op: &DiskOp) -> bool {
    match op {
        DiskOp::Open { mode, .. } => matches!(mode, Mode::Create | Mode::Fresh),
        DiskOp::Read { .. }
        | DiskOp::ReadUncached { .. }
        | DiskOp::SetModified { .. }
        | DiskOp::Close(_)
        | DiskOp::List { .. }
        | DiskOp::Space(_) => false,
        _ => true,
    }
}

/// The file whose operation order applies to `op`, if any.
pub fn file_of(op: &DiskOp) -> Option<File> {
    match op {
        DiskOp::Allocate { file, .. }
        | DiskOp::Write { file, .. }
        | DiskOp::Read { file, .. }
        | DiskOp::ReadUncached { file, .. }
        | DiskOp::Sync(file)
        | DiskOp::SyncAside(file)
        | DiskOp::Truncate { file, .. }
        | DiskOp::SetModified { file, .. }
        | DiskOp::Close(file) => Some(*file),
        _ => None,
    }
}
