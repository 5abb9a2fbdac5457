//! Replays the journal that a crash has left, before any log opens. The owner passes in the
//! completions of the operations that this module emits.
//!
//! | stage | work | next |
//! |---|---|---|
//! | Entering | gets a handle for the journal's directory | Opening |
//! | Opening | opens the next journal file | Reading, or Opening if it is missing; Removing after the last |
//! | Reading | collects the entries of its generation | Applying |
//! | Applying | writes and syncs each segment | Erasing |
//! | Erasing | durably truncates the journal file | Opening |
//! | Removing | removes the directory | done |
//!
//! Invariants
//! - Any order: live generations never disagree about a byte, so a replay can apply them in any
//!   order, and can be interrupted and repeated.
//! - Erased even if empty: a killed process may have erased a generation without syncing that. A
//!   power loss would bring it back.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, File, Level, Mode, Name, Names, Owner, plant, sometimes,
};

use crate::format::{Block, DIRECTORY, Entry, FILES};
use crate::limits::{READ_BYTES, REPLAYED_SEGMENTS};
use crate::operations::{Operations, fixed};

/// The operation that a replay waits for.
#[derive(Clone, Debug)]
enum ReplayStep {
    Entering,
    Opening(File),
    /// Reading at this position, in the generation with this id if it is known.
    Reading(File, u64, Option<u64>),
    /// Restoring the segment with this path. The listed operations follow, one at a time.
    Applying(File, String, VecDeque<DiskOp>),
    Erasing(VecDeque<DiskOp>),
    Removing,
}

/// Contiguous bytes of a segment.
#[derive(Clone, Debug)]
struct Run {
    at: u64,
    end: u64,
    bytes: Vec<Bytes>,
}

/// The progress of a [`Replay`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayProgress {
    /// More completions are needed.
    Pending,
    /// The segments are durable and the journal is gone. Holds the number of replayed bytes.
    Done(u64),
    /// The journal is intact, but could not be replayed for this reason. The owner must take the
    /// log directory offline, and drop the remaining completions.
    Failed(String),
}

/// The replay of one log directory's journal.
#[derive(Clone, Debug)]
pub struct Replay {
    operations: Operations<ReplayStep>,
    root: Dir,
    directory: Dir,
    /// The log directory's subdirectories. The replay must not recreate one that is missing.
    existing: BTreeSet<Name>,
    /// The number of journal files that have been started.
    started: usize,
    /// The data that remains to be applied, by segment path.
    segments: BTreeMap<String, Vec<Run>>,
    bytes: u64,
}

impl Replay {
    /// Starts the replay in the log directory `root`, which has the subdirectories `existing`.
    pub fn begin(
        owner: Owner,
        mut names: Names,
        root: Dir,
        existing: BTreeSet<Name>,
        fx: &mut impl Emit,
    ) -> Replay {
        let made = names.dir();
        let mut operations = Operations::new(owner, names);
        let (dir, name) = (root, fixed(DIRECTORY));
        operations.issue(
            ReplayStep::Entering,
            DiskOp::MakeDir { dir, name, made },
            fx,
        );
        Replay {
            operations,
            root,
            directory: made,
            existing,
            started: 0,
            segments: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Handles a completion.
    pub fn on_done(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> ReplayProgress {
        match (self.operations.complete(seq), result) {
            (ReplayStep::Entering, Ok(_)) | (ReplayStep::Opening(_), Err(Fault::Gone)) => {
                self.open_next(fx);
            }
            (ReplayStep::Opening(journal), Ok(_)) => self.read(journal, 0, None, fx),
            (ReplayStep::Reading(journal, at, id), Ok(DiskOutput::Read(bytes))) => {
                self.on_read(journal, at, id, bytes, fx);
            }
            (ReplayStep::Reading(..), Ok(other)) => panic!("a read returned {other:?}"),
            (ReplayStep::Applying(journal, path, mut rest), Ok(_)) => match rest.pop_front() {
                Some(next) => {
                    let step = ReplayStep::Applying(journal, path, rest);
                    self.operations.issue(step, next, fx);
                }
                None => self.apply_some(journal, fx),
            },
            (ReplayStep::Applying(journal, path, _), Err(Fault::Gone)) => {
                warn_of_missing(&path, fx);
                self.apply_some(journal, fx);
            }
            (ReplayStep::Applying(_, path, _), Err(fault)) => {
                return ReplayProgress::Failed(format!(
                    "cannot restore {path} from the journal: {fault}"
                ));
            }
            (ReplayStep::Erasing(rest), Ok(_)) => self.erase(rest, fx),
            // An erased journal does no harm if it stays.
            (ReplayStep::Removing, Ok(_) | Err(Fault::Busy | Fault::Full)) => {
                return ReplayProgress::Done(self.bytes);
            }
            (_, Err(fault)) => {
                return ReplayProgress::Failed(format!(
                    "cannot replay the journal in {DIRECTORY}: {fault}"
                ));
            }
        }
        ReplayProgress::Pending
    }

    fn open_next(&mut self, fx: &mut impl Emit) {
        let Some(name) = FILES.get(self.started) else {
            let (dir, name) = (self.root, fixed(DIRECTORY));
            let remove = DiskOp::Remove { dir, name };
            return self.operations.issue(ReplayStep::Removing, remove, fx);
        };
        self.started += 1;
        let file = self.operations.names.file();
        let open = DiskOp::Open {
            dir: self.directory,
            name: fixed(name),
            file,
            mode: Mode::Write,
        };
        self.operations.issue(ReplayStep::Opening(file), open, fx);
    }

    fn read(&mut self, file: File, at: u64, id: Option<u64>, fx: &mut impl Emit) {
        let len = READ_BYTES;
        let step = ReplayStep::Reading(file, at, id);
        self.operations
            .issue(step, DiskOp::Read { file, at, len }, fx);
    }

    /// Collects the complete blocks of a read. The next read starts at the first incomplete one.
    fn on_read(
        &mut self,
        journal: File,
        at: u64,
        mut id: Option<u64>,
        mut bytes: Bytes,
        fx: &mut impl Emit,
    ) {
        let mut next = at;
        while let Some(block) = Block::next(&mut bytes, &mut id) {
            next += block.size as u64;
            block.entries.into_iter().for_each(|entry| self.add(entry));
        }
        sometimes!(fx, "a journal was replayed", if next > at);
        plant!(fx, "journal-not-replayed" => self.segments.clear());
        match next > at {
            true => self.read(journal, next, id, fx),
            false => self.apply_some(journal, fx),
        }
    }

    fn add(&mut self, Entry { path, at, data }: Entry) {
        let end = at + data.len() as u64;
        self.bytes += data.len() as u64;
        let runs = self.segments.entry(path).or_default();
        match runs.last_mut().filter(|run| run.end == at) {
            Some(run) => {
                run.end = end;
                run.bytes.push(data);
            }
            None => runs.push(Run {
                at,
                end,
                bytes: vec![data],
            }),
        }
    }

    /// Starts restoring more segments, or erases the journal file when all are durable.
    fn apply_some(&mut self, journal: File, fx: &mut impl Emit) {
        while self.operations.len() < REPLAYED_SEGMENTS.of(fx.switch())
            && let Some((path, runs)) = self.segments.pop_first()
        {
            if let Some(mut rest) = self.restoration(&path, runs, fx)
                && let Some(first) = rest.pop_front()
            {
                let step = ReplayStep::Applying(journal, path, rest);
                self.operations.issue(step, first, fx);
            } else {
                warn_of_missing(&path, fx);
            }
        }
        if self.operations.len() == 0 {
            let (file, len) = (journal, 0);
            let steps = [
                DiskOp::Truncate { file, len },
                DiskOp::Sync(file),
                DiskOp::Close(file),
            ];
            self.erase(steps.into(), fx);
        }
    }

    /// The operations that restore one segment, unless its directory is missing.
    fn restoration(
        &mut self,
        path: &str,
        runs: Vec<Run>,
        fx: &impl Emit,
    ) -> Option<VecDeque<DiskOp>> {
        let (directory, segment) = path.split_once('/')?;
        let directory = self.existing.get(&Name::new(directory).ok()?)?;
        let (made, file) = (self.operations.names.dir(), self.operations.names.file());
        let mut steps = VecDeque::from([
            DiskOp::MakeDir {
                dir: self.root,
                name: directory.clone(),
                made,
            },
            DiskOp::Open {
                dir: made,
                name: Name::new(segment).ok()?,
                file,
                mode: Mode::Write,
            },
        ]);
        let write = |Run { at, bytes, .. }| DiskOp::Write { file, at, bytes };
        steps.extend(runs.into_iter().map(write));
        steps.push_back(DiskOp::Sync(file));
        plant!(fx.switch(), "replayed-segment-not-synced" => steps.pop_back());
        steps.push_back(DiskOp::Close(file));
        Some(steps)
    }

    fn erase(&mut self, mut steps: VecDeque<DiskOp>, fx: &mut impl Emit) {
        match steps.pop_front() {
            Some(next) => self.operations.issue(ReplayStep::Erasing(steps), next, fx),
            None => self.open_next(fx),
        }
    }
}

/// Reports a segment that an operator has removed. Recovery validates the rest of its log.
fn warn_of_missing(path: &str, fx: &mut impl Emit) {
    let text = format!(
        "dropping the journal's records for {path}, which no longer exists. If it was moved after \
         a power loss, it may lack its last records"
    );
    fx.note(Level::Warn, text);
}
