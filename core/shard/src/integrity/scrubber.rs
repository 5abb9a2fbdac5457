//! The scrubber verifies the segments of open logs, reading them from the disk itself. Each log
//! directory has three lanes. The periodic one verifies each log once per `log.scrub.interval.ms`,
//! at `log.scrub.bytes.per.second`. The urgent one verifies, at full speed, the segments in which a
//! read has failed. The third verifies those that audits request, at full speed too.
//!
//! | a lane | event | next |
//! |---|---|---|
//! | idle | its pause has ended, and a segment is due | Opening |
//! | Opening | the file is open | Reading |
//! | Opening | the file is missing | Probing (whether the directory is missing too) |
//! | Reading | a chunk | Verifying, in a job |
//! | Verifying | the job's product | Paused, or idle at the segment's end |
//! | Paused | the pause has ended | Reading |
//!
//! Invariants
//! - A lane has at most one operation in flight, and one chunk in memory.
//! - The checkpoints have the position in each log, so restarts neither starve nor repeat one. It
//!   stays at the first hole, which the next process would not know otherwise.
//! - A result is dropped if the log has closed, or has deleted or replaced the segment.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_log::{CorruptRange, Log, LogJob, SegmentFile, Verification};
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Inspect, Mode, Name, Now, Offset, Time, sometimes,
};
use ottla_metadata::config::StaticConfig;

use crate::log_dirs::checkpoints::ScrubPosition;
use crate::log_dirs::log_dir::LogDirs;
use crate::partition::Partitions;
use crate::state::operations::{OpKind, Operations};
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, Start, limits};

/// The result of verifying a segment of the log in a slot.
pub(crate) enum ScrubResult {
    /// The segment has been verified. These are its corrupt ranges that were not known before.
    Verified(u32, Offset, Vec<CorruptRange>),
    /// The partition's directory no longer exists.
    DirectoryMissing(u32),
}

#[derive(Clone, Debug)]
enum ScanStage {
    Opening(Box<Verification>),
    Probing(Box<Verification>),
    Reading(Box<Verification>),
    Verifying,
    Paused(Box<Verification>),
}

/// The verification of one segment.
#[derive(Clone, Debug)]
struct Scan {
    slot: u32,
    generation: u32,
    segment: SegmentFile,
    file: File,
    stage: ScanStage,
    started: Time,
}

/// One visit to all slots, which verifies the logs that are due.
#[derive(Clone, Copy, Debug, Default)]
struct Pass {
    slot: u32,
    /// The generation of the slot and the base offset of the next segment, once its log is due.
    cursor: Option<(u32, Offset)>,
    has_verified: bool,
}

#[derive(Clone, Debug)]
enum LaneWork {
    Periodic(Pass),
    /// The slots whose logs have suspect segments.
    Urgent(VecDeque<u32>),
    /// The base offset of one segment for each slot.
    Requested(BTreeMap<u32, Offset>),
}

#[derive(Clone, Debug)]
struct Lane {
    dir: usize,
    work: LaneWork,
    scan: Option<Scan>,
    /// The number and the start of the operation in flight.
    in_flight: Option<(u64, Time)>,
    resume_at: Time,
}

/// The scrubber's settings and progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScrubberState {
    /// `log.scrub.bytes.per.second`.
    rate: u64,
    /// `log.scrub.interval.ms`.
    interval_ms: i64,
    lanes: Vec<Lane>,
    bytes: u64,
    passes: u64,
}

impl ScrubberState {
    pub fn start(&mut self, now: Now, start: &Start, fx: &ShardEffects) {
        let delay_ms = limits::SCRUB_DELAY_MS.of(fx.switch()) as i64;
        for dir in 0..start.dirs.len() {
            let lane = |work, resume_at| Lane {
                dir,
                work,
                scan: None,
                in_flight: None,
                resume_at,
            };
            let periodic = LaneWork::Periodic(Pass::default());
            self.lanes.push(lane(periodic, now.mono.after_ms(delay_ms)));
            (self.lanes).push(lane(LaneWork::Urgent(VecDeque::new()), Time::ZERO));
            (self.lanes).push(lane(LaneWork::Requested(BTreeMap::new()), Time::ZERO));
        }
    }

    pub fn reconfigure(&mut self, config: &StaticConfig, timers: &mut ShardTimers) {
        self.rate = u64::try_from(config.integer("log.scrub.bytes.per.second")).unwrap_or(0);
        self.interval_ms = config.integer("log.scrub.interval.ms");
        self.schedule(timers);
    }

    /// Queues a log that has suspect segments.
    pub fn on_suspect(&mut self, slot: u32, dir: usize, timers: &mut ShardTimers) {
        for lane in self.lanes.iter_mut().filter(|it| it.dir == dir) {
            if let LaneWork::Urgent(slots) = &mut lane.work
                && !slots.contains(&slot)
            {
                slots.push_back(slot);
            }
        }
        self.schedule(timers);
    }

    /// Queues a segment at full speed. The request is dropped if that is being compacted.
    pub fn request(&mut self, slot: u32, dir: usize, base: Offset, timers: &mut ShardTimers) {
        for lane in self.lanes.iter_mut().filter(|it| it.dir == dir) {
            // An audit repeats its request while a large segment is being read.
            let current = lane.scan.as_ref().map(|it| (it.slot, it.segment.base));
            if let LaneWork::Requested(segments) = &mut lane.work
                && current != Some((slot, base))
            {
                segments.insert(slot, base);
            }
        }
        self.schedule(timers);
    }

    pub fn inspect(&self, out: &mut dyn Inspect) {
        out.counter("ottla_scrubbed_bytes_total", &[], self.bytes);
        out.counter("ottla_scrub_passes_total", &[], self.passes);
    }

    fn deadline_of(&self, lane: &Lane) -> Option<Time> {
        let has_work = match &lane.work {
            LaneWork::Periodic(_) => 0 < self.rate,
            LaneWork::Urgent(slots) => !slots.is_empty(),
            LaneWork::Requested(segments) => !segments.is_empty(),
        };
        (lane.in_flight.is_none() && (has_work || lane.scan.is_some())).then_some(lane.resume_at)
    }

    fn schedule(&self, timers: &mut ShardTimers) {
        let deadlines = self.lanes.iter().filter_map(|it| self.deadline_of(it));
        timers.set(ShardTimer::Scrub, deadlines.min());
    }

    /// Pauses a periodic lane after an operation. A slow disk lowers the rate.
    fn pace(&mut self, now: Now, lane: usize, bytes: u64, started: Time) {
        let lane = &mut self.lanes[lane];
        if matches!(lane.work, LaneWork::Periodic(_)) && 0 < self.rate {
            let nanos = bytes.max(limits::SCRUB_OPERATION_BYTES) * 1_000_000_000 / self.rate;
            let by_disk = now.mono.since(started) * limits::SCRUB_PAUSE_FACTOR;
            let pause = by_disk
                .min(limits::SCRUB_PAUSE)
                .max(Duration::from_nanos(nanos));
            lane.resume_at = now.mono.after(pause);
        }
    }

    /// The pause after each log of a pass over this many slots.
    fn log_pause_ms(&self, slots: u32) -> i64 {
        let spare_ms = self.interval_ms / limits::SCRUB_LOG_PAUSE_SHARE;
        limits::SCRUB_LOG_PAUSE_MS.min(spare_ms / i64::from(slots))
    }

    /// Takes the scan whose operation has completed. Returns its lane and the operation's start.
    fn complete(&mut self, number: u64) -> (usize, Scan, Time) {
        let is_its = |it: &Lane| it.in_flight.is_some_and(|(op, _)| op == number);
        let at = self.lanes.iter().position(is_its);
        let at = at.expect("an operation completes once");
        let lane = &mut self.lanes[at];
        let taken = lane.scan.take().zip(lane.in_flight.take());
        let (scan, (_, started)) = taken.expect("an operation belongs to a scan");
        (at, scan, started)
    }
}

/// The scrubber, with the shared state that it needs.
pub(crate) struct Scrubber<'a> {
    pub state: &'a mut ScrubberState,
    pub partitions: &'a mut Partitions,
    pub dirs: &'a mut LogDirs,
    pub operations: &'a mut Operations,
    pub timers: &'a mut ShardTimers,
}

impl Scrubber<'_> {
    /// Resumes the lanes whose pause has ended.
    pub fn on_timer(&mut self, now: Now, fx: &mut ShardEffects) {
        for at in 0..self.state.lanes.len() {
            let deadline = self.state.deadline_of(&self.state.lanes[at]);
            if deadline.is_none_or(|it| now.mono < it) {
                continue;
            }
            let lane = &mut self.state.lanes[at];
            let is_periodic = matches!(lane.work, LaneWork::Periodic(_));
            match lane.scan.take() {
                _ if self.dirs[lane.dir].offline => lane.resume_at = Time::NEVER,
                Some(scan) if is_periodic && self.state.rate == 0 => self.close(scan.file, fx),
                Some(scan) => self.read(now, at, scan, fx),
                None => self.begin(now, at, fx),
            }
        }
        self.state.schedule(self.timers);
    }

    fn begin(&mut self, now: Now, at: usize, fx: &mut ShardEffects) {
        let lane = &mut self.state.lanes[at];
        // A search that finds nothing continues in a later turn.
        lane.resume_at = now.mono.after_ms(1);
        let next = match lane.work {
            LaneWork::Periodic(_) => self.next_in_pass(now, at, fx),
            LaneWork::Urgent(_) => self.next_suspect(at),
            LaneWork::Requested(_) => self.next_requested(at),
        };
        if let Some((slot, (segment, verification))) = next {
            let scan = Scan {
                slot,
                generation: self.partitions.generation(slot),
                segment,
                file: self.operations.names.file(),
                stage: ScanStage::Opening(Box::new(verification)),
                started: now.mono,
            };
            self.open(now, at, scan, segment.name(), fx);
        }
    }

    fn next_suspect(&mut self, at: usize) -> Option<(u32, (SegmentFile, Verification))> {
        let lane = &mut self.state.lanes[at];
        let LaneWork::Urgent(slots) = &mut lane.work else {
            return None;
        };
        let slot = slots.pop_front()?;
        let partition = self
            .partitions
            .get_mut(slot)
            .filter(|it| it.dir == lane.dir)?;
        let log = partition.open_log_mut()?;
        let base = log.take_suspect()?;
        slots.extend(log.has_suspects().then_some(slot));
        let found = log.verify_from(base).filter(|(it, _)| it.base == base);
        Some((slot, found?))
    }

    fn next_requested(&mut self, at: usize) -> Option<(u32, (SegmentFile, Verification))> {
        let lane = &mut self.state.lanes[at];
        let LaneWork::Requested(segments) = &mut lane.work else {
            return None;
        };
        let (slot, base) = segments.pop_first()?;
        let partition = self.partitions.get(slot).filter(|it| it.dir == lane.dir)?;
        let found = partition.open_log()?.verify_from(base);
        Some((slot, found.filter(|(it, _)| it.base == base)?))
    }

    /// Searches one slice of the slots for the next segment of the pass.
    fn next_in_pass(
        &mut self,
        now: Now,
        at: usize,
        fx: &ShardEffects,
    ) -> Option<(u32, (SegmentFile, Verification))> {
        let LaneWork::Periodic(mut pass) = self.state.lanes[at].work else {
            return None;
        };
        let mut found = None;
        for _ in 0..limits::SLICE.of(fx.switch()) {
            if self.partitions.bound() <= pass.slot {
                self.state.passes += u64::from(pass.has_verified);
                let check_ms = limits::SCRUB_CHECK_MS.of(fx.switch()) as i64;
                let pause_ms = check_ms.min(self.state.interval_ms.max(limits::SCRUB_MIN_CHECK_MS));
                self.state.lanes[at].resume_at = now.mono.after_ms(pause_ms);
                pass = Pass::default();
                break;
            }
            let has_begun_log = pass.cursor.is_some();
            found = self.next_in_log(now, self.state.lanes[at].dir, &mut pass);
            if found.is_some() {
                break;
            }
            pass.slot += 1;
            pass.cursor = None;
            let pause_ms = self.state.log_pause_ms(self.partitions.bound());
            if has_begun_log && 0 < pause_ms {
                self.state.lanes[at].resume_at = now.mono.after_ms(pause_ms);
                break;
            }
        }
        self.state.lanes[at].work = LaneWork::Periodic(pass);
        found.map(|it| (pass.slot, it))
    }

    /// The next segment of the pass's current log, if that is due. Stores the position.
    fn next_in_log(
        &mut self,
        now: Now,
        dir: usize,
        pass: &mut Pass,
    ) -> Option<(SegmentFile, Verification)> {
        let partition = self.partitions.get(pass.slot).filter(|it| it.dir == dir)?;
        let (log, key) = (partition.open_log()?, partition.key());
        let generation = self.partitions.generation(pass.slot);
        let checkpoints = &mut self.dirs[dir].checkpoints;
        let cursor = pass.cursor.filter(|it| it.0 == generation).map(|it| it.1);
        let has_holes = partition.integrity.has_holes();
        let hole = has_holes.then(|| log.holes().next()).flatten();
        let from = cursor.or_else(|| match checkpoints.scrub_position(&key) {
            _ if hole.is_some() && partition.is_scrubbed => None,
            ScrubPosition::At(offset) => Some(log.segment_base(offset).unwrap_or_default()),
            // The clock may have been set back.
            ScrubPosition::Finished(at) => {
                let age_ms = now.wall.0.saturating_sub(at.0).saturating_abs();
                (self.state.interval_ms <= age_ms).then_some(Offset(0))
            }
        });
        let found = from.and_then(|it| log.verify_from(it));
        let next = found.as_ref().map(|(segment, _)| segment.base);
        let has_finished = from.is_some() && next.is_none() && 0 < log.size();
        match hole.map(|it| it.start).into_iter().chain(next).min() {
            Some(offset) => checkpoints.set_scrub_position(&key, ScrubPosition::At(offset)),
            None if has_finished => {
                checkpoints.set_scrub_position(&key, ScrubPosition::Finished(now.wall));
            }
            None => {}
        }
        pass.cursor = next.map(|base| (generation, base.plus(1)));
        pass.has_verified |= next.is_some();
        let partition = &mut self.partitions[pass.slot];
        partition.is_scrubbed |= has_finished;
        found
    }

    /// Opens a file by its name. The log's own handle would hide that the name is missing.
    fn open(&mut self, now: Now, at: usize, scan: Scan, name: Name, fx: &mut ShardEffects) {
        let open = DiskOp::Open {
            dir: scan.segment.dir,
            name,
            file: scan.file,
            mode: Mode::Read,
        };
        self.issue(now, at, scan, open, fx);
    }

    fn issue(&mut self, now: Now, at: usize, scan: Scan, op: DiskOp, fx: &mut ShardEffects) {
        let lane = &mut self.state.lanes[at];
        let number = self.operations.disk(OpKind::Scrub(lane.dir), op, fx);
        lane.in_flight = Some((number, now.mono));
        lane.scan = Some(scan);
    }

    fn close(&mut self, file: File, fx: &mut ShardEffects) {
        self.operations.disk(OpKind::Close, DiskOp::Close(file), fx);
    }

    /// The log of a scan, unless its result would be outdated.
    fn log_of(&mut self, scan: &Scan) -> Option<&mut Log> {
        if !self.partitions.is_current(scan.slot, scan.generation) {
            return None;
        }
        let log = self.partitions[scan.slot].open_log_mut();
        log.filter(|it| it.is_current(&scan.segment))
    }

    fn read(&mut self, now: Now, at: usize, mut scan: Scan, fx: &mut ShardEffects) {
        let file = scan.file;
        if self.log_of(&scan).is_none() {
            sometimes!(
                fx,
                "a segment was deleted or replaced while it was scrubbed"
            );
            return self.close(file, fx);
        }
        let ScanStage::Paused(verification) = scan.stage else {
            unreachable!("a scan without an operation is paused");
        };
        let (position, len) = verification
            .verifier
            .next_read()
            .expect("a paused scan is incomplete");
        scan.stage = ScanStage::Reading(verification);
        let read = DiskOp::ReadUncached {
            file,
            at: position,
            len,
        };
        self.issue(now, at, scan, read, fx);
    }

    /// Handles a completed disk operation.
    pub fn on_done(
        &mut self,
        now: Now,
        number: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut ShardEffects,
    ) -> Option<ScrubResult> {
        let (at, scan, started) = self.state.complete(number);
        let bytes = match &result {
            Ok(DiskOutput::Read(bytes)) => bytes.len() as u64,
            _ => 0,
        };
        self.state.bytes += bytes;
        self.state.pace(now, at, bytes, started);
        let is_offline = self.dirs[self.state.lanes[at].dir].offline;
        let outcome = (!is_offline).then(|| self.on_step(now, at, scan, result, fx));
        self.state.schedule(self.timers);
        outcome.flatten()
    }

    fn on_step(
        &mut self,
        now: Now,
        at: usize,
        mut scan: Scan,
        result: Result<DiskOutput, Fault>,
        fx: &mut ShardEffects,
    ) -> Option<ScrubResult> {
        let is_current = self.log_of(&scan).is_some();
        let stage = std::mem::replace(&mut scan.stage, ScanStage::Verifying);
        match (stage, result) {
            (ScanStage::Opening(verification), Ok(_)) => {
                scan.stage = ScanStage::Paused(verification);
                self.read(now, at, scan, fx);
            }
            (ScanStage::Opening(verification), Err(Fault::Gone)) if is_current => {
                scan.stage = ScanStage::Probing(verification);
                scan.file = self.operations.names.file();
                let name = Name::new("partition.metadata").expect("the name is valid");
                self.open(now, at, scan, name, fx);
            }
            (ScanStage::Opening(mut verification), Err(Fault::Broken)) => {
                verification.verifier.on_unopened();
                return self.finish(now, at, &scan, *verification, fx);
            }
            (ScanStage::Probing(_), Err(Fault::Gone)) if is_current => {
                return Some(ScrubResult::DirectoryMissing(scan.slot));
            }
            (ScanStage::Probing(mut verification), Ok(_)) => {
                self.close(scan.file, fx);
                verification.verifier.on_missing();
                return self.finish(now, at, &scan, *verification, fx);
            }
            (ScanStage::Reading(verification), Ok(DiskOutput::Read(bytes))) => {
                let lane = &mut self.state.lanes[at];
                let number = self.operations.next_number();
                let op = OpKind::Scrub(lane.dir).owner().op(number);
                fx.work(op, LogJob::Verify(verification, bytes));
                lane.in_flight = Some((number, now.mono));
                lane.scan = Some(scan);
            }
            (ScanStage::Reading(mut verification), Err(Fault::Broken)) => {
                sometimes!(fx, "a read of the scrubber failed");
                verification.verifier.on_unreadable();
                return self.proceed(now, at, scan, verification, fx);
            }
            // The next pass tries again.
            (ScanStage::Reading(_), _) => self.close(scan.file, fx),
            (_, _) => {}
        }
        None
    }

    /// Handles a verified chunk.
    pub fn on_product(
        &mut self,
        now: Now,
        number: u64,
        verification: Box<Verification>,
        fx: &mut ShardEffects,
    ) -> Option<ScrubResult> {
        let (at, scan, _) = self.state.complete(number);
        let is_offline = self.dirs[self.state.lanes[at].dir].offline;
        let outcome = (!is_offline).then(|| self.proceed(now, at, scan, verification, fx));
        self.state.schedule(self.timers);
        outcome.flatten()
    }

    fn proceed(
        &mut self,
        now: Now,
        at: usize,
        mut scan: Scan,
        verification: Box<Verification>,
        fx: &mut ShardEffects,
    ) -> Option<ScrubResult> {
        if verification.verifier.next_read().is_some() {
            scan.stage = ScanStage::Paused(verification);
            self.state.lanes[at].scan = Some(scan);
            return None;
        }
        sometimes!(fx, "the scrubber verified a segment");
        self.close(scan.file, fx);
        self.finish(now, at, &scan, *verification, fx)
    }

    fn finish(
        &mut self,
        now: Now,
        at: usize,
        scan: &Scan,
        it: Verification,
        fx: &mut ShardEffects,
    ) -> Option<ScrubResult> {
        let found = self.log_of(scan)?.on_verified(&scan.segment, it, fx);
        if self.log_of(scan)?.deadline().is_some() {
            self.partitions.mark_dirty(scan.slot);
        }
        let lane = &mut self.state.lanes[at];
        if matches!(lane.work, LaneWork::Urgent(_)) && found.is_empty() {
            // A reader that retries must not keep the disk busy.
            let pause = now.mono.since(scan.started) * limits::RETRY_PAUSE_FACTOR;
            lane.resume_at = now.mono.after(pause.max(limits::SCRUB_PAUSE));
        }
        Some(ScrubResult::Verified(scan.slot, scan.segment.base, found))
    }
}
