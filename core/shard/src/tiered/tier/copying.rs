//! The leader of a restored partition copies its source's segments, oldest first, if
//! `remote.log.restore.copy` is set. That yields to all its other calls and has its own backoff, so
//! a lost source does not stop uploads.

use ottla_log::remote::{Manifest, RemoteSegment};
use ottla_machine::{LeaderEpoch, Offset, StoreOp, StoreOutput};

use super::{Call, Tier, Visit};
use crate::tiered::copy::SegmentCopy;
use crate::tiered::requests::Backoff;

#[derive(Clone, Debug, Default)]
pub(super) struct Copying {
    current: Option<SegmentCopy>,
    /// The segments before this offset are copied, or cannot be for now.
    from: Offset,
    backoff: Backoff,
}

impl Copying {
    /// The id of the segment that is being written.
    pub fn id(&self) -> Option<u64> {
        self.current.as_ref().map(|it| it.segment.id)
    }

    /// The finished copy, and the position of its original in a manifest.
    fn finished(&self, manifest: &Manifest) -> Option<(RemoteSegment, usize)> {
        let copy = self.current.as_ref().filter(|it| it.is_done())?;
        let mut segments = manifest.segments.iter();
        let position = segments.position(|it| it.id == copy.original)?;
        Some((copy.segment, position))
    }

    pub fn has_finished(&self, manifest: &Manifest) -> bool {
        self.finished(manifest).is_some()
    }

    /// Replaces the original of the finished copy.
    pub fn revise(&self, manifest: &mut Manifest) {
        if let Some((copy, position)) = self.finished(manifest) {
            let end = manifest.segments[position].end;
            manifest.segments[position] = RemoteSegment { end, ..copy };
        }
    }

    /// Ends the copy once the manifest no longer has its original. If that has expired, the next
    /// sweep deletes the copy.
    pub fn on_committed(&mut self, manifest: &Manifest) {
        let is_listed = |id| manifest.segments.iter().any(|it| it.id == id);
        self.current.take_if(|it| !is_listed(it.original));
    }
}

impl Tier {
    /// Issues the next operation of the copy. The manifest is claimed, and no call is in flight.
    pub(super) fn continue_copy(&mut self, epoch: LeaderEpoch, v: &mut Visit<'_>) {
        if !v.config.copies_source {
            self.copying = Copying::default();
            return;
        }
        let throttled_until = v.quota.exceeded_until(v.now.mono);
        let until = (self.copying.backoff.until).max(throttled_until.unwrap_or_default());
        if v.now.mono < until {
            return v.wake_by(until);
        }
        if self.copying.current.is_none() {
            self.copying.current = self.next_copy(epoch, v);
        }
        let current = self.copying.current.as_ref();
        let Some(operation) = current.and_then(SegmentCopy::next_operation) else {
            return;
        };
        if Tier::may_call(v) {
            if let StoreOp::Put(_, object, _) = &operation {
                v.quota.record(v.now.mono, object.len());
            }
            self.call(Call::Copy, operation, v);
        }
    }

    fn next_copy(&mut self, epoch: LeaderEpoch, v: &mut Visit<'_>) -> Option<SegmentCopy> {
        let manifest = self.manifest.as_ref()?;
        let mut later = manifest.segments_from(self.copying.from).iter();
        let Some(original) = later.find(|it| manifest.origin_of(it).is_some()) else {
            // An operator may put the objects of a skipped segment back.
            self.copying.from = Offset(0);
            self.copying.backoff.until = v.now.mono.after_ms(v.settings.max_backoff_ms);
            return None;
        };
        let segment = RemoteSegment {
            epoch,
            id: v.rng.next_u64(),
            ..*original
        };
        let source = (original.id, manifest.dir_of(&self.dir, original));
        Some(SegmentCopy::new(source, segment, &self.dir))
    }

    pub(super) fn on_copied(&mut self, result: Result<StoreOutput, String>, v: &mut Visit<'_>) {
        let Some(copy) = &mut self.copying.current else {
            return;
        };
        let why = match result.map(|output| copy.on_done(output)) {
            Ok(Ok(())) => return self.copying.backoff.reset(),
            Ok(Err(why)) => {
                self.copying.from = copy.segment.end;
                self.copying.current = None;
                self.sweep.restart(v.now.mono, v.settings.interval_ms);
                format!("{why}. Restore the object, or give up its records (ottla topic trim)")
            }
            Err(why) => {
                self.copying.backoff.extend(v.now.mono, v.settings);
                why
            }
        };
        let text = format!("{}: {why}", v.partition.dir_name);
        v.requests.report(v.now.mono, text, v.fx);
    }
}
