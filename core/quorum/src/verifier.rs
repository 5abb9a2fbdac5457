//! Reads the files of the metadata log and reports the first flaw, without changing anything.
//! `repair` runs it before the log opens, and `scrub` while the node runs. The caller performs one
//! disk operation at a time, and supplies its result.
//!
//! No checksum covers a batch's offset and epoch. But the metadata log has no gaps, and each epoch
//! starts with a control batch, so the neighbors of a batch reveal corruption of those fields. The
//! exception is an epoch that has only one batch, which may still be between its neighbors.

use std::collections::VecDeque;

use ottla_log::{Scan, Scanned};
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Emit, Fault, File, LeaderEpoch, Mode, Name, Names, Offset,
    Spend,
};
use ottla_record::{Batch, Header};

use crate::limits;

/// The part of the directory to verify.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// A snapshot to verify first.
    pub(crate) snapshot: Option<Name>,
    /// Segments with a lower base offset are skipped.
    pub(crate) from: Offset,
    /// Batches from this offset on are skipped.
    pub(crate) until: Offset,
    /// No batch has a later epoch.
    pub(crate) latest_epoch: LeaderEpoch,
    /// The epoch and the end offset of a batch, if they are recorded elsewhere.
    pub(crate) known_batch: Option<(LeaderEpoch, Offset)>,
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
            latest_epoch: LeaderEpoch(0),
            known_batch: None,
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
    scan: Option<Scan>,
    /// The position and length of the outstanding read.
    read: (u64, u32),
    /// The offset that the next batch must have.
    expected: Offset,
    /// Whether the last batch was a control batch other than the first.
    has_footer: bool,
}

/// A verification in progress.
#[derive(Clone, Debug)]
pub(crate) struct Verifier {
    dir: Dir,
    scope: Scope,
    is_listing: bool,
    files: VecDeque<(Name, FileKind)>,
    current: Option<OpenFile>,
    /// The epoch of the log's previous batch.
    epoch: Option<LeaderEpoch>,
    /// The number of consecutive failures of the outstanding operation.
    failures: u32,
    pub(crate) report: Report,
}

impl Verifier {
    /// Returns the verifier and its first operation.
    pub(crate) fn begin(dir: Dir, scope: Scope, fx: &impl Emit) -> (Verifier, DiskOp) {
        let snapshot = scope.snapshot.iter().cloned();
        let verifier = Verifier {
            dir,
            files: snapshot.map(|name| (name, FileKind::Snapshot)).collect(),
            scope,
            is_listing: true,
            current: None,
            epoch: None,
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
        match (result, &mut current.scan) {
            (Ok(DiskOutput::Opened { len }), scan) => {
                *scan = Some(Scan::new(current.file, 0, len, fx.switch()));
            }
            (Ok(DiskOutput::Read(bytes)), Some(scan)) => {
                fx.spend(Spend::Bytes, bytes.len());
                self.report.bytes += bytes.len() as u64;
                if current.kind == FileKind::Other {
                    let (at, len) = current.read;
                    let next = at + u64::from(len);
                    *scan = Scan::new(current.file, next, scan.end(), fx.switch());
                } else {
                    scan.feed(bytes);
                }
            }
            (result, _) => {
                let fault = result.err().unwrap_or(Fault::Broken);
                return self.on_fault(current, fault, names);
            }
        }
        self.failures = 0;
        Some(self.continue_file(current))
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
        let mut expected = Offset(0);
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
            expected = base;
        }
        let file = names.file();
        self.current = Some(OpenFile {
            name: name.clone(),
            kind,
            file,
            scan: None,
            read: (0, 0),
            expected,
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
        if current.scan.is_none() {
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

    /// Verifies the batches that have been read. Then reads on, or closes the file.
    fn continue_file(&mut self, mut current: OpenFile) -> DiskOp {
        let file = current.file;
        let mut scan = current.scan.take().expect("the file is open");
        let needs_more = match current.kind {
            _ if self.is_over() => false,
            FileKind::Other => true,
            _ => self
                .verify_batches(&mut current, &mut scan)
                .unwrap_or_else(|why| {
                    self.report.flaw = Some(format!("{} {why}", current.name));
                    false
                }),
        };
        if needs_more && let Some((at, len)) = scan.ask() {
            current.scan = Some(scan);
            current.read = (at, len);
            self.current = Some(current);
            return DiskOp::Read { file, at, len };
        }
        DiskOp::Close(file)
    }

    /// Returns whether the file has more batches to verify.
    fn verify_batches(&mut self, current: &mut OpenFile, scan: &mut Scan) -> Result<bool, String> {
        let is_snapshot = current.kind == FileKind::Snapshot;
        while is_snapshot || current.expected < self.scope.until {
            let (position, verdict) = match scan.advance() {
                Scanned::Wait => return Ok(true),
                Scanned::End if is_snapshot && !current.has_footer => {
                    return Err("is truncated: it has no footer".to_owned());
                }
                Scanned::End => break,
                Scanned::Torn { position, why } => (position, Err(why.to_string())),
                Scanned::Batch {
                    position,
                    header,
                    bytes,
                } => (position, self.verify_batch(current, &header, &bytes)),
            };
            verdict.map_err(|why| format!("is corrupt at position {position} ({why})"))?;
        }
        Ok(false)
    }

    fn verify_batch(
        &mut self,
        current: &mut OpenFile,
        header: &Header,
        bytes: &[u8],
    ) -> Result<(), String> {
        if !Batch::parse(bytes).is_ok_and(|batch| batch.crc_is_right()) {
            return Err("checksum mismatch".to_owned());
        }
        if header.base_offset != current.expected.0 {
            let (found, expected) = (header.base_offset, current.expected);
            return Err(format!("offset {found} instead of {expected}"));
        }
        current.has_footer = header.is_control() && header.base_offset > 0;
        current.expected = Offset(header.next_offset());
        if current.kind == FileKind::Snapshot {
            return Ok(());
        }
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        let previous = self.epoch.replace(epoch).unwrap_or(epoch);
        let follows = epoch == previous || epoch > previous && header.is_control();
        let known = self.scope.known_batch;
        let differs = known.is_some_and(|(known, end)| end == current.expected && known != epoch);
        if !follows || differs || epoch > self.scope.latest_epoch || epoch < LeaderEpoch(0) {
            return Err(format!("unexpected epoch {epoch}"));
        }
        self.report.end = current.expected;
        Ok(())
    }
}

/// The base offset in a segment's file name.
fn segment_base(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(".log").filter(|it| it.len() == 20)?;
    digits.parse().ok().map(Offset)
}

/// Whether a file in the directory belongs to the log, and not to the quorum.
pub(crate) fn is_log_file(name: &str) -> bool {
    let suffixes = [".log", ".index", ".timeindex", ".txnindex", ".snapshot"];
    name == "leader-epoch-checkpoint" || suffixes.iter().any(|suffix| name.ends_with(suffix))
}
