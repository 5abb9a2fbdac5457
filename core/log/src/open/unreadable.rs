//! Handles a read that fails while a log is being opened. It ends the attempt, but says nothing
//! about the other logs on the disk.

use bytes::Bytes;
use ottla_machine::{DiskOutput, Emit, Fault, sometimes};

use super::segment_scan::{ScanStep, SegmentScan};
use super::{Opening, OpeningStage};
use crate::LogEvent;

impl Opening {
    pub(super) fn is_failed_read(&self, seq: u64, result: &Result<DiskOutput, Fault>) -> bool {
        let is_loading = self.owns(seq) && !self.is_writing();
        matches!(result, Err(Fault::Broken)) && (is_loading || self.log.ops.is_read(seq))
    }

    fn is_writing(&self) -> bool {
        matches!(
            self.stage,
            OpeningStage::Remote(_) | OpeningStage::Marking(_)
        )
    }

    pub(super) fn on_failed_read(&mut self, seq: u64, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        sometimes!(fx, "a read failed while a log was being opened");
        let is_loading = self.owns(seq);
        self.log.ops.take(seq);
        if self.ignores_unreadable_files && is_loading {
            return self.on_step(seq, Err(Fault::Gone), fx, out);
        }
        let file = match std::mem::replace(&mut self.stage, OpeningStage::Directory) {
            stage @ (OpeningStage::TimesReading(..) | OpeningStage::TailFirst(_))
                if self.ignores_unreadable_files =>
            {
                self.stage = stage;
                return self.on_step(seq, Ok(DiskOutput::Read(Bytes::new())), fx, out);
            }
            OpeningStage::Scanning(scanning) if self.ignores_unreadable_files => {
                return self.skip_unreadable(*scanning, fx);
            }
            OpeningStage::SettingAside(mut aside) if self.ignores_unreadable_files => {
                let output = aside.skip_unreadable(&self.log);
                self.stage = OpeningStage::SettingAside(aside);
                return self.on_step(seq, Ok(output), fx, out);
            }
            OpeningStage::SettingAside(aside) => aside.open_file(),
            OpeningStage::TimesReading(_, file) | OpeningStage::TailFirst(file) => Some(file),
            OpeningStage::Scanning(scanning) => Some(scanning.file),
            OpeningStage::Epochs(mut load)
            | OpeningStage::Aborted(mut load, _)
            | OpeningStage::Snapshot(mut load, _)
            | OpeningStage::TailIndex(mut load)
            | OpeningStage::TailTimes(mut load) => {
                // The load closes its file.
                load.on_done(Err(Fault::Broken), fx);
                None
            }
            _ => None,
        };
        let untracked = file.filter(|it| self.log.segment_of(*it).is_none());
        self.log.files_to_close.extend(untracked);
        self.failed = Some(Fault::Broken);
    }

    fn skip_unreadable(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        match std::mem::replace(&mut scanning.step, ScanStep::Finishing) {
            ScanStep::Reading(mut verifier) => {
                verifier.on_unreadable();
                self.verify(scanning, verifier, fx);
            }
            ScanStep::Inspecting(finding) => self.on_inspected(scanning, finding, &[], fx),
            step => unreachable!("{step:?} issues no read"),
        }
    }
}
