//! Compaction: of every key only the newest record stays. What is dirty is read once to note its keys, as many as the map holds; then
//! all segments below are read, group by group, and what stays is written to a new segment that takes their place.
//!
//! ```text
//! map:    Opening -> (Reading -> Working)* -> next segment, or the map is full
//! group:  Making -> Opening -> (Reading -> Working -> Writing [-> Easing -> Resting])* -> Syncing -> Offering -> Offered -> Ready
//! swap:   Ready -> Committing -> Committed -> Clearing -> Cleared -> Naming -> Named -> next group
//! ```
//!
//! What is made and not wanted after all is removed before anything else is put in place: opening takes a `.cleaned` for the sign that no
//! swap behind it had begun.
//!
//! The new segment is `<base>.log.cleaned` while it is made and `<base>.log.swap` once it is whole and durable. It counts from the moment
//! when the first of the old segments, which bears its name, is durably gone; opening finishes what a crash interrupts then.
//!
//! Invariants
//! - L1: nothing is compacted that is not flushed, its epochs included, lies at or above the high watermark, or belongs to a transaction
//!   that is open.
//! - L2: a crash leaves the old segments of a group or the new one; never neither, and both only where it is told which counts.
//! - L3: memory is bounded by the map's limit, one chunk and what becomes of it; the rest is work of jobs, a chunk each.
//! - L4: where a disk is full or a batch damaged, the log stays as it is.

mod events;
pub(crate) mod filter;
mod offset_map;
mod selection;
mod sources;
mod swap;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Level, Name, Now, Offset, Time, sometimes,
};

use crate::compaction::filter::{Met, Open, Rules};
use crate::compaction::offset_map::OffsetMap;
use crate::disk::file_names::name;
use crate::disk::ops::Waiting;
use crate::indexes::Aborted;
use crate::rewrites::RETRY;
use crate::segments::Segment;
use crate::{Log, LogEvent, LogJob, LogPhase};

/// A compaction leaves the disk to others for this long at most.
const MOST_REST: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Making,
    Opening,
    Reading,
    Working,
    Writing,
    Easing,
    Resting,
    Syncing,
    Offering,
    Offered,
    Ready,
    Committing,
    Committed,
    Clearing,
    Cleared,
    Naming,
    Named,
    Discarding,
    /// It has ended, or was given up.
    Over,
}

/// A segment that is being read.
#[derive(Clone, Copy, Debug)]
struct Source {
    base: i64,
    file: File,
    size: u64,
    at: u64,
    /// What the next chunk must have at least.
    needs: usize,
    /// How much was asked for.
    asked: usize,
    /// What the next batch must not lie below, and what none may reach beyond.
    expected: i64,
    end: i64,
}

/// A group of segments that become one.
#[derive(Clone, Debug)]
struct Group {
    bases: Vec<i64>,
    /// The one that is being made.
    made: Segment,
    file: File,
    /// Whether it differs from what is there.
    changed: bool,
    /// How much of the made one is synced: little by little, so that nobody's sync waits behind a large one.
    eased: u64,
    /// Since when a part of it is being synced.
    easing_since: Time,
}

/// A compaction under way: it decides, on the log that it is given.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    rules: Arc<Rules>,
    step: Step,
    /// `None` while a job has it.
    map: Option<OffsetMap>,
    met: Met,
    open: Open,
    /// Where the map was full.
    full: Option<i64>,
    unknown: Vec<Aborted>,
    /// What lies below was compacted before.
    from: i64,
    /// The map knows what lies below.
    upto: i64,
    source: Option<Source>,
    group: Option<Group>,
    /// Where the next group begins.
    next: i64,
    /// Files that still have to go, one after the other.
    gone: VecDeque<Name>,
    work: Option<LogJob>,
    /// Readers of segments that are being replaced.
    asked: BTreeSet<i64>,
    /// When it takes its step again for which there was no room, or has left the disk to others for long enough.
    goes_on_at: Option<Time>,
}

/// What a log knows of its compactions.
#[derive(Clone, Debug, Default)]
pub(crate) struct CompactionState {
    /// Everything below was compacted.
    pub(crate) cleaned: Offset,
    pub(crate) running: Option<Box<Compaction>>,
    /// A compaction was given up while it made this segment: what there is of it has to go first.
    pub(crate) unwanted: Option<i64>,
    /// A compaction is over, and the owner is to be told.
    pub(crate) ended: bool,
    /// One met damage: there will be no other.
    pub(crate) uncleanable: bool,
}

impl Compaction {
    /// Whether the segment must stay: it is being replaced, or its file is being opened.
    pub(crate) fn holds(&self, base: i64) -> bool {
        let opening = self.source.filter(|_| self.step == Step::Opening);
        opening.is_some_and(|source| source.base == base) || self.replaces(base)
    }

    fn replaces(&self, base: i64) -> bool {
        let group = self.group.as_ref();
        group.is_some_and(|group| group.bases.contains(&base))
    }

    /// A disk that is slow to make a part durable is left to others for twice as long: whoever waits for a sync of his own behind one
    /// of these would else always wait.
    fn rest(&mut self, now: Now) {
        let since = self.group.as_ref().map(|group| group.easing_since);
        let took = now.mono.since(since.unwrap_or(now.mono));
        self.step = Step::Resting;
        self.goes_on_at = Some(now.mono.after((2 * took).min(MOST_REST)));
    }

    /// Whether the old segments' files may be gone.
    fn has_committed(&self) -> bool {
        use Step::{Cleared, Clearing, Committed, Committing, Named, Naming};
        matches!(
            self.step,
            Committing | Committed | Clearing | Cleared | Naming | Named
        )
    }

    /// The files that it has to close. The new segment's is the log's once that counts, and may be closed already.
    fn files(&self) -> impl Iterator<Item = File> {
        use Step::{Cleared, Clearing, Named, Naming};
        let adopted = matches!(self.step, Clearing | Cleared | Naming | Named);
        let opened = |file: File, step: Step| (self.step != step).then_some(file);
        let source = self.source.and_then(|s| opened(s.file, Step::Opening));
        let made = self.group.as_ref().filter(|_| !adopted);
        let made = made.and_then(|group| opened(group.file, Step::Making));
        source.into_iter().chain(made)
    }
}

/// What there is of a segment that was given up is being removed.
const LEFT: Waiting = Waiting::Aside("a segment that was being made");

impl Compaction {
    /// The next segment from `base` on whose keys are to be noted; or all are, and groups are made.
    fn map_from(&mut self, log: &mut Log, base: i64, fx: &mut impl Emit) {
        match log.segments.range(base..self.upto).next() {
            Some((base, _)) => self.read_source(log, *base, fx),
            None => self.begin_groups(log, fx),
        }
    }

    /// The end of an operation of a compaction.
    fn on_done(
        &mut self,
        log: &mut Log,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let step = self.step;
        match (step, result) {
            (_, Err(Fault::Full | Fault::Busy)) if self.has_committed() => {
                sometimes!(fx, "a segment's replacement had to be tried again");
                self.goes_on_at = Some(now.mono.after(RETRY));
            }
            (_, Err(fault @ (Fault::Full | Fault::Busy))) => self.try_later(log, fault, fx),
            (_, Err(fault)) => log.offline(fault, "compacting", out),
            (Step::Making, Ok(_)) => match self.first_of_group() {
                Some(base) => self.read_source(log, base, fx),
                None => self.give_up(log, fx),
            },
            (Step::Opening, Ok(_)) => self.read_chunk(log, fx),
            (Step::Reading, Ok(DiskOutput::Read(bytes))) => self.work_on(log, bytes, fx),
            (Step::Writing, Ok(_)) => self.on_chunk_written(log, now, fx),
            (Step::Easing, Ok(_)) => self.rest(now),
            (_, Ok(_)) => self.on_step(log, step, fx),
        }
    }

    /// It is done, up to here, or given up.
    fn end(&mut self, log: &mut Log, upto: Option<Offset>) {
        log.sealed.ask_again.extend(std::mem::take(&mut self.asked));
        if let Some(upto) = upto {
            log.compaction.cleaned = upto;
        }
        log.compaction.ended = true;
        self.step = Step::Over;
    }

    fn try_later(&mut self, log: &mut Log, fault: Fault, fx: &mut impl Emit) {
        sometimes!(fx, "there was no room for a compaction");
        let text = format!("the compaction was given up ({fault:?}); it is tried again later");
        log.note(Level::Warn, &text, fx);
        self.give_up(log, fx);
    }

    /// The log stays as it is (L4).
    fn give_up(&mut self, log: &mut Log, fx: &mut impl Emit) {
        for file in self.files().collect::<Vec<File>>() {
            log.close(file, fx);
        }
        let made = self.group.as_ref().map(|group| group.made.base);
        log.compaction.unwanted = made.or(log.compaction.unwanted);
        // The room that it took is given back at once.
        if let Some(base) = log.compaction.unwanted
            && log.phase == LogPhase::Open
        {
            for suffix in ["log.cleaned", "log.swap"] {
                let op = DiskOp::Remove {
                    dir: log.directory.dir,
                    name: name(base, suffix),
                };
                log.ops.issue(LEFT, op, fx);
            }
        }
        self.end(log, None);
    }
}
