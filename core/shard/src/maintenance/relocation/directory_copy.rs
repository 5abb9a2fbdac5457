//! Copies a partition directory file by file: in passes while the log is written to, and in a final
//! pass after it is closed. One operation is in flight at a time. The owner performs it and reports
//! the result.
//!
//! | pass | copies |
//! |---|---|
//! | while the log is open | segments, up to their written size, and the indexes of all but the two newest |
//! | when it is closed | missing data, and every small file again; files the log has deleted are removed |
//!
//! Data copied while the log was open is trusted only if its file can have changed only by
//! growing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Fault, File, Kind, Mode, Name, Names, Offset, WallMs,
};

use crate::limits;

/// The state of a copy after an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CopyProgress {
    /// The next operation, and the bytes that it writes.
    Next(DiskOp, usize),
    /// The pass is complete, and has written this many bytes.
    PassDone(u64),
    /// The copy has failed.
    Failed(Fault),
}

/// The file that is being copied.
#[derive(Clone, Debug)]
struct FileCopy {
    name: Name,
    at: u64,
    len: u64,
    from: File,
    to: File,
    /// The source's modification time, from which retention counts.
    modified: Option<WallMs>,
}

#[derive(Clone, Debug)]
enum CopyStep {
    CreatingTarget,
    Listing,
    OpeningFrom(FileCopy),
    OpeningTo(FileCopy),
    Reading(FileCopy),
    Writing(FileCopy),
    Dating(FileCopy),
    Syncing(FileCopy),
    ClosingFrom(FileCopy),
    ClosingTo(FileCopy),
    Removing,
    SyncingTarget,
}

/// A copy of one partition directory.
#[derive(Clone, Debug)]
pub(crate) struct DirectoryCopy {
    to: (Dir, Name),
    /// The handles of the two directories.
    source: Dir,
    target: Dir,
    /// The bytes copied of each file.
    copied: BTreeMap<Name, u64>,
    entries: Vec<DirEntry>,
    /// The remaining files of this pass, each with the position at which it resumes.
    left: VecDeque<(DirEntry, u64)>,
    step: CopyStep,
    /// Whether the source log is closed.
    closed: bool,
    written: u64,
}

impl DirectoryCopy {
    /// Starts a copy to a new directory, and returns its first operation.
    pub fn begin(source: Dir, to: (Dir, Name), names: &mut Names) -> (DirectoryCopy, DiskOp) {
        let target = names.dir();
        let make = DiskOp::MakeDir {
            dir: to.0,
            name: to.1.clone(),
            made: target,
        };
        let copy = DirectoryCopy {
            to,
            source,
            target,
            copied: BTreeMap::new(),
            entries: Vec::new(),
            left: VecDeque::new(),
            step: CopyStep::CreatingTarget,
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
    pub fn target(&self) -> &(Dir, Name) {
        &self.to
    }

    /// The files to close if the copy is abandoned now.
    pub fn open_files(&self) -> Vec<File> {
        match &self.step {
            CopyStep::OpeningTo(part) => vec![part.from],
            CopyStep::Reading(part)
            | CopyStep::Writing(part)
            | CopyStep::Dating(part)
            | CopyStep::Syncing(part)
            | CopyStep::ClosingFrom(part) => vec![part.from, part.to],
            CopyStep::ClosingTo(part) => vec![part.to],
            _ => Vec::new(),
        }
    }

    /// Starts another pass, which is the last one if the log is `closed`.
    pub fn next_pass(&mut self, closed: bool) -> DiskOp {
        (self.closed, self.written) = (closed, 0);
        self.entries.clear();
        self.list()
    }

    fn list(&mut self) -> DiskOp {
        self.step = CopyStep::Listing;
        DiskOp::List {
            dir: self.source,
            after: self.entries.last().map(|entry| entry.name.clone()),
            most: limits::COPY_ENTRIES,
        }
    }

    /// Handles a completed operation. `position` is the log's [`ottla_log::Log::written_position`].
    pub fn on_done(
        &mut self,
        result: Result<DiskOutput, Fault>,
        position: (Offset, u64),
        names: &mut Names,
    ) -> CopyProgress {
        let output = match result {
            Ok(output) => output,
            Err(Fault::Gone) => match &self.step {
                CopyStep::OpeningFrom(part) if self.may_vanish(part) => {
                    return self.next_file(names);
                }
                // The driver may reopen a file for a read. The last pass removes a partial copy.
                CopyStep::Reading(_) if !self.closed => DiskOutput::Read(Bytes::new()),
                _ => return CopyProgress::Failed(Fault::Gone),
            },
            Err(fault) => return CopyProgress::Failed(fault),
        };
        let mut written = 0;
        let next = match (
            std::mem::replace(&mut self.step, CopyStep::CreatingTarget),
            output,
        ) {
            (CopyStep::CreatingTarget, _) => self.list(),
            (CopyStep::Listing, DiskOutput::Listed(entries)) => {
                let is_last = entries.len() < limits::COPY_ENTRIES as usize;
                self.entries.extend(entries);
                if is_last {
                    self.plan(position);
                    return self.next_file(names);
                }
                self.list()
            }
            (CopyStep::OpeningFrom(part), _) => self.open(part),
            (CopyStep::OpeningTo(part), _) => self.read(part),
            (CopyStep::Reading(part), DiskOutput::Read(bytes)) if !bytes.is_empty() => {
                written = bytes.len();
                self.write(part, bytes)
            }
            // The file has become shorter.
            (CopyStep::Reading(part) | CopyStep::Dating(part), _) => self.sync(part),
            (CopyStep::Writing(part), _) => self.read(part),
            (CopyStep::Syncing(part), _) => {
                self.copied.insert(part.name.clone(), part.at);
                let close = DiskOp::Close(part.from);
                self.step = CopyStep::ClosingFrom(part);
                close
            }
            (CopyStep::ClosingFrom(part), _) => {
                let close = DiskOp::Close(part.to);
                self.step = CopyStep::ClosingTo(part);
                close
            }
            (CopyStep::ClosingTo(_) | CopyStep::Removing, _) => return self.next_file(names),
            (CopyStep::SyncingTarget, _) => return CopyProgress::PassDone(self.written),
            (CopyStep::Listing, _) => return CopyProgress::Failed(Fault::Broken),
        };
        CopyProgress::Next(next, written)
    }

    /// Whether the node itself may have removed the file. A closed log may still be removing an old
    /// snapshot or marker, but no segment.
    fn may_vanish(&self, part: &FileCopy) -> bool {
        let name = part.name.as_str();
        let is_needed = name.ends_with(".log") || name.ends_with(".txnindex");
        !self.closed || !is_needed
    }

    /// Selects the files of this pass, and the position at which each resumes.
    fn plan(&mut self, (active, written): (Offset, u64)) {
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
            let len = match base(&entry.name).parse().map(Offset) {
                _ if self.closed || !grows => entry.len,
                Ok(base) if base == active => entry.len.min(written),
                Ok(base) if base > active => 0,
                _ => entry.len,
            };
            let present = self.copied.get(&entry.name).copied();
            let present = present.filter(|present| (grows || settled) && *present <= len);
            let passes = present == Some(len) || !(self.closed || grows || settled);
            if !passes && !name.ends_with(".deleted") {
                let from = present.filter(|_| grows).unwrap_or(0);
                self.left.push_back((
                    DirEntry {
                        len,
                        ..entry.clone()
                    },
                    from,
                ));
            }
        }
    }

    fn next_file(&mut self, names: &mut Names) -> CopyProgress {
        if let Some((entry, at)) = self.left.pop_front() {
            let part = FileCopy {
                name: entry.name,
                at,
                len: entry.len,
                modified: entry.modified,
                from: names.file(),
                to: names.file(),
            };
            let open = DiskOp::Open {
                dir: self.source,
                name: part.name.clone(),
                file: part.from,
                mode: Mode::Read,
            };
            self.step = CopyStep::OpeningFrom(part);
            return CopyProgress::Next(open, 0);
        }
        if !self.closed {
            return CopyProgress::PassDone(self.written);
        }
        let present = |name: &&Name| self.entries.iter().any(|entry| entry.name == **name);
        if let Some(deleted) = self.copied.keys().find(|name| !present(name)).cloned() {
            self.copied.remove(&deleted);
            self.step = CopyStep::Removing;
            let (dir, name) = (self.target, deleted);
            return CopyProgress::Next(DiskOp::Remove { dir, name }, 0);
        }
        self.step = CopyStep::SyncingTarget;
        CopyProgress::Next(DiskOp::SyncDir(self.target), 0)
    }

    fn open(&mut self, part: FileCopy) -> DiskOp {
        let open = DiskOp::Open {
            dir: self.target,
            name: part.name.clone(),
            file: part.to,
            mode: match part.at {
                0 => Mode::Fresh,
                _ => Mode::Write,
            },
        };
        self.step = CopyStep::OpeningTo(part);
        open
    }

    fn write(&mut self, part: FileCopy, bytes: Bytes) -> DiskOp {
        let len = bytes.len() as u64;
        let (file, at) = (part.to, part.at);
        self.written += len;
        self.step = CopyStep::Writing(FileCopy {
            at: at + len,
            ..part
        });
        DiskOp::Write {
            file,
            at,
            bytes: vec![bytes],
        }
    }

    fn read(&mut self, part: FileCopy) -> DiskOp {
        let left = part.len.saturating_sub(part.at);
        if left == 0 {
            return self.date(part);
        }
        let read = DiskOp::Read {
            file: part.from,
            at: part.at,
            len: left.min(limits::COPY_BYTES) as u32,
        };
        self.step = CopyStep::Reading(part);
        read
    }

    fn date(&mut self, part: FileCopy) -> DiskOp {
        let Some(to) = part.modified else {
            return self.sync(part);
        };
        let file = part.to;
        self.step = CopyStep::Dating(part);
        DiskOp::SetModified { file, to }
    }

    fn sync(&mut self, part: FileCopy) -> DiskOp {
        let sync = DiskOp::Sync(part.to);
        self.step = CopyStep::Syncing(part);
        sync
    }
}

/// The segment files, ordered by base offset.
fn segments<'a>(
    names: impl Iterator<Item = &'a Name>,
) -> impl DoubleEndedIterator<Item = &'a Name> {
    let mut logs: Vec<&Name> = names.filter(|it| it.as_str().ends_with(".log")).collect();
    logs.sort_unstable();
    logs.into_iter()
}

/// The base offset in a file name, which all files of a segment share.
fn base(name: &Name) -> &str {
    name.as_str().split('.').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a pass over a directory with these segments, whose reads find no file.
    fn pass(copy: &mut DirectoryCopy, closed: bool, listed: &[&str]) -> (Vec<Name>, CopyProgress) {
        let entry = |name: &&str| DirEntry {
            name: Name::new(name).unwrap(),
            kind: Kind::File,
            len: 10,
            modified: None,
        };
        let (mut removed, mut op) = (Vec::new(), copy.next_pass(closed));
        loop {
            let result = match op {
                DiskOp::List { .. } => Ok(DiskOutput::Listed(listed.iter().map(entry).collect())),
                DiskOp::Read { .. } => Err(Fault::Gone),
                DiskOp::Remove { name, .. } => {
                    removed.push(name);
                    Ok(DiskOutput::Done)
                }
                _ => Ok(DiskOutput::Done),
            };
            match copy.on_done(result, (Offset(9), 0), &mut Names::new(1)) {
                CopyProgress::Next(next, _) => op = next,
                end => return (removed, end),
            }
        }
    }

    #[test]
    fn file_may_be_deleted_during_its_copy_only_while_the_log_is_open() {
        let name = Name::new("0.log").unwrap();
        let to = (Dir(1), Name::new("t-0-future").unwrap());
        let (mut copy, _) = DirectoryCopy::begin(Dir(0), to, &mut Names::new(1));
        let done = CopyProgress::PassDone(0);
        assert_eq!(pass(&mut copy, false, &["0.log"]), (vec![], done.clone()));
        let (_, failed) = pass(&mut copy.clone(), true, &["0.log"]);
        assert_eq!(failed, CopyProgress::Failed(Fault::Gone));
        assert_eq!(pass(&mut copy, true, &[]), (vec![name], done));
    }
}
