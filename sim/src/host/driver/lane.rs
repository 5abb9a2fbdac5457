//! A queue of file calls that run one at a time, like a worker thread. A call changes the disk at
//! its start or at its end. A sync covers what was written when it started.

use std::collections::VecDeque;

use ottla_driver::{CallDone, CallId, Fd, FileCall, Path};
use ottla_media::{Covered, CoveredNames};

use super::Finished;
use super::files::Files;
use crate::host::place::Place;
use crate::host::{HostEvent, Outside};
use crate::script::SECOND;

/// The remaining work of the running call.
#[derive(Clone, Debug)]
enum Remaining {
    Call(FileCall),
    Sync(Fd, Covered),
    SyncDir(Path, CoveredNames),
    Result(CallDone),
}

/// A lane.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    stage: u64,
    /// The index of its log directory.
    dir: usize,
    queue: VecDeque<(CallId, FileCall)>,
    running: Option<(CallId, Place, Remaining)>,
}

impl Lane {
    /// A lane that schedules its events with this stage number.
    pub(super) fn new(stage: u64, dir: usize) -> Lane {
        Lane {
            stage,
            dir,
            queue: VecDeque::new(),
            running: None,
        }
    }

    /// Queues a call.
    pub(super) fn push(
        &mut self,
        id: CallId,
        call: FileCall,
        files: &mut Files,
        outside: &mut Outside<'_>,
    ) {
        self.queue.push_back((id, call));
        self.start_next(files, outside);
    }

    fn start_next(&mut self, files: &mut Files, outside: &mut Outside<'_>) {
        if self.running.is_some() {
            return;
        }
        let Some((id, call)) = self.queue.pop_front() else {
            return;
        };
        let place = files.place(&call, outside);
        let is_sync = matches!(call, FileCall::Fdatasync { .. } | FileCall::FsyncDir { .. });
        let mut lasts = place.latency(is_sync, outside);
        if matches!(call, FileCall::Pread { .. }) {
            lasts += outside.read_delay(place.bits(8, 6));
        }
        lasts += place.stall(place.bits(8, 16), outside);
        lasts += outside.disk_delay(self.dir, place.bits(56, 8));
        let rest = match call {
            FileCall::Fdatasync { file } => match files.sync_begins(file, outside) {
                Ok(covered) => Remaining::Sync(file, covered),
                Err(errno) => Remaining::Result(CallDone::Plain(Err(errno))),
            },
            FileCall::FsyncDir { path } => {
                let covered = outside.media.dir_sync_begins();
                Remaining::SyncDir(path, covered)
            }
            call if place.bits(3, 1) == 0 => Remaining::Result(files.perform(call, place, outside)),
            call => Remaining::Call(call),
        };
        self.running = Some((id, place, rest));
        outside.schedule(outside.now + lasts, HostEvent::Stage(self.stage));
    }

    /// Completes the running call and starts the next, unless the disk is stalled.
    pub(super) fn on_stage(
        &mut self,
        files: &mut Files,
        outside: &mut Outside<'_>,
    ) -> Option<Finished> {
        let stalled = outside.stalled_until(self.dir);
        if outside.now < stalled {
            // Check again soon, because a stall can end early.
            let at = stalled.min(outside.now + SECOND);
            outside.schedule(at, HostEvent::Stage(self.stage));
            return None;
        }
        let (id, place, rest) = self.running.take()?;
        let done = match rest {
            Remaining::Call(call) => files.perform(call, place, outside),
            Remaining::Sync(file, covered) => files.sync_ends(file, covered, place, outside),
            Remaining::SyncDir(path, covered) => {
                files.dir_sync_ends(&path, covered, place, outside)
            }
            Remaining::Result(done) => done,
        };
        self.start_next(files, outside);
        Some((id, done))
    }
}
