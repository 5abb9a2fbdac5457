//! Decides what happens to each of the owner's disk operations.
//!
//! | operation on a segment | treatment |
//! |---|---|
//! | `Write` that appends | passes; its bytes are retained if the segment has few to sync |
//! | `Sync` | waits for the next commit if all unsynced bytes are retained; otherwise passes |
//! | `Write` or `Truncate` that reaches journaled bytes; `Close` | held until they are retired |
//! | `Rename`, `Remove` or writable `Open` of it or its directory | the same |
//! | creation of the log's next segment | held until the segment has had a real sync |
//!
//! Later changes and syncs of a segment wait behind a held operation, so their order is kept. The
//! owner must not change a segment through an older handle after it has opened a new one.

use bytes::Bytes;
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, File, Mode, Name, Op, Time, plant, sometimes,
};

use crate::store::Purpose;
use crate::{Journal, JournalStage};

/// An operation of the owner whose result the journal needs.
#[derive(Clone, Debug)]
pub(crate) enum Observed {
    MakeDir(Dir, Name),
    Open(File, Dir, Name),
    Sync(File),
}

impl Journal {
    /// Takes one of the owner's operations, or returns it if the owner must issue it now. The result
    /// of a taken operation comes from the disk or from [`Journal::completion`].
    ///
    /// A `Write` is retained without a copy. If it has a single buffer, that one stays as it is, and
    /// should not be a slice of a much larger one.
    pub fn take(&mut self, now: Time, op: Op, what: DiskOp, fx: &mut impl Emit) -> Option<DiskOp> {
        let passes = match &what {
            DiskOp::Read { .. }
            | DiskOp::ReadUncached { .. }
            | DiskOp::SyncDir(_)
            | DiskOp::List { .. }
            | DiskOp::Space(_) => true,
            DiskOp::Write { file, .. }
            | DiskOp::Allocate { file, .. }
            | DiskOp::Truncate { file, .. }
            | DiskOp::SetModified { file, .. }
            | DiskOp::Sync(file)
            | DiskOp::SyncAside(file)
            | DiskOp::Close(file) => return self.take_for_file(now, op, *file, what, fx),
            DiskOp::MakeDir { dir, name, made } => {
                if *dir == self.root {
                    let observed = Observed::MakeDir(*made, name.clone());
                    self.observed.insert(op, observed);
                }
                true
            }
            DiskOp::Open { .. } => return self.take_open(op, what, fx),
            DiskOp::Remove { dir, name } => self.give_up_names(&[(*dir, name)], fx),
            DiskOp::Rename { from, to } => {
                self.give_up_names(&[(from.0, &from.1), (to.0, &to.1)], fx)
            }
        };
        match passes {
            true => Some(what),
            false => self.hold(op, what, fx),
        }
    }

    /// Notes the result of one of the owner's operations, before the owner handles it. Returns
    /// `false` if the owner must take the log directory offline.
    #[must_use]
    pub fn observe(&mut self, op: Op, result: &Result<DiskOutput, Fault>) -> bool {
        match (self.observed.remove(&op), result) {
            (Some(Observed::MakeDir(dir, name)), Ok(_)) => self.segments.add_directory(dir, name),
            (Some(Observed::Open(file, dir, name)), Ok(_)) => {
                if let Some(path) = self.segments.path(dir, &name) {
                    self.segments.add(file, path.into());
                }
            }
            (Some(Observed::Sync(file)), _) => {
                let Some(segment) = self.segments.end_sync(file) else {
                    return true;
                };
                if segment.syncing == 0 && !segment.waiters.is_empty() {
                    self.queue.push_back(file);
                }
                // A later sync could succeed although the segment has lost journaled bytes.
                if result.is_err() && self.store.is_live(segment.generation) {
                    self.fail();
                    return false;
                }
            }
            _ => {}
        }
        true
    }

    fn take_for_file(
        &mut self,
        now: Time,
        op: Op,
        file: File,
        what: DiskOp,
        fx: &mut impl Emit,
    ) -> Option<DiskOp> {
        if let DiskOp::Write { bytes, .. } = &what {
            self.unswept_bytes += bytes.iter().map(Bytes::len).sum::<usize>();
        }
        let Some(segment) = self.segments.get(file) else {
            return Some(what);
        };
        let conflicts = match what {
            DiskOp::Write { at, .. } => at < segment.journaled_to,
            DiskOp::Truncate { len, .. } => len < segment.journaled_to,
            DiskOp::Close(_) => true,
            _ => false,
        };
        if segment.is_blocked {
            return self.hold(op, what, fx);
        }
        if let DiskOp::Sync(_) = what
            && segment.can_journal()
            && self.stage == JournalStage::Running
        {
            if segment.waiters.is_empty() && segment.syncing == 0 {
                self.queue.push_back(file);
            }
            segment.waiters.push(op);
            return None;
        }
        if conflicts && self.block_if_live(file, fx) {
            return self.hold(op, what, fx);
        }
        match &what {
            DiskOp::Write { at, bytes, .. } => {
                let is_retained = self.segments.retain(now, file, (*at, bytes), fx);
                if !is_retained {
                    self.require_real_sync(file, fx);
                }
            }
            DiskOp::Truncate { .. } => {
                if let Some(segment) = self.segments.get(file) {
                    segment.last_write = None;
                }
                self.require_real_sync(file, fx);
            }
            DiskOp::Sync(_) | DiskOp::SyncAside(_) => {
                self.bypass(file, fx);
                self.on_real_sync(op, file);
            }
            DiskOp::Close(_) => {
                self.bypass(file, fx);
                self.segments.remove(file);
            }
            _ => {}
        }
        Some(what)
    }

    fn take_open(&mut self, op: Op, what: DiskOp, fx: &mut impl Emit) -> Option<DiskOp> {
        let DiskOp::Open {
            dir,
            name,
            file,
            mode,
        } = &what
        else {
            unreachable!("the caller has matched the operation");
        };
        if *mode == Mode::Read || self.segments.path(*dir, name).is_none() {
            return Some(what);
        }
        if !self.give_up_names(&[(*dir, name)], fx) {
            return self.hold(op, what, fx);
        }
        if *mode != Mode::Write
            && let Some(older) = self.seal_segments(*dir, fx)
        {
            if self.stage == JournalStage::Failed {
                return self.hold(op, what, fx);
            }
            let purpose = Purpose::Sealing(Some((op, what)));
            (self.store.operations).issue(purpose, DiskOp::Sync(older), fx);
            return None;
        }
        let observed = Observed::Open(*file, *dir, name.clone());
        self.observed.insert(op, observed);
        Some(what)
    }

    /// Stops journaling the segments in a directory that gets a new one. Returns at the first that
    /// needs a real sync: Apache Kafka does not recover a segment below the recovery point.
    fn seal_segments(&mut self, dir: Dir, fx: &mut impl Emit) -> Option<File> {
        for file in self.segments.below(self.segments.directory(dir)?) {
            self.bypass(file, fx);
            let segment = self.segments.get(file)?;
            let was_sealed = std::mem::replace(&mut segment.is_sealed, true);
            if !was_sealed && self.store.is_live(segment.generation) {
                sometimes!(fx, "a log rolled from a journaled segment");
                return Some(file);
            }
        }
        None
    }

    /// Stops tracking whatever has these names. Returns `false` if a retirement must come first.
    fn give_up_names(&mut self, names: &[(Dir, &Name)], fx: &mut impl Emit) -> bool {
        let mut files = Vec::new();
        for (dir, name) in names {
            match self.segments.path(*dir, name) {
                Some(path) => files.extend(self.segments.at_path(&path)),
                None if *dir == self.root => files.extend(self.segments.below(name)),
                None => {}
            }
        }
        let mut must_wait = false;
        for file in &files {
            must_wait |= self.block_if_live(*file, fx);
        }
        if must_wait {
            return false;
        }
        for file in files {
            self.bypass(file, fx);
            self.segments.remove(file);
        }
        for (_, name) in names.iter().filter(|(dir, _)| *dir == self.root) {
            self.segments.remove_directory(name);
        }
        true
    }

    /// If the segment is in a live generation, requests its retirement and blocks the segment.
    fn block_if_live(&mut self, file: File, fx: &mut impl Emit) -> bool {
        let Some(segment) = self.segments.get(file) else {
            return false;
        };
        let is_live = self.store.is_live(segment.generation);
        plant!(fx, "journaled-segment-changed-before-retirement" => let is_live = false);
        if is_live {
            self.store.retire(segment.generation);
            if !std::mem::replace(&mut segment.is_blocked, true) {
                self.blocked.push(file);
            }
            self.bypass(file, fx);
        } else {
            segment.journaled_to = 0;
        }
        is_live
    }

    /// Holds an operation until the next retirement. After a failure there will be none.
    fn hold(&mut self, op: Op, what: DiskOp, fx: &mut impl Emit) -> Option<DiskOp> {
        sometimes!(fx, "an operation waited for the journal to retire");
        match self.stage {
            JournalStage::Failed => self.completions.push_back((op, Err(Fault::Broken))),
            _ => self.held.push((op, what)),
        }
        None
    }

    /// Decides again about the held operations, in order, because a generation was retired.
    pub(crate) fn release_held(&mut self, now: Time, fx: &mut impl Emit) {
        for file in self.blocked.drain(..) {
            if let Some(segment) = self.segments.get(file) {
                segment.is_blocked = false;
            }
        }
        for (op, what) in std::mem::take(&mut self.held) {
            self.resubmit(now, op, what, fx);
        }
    }

    pub(crate) fn resubmit(&mut self, now: Time, op: Op, what: DiskOp, fx: &mut impl Emit) {
        if let Some(what) = self.take(now, op, what, fx) {
            fx.disk(op, what);
        }
    }

    /// Records a change that the journal does not have.
    fn require_real_sync(&mut self, file: File, fx: &mut impl Emit) {
        self.bypass(file, fx);
        self.segments.release(file, false);
    }

    /// Turns the syncs that wait for the next commit into real ones.
    pub(crate) fn bypass(&mut self, file: File, fx: &mut impl Emit) {
        let waiters = (self.segments.get(file)).map(|it| std::mem::take(&mut it.waiters));
        for op in waiters.into_iter().flatten() {
            self.on_real_sync(op, file);
            fx.disk(op, DiskOp::Sync(file));
        }
    }

    /// Issues a real sync in place of a journaled one whose commit has failed.
    pub(crate) fn sync_really(&mut self, op: Op, file: File, fx: &mut impl Emit) {
        self.on_real_sync(op, file);
        fx.disk(op, DiskOp::Sync(file));
        self.bypass(file, fx);
    }

    fn on_real_sync(&mut self, op: Op, file: File) {
        self.segments.release(file, true);
        self.segments.begin_sync(file);
        self.observed.insert(op, Observed::Sync(file));
    }
}
