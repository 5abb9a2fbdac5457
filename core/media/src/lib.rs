//! An in-memory disk that models the page cache separately from durable storage. In-memory brokers,
//! the conformance suite and the simulator all use it. Its methods resemble system calls; it emits
//! no effects and uses no randomness.
//!
//! Killing a process loses nothing that the process wrote. In a power failure
//! ([`Media::power_cut`]), the caller decides the [`Fate`] of each unsynced change:
//!
//! | Unsynced change | Possible outcomes |
//! |---|---|
//! | A modified sector | old, new, torn between the two, or an intermediate version |
//! | Its bytes beyond the smallest unsynced length | also zeros or stale data |
//! | A changed length | any value from the smallest to the largest since the durable state |
//! | A creation, removal or rename | applied completely or not at all |
//!
//! Intermediate versions are possible because writeback can happen at any time. Zeros and stale
//! data are possible because a file system may persist the length before the data.
//!
//! Real file systems persist only certain lengths: the end of an append or truncation, or a block
//! boundary between those (ext4's `i_disksize`, XFS's size at the end of an I/O). Allowing every
//! length in the range is a simpler superset. As the driver contract permits, a file's contents,
//! length and directory entries are all decided independently.
//!
//! External corruption ([`Media::rot`], [`Media::stray`], [`Media::misdirect`]) affects both the
//! cache and durable storage, as if the page had been evicted and read again. Read failures change
//! no state, so the caller injects them itself.
//!
//! The disk also detects changes to bytes that sockets still reference ([`Media::mark_sent`]).
//!
//! Invariants:
//! - Synced data survives: a power failure never loses synced data. A sync covers nothing if
//!   another sync of the same file fails while it is in progress, because Linux reports an error
//!   only once per descriptor, possibly to the other sync.
//! - File lifetime: a file exists while it is open or has a name, either in the cache or in durable
//!   storage.
//! - Capacity: the used space never exceeds the capacity.
//! - Atomic rename: a rename survives a power failure completely or not at all.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod chunks;
mod content;
mod fate;
mod names;
mod sent;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

pub use content::Covered;
use content::{Content, pages};
pub use fate::{Fate, SECTOR, Unsynced};
use names::Names;
use sent::SentRanges;

/// The directory changes that a directory sync covers, captured when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoveredNames(u64);

/// An inode number, which identifies a file or directory independently of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Node(pub u64);

/// The reason a call failed. A failed call has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaError {
    /// The file or directory does not exist.
    NotFound,
    /// The name exists and refers to a different kind of entry.
    Exists,
    /// The directory is not empty.
    NotEmpty,
    /// The disk is full.
    NoSpace,
    /// The path is a directory where a file is required, or vice versa.
    WrongKind,
}

/// The metadata of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The inode number.
    pub node: Node,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// A file's length in bytes.
    pub len: u64,
    /// A file's modification time in Unix milliseconds, unless the disk had no clock then.
    pub modified_ms: Option<i64>,
}

/// The options for opening a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Opening {
    /// Whether to create the file if it does not exist.
    pub create: bool,
    /// Whether to truncate the file to zero length.
    pub truncate: bool,
}

/// The state of the page cache after a failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failed {
    /// The cache keeps the written data, as on ext4 and XFS. The pages are marked clean but never
    /// reached the disk.
    Keeps,
    /// The data and length revert to their durable state, as on Btrfs.
    Reverts,
}

#[derive(Clone, Debug)]
struct FileNode {
    /// Shared copy-on-write between clones of the disk.
    content: Arc<Content>,
    opens: u32,
    sent: SentRanges,
    modified_ms: Option<i64>,
}

/// An in-memory disk.
#[derive(Clone, Debug)]
pub struct Media {
    capacity: u64,
    /// Whether the disk supports power failures. If so, it retains old data until the new data is
    /// synced.
    keeps_old: bool,
    used: u64,
    next_node: u64,
    files: BTreeMap<Node, FileNode>,
    names: Names,
    changed_sent_bytes: Option<(Node, Range<u64>)>,
    clock_ms: Option<i64>,
}

impl Media {
    /// Creates an empty disk of `capacity` bytes that supports power failures.
    pub fn new(capacity: u64) -> Media {
        Media {
            capacity,
            keeps_old: true,
            used: 0,
            next_node: 1,
            files: BTreeMap::new(),
            names: Names::default(),
            changed_sent_bytes: None,
            clock_ms: None,
        }
    }

    /// Creates an empty disk that does not support power failures, and so retains no old data.
    pub fn volatile(capacity: u64) -> Media {
        Media {
            keeps_old: false,
            ..Media::new(capacity)
        }
    }

    /// Sets the modification time of the following changes, in Unix milliseconds.
    pub fn set_clock(&mut self, ms: i64) {
        self.clock_ms = Some(ms);
    }

    /// Sets a file's modification time, in Unix milliseconds.
    pub fn set_modified(&mut self, node: Node, ms: i64) -> Result<(), MediaError> {
        let file = self.files.get_mut(&node).ok_or(MediaError::NotFound)?;
        file.modified_ms = Some(ms);
        Ok(())
    }

    /// Opens a file. It must be closed as often as it was opened.
    pub fn open(&mut self, path: &str, how: Opening) -> Result<Status, MediaError> {
        let node = match self.names.find(path) {
            Some(node) if self.names.is_dir(node) => return Err(MediaError::WrongKind),
            Some(node) => node,
            None if how.create => self.create(path)?,
            None => return Err(MediaError::NotFound),
        };
        let file = self
            .files
            .get_mut(&node)
            .expect("file lifetime: a linked file exists");
        file.opens += 1;
        if how.truncate && file.content.len() > 0 {
            self.truncate(node, 0)?;
        }
        self.status_of(node)
    }

    /// Closes an open file.
    pub fn close(&mut self, node: Node) {
        let file = self
            .files
            .get_mut(&node)
            .expect("file lifetime: an open file exists");
        file.opens -= 1;
        self.sweep(node);
    }

    /// Writes all of `bytes` at `at`, or nothing.
    pub fn write(&mut self, node: Node, at: u64, bytes: &[u8]) -> Result<(), MediaError> {
        let file = self.file(node)?;
        self.record_change(node, file.sent.changed_by_write(&file.content, at, bytes));
        self.change(
            node,
            |content| content.write(at, bytes),
            |content| content.disk_usage_with(at + bytes.len() as u64),
        )
    }

    /// Simulates a failed or interrupted write. Calls `fate` for each sector and writes only the
    /// bytes that it marks as new, with [`Fate::New`], [`Fate::Torn`] or [`Fate::TornFrom`]. The
    /// file grows only as far as the last byte written.
    pub fn write_some(
        &mut self,
        node: Node,
        at: u64,
        bytes: &[u8],
        fate: impl FnMut(u64) -> Fate,
    ) -> Result<(), MediaError> {
        let file = self.file(node)?;
        self.record_change(node, file.sent.changed_by_write(&file.content, at, bytes));
        self.change(
            node,
            |content| content.write_some(at, bytes, fate),
            |content| content.disk_usage_with(at + bytes.len() as u64),
        )
    }

    /// Reads at most `len` bytes; fewer only at the end of the file.
    pub fn read(&self, node: Node, at: u64, len: usize) -> Result<Bytes, MediaError> {
        Ok(self.file(node)?.content.read(at, len))
    }

    /// Preallocates space up to `to` without changing the length.
    pub fn allocate(&mut self, node: Node, to: u64) -> Result<(), MediaError> {
        self.change(
            node,
            |content| content.allocate(to),
            |content| content.disk_usage_with(to),
        )
    }

    /// Records that a socket references the bytes in `from..to`. The reference outlives the
    /// process.
    pub fn mark_sent(&mut self, node: Node, from: u64, to: u64) -> Result<(), MediaError> {
        self.sent(node)?.add(from, to);
        Ok(())
    }

    /// The first bytes that a write or truncation changed while a socket referenced them.
    pub fn changed_sent_bytes(&self) -> Option<(Node, Range<u64>)> {
        self.changed_sent_bytes.clone()
    }

    /// Prepares a truncation to `len`: sockets keep their own pages of the bytes beyond it. Like
    /// the direct write that does this on Linux, it pads the block at `len` with zeros.
    pub fn evict(&mut self, node: Node, len: u64) -> Result<(), MediaError> {
        self.sent(node)?.forget_from(len);
        let content = self.content(node)?;
        if 0 < len && len < content.len() {
            content.grow(pages(len + 1));
        }
        Ok(())
    }

    /// Sets the length and releases any space beyond it.
    pub fn truncate(&mut self, node: Node, len: u64) -> Result<(), MediaError> {
        self.record_change(node, self.file(node)?.sent.changed_by_truncation(len));
        self.sent(node)?.forget_from(len);
        self.change(
            node,
            |content| content.truncate(len),
            |content| content.disk_usage_with(len),
        )
    }

    /// Makes a file's bytes and length durable.
    pub fn sync(&mut self, node: Node) -> Result<(), MediaError> {
        self.content(node)?.sync();
        Ok(())
    }

    /// Starts a sync and returns what it covers. The file may be written before the sync ends.
    pub fn sync_begins(&mut self, node: Node) -> Result<Covered, MediaError> {
        Ok(self.content(node)?.covered())
    }

    /// Ends a sync, which makes exactly the `covered` state durable.
    pub fn sync_ends(&mut self, node: Node, covered: Covered) -> Result<(), MediaError> {
        self.content(node)?.sync_to(covered);
        Ok(())
    }

    /// Fails a sync. The data that it and any concurrent sync of the file should have covered never
    /// reaches the disk, even if later syncs succeed. With [`Failed::Keeps`], that data stays
    /// readable until a power failure.
    pub fn sync_fails(&mut self, node: Node, how: Failed) -> Result<(), MediaError> {
        let make = match how {
            Failed::Keeps => Content::lose,
            Failed::Reverts => {
                self.sent(node)?.forget_from(0);
                Content::revert
            }
        };
        self.change(node, make, Content::disk_usage)
    }

    /// Starts a directory sync and returns what it covers.
    pub fn dir_sync_begins(&self) -> CoveredNames {
        CoveredNames(self.names.changes())
    }

    /// Ends a sync of the directory at `path`; `""` is the root.
    pub fn dir_sync_ends(&mut self, path: &str, covered: CoveredNames) -> Result<(), MediaError> {
        let dir = self.names.find_dir(path)?;
        self.names.sync(dir, covered.0);
        self.sweep_all();
        Ok(())
    }

    /// Makes a directory's entries durable; `""` is the root.
    pub fn sync_dir(&mut self, path: &str) -> Result<(), MediaError> {
        self.dir_sync_ends(path, self.dir_sync_begins())
    }

    /// Simulates killing the process: closes all open files and changes nothing else.
    pub fn kill(&mut self) {
        let open: Vec<Node> = self
            .files
            .iter_mut()
            .filter(|(_, file)| file.opens > 0)
            .map(|(node, file)| {
                file.opens = 0;
                *node
            })
            .collect();
        for node in open {
            self.sweep(node);
        }
    }

    /// Creates a directory, or succeeds if it already exists.
    pub fn make_dir(&mut self, path: &str) -> Result<(), MediaError> {
        match self.names.find(path) {
            Some(node) if self.names.is_dir(node) => return Ok(()),
            Some(_) => return Err(MediaError::Exists),
            None => {}
        }
        let node = self.new_node();
        self.names.make_dir(path, node)?;
        self.names_changed();
        Ok(())
    }

    /// Renames a file or directory, replacing a file or an empty directory.
    pub fn rename(&mut self, from: &str, to: &str) -> Result<(), MediaError> {
        self.names.rename(from, to)?;
        self.names_changed();
        Ok(())
    }

    /// Unlinks a file. An open file stays readable.
    pub fn unlink(&mut self, path: &str) -> Result<(), MediaError> {
        match self.names.find(path) {
            None => return Err(MediaError::NotFound),
            Some(node) if self.names.is_dir(node) => return Err(MediaError::WrongKind),
            Some(_) => self.names.remove(path)?,
        }
        self.names_changed();
        Ok(())
    }

    /// Removes an empty directory.
    pub fn remove_dir(&mut self, path: &str) -> Result<(), MediaError> {
        let dir = self.names.find_dir(path)?;
        if self.names.entries(dir).next().is_some() {
            return Err(MediaError::NotEmpty);
        }
        self.names.remove(path)?;
        self.names_changed();
        Ok(())
    }

    /// The metadata of the entry at `path`.
    pub fn status(&self, path: &str) -> Result<Status, MediaError> {
        self.status_of(self.names.find(path).ok_or(MediaError::NotFound)?)
    }

    /// At most `most` entries of a directory after the name `after`, in byte order.
    pub fn list(
        &self,
        path: &str,
        after: Option<&str>,
        most: usize,
    ) -> Result<Vec<(String, Status)>, MediaError> {
        let dir = self.names.find_dir(path)?;
        self.names
            .entries(dir)
            .filter(|(name, _)| after.is_none_or(|after| *name > after))
            .take(most)
            .map(|(name, node)| Ok((name.to_owned(), self.status_of(node)?)))
            .collect()
    }

    /// Free and total bytes.
    pub fn space(&self) -> (u64, u64) {
        (self.capacity - self.used, self.capacity)
    }

    /// Changes the capacity, but never to less than the space in use.
    pub fn resize(&mut self, capacity: u64) {
        self.capacity = capacity.max(self.used);
    }

    /// Simulates a power failure: closes all open files and applies `fate` to each unsynced change.
    /// Data from a failed sync is always lost, without consulting `fate`.
    pub fn power_cut(&mut self, mut fate: impl FnMut(Unsynced) -> Fate) {
        self.names
            .power_cut(|nth| fate(Unsynced::Names(nth)) == Fate::New);
        for (node, file) in &mut self.files {
            file.opens = 0;
            file.sent.forget_from(0);
            if file.content.is_settled() {
                continue;
            }
            let (least, most) = file.content.lengths();
            let (node, before) = (*node, file.content.disk_usage());
            Arc::make_mut(&mut file.content).power_cut(|sector| {
                fate(match sector {
                    Some(sector) => Unsynced::Sector(node, sector),
                    None => Unsynced::Length { node, least, most },
                })
            });
            self.used = self.used - before + file.content.disk_usage();
        }
        self.sweep_all();
        self.capacity = self.capacity.max(self.used);
        self.check();
    }

    /// A copy of the disk after a power failure that loses every unsynced change.
    pub fn durable_image(&self) -> Media {
        let mut image = self.clone();
        image.power_cut(|_| Fate::Old);
        image
    }

    /// Whether the bytes in `from..to` would survive any power failure unchanged, regardless of
    /// what happens to the file's names.
    pub fn durable(&self, node: Node, from: u64, to: u64) -> Result<bool, MediaError> {
        Ok(self.file(node)?.content.durable(from, to))
    }

    /// All files and directories, by path.
    pub fn paths(&self) -> BTreeMap<String, Status> {
        let mut paths = BTreeMap::new();
        self.names.walk(|path, node| {
            let status = self.status_of(node);
            paths.insert(path, status.expect("file lifetime: a linked file exists"));
        });
        paths
    }

    /// Simulates bit rot by XORing each byte in `from..to` with the `mask` for its position.
    pub fn rot(
        &mut self,
        node: Node,
        from: u64,
        to: u64,
        mask: impl FnMut(u64) -> u8,
    ) -> Result<(), MediaError> {
        self.sent(node)?.is_corrupt = true;
        let content = self.content(node)?;
        let masks: Vec<u8> = (from..to).map(mask).collect();
        content.corrupt(from, &masks, |held, mask| held ^ mask);
        Ok(())
    }

    /// Simulates a stray write that was meant for another location. Bytes beyond the end of the
    /// file are ignored.
    pub fn stray(&mut self, node: Node, at: u64, bytes: &[u8]) -> Result<(), MediaError> {
        self.sent(node)?.is_corrupt = true;
        self.content(node)?.corrupt(at, bytes, |_, stray| stray);
        Ok(())
    }

    /// Simulates a misdirected write: the data goes to `lands` instead of `meant`. The intended
    /// file keeps its old data, but grows as if the write had succeeded.
    pub fn misdirect(
        &mut self,
        meant: (Node, u64),
        bytes: &[u8],
        lands: (Node, u64),
    ) -> Result<(), MediaError> {
        let (node, at) = meant;
        let end = at + bytes.len() as u64;
        self.file(lands.0)?;
        self.sent(node)?.is_corrupt = true;
        self.change(
            node,
            |content| content.grow(end),
            |content| content.disk_usage_with(end),
        )?;
        self.stray(lands.0, lands.1, bytes)
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let mut used = 0;
        for file in self.files.values() {
            file.content.check();
            used += file.content.disk_usage();
        }
        assert_eq!(
            used, self.used,
            "capacity: used space is the sum over all files"
        );
        assert!(
            used <= self.capacity,
            "capacity: {used} of {} bytes are used",
            self.capacity
        );
    }

    fn create(&mut self, path: &str) -> Result<Node, MediaError> {
        let node = self.new_node();
        self.names.link(path, node)?;
        self.files.insert(
            node,
            FileNode {
                content: Arc::default(),
                opens: 0,
                sent: SentRanges::default(),
                modified_ms: self.clock_ms,
            },
        );
        self.names_changed();
        Ok(node)
    }

    fn new_node(&mut self) -> Node {
        self.next_node += 1;
        Node(self.next_node)
    }

    fn file(&self, node: Node) -> Result<&FileNode, MediaError> {
        self.files.get(&node).ok_or(MediaError::NotFound)
    }

    fn content(&mut self, node: Node) -> Result<&mut Content, MediaError> {
        let file = self.files.get_mut(&node).ok_or(MediaError::NotFound)?;
        Ok(Arc::make_mut(&mut file.content))
    }

    fn record_change(&mut self, node: Node, sent: Option<Range<u64>>) {
        if let Some(sent) = sent {
            self.changed_sent_bytes.get_or_insert((node, sent));
        }
    }

    fn sent(&mut self, node: Node) -> Result<&mut SentRanges, MediaError> {
        let file = self.files.get_mut(&node).ok_or(MediaError::NotFound)?;
        Ok(&mut file.sent)
    }

    /// Checks that the disk has space for a change, and then applies it.
    fn change(
        &mut self,
        node: Node,
        make: impl FnOnce(&mut Content),
        disk_usage: impl FnOnce(&Content) -> u64,
    ) -> Result<(), MediaError> {
        let file = self.files.get_mut(&node).ok_or(MediaError::NotFound)?;
        let before = file.content.disk_usage();
        let wanted = disk_usage(&file.content);
        if wanted > before && wanted - before > self.capacity - self.used {
            return Err(MediaError::NoSpace);
        }
        file.modified_ms = self.clock_ms;
        let content = Arc::make_mut(&mut file.content);
        make(content);
        if !self.keeps_old {
            content.settled();
        }
        self.used = self.used - before + content.disk_usage();
        Ok(())
    }

    fn status_of(&self, node: Node) -> Result<Status, MediaError> {
        let is_dir = self.names.is_dir(node);
        let file = (!is_dir).then(|| self.file(node)).transpose()?;
        Ok(Status {
            node,
            is_dir,
            len: file.map_or(0, |it| it.content.len()),
            modified_ms: file.and_then(|it| it.modified_ms),
        })
    }

    /// Cleans up after a directory change. On a volatile disk, the change is durable immediately.
    fn names_changed(&mut self) {
        if !self.keeps_old {
            self.names.sync_all();
        }
        self.sweep_all();
    }

    fn sweep(&mut self, node: Node) {
        let gone =
            self.files.get(&node).is_some_and(|file| file.opens == 0) && !self.names.leads_to(node);
        if gone && let Some(file) = self.files.remove(&node) {
            self.used -= file.content.disk_usage();
        }
    }

    /// Frees the files that have just lost their last name.
    fn sweep_all(&mut self) {
        for node in self.names.take_orphans() {
            self.sweep(node);
        }
    }
}
