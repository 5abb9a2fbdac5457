//! The file backend for the real file system. Short calls run on the machine's thread, and the rest
//! run on the flush and bulk lanes of their log directory, or on the write threads.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_driver::{CallDone, CallId, Errno, Fd, FileCall, Lane};
use ottla_machine::{Dir, Note};
use rustix::fs::{self, OFlags};

use crate::descriptors::{Want, are_scarce, may_have};
use crate::error_log::ErrorLog;
use crate::files::{Files, Finished, Range, Threads};
use crate::lanes::{Completion, Completions, LaneThread, Submission, is_open};
use crate::load::Offload;
use crate::log_dir::LogDir;
use crate::notifier::Notifier;
use crate::perform::{CallTarget, perform, read_now};
use crate::writes::{Write, Writes};

/// A read up to this size runs inline if the data is cached, which is cheaper than waking a lane.
const SHORT_READ: usize = 64 << 10;

#[derive(Debug)]
struct Root {
    dir: Arc<LogDir>,
    flush: LaneThread,
    bulk: LaneThread,
    /// A separate lane for opens that wait for a descriptor, so that they block no other calls.
    wait: LaneThread,
    /// Each directory has its own write threads, so that a stalled disk delays no other.
    writes: Option<Writes>,
}

/// A file backend that stores its files in real directories.
#[derive(Debug)]
pub struct RealFiles {
    roots: BTreeMap<Dir, Root>,
    slots: Vec<Option<Arc<OwnedFd>>>,
    completions: Arc<Completions>,
    made: Vec<Completion>,
    error_log: ErrorLog,
    /// Whether a file was opened while descriptors were scarce.
    are_scarce: bool,
    /// The calls that are waiting for a descriptor.
    waiting: BTreeSet<CallId>,
}

impl RealFiles {
    /// Opens the log directories, which must exist. The threads are named `<name>-flush<n>`,
    /// `<name>-bulk<n>` and `<name>-wait<n>`, where `n` is the directory's number.
    pub fn open(name: &str, dirs: Vec<(Dir, PathBuf)>) -> io::Result<RealFiles> {
        let completions = Arc::new(Completions::default());
        let mut roots = BTreeMap::new();
        for (dir, path) in dirs {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let descriptor = fs::open(&path, flags, fs::Mode::empty()).map_err(|os| {
                io::Error::new(
                    io::Error::from(os).kind(),
                    format!("{}: {os}", path.display()),
                )
            })?;
            let at = Arc::new(LogDir::new(descriptor));
            let lane = |kind| {
                let name = format!("{name}-{kind}{}", dir.0);
                LaneThread::new(name, at.clone(), completions.clone())
            };
            let root = Root {
                dir: at.clone(),
                flush: lane("flush"),
                bulk: lane("bulk"),
                wait: lane("wait"),
                writes: None,
            };
            roots.insert(dir, root);
        }
        Ok(RealFiles {
            roots,
            slots: Vec::new(),
            completions,
            made: Vec::new(),
            error_log: ErrorLog::default(),
            are_scarce: false,
            waiting: BTreeSet::new(),
        })
    }

    /// Lets threads named `<name>-io<n>` make the writes.
    pub fn with_write_threads(mut self, name: &str, offload: Offload) -> RealFiles {
        let writes = || Writes::new(format!("{name}-io"), offload, self.completions.clone());
        for root in self.roots.values_mut() {
            root.writes = (offload.threads > 0).then(writes);
        }
        self
    }

    /// Moves the results in `made` to `into`.
    fn finish(&mut self, into: &mut Vec<Finished>) {
        let mut made = std::mem::take(&mut self.made);
        for made in made.drain(..) {
            self.error_log.add(made.call_error);
            if let Some((file, descriptor)) = made.opened {
                self.put(file, descriptor);
            }
            self.waiting.remove(&made.id);
            into.push((made.id, made.done));
        }
        self.made = made;
    }

    fn put(&mut self, file: Fd, descriptor: OwnedFd) {
        let place = file.0 as usize;
        if self.slots.len() <= place {
            self.slots.resize(place + 1, None);
        }
        self.slots[place] = Some(Arc::new(descriptor));
    }

    /// The descriptor that a call needs. For a close, also removes it from its slot.
    fn file_of(&mut self, call: &FileCall) -> Option<Arc<OwnedFd>> {
        let place = self.slots.get_mut(call.file()?.0 as usize)?;
        match call {
            FileCall::CloseFile { .. } => place.take(),
            _ => place.clone(),
        }
    }
}

impl Files for RealFiles {
    fn roots(&self) -> Vec<Dir> {
        self.roots.keys().copied().collect()
    }

    fn wake_by(&mut self, notifier: Arc<Notifier>) {
        self.completions.wake_by(notifier);
    }

    fn submit(&mut self, id: CallId, lane: Lane, root: Dir, call: FileCall) -> Option<CallDone> {
        let file = self.file_of(&call);
        let at = self
            .roots
            .get_mut(&root)
            .expect("the driver core knows its roots");
        if is_open(&call) && are_scarce(&at.dir) {
            self.are_scarce = true;
            if !may_have(Want::File, &at.dir) {
                let refused = at.wait.submit(Submission { id, call, file });
                if refused.is_none() {
                    self.waiting.insert(id);
                }
                return refused;
            }
        }
        if let (Lane::Write, Some(writes), Some(file)) = (lane, &mut at.writes, &file) {
            let (file, root) = (file.clone(), at.dir.clone());
            writes.submit(Write {
                id,
                call,
                file,
                root,
            });
            return None;
        }
        if matches!(lane, Lane::Inline | Lane::Write) {
            let other = match &call {
                FileCall::Renameat { to, .. } => to.root,
                _ => root,
            };
            let place = CallTarget {
                file: file.as_deref(),
                root: &self.roots[&root].dir,
                other: &self.roots[&other].dir,
            };
            let (done, opened, call_error) = perform(call, place);
            self.error_log.add(call_error);
            if let Some((file, descriptor)) = opened {
                self.put(file, descriptor);
            }
            return Some(done);
        }
        let mut call = call;
        if let (FileCall::Pread { at, len, buf, .. }, Some(file)) = (&mut call, &file)
            && *len <= SHORT_READ
            && let Some(done) = read_now(file, *at, *len, buf)
        {
            return Some(done);
        }
        let root = self
            .roots
            .get_mut(&root)
            .expect("the driver core knows its roots");
        let order = Submission { id, call, file };
        match lane {
            Lane::Bulk => root.bulk.submit(order),
            _ => root.flush.submit(order),
        }
    }

    fn dispatch(&mut self, into: &mut Vec<Finished>) {
        for writes in self.roots.values_mut().flat_map(|root| &mut root.writes) {
            writes.dispatch(&mut self.made);
        }
        self.finish(into);
    }

    fn reap(&mut self, into: &mut Vec<Finished>) {
        self.completions.take(&mut self.made);
        self.finish(into);
    }

    fn note(&mut self) -> Option<Note> {
        self.error_log.take()
    }

    fn lacks_descriptors(&mut self) -> bool {
        std::mem::take(&mut self.are_scarce) || !self.waiting.is_empty()
    }

    fn range(&mut self, file: Fd, _at: u64, _len: u32) -> Result<Range, Errno> {
        let zero_copy = self.roots.values().all(|root| root.dir.zero_copy);
        match self.slots.get(file.0 as usize) {
            Some(Some(descriptor)) if zero_copy => Ok(Range::Descriptor(descriptor.clone())),
            Some(Some(descriptor)) => Ok(Range::Copied(descriptor.clone())),
            _ => Err(Errno::NotFound),
        }
    }

    fn close(self: Box<Self>) -> Threads {
        let mut threads = Threads::default();
        for root in self.roots.into_values() {
            root.flush.close(&mut threads);
            root.bulk.close(&mut threads);
            root.wait.close(&mut threads);
        }
        threads
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ottla_driver::{CallDone, CallId, Errno, FileCall, Lane, Path};
    use ottla_machine::{Dir, Level};

    use super::{Files, RealFiles};

    #[test]
    fn os_error_is_logged_once_with_its_path() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("file"), "bytes").expect("written");
        let files = RealFiles::open("test", vec![(Dir(0), dir.path().into())]);
        let mut files = files.expect("files");
        for n in 0..2 {
            let rest = "file/below".into();
            let path = Path { root: Dir(0), rest };
            let done = files.submit(CallId(n), Lane::Inline, Dir(0), FileCall::Lookup { path });
            let failed = CallDone::Stat(Err(Errno::Other(libc::ENOTDIR)));
            assert_eq!(done, Some(failed));
        }
        let note = files.note().expect("a log message");
        assert_eq!(note.level, Level::Error);
        let text = format!("{}/file/below: Not a directory", dir.path().display());
        assert!(note.text.starts_with(&text), "{}", note.text);
        assert_eq!(files.note(), None);
    }
}
