//! How events of a log reach the compaction that runs on it.

use ottla_machine::{DiskOutput, Emit, Fault, File, Now, Time, sometimes};

use super::{Compaction, Step};
use crate::{Log, LogEvent, LogJob, LogPhase, LogProduct};

impl Log {
    /// Lets the compaction under way take a step, unless there is none.
    pub(super) fn step_compaction<E: Emit>(
        &mut self,
        fx: &mut E,
        step: impl FnOnce(&mut Compaction, &mut Log, &mut E),
    ) {
        let Some(mut compaction) = self.compaction.running.take() else {
            return;
        };
        step(&mut compaction, self, fx);
        let goes_on = compaction.step != Step::Over && !matches!(self.phase, LogPhase::Offline(_));
        self.compaction.running = goes_on.then_some(compaction);
    }

    /// What is to be done elsewhere for a compaction; its product comes to [`Log::on_product`].
    pub fn take_work(&mut self) -> Option<LogJob> {
        self.compaction.running.as_mut()?.work.take()
    }

    /// Takes the product of [`Log::take_work`] in.
    pub fn on_product(&mut self, product: LogProduct, fx: &mut impl Emit) {
        self.step_compaction(fx, |compaction, log, fx| {
            if compaction.step == Step::Working {
                compaction.on_product(log, product, fx);
            }
        });
    }

    /// Whether a compaction goes on at once.
    pub(crate) fn can_compact(&self) -> bool {
        self.compaction
            .running
            .as_deref()
            .is_some_and(|compaction| {
                compaction.step == Step::Ready && compaction.can_commit(self)
                    || compaction.work.is_some()
            })
    }

    /// When it goes on by itself.
    pub(crate) fn compaction_goes_on_at(&self) -> Option<Time> {
        self.compaction.running.as_deref()?.goes_on_at
    }

    /// The swap goes on when it may, a compaction that rests when it has rested, and what there was no room for is tried again.
    pub(crate) fn settle_compaction(&mut self, now: Now, fx: &mut impl Emit) {
        self.step_compaction(fx, |compaction, log, fx| compaction.settle(log, now, fx));
    }

    /// A file of a compaction is open.
    pub(crate) fn on_cleaner_opened(
        &mut self,
        now: Now,
        file: File,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let wanted = self
            .compaction
            .running
            .as_deref()
            .is_some_and(|compaction| {
                let made = compaction.group.as_ref().map(|group| group.file);
                compaction.source.map(|source| source.file) == Some(file) || made == Some(file)
            });
        match (wanted, result) {
            (true, result) => self.on_compaction(now, result, fx, out),
            (false, Ok(_)) => {
                sometimes!(
                    fx,
                    "a file was opened for a compaction that had been given up"
                );
                self.close(file, fx);
            }
            (false, Err(_)) => {}
        }
    }

    /// The end of an operation of a compaction.
    pub(crate) fn on_compaction(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        self.step_compaction(fx, |compaction, log, fx| {
            compaction.on_done(log, now, result, fx, out);
        });
    }

    /// A reader wants a segment that is being replaced; it asks again when that is done.
    pub(crate) fn defer_warming(&mut self, base: i64) -> bool {
        let compaction = self.compaction.running.as_deref_mut();
        let compaction = compaction.filter(|compaction| {
            (compaction.step == Step::Ready || compaction.has_committed())
                && compaction.replaces(base)
        });
        compaction.is_some_and(|compaction| {
            compaction.asked.insert(base);
            true
        })
    }

    /// The log stops: a swap that has begun is finished, all else is given up.
    pub(crate) fn stop_compaction(&mut self, fx: &mut impl Emit) {
        self.step_compaction(fx, |compaction, log, fx| {
            if compaction.has_committed() {
                sometimes!(fx, "a log was stopped while a segment was being replaced");
            } else {
                compaction.give_up(log, fx);
            }
        });
    }

    /// The directory goes. Its open files.
    pub(crate) fn abandon_compaction(&mut self) -> Vec<File> {
        let Some(compaction) = self.compaction.running.take() else {
            return Vec::new();
        };
        self.compaction.ended = true;
        compaction.files().collect()
    }
}
