//! Copies a partition directory file by file: in passes while the log is written to, and in a final
//! pass after it is closed. One operation is in flight at a time. The owner performs it and reports
//! the result.
//!
//! | pass | copies |
//! |---|---|
//! | while the log is open | segments, up to their current size, and the indexes of all but the two newest |
//! | when it is closed | missing data, and every small file again; files the log has deleted are removed |
//!
//! - K1: data copied while the log was open is trusted only if its file can have changed only by
//!   growing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_machine::{Dir, DirEntry, DiskOp, DiskOutput, Fault, File, Kind, Mode, Name, Names};

use crate::limits;

/// What comes after an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Copying {
    /// This is next; so many bytes have been written since the last one.
    Next(DiskOp, usize),
    /// The pass is over, having written so many bytes in all.
    Over(u64),
    /// It cannot go on.
    Failed(Fault),
}

/// A file on its way.
#[derive(Clone, Debug)]
struct Part {
    name: Name,
    at: u64,
    len: u64,
    from: File,
    to: File,
}

#[derive(Clone, Debug)]
enum Step {
    Making,
    Finding,
    Listing,
    OpeningFrom(Part),
    OpeningTo(Part),
    Reading(Part),
    Writing(Part),
    Syncing(Part),
    ClosingFrom(Part),
    ClosingTo(Part),
    Removing,
    Naming,
}

/// See above.
#[derive(Clone, Debug)]
pub(crate) struct DirectoryCopy {
    from: (Dir, Name),
    to: (Dir, Name),
    /// The two directories themselves.
    source: Dir,
    target: Dir,
    /// What is there of each file, in bytes.
    copied: BTreeMap<Name, u64>,
    entries: Vec<DirEntry>,
    left: VecDeque<(Name, u64, u64)>,
    step: Step,
    /// Nobody writes to the source any more.
    closed: bool,
    written: u64,
}

impl DirectoryCopy {
    /// Starts a copy to a new directory, and returns its first operation.
    pub fn begin(from: (Dir, Name), to: (Dir, Name), names: &mut Names) -> (DirectoryCopy, DiskOp) {
        let (source, target) = (names.dir(), names.dir());
        let make = DiskOp::MakeDir {
            dir: to.0,
            name: to.1.clone(),
            made: target,
        };
        let copy = DirectoryCopy {
            from,
            to,
            source,
            target,
            copied: BTreeMap::new(),
            entries: Vec::new(),
            left: VecDeque::new(),
            step: Step::Making,
            closed: false,
            written: 0,
        };
        (copy, make)
    }

    /// The bytes copied so far.
    pub fn size(&self) -> u64 {
        self.copied.values().sum()
    }

    /// The target log directory and name.
    pub fn place(&self) -> &(Dir, Name) {
        &self.to
    }

    /// It ends here: the files that are open.
    pub fn open_files(&self) -> Vec<File> {
        match &self.step {
            Step::OpeningTo(part) => vec![part.from],
            Step::Reading(part)
            | Step::Writing(part)
            | Step::Syncing(part)
            | Step::ClosingFrom(part) => vec![part.from, part.to],
            Step::ClosingTo(part) => vec![part.to],
            _ => Vec::new(),
        }
    }

    /// The newest segment may have lost its end.
    pub fn forget_end(&mut self) {
        let newest = segments(self.copied.keys()).next_back().cloned();
        newest.map(|newest| self.copied.remove(&newest));
    }

    /// Another pass, the last one if the log is closed.
    pub fn again(&mut self, closed: bool) -> DiskOp {
        (self.closed, self.written) = (closed, 0);
        self.entries.clear();
        self.list()
    }

    fn list(&mut self) -> DiskOp {
        self.step = Step::Listing;
        DiskOp::List {
            dir: self.source,
            after: self.entries.last().map(|entry| entry.name.clone()),
            most: limits::COPY_ENTRIES,
        }
    }

    /// Takes the end of an operation in.
    pub fn on_done(&mut self, result: Result<DiskOutput, Fault>, names: &mut Names) -> Copying {
        let output = match result {
            Ok(output) => output,
            // Retention was faster.
            Err(Fault::Gone) if matches!(self.step, Step::OpeningFrom(_)) => {
                return self.next_file(names);
            }
            Err(fault) => return Copying::Failed(fault),
        };
        let mut written = 0;
        let next = match (std::mem::replace(&mut self.step, Step::Making), output) {
            (Step::Making, _) => {
                self.step = Step::Finding;
                let (dir, name) = self.from.clone();
                let made = self.source;
                DiskOp::MakeDir { dir, name, made }
            }
            (Step::Finding, _) => self.list(),
            (Step::Listing, DiskOutput::Listed(entries)) => {
                let whole = entries.len() < limits::COPY_ENTRIES as usize;
                self.entries.extend(entries);
                if whole {
                    self.plan();
                    return self.next_file(names);
                }
                self.list()
            }
            (Step::OpeningFrom(part), _) => self.open(part),
            (Step::OpeningTo(part), _) => self.read(part),
            (Step::Reading(part), DiskOutput::Read(bytes)) if !bytes.is_empty() => {
                written = bytes.len();
                self.write(part, bytes)
            }
            // It has come to be shorter since.
            (Step::Reading(part), _) => self.sync(part),
            (Step::Writing(part), _) => self.read(part),
            (Step::Syncing(part), _) => {
                self.copied.insert(part.name.clone(), part.at);
                let close = DiskOp::Close(part.from);
                self.step = Step::ClosingFrom(part);
                close
            }
            (Step::ClosingFrom(part), _) => {
                let close = DiskOp::Close(part.to);
                self.step = Step::ClosingTo(part);
                close
            }
            (Step::ClosingTo(_) | Step::Removing, _) => return self.next_file(names),
            (Step::Naming, _) => return Copying::Over(self.written),
            (Step::Listing, _) => return Copying::Failed(Fault::Broken),
        };
        Copying::Next(next, written)
    }

    /// K1: what this pass takes, and from where on.
    fn plan(&mut self) {
        let newest: Vec<Name> = segments(self.entries.iter().map(|it| &it.name))
            .rev()
            .take(2)
            .cloned()
            .collect();
        let open_from = newest.last().map_or("", |name| base(name));
        for entry in self.entries.iter().filter(|it| it.kind == Kind::File) {
            let name = entry.name.as_str();
            let grows = name.ends_with(".log");
            let of_segment = grows || name.ends_with("index");
            let settled = of_segment && base(&entry.name) < open_from;
            let there = self.copied.get(&entry.name).copied();
            let there = there.filter(|there| (grows || settled) && *there <= entry.len);
            let passes = there == Some(entry.len) || !(self.closed || grows || settled);
            if !passes && !name.ends_with(".deleted") {
                let from = there.filter(|_| grows).unwrap_or(0);
                self.left.push_back((entry.name.clone(), from, entry.len));
            }
        }
    }

    fn next_file(&mut self, names: &mut Names) -> Copying {
        if let Some((name, at, len)) = self.left.pop_front() {
            let part = Part {
                name,
                at,
                len,
                from: names.file(),
                to: names.file(),
            };
            let open = DiskOp::Open {
                dir: self.source,
                name: part.name.clone(),
                file: part.from,
                mode: Mode::Read,
            };
            self.step = Step::OpeningFrom(part);
            return Copying::Next(open, 0);
        }
        if !self.closed {
            return Copying::Over(self.written);
        }
        let there = |name: &&Name| self.entries.iter().any(|entry| entry.name == **name);
        if let Some(gone) = self.copied.keys().find(|name| !there(name)).cloned() {
            self.copied.remove(&gone);
            self.step = Step::Removing;
            let (dir, name) = (self.target, gone);
            return Copying::Next(DiskOp::Remove { dir, name }, 0);
        }
        self.step = Step::Naming;
        Copying::Next(DiskOp::SyncDir(self.target), 0)
    }

    fn open(&mut self, part: Part) -> DiskOp {
        let open = DiskOp::Open {
            dir: self.target,
            name: part.name.clone(),
            file: part.to,
            mode: match part.at {
                0 => Mode::Fresh,
                _ => Mode::Write,
            },
        };
        self.step = Step::OpeningTo(part);
        open
    }

    fn write(&mut self, part: Part, bytes: Bytes) -> DiskOp {
        let len = bytes.len() as u64;
        let (file, at) = (part.to, part.at);
        self.written += len;
        self.step = Step::Writing(Part {
            at: at + len,
            ..part
        });
        DiskOp::Write {
            file,
            at,
            bytes: vec![bytes],
        }
    }

    fn read(&mut self, part: Part) -> DiskOp {
        let left = part.len.saturating_sub(part.at);
        if left == 0 {
            return self.sync(part);
        }
        let read = DiskOp::Read {
            file: part.from,
            at: part.at,
            len: left.min(limits::COPY_BYTES) as u32,
        };
        self.step = Step::Reading(part);
        read
    }

    fn sync(&mut self, part: Part) -> DiskOp {
        let sync = DiskOp::Sync(part.to);
        self.step = Step::Syncing(part);
        sync
    }
}

/// The files of segments, in the order of their bases.
fn segments<'a>(
    names: impl Iterator<Item = &'a Name>,
) -> impl DoubleEndedIterator<Item = &'a Name> {
    let mut logs: Vec<&Name> = names.filter(|it| it.as_str().ends_with(".log")).collect();
    logs.sort_unstable();
    logs.into_iter()
}

/// The digits before the dot: a segment's files share them.
fn base(name: &Name) -> &str {
    name.as_str().split('.').next().unwrap_or_default()
}
