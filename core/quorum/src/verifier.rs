//! Reads the files of the metadata log and reports the first flaw, without changing anything.
//! `repair` runs it before the log opens, and `scrub` while the node runs. The caller performs one
//! disk operation at a time, and supplies its result.
//!
//! The log's [`Verifier`] validates the batches. This module adds what only the metadata log
//! guarantees: its segments have no gaps, a snapshot has a footer, and epochs follow [`EpochOrder`].

use std::collections::VecDeque;
use std::ops::ControlFlow;

use ottla_log::limits::SLICE_BYTES;
use ottla_log::{Expectations, Verifier};
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Emit, Fault, File, LeaderEpoch, Mode, Name, Names, Offset,
    Spend,
};
use ottla_record::Header;

use crate::limits;

/// What a file of the metadata log must contain: consecutive batches from `base` on.
pub fn expectations(base: Offset, size: u64) -> Expectations {
    Expectations {
        allows_gaps: false,
        ..Expectations::of_file(base, size)
    }
}

/// Finds corrupt leader epochs, which no checksum covers. Each epoch starts with a control batch, so
/// only an epoch that has one batch can be wrong unnoticed.
#[derive(Clone, Copy, Debug)]
pub struct EpochOrder {
    latest: LeaderEpoch,
    known_batch: Option<(LeaderEpoch, Offset)>,
    previous: Option<LeaderEpoch>,
}

impl EpochOrder {
    /// No batch has an epoch after `latest`. `known_batch` is the epoch and the end offset of a
    /// batch, if they are recorded elsewhere.
    pub fn new(latest: LeaderEpoch, known_batch: Option<(LeaderEpoch, Offset)>) -> EpochOrder {
        EpochOrder {
            latest,
            known_batch,
            previous: None,
        }
    }

    /// Whether the log's next batch has a possible epoch.
    pub fn accepts(&mut self, header: &Header) -> bool {
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        let previous = self.previous.replace(epoch).unwrap_or(epoch);
        let follows = epoch == previous || previous < epoch && header.is_control();
        let differs = |(known, end)| end == Offset(header.next_offset()) && known != epoch;
        let is_in_range = (LeaderEpoch(0)..=self.latest).contains(&epoch);
        follows && is_in_range && !self.known_batch.is_some_and(differs)
    }
}

/// The part of the directory to verify.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// A snapshot to verify first.
    pub(crate) snapshot: Option<Name>,
    /// Segments with a lower base offset are skipped.
    pub(crate) from: Offset,
    /// Batches from this offset on are skipped.
    pub(crate) until: Offset,
    pub(crate) epochs: EpochOrder,
    /// Whether the log's other files are read too. Only a failed read is a flaw of those.
    pub(crate) reads_indexes: bool,
}

impl Scope {
    /// Only this snapshot.
    pub(crate) fn of_snapshot(name: Name) -> Scope {
        Scope {
            snapshot: Some(name),
            from: Offset(0),
            until: Offset(0),
            epochs: EpochOrder::new(LeaderEpoch(0), None),
            reads_indexes: false,
        }
    }
}

/// The result of a verification.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    /// The base offset of the first segment, if there is one.
    pub(crate) start: Option<Offset>,
    /// The offset after the last batch before the flaw.
    pub(crate) end: Offset,
    /// The first flaw, as a fragment of an error message.
    pub(crate) flaw: Option<String>,
    /// Whether the flaw is a failed read, which no crash explains.
    pub(crate) is_unreadable: bool,
    /// A fault that ended the verification, and says nothing about the files.
    pub(crate) interrupted: Option<Fault>,
    /// The number of bytes read.
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileKind {
    /// A segment with this base offset.
    Segment(Offset),
    Snapshot,
    Other,
}

/// The file that is being verified.
#[derive(Clone, Debug)]
struct OpenFile {
    name: Name,
    kind: FileKind,
    file: File,
    /// `None` while the file is being opened.
    size: Option<u64>,
    /// `None` unless the file is open and has batches.
    batches: Option<Verifier>,
    /// The position and length of the outstanding read.
    read: (u64, u32),
    /// Whether the last batch was a control batch other than the first.
    has_footer: bool,
}

/// A verification in progress.
#[derive(Clone, Debug)]
pub(crate) struct DirectoryVerifier {
    dir: Dir,
    scope: Scope,
    is_listing: bool,
    files: VecDeque<(Name, FileKind)>,
    current: Option<OpenFile>,
    /// The number of consecutive failures of the outstanding operation.
    failures: u32,
    pub(crate) report: Report,
}

impl DirectoryVerifier {
    /// Returns the verifier and its first operation.
    pub(crate) fn begin(dir: Dir, scope: Scope, fx: &impl Emit) -> (DirectoryVerifier, DiskOp) {
        let snapshot = scope.snapshot.iter().cloned();
        let verifier = DirectoryVerifier {
            dir,
            files: snapshot.map(|name| (name, FileKind::Snapshot)).collect(),
            scope,
            is_listing: true,
            current: None,
            failures: 0,
            report: Report::default(),
        };
        let list = verifier.list(None, fx);
        (verifier, list)
    }

    /// Skips the remaining work. The verifier still closes its file.
    pub(crate) fn cancel(&mut self) {
        self.report.interrupted = Some(Fault::Busy);
    }

    /// Handles a result. Returns the next operation, or `None` if the report is complete.
    pub(crate) fn on_done(
        &mut self,
        result: Result<DiskOutput, Fault>,
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> Option<DiskOp> {
        let Some(mut current) = self.current.take() else {
            return match result {
                Ok(DiskOutput::Listed(entries)) => self.on_listed(&entries, names, fx),
                Err(fault) if self.is_listing => {
                    self.report.interrupted = Some(fault);
                    None
                }
                // The previous file is closed.
                _ => self.open_next(names),
            };
        };
        match result {
            Ok(DiskOutput::Opened { len }) => {
                let base = match current.kind {
                    FileKind::Segment(base) => Some(base),
                    FileKind::Snapshot => Some(Offset(0)),
                    FileKind::Other => None,
                };
                let chunk_bytes = SLICE_BYTES.of(fx.switch());
                current.batches = base.map(|it| Verifier::new(expectations(it, len), chunk_bytes));
                current.size = Some(len);
            }
            Ok(DiskOutput::Read(bytes)) => {
                fx.spend(Spend::Bytes, bytes.len());
                self.report.bytes += bytes.len() as u64;
                if !self.is_over() {
                    self.verify_batches(&mut current, &bytes);
                }
            }
            result => {
                let fault = result.err().unwrap_or(Fault::Broken);
                return self.on_fault(current, fault, names);
            }
        }
        self.failures = 0;
        Some(self.continue_file(current, fx))
    }

    fn list(&self, after: Option<Name>, fx: &impl Emit) -> DiskOp {
        let most = limits::LIST.of(fx.switch()) as u32;
        let dir = self.dir;
        DiskOp::List { dir, after, most }
    }

    fn on_listed(
        &mut self,
        entries: &[DirEntry],
        names: &mut Names,
        fx: &impl Emit,
    ) -> Option<DiskOp> {
        for entry in entries {
            let name = entry.name.clone();
            match segment_base(name.as_str()) {
                Some(base) if base < self.scope.from || base >= self.scope.until => {}
                Some(base) => self.files.push_back((name, FileKind::Segment(base))),
                None if self.scope.reads_indexes && is_log_file(name.as_str()) => {
                    // A torn tail ends the verification, so these go before the segments.
                    self.files.push_front((name, FileKind::Other));
                }
                None => {}
            }
        }
        if let Some(last) = entries.last()
            && entries.len() == limits::LIST.of(fx.switch())
        {
            return Some(self.list(Some(last.name.clone()), fx));
        }
        self.is_listing = false;
        self.open_next(names)
    }

    fn is_over(&self) -> bool {
        self.report.flaw.is_some() || self.report.interrupted.is_some()
    }

    fn open_next(&mut self, names: &mut Names) -> Option<DiskOp> {
        if self.is_over() {
            return None;
        }
        let (name, kind) = self.files.pop_front()?;
        if let FileKind::Segment(base) = kind {
            if self.report.start.is_none() {
                self.report.start = Some(base);
                self.report.end = base;
            }
            if base != self.report.end {
                let end = self.report.end;
                self.report.flaw = Some(format!("{name} follows a segment that ends at {end}"));
                return None;
            }
        }
        let file = names.file();
        self.current = Some(OpenFile {
            name: name.clone(),
            kind,
            file,
            size: None,
            batches: None,
            read: (0, 0),
            has_footer: false,
        });
        Some(DiskOp::Open {
            dir: self.dir,
            name,
            file,
            mode: Mode::Read,
        })
    }

    /// Repeats a failed operation, because a transient error must not condemn an intact file.
    fn on_fault(&mut self, current: OpenFile, fault: Fault, names: &mut Names) -> Option<DiskOp> {
        self.failures += 1;
        if matches!(fault, Fault::Busy | Fault::Full) {
            self.report.interrupted = Some(fault);
        } else if self.failures >= limits::READ_ATTEMPTS {
            let (name, at) = (&current.name, current.read.0);
            self.report.flaw = Some(format!("{name} cannot be read at position {at} ({fault})"));
            self.report.is_unreadable = true;
        }
        if current.size.is_none() {
            self.files.push_front((current.name, current.kind));
            return self.open_next(names);
        }
        let file = current.file;
        if self.is_over() {
            return Some(DiskOp::Close(file));
        }
        let (at, len) = current.read;
        self.current = Some(current);
        Some(DiskOp::Read { file, at, len })
    }

    /// Reads on, or closes the file.
    fn continue_file(&mut self, mut current: OpenFile, fx: &impl Emit) -> DiskOp {
        let file = current.file;
        let is_segment = matches!(current.kind, FileKind::Segment(_));
        if self.is_over() || is_segment && self.scope.until <= self.report.end {
            return DiskOp::Close(file);
        }
        let read = match &current.batches {
            Some(batches) => batches.next_read(),
            None => {
                let at = current.read.0 + u64::from(current.read.1);
                let left = current.size.expect("the file is open") - at;
                let len = left.min(SLICE_BYTES.of(fx.switch()) as u64) as u32;
                (0 < len).then_some((at, len))
            }
        };
        let Some((at, len)) = read else {
            if current.kind == FileKind::Snapshot && !current.has_footer {
                let name = current.name;
                self.report.flaw = Some(format!("{name} is truncated: it has no footer"));
            }
            return DiskOp::Close(file);
        };
        current.read = (at, len);
        self.current = Some(current);
        DiskOp::Read { file, at, len }
    }

    fn verify_batches(&mut self, current: &mut OpenFile, bytes: &[u8]) {
        let Some(batches) = &mut current.batches else {
            return;
        };
        let mut wrong_epoch = None;
        batches.on_read(bytes, |intact| {
            let header = intact.batch.header();
            if intact.after.is_some() {
                return ControlFlow::Break(());
            }
            current.has_footer = header.is_control() && 0 < header.base_offset;
            if current.kind == FileKind::Snapshot {
                return ControlFlow::Continue(());
            }
            if !self.scope.epochs.accepts(header) {
                let why = format!("unexpected epoch {}", header.partition_leader_epoch);
                wrong_epoch = Some((intact.position, why));
                return ControlFlow::Break(());
            }
            self.report.end = Offset(header.next_offset());
            match self.report.end < self.scope.until {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        let corrupt = batches.corruption();
        let corrupt = corrupt.map(|why| (batches.intact_to(), why.to_owned()));
        if let Some((at, why)) = wrong_epoch.or(corrupt) {
            let name = &current.name;
            self.report.flaw = Some(format!("{name} is corrupt at position {at} ({why})"));
        }
    }
}

/// The base offset in a segment's file name.
fn segment_base(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(".log").filter(|it| it.len() == 20)?;
    digits.parse().ok().map(Offset)
}

/// Whether a file in the metadata log's directory belongs to the log, and not to the quorum.
pub fn is_log_file(name: &str) -> bool {
    let suffixes = [".log", ".index", ".timeindex", ".txnindex", ".snapshot"];
    name == "leader-epoch-checkpoint" || suffixes.iter().any(|suffix| name.ends_with(suffix))
}
