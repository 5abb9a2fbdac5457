//! A file backend for durability tests. It uses real files and mirrors every successful call on an
//! in-memory disk. At any time, a test can export the state that a power failure would leave. The
//! mirror holds all data in memory.
//!
//! The mirror treats data as durable only if it was written before a sync started, and only once
//! that sync has ended. A sync on an express lane starts when the call ahead of it has ended.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path as OsPath, PathBuf};
use std::sync::{Arc, Mutex};

use ottla_driver::{CallDone, CallId, Errno, Fd, FileCall, Lane};
use ottla_machine::Dir;
use ottla_media::{Covered, CoveredNames, Failed, Media, MediaError, Node, Opening};

use crate::files::{Files, Finished, Range, Threads};
use crate::memory::{MemoryDisk, MemoryFile};
use crate::notifier::{Notifier, locked};
use crate::real::RealFiles;

/// The capacity of the mirror, which is far more than any test writes.
const CAPACITY: u64 = 1 << 50;

#[derive(Debug)]
struct Mirror {
    media: Media,
    roots: BTreeMap<Dir, String>,
    slots: Vec<Option<MemoryFile>>,
    /// A snapshot of the disk after each call that changed it, if enabled.
    steps: Option<Vec<Media>>,
}

/// The change to apply to the mirror once a call succeeds.
#[derive(Debug)]
enum MirrorChange {
    Same(FileCall),
    Synced(Node, Covered),
    SyncedDir(String, CoveredNames),
}

/// A handle for querying what a power failure would leave on disk.
#[derive(Clone, Debug)]
pub struct Recording {
    mirror: Arc<Mutex<Mirror>>,
}

/// A real file backend whose changes are recorded.
#[derive(Debug)]
pub struct RecordingFiles {
    real: Box<RealFiles>,
    recording: Recording,
    in_flight: BTreeMap<CallId, MirrorChange>,
    /// The last call of each express lane, until it ends.
    lane_tails: BTreeMap<(Dir, u8), CallId>,
    /// The syncs that have not started, by the call ahead of each.
    queued_syncs: BTreeMap<CallId, (CallId, FileCall)>,
}

impl RecordingFiles {
    /// Like [`RealFiles::open`]. The existing contents of the directories count as durable.
    pub fn open(name: &str, dirs: Vec<(Dir, PathBuf)>) -> io::Result<RecordingFiles> {
        let mut mirror = Mirror {
            media: Media::new(CAPACITY),
            roots: BTreeMap::new(),
            slots: Vec::new(),
            steps: None,
        };
        for (dir, path) in &dirs {
            let root = dir.0.to_string();
            mirror.media.make_dir(&root).map_err(mirror_error)?;
            load(&mut mirror.media, &root, path)?;
            mirror.roots.insert(*dir, root);
        }
        mirror.media.sync_dir("").map_err(mirror_error)?;
        Ok(RecordingFiles {
            real: Box::new(RealFiles::open(name, dirs)?),
            recording: Recording {
                mirror: Arc::new(Mutex::new(mirror)),
            },
            in_flight: BTreeMap::new(),
            lane_tails: BTreeMap::new(),
            queued_syncs: BTreeMap::new(),
        })
    }

    /// The recording, which may outlive the files.
    pub fn recording(&self) -> Recording {
        self.recording.clone()
    }

    /// The change that a call makes to the mirror, or `None` if it makes none.
    fn change(&self, call: &FileCall) -> Option<MirrorChange> {
        let mut mirror = locked(&self.recording.mirror);
        match call {
            FileCall::Fdatasync { file } => {
                let node = mirror.disk().node(*file);
                let covered = mirror.media.sync_begins(node).ok()?;
                Some(MirrorChange::Synced(node, covered))
            }
            FileCall::FsyncDir { path } => {
                let path = mirror.disk().path(path);
                Some(MirrorChange::SyncedDir(
                    path,
                    mirror.media.dir_sync_begins(),
                ))
            }
            FileCall::Pread { .. }
            | FileCall::ListDir { .. }
            | FileCall::Lookup { .. }
            | FileCall::StatFs { .. }
            | FileCall::Fallocate { .. }
            | FileCall::Warm { .. } => None,
            call => copy(call).map(MirrorChange::Same),
        }
    }

    fn record_finished(&mut self, finished: &[Finished]) {
        for (id, done) in finished {
            if let Some(change) = self.in_flight.remove(id) {
                self.record(change, done);
            }
            self.lane_tails.retain(|_, tail| tail != id);
            if let Some((sync, call)) = self.queued_syncs.remove(id)
                && let Some(change) = self.change(&call)
            {
                self.in_flight.insert(sync, change);
            }
        }
    }

    fn record(&self, change: MirrorChange, done: &CallDone) {
        let mut mirror = locked(&self.recording.mirror);
        let failed = matches!(
            done,
            CallDone::Plain(Err(_))
                | CallDone::Opened(Err(_))
                | CallDone::Written { result: Err(_), .. }
        );
        match (change, failed) {
            (MirrorChange::Synced(node, covered), false) => {
                let ended = mirror.media.sync_ends(node, covered);
                ended.expect("a file that is being synced is open");
            }
            (MirrorChange::Synced(node, _), true)
                if *done != CallDone::Plain(Err(Errno::Interrupted)) =>
            {
                let failed = mirror.media.sync_fails(node, Failed::Keeps);
                failed.expect("a file that is being synced is open");
            }
            (MirrorChange::SyncedDir(path, covered), false) => {
                // The directory may have been removed meanwhile.
                let _ = mirror.media.dir_sync_ends(&path, covered);
            }
            (MirrorChange::Same(call), false) => {
                let written = match done {
                    CallDone::Written { result, .. } => result.ok(),
                    _ => None,
                };
                let mirrored = mirror.disk().perform(shortened(call, written));
                let same = !matches!(
                    mirrored,
                    CallDone::Opened(Err(_))
                        | CallDone::Plain(Err(_))
                        | CallDone::Written { result: Err(_), .. }
                );
                assert!(
                    same,
                    "a call returned {done:?}, but {mirrored:?} in the mirror"
                );
            }
            (_, true) => return,
        }
        let now = mirror.steps.is_some().then(|| mirror.media.clone());
        if let (Some(steps), Some(now)) = (&mut mirror.steps, now) {
            steps.push(now);
        }
    }
}

impl Files for RecordingFiles {
    fn roots(&self) -> Vec<Dir> {
        self.real.roots()
    }

    fn wake_by(&mut self, notifier: Arc<Notifier>) {
        self.real.wake_by(notifier);
    }

    fn submit(&mut self, id: CallId, lane: Lane, root: Dir, call: FileCall) -> Option<CallDone> {
        let ahead = match lane {
            Lane::Express(lane) => self.lane_tails.insert((root, lane), id),
            _ => None,
        };
        let change = match (ahead, &call) {
            (Some(ahead), FileCall::Fdatasync { .. }) => {
                self.queued_syncs.insert(ahead, (id, call.clone()));
                None
            }
            _ => self.change(&call),
        };
        let done = self.real.submit(id, lane, root, call);
        match (&done, change) {
            (Some(done), Some(change)) => self.record(change, done),
            (None, Some(change)) => {
                self.in_flight.insert(id, change);
            }
            (_, None) => {}
        }
        done
    }

    fn promote(&mut self, root: Dir, file: Fd) {
        self.real.promote(root, file);
    }

    fn dispatch(&mut self, into: &mut Vec<Finished>) {
        let from = into.len();
        self.real.dispatch(into);
        self.record_finished(&into[from..]);
    }

    fn reap(&mut self, into: &mut Vec<Finished>) {
        let from = into.len();
        self.real.reap(into);
        self.record_finished(&into[from..]);
    }

    fn range(&mut self, file: Fd, at: u64, len: u32) -> Result<Range, Errno> {
        self.real.range(file, at, len)
    }

    fn close(self: Box<Self>) -> Threads {
        locked(&self.recording.mirror).slots.clear();
        self.real.close()
    }
}

impl Recording {
    /// Starts saving a snapshot of the disk after every call that changes it.
    pub fn keep_steps(&self) {
        locked(&self.mirror).steps.get_or_insert_default();
    }

    /// The number of snapshots saved.
    pub fn steps_kept(&self) -> usize {
        locked(&self.mirror).steps.as_ref().map_or(0, Vec::len)
    }

    /// Takes the saved snapshots and stops saving more.
    ///
    /// Each snapshot still includes unsynced changes; apply [`Media::power_cut`] to decide their
    /// fate. Each log directory appears as a directory named after its number.
    pub fn take_steps(&self) -> Vec<Media> {
        locked(&self.mirror).steps.take().unwrap_or_default()
    }

    /// Exports each log directory as a power failure would leave it now, with all unsynced changes
    /// lost.
    pub fn power_cut(&self, into: &[(Dir, PathBuf)]) -> io::Result<()> {
        let (media, roots) = {
            let mirror = locked(&self.mirror);
            (mirror.media.durable_image(), mirror.roots.clone())
        };
        for (dir, path) in into {
            let root = roots.get(dir).ok_or(io::ErrorKind::NotFound)?;
            unload(&media, root, path)?;
        }
        Ok(())
    }
}

impl Mirror {
    fn disk(&mut self) -> MemoryDisk<'_> {
        MemoryDisk {
            media: &mut self.media,
            roots: &self.roots,
            slots: &mut self.slots,
        }
    }
}

fn copy(call: &FileCall) -> Option<FileCall> {
    let copy = match call {
        FileCall::Openat {
            file,
            path,
            mode,
            again,
        } => FileCall::Openat {
            file: *file,
            path: path.clone(),
            mode: *mode,
            again: *again,
        },
        FileCall::Pwritev { file, at, bufs } => FileCall::Pwritev {
            file: *file,
            at: *at,
            bufs: bufs.clone(),
        },
        FileCall::Ftruncate { .. } => call.clone(),
        FileCall::CloseFile { file } => FileCall::CloseFile { file: *file },
        FileCall::Renameat { from, to } => FileCall::Renameat {
            from: from.clone(),
            to: to.clone(),
        },
        FileCall::Unlinkat { path } => FileCall::Unlinkat { path: path.clone() },
        FileCall::Rmdir { path } => FileCall::Rmdir { path: path.clone() },
        FileCall::Mkdirat { path } => FileCall::Mkdirat { path: path.clone() },
        _ => return None,
    };
    Some(copy)
}

/// Trims a write to the bytes that were actually written.
fn shortened(call: FileCall, written: Option<usize>) -> FileCall {
    match (call, written) {
        (FileCall::Pwritev { file, at, mut bufs }, Some(mut left)) => {
            for buf in &mut bufs {
                buf.truncate(left);
                left -= buf.len();
            }
            FileCall::Pwritev { file, at, bufs }
        }
        (call, _) => call,
    }
}

fn mirror_error(error: MediaError) -> io::Error {
    io::Error::other(format!("cannot mirror the directory in memory: {error:?}"))
}

/// Copies a real directory into the mirror and makes it durable.
fn load(media: &mut Media, root: &str, path: &OsPath) -> io::Result<()> {
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name();
        let inside = format!("{root}/{}", name.to_string_lossy());
        if entry.file_type()?.is_dir() {
            media.make_dir(&inside).map_err(mirror_error)?;
            load(media, &inside, &entry.path())?;
        } else {
            let how = Opening {
                create: true,
                truncate: false,
            };
            let node = media.open(&inside, how).map_err(mirror_error)?.node;
            let bytes = std::fs::read(entry.path())?;
            media.write(node, 0, &bytes).map_err(mirror_error)?;
            media.sync(node).map_err(mirror_error)?;
            media.close(node);
        }
    }
    media.sync_dir(root).map_err(mirror_error)
}

/// Copies a directory from the mirror to the real file system.
fn unload(media: &Media, root: &str, path: &OsPath) -> io::Result<()> {
    std::fs::create_dir_all(path)?;
    for (name, status) in media.list(root, None, usize::MAX).map_err(mirror_error)? {
        let (inside, outside) = (format!("{root}/{name}"), path.join(&name));
        if status.is_dir {
            unload(media, &inside, &outside)?;
        } else {
            let bytes = media.read(status.node, 0, status.len as usize);
            std::fs::write(outside, bytes.map_err(mirror_error)?)?;
        }
    }
    Ok(())
}
