//! Opens a log after a clean shutdown. Only the tail of the active segment is read, starting at its
//! last index entry. If the indexes do not match the segment, it is read from the start.

use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, Mode, Offset, sometimes};
use ottla_record::{HEADER_LEN, Header};

use crate::Start;
use crate::disk::file_names::{FileName, name};
use crate::disk::ops::PendingOp;
use crate::indexes::OffsetIndex;
use crate::indexes::TimeIndex;
use crate::open::small_files::loaded;
use crate::open::{Opening, OpeningStage};
use crate::segments::{Certainty, Newest, newest_timestamp};

impl Opening {
    /// A node's clean shutdown says nothing about a log that it has not opened since a crash. The
    /// active segment has an offset index only from its log's shutdown until the next write.
    pub(super) fn check_clean_shutdown(&mut self, fx: &mut impl Emit) {
        let last = self.bases().next_back();
        let is_unclosed =
            last.is_some_and(|it| !self.found.contains_key(&FileName::OffsetIndex(it)));
        if is_unclosed && let Start::Clean { log_start, end } = self.start {
            sometimes!(fx, "a log had missed its node's clean shutdown");
            // If an operator has deleted the index with the checkpoints and the inventory, nothing
            // else keeps old corruption from counting as a torn write.
            self.was_clean = end.max(self.inventory.end) == Offset(0);
            self.start = Start::Recover {
                from: end,
                log_start,
                show: false,
            };
        }
    }

    /// After a clean shutdown, loads the active segment's indexes to find where to start scanning.
    /// Starts a full scan if they cannot be used.
    pub(crate) fn read_tail(&mut self, fx: &mut impl Emit) {
        let last = self.bases().next_back();
        let index = last.and_then(|base| self.found.get(&FileName::OffsetIndex(base)));
        let times = last.and_then(|base| self.found.get(&FileName::TimeIndex(base)));
        match (self.start, last) {
            (Start::Clean { .. }, Some(base))
                if self.first == base
                    && self.swapped.is_empty()
                    && self.state_from >= Offset(base)
                    && index.is_some_and(|len| *len > 0)
                    && times.is_some() =>
            {
                let load = self.load(name(base, "index"), self.largest_file(), fx);
                self.stage = OpeningStage::TailIndex(load);
            }
            _ => self.begin_scanning(None, fx),
        }
    }

    pub(crate) fn on_tail(
        &mut self,
        stage: OpeningStage,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        let base = self.first;
        let size = self
            .log
            .segments
            .get(&base)
            .map_or(0, |segment| segment.size);
        match stage {
            OpeningStage::TailIndex(mut load) => match loaded(load.on_done(result, fx))? {
                None => self.stage = OpeningStage::TailIndex(load),
                Some(bytes) => {
                    self.tail_index = OffsetIndex::parse(&bytes, size).unwrap_or_default();
                    if self.tail_index.last().is_none() {
                        self.begin_scanning(None, fx);
                    } else {
                        let load = self.load(name(base, "timeindex"), self.largest_file(), fx);
                        self.stage = OpeningStage::TailTimes(load);
                    }
                }
            },
            OpeningStage::TailTimes(mut load) => match loaded(load.on_done(result, fx))? {
                None => self.stage = OpeningStage::TailTimes(load),
                Some(bytes) => match TimeIndex::parse(&bytes).filter(|t| t.len() > 0) {
                    None => self.begin_scanning(None, fx),
                    Some(times) => {
                        self.tail_times = times;
                        let file = self.log.new_file();
                        let op = DiskOp::Open {
                            dir: self.log.directory.dir,
                            name: name(base, "log"),
                            file,
                            mode: Mode::Write,
                        };
                        self.log.ops.issue(PendingOp::Opening, op, fx);
                        self.stage = OpeningStage::TailOpening(file);
                    }
                },
            },
            OpeningStage::TailOpening(file) => {
                result?;
                let op = DiskOp::Read {
                    file,
                    at: 0,
                    len: HEADER_LEN as u32,
                };
                self.log.ops.issue(PendingOp::Opening, op, fx);
                self.stage = OpeningStage::TailFirst(file);
            }
            OpeningStage::TailFirst(file) => {
                let first = match result? {
                    DiskOutput::Read(bytes) => Header::parse(&bytes).ok(),
                    _ => None,
                };
                self.resume_tail(file, first, fx);
            }
            _ => return Err(Fault::Broken),
        }
        Ok(())
    }

    /// Starts the scan at the last index entry, or earlier if the producer snapshot ends before it.
    fn resume_tail(&mut self, file: File, first: Option<Header>, fx: &mut impl Emit) {
        let base = self.first;
        let mut index = std::mem::take(&mut self.tail_index);
        let times = std::mem::take(&mut self.tail_times);
        let relative = u32::try_from(self.state_from.0 - base).unwrap_or(u32::MAX);
        let at = index
            .last()
            .map_or(0, |(_, at)| at)
            .min(index.floor(relative));
        let promised = index.at(at);
        index.truncate(u64::from(at));
        let Some(segment) = self.log.segments.get_mut(&base) else {
            return;
        };
        segment.begin(file);
        segment.size = u64::from(at);
        segment.first_timestamp = first.as_ref().map(newest_timestamp);
        // Scanning the batch at an index entry must add that entry again.
        segment.since = if at > 0 { u64::MAX / 2 } else { 0 };
        segment.newest = times.last().map(|(timestamp, relative)| Newest {
            timestamp,
            offset: base + i64::from(relative),
        });
        segment.certainty = Certainty::Matched;
        if let Some(opened) = &mut segment.opened {
            opened.index = index;
            opened.times = times;
        }
        let last = promised.map(|last| base + i64::from(last));
        self.begin_scanning(Some((file, u64::from(at), last)), fx);
    }
}
