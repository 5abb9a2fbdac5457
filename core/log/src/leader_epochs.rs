//! The leader epoch cache, which maps each leader epoch to its start offset.
//!
//! Invariants:
//! - Increasing epochs: epochs and their start offsets are strictly increasing.

use ottla_machine::{LeaderEpoch, Offset};

/// The epochs of one log, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochs(Vec<(LeaderEpoch, Offset)>);

impl LeaderEpochs {
    /// Builds the cache from checkpoint entries by assigning them in order, which drops conflicting
    /// entries.
    pub(crate) fn from_entries(entries: Vec<(LeaderEpoch, Offset)>) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for (epoch, start) in entries {
            if epoch > epochs.latest() {
                epochs.assign(epoch, start);
            }
        }
        epochs
    }

    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    pub(crate) fn latest(&self) -> LeaderEpoch {
        self.0.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Starts `epoch` at `start`, unless it or a later epoch has already started. Returns whether
    /// the cache changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch <= self.latest() {
            return false;
        }
        // As in Kafka, an epoch without records is dropped.
        self.truncate_end(start);
        self.0.push((epoch, start));
        true
    }

    /// Records that recovery found a batch of `epoch` at `base`, without implying anything about
    /// later batches. Removes conflicting entries and returns whether the cache changed.
    pub(crate) fn found(&mut self, epoch: LeaderEpoch, base: Offset) -> bool {
        if self.at(base) == epoch {
            return false;
        }
        // Later entries are consistent with this batch if their epochs are larger. The entry for
        // this batch may have been trimmed when the log start offset passed it.
        let after = self.0.partition_point(|(_, start)| *start <= base);
        let before = after.checked_sub(1).map(|last| self.0[last]);
        let later = self.0.get(after).is_some_and(|(next, _)| epoch < *next);
        if later && before.is_none_or(|(last, start)| last < epoch && start < base) {
            self.0.insert(after, (epoch, base));
            return true;
        }
        let cut = self.truncate_end(base);
        self.assign(epoch, base) || cut
    }

    /// Like [`LeaderEpochs::found`], but only for an epoch that recovery can have missed in a hole:
    /// it starts earlier than assumed, or lies between two known ones. Keeps all later epochs.
    pub(crate) fn found_in_filled_hole(&mut self, epoch: LeaderEpoch, base: Offset) -> bool {
        let after = self.0.partition_point(|(_, start)| *start <= base);
        let next = self.0.get(after).map(|(next, _)| *next);
        if epoch <= self.at(base) || next.is_some_and(|it| it < epoch) {
            return false;
        }
        self.0.retain(|it| it.0 != epoch && it.1 != base);
        let at = self.0.partition_point(|(_, start)| *start < base);
        self.0.insert(at, (epoch, base));
        true
    }

    /// Removes the epochs that start at or after `end`, the new log end offset.
    pub(crate) fn truncate_end(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        let kept = self.0.partition_point(|(_, start)| *start < end);
        self.0.truncate(kept);
        before != self.0.len()
    }

    /// Undoes the appends from `from` on. The latest epoch is preserved and starts no later than
    /// `from`.
    pub(crate) fn undo(&mut self, from: Offset) -> bool {
        match self.0.last().copied() {
            Some((epoch, start)) if start > from => {
                self.0.retain(|(_, start)| *start < from);
                self.0.push((epoch, from));
                true
            }
            _ => false,
        }
    }

    /// Trims the cache to `start`, the new log start offset.
    pub(crate) fn truncate_start(&mut self, start: Offset) -> bool {
        let below = self.0.partition_point(|(_, old)| *old <= start);
        match below.checked_sub(1) {
            Some(last) if last > 0 || self.0[last].1 < start => {
                self.0.drain(..last);
                self.0[0].1 = start;
                true
            }
            _ => false,
        }
    }

    /// The largest epoch at or below `epoch` and its end offset, given the log end offset `end`.
    pub(crate) fn end_of(&self, epoch: LeaderEpoch, end: Offset) -> (LeaderEpoch, Offset) {
        let undefined = (LeaderEpoch::NONE, Offset(-1));
        if epoch <= LeaderEpoch::NONE {
            return undefined;
        }
        if epoch == self.latest() {
            return (epoch, end);
        }
        let higher = self.0.partition_point(|(known, _)| *known <= epoch);
        match (higher.checked_sub(1), self.0.get(higher)) {
            (_, None) => undefined,
            // The epoch precedes all known epochs, so it ended where the first one starts.
            (None, Some((_, start))) => (epoch, *start),
            (Some(floor), Some((_, start))) => (self.0[floor].0, *start),
        }
    }

    /// The epoch of the record at `offset`.
    pub(crate) fn at(&self, offset: Offset) -> LeaderEpoch {
        let after = self.0.partition_point(|(_, start)| *start <= offset);
        after
            .checked_sub(1)
            .map_or(LeaderEpoch::NONE, |at| self.0[at].0)
    }

    pub(crate) fn check(&self) {
        assert!(
            self.0
                .windows(2)
                .all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1),
            "increasing epochs: {:?}",
            self.0
        );
    }
}

/// The first offset from which `leader-epoch-checkpoint` lacks one kind of change.
#[derive(Clone, Copy, Debug, Default)]
struct Lag {
    /// The changes that no rewrite covers.
    unsaved: Option<Offset>,
    /// The changes that the rewrite in progress covers.
    saving: Option<Offset>,
}

impl Lag {
    fn include(&mut self, from: Offset) {
        self.unsaved = Some(self.unsaved.map_or(from, |known| known.min(from)));
    }

    fn first(&self) -> Option<Offset> {
        self.unsaved.into_iter().chain(self.saving).min()
    }
}

/// The leader epoch cache, and the extent to which `leader-epoch-checkpoint` lags behind it.
///
/// A new epoch need not be saved while it starts in the active segment. Recovery reads that entire
/// segment, in Ottla and in Kafka, and finds the epoch in the batches. A failover therefore writes
/// no file per partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedEpochs {
    known: LeaderEpochs,
    /// Epochs that were added at the end.
    added: Lag,
    /// All other changes.
    changed: Lag,
}

impl SavedEpochs {
    pub(crate) fn known(&self) -> &LeaderEpochs {
        &self.known
    }

    /// Loads the entries from the checkpoint file.
    pub(crate) fn load(&mut self, entries: Vec<(LeaderEpoch, Offset)>) {
        self.known = LeaderEpochs::from_entries(entries);
    }

    /// Marks the file as out of date for offsets from `from` on.
    pub(crate) fn differ_from(&mut self, from: Offset) {
        self.changed.include(from);
    }

    fn note(&mut self, changed: bool, from: Offset) {
        if changed {
            self.differ_from(from);
        }
    }

    /// See [`LeaderEpochs::assign`].
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.known.assign(epoch, start) {
            self.added.include(start);
        }
    }

    /// See [`LeaderEpochs::found`].
    pub(crate) fn found(&mut self, epoch: LeaderEpoch, base: Offset) {
        let is_new = epoch > self.known.latest();
        match self.known.found(epoch, base) {
            true if is_new => self.added.include(base),
            changed => self.note(changed, base),
        }
    }

    /// See [`LeaderEpochs::found_in_filled_hole`].
    pub(crate) fn found_in_filled_hole(&mut self, epoch: LeaderEpoch, base: Offset) {
        let changed = self.known.found_in_filled_hole(epoch, base);
        self.note(changed, base);
    }

    /// The same for an epoch of remote records, which does not hold back the recovery point.
    pub(crate) fn found_in_store(&mut self, epoch: LeaderEpoch, start: Offset) {
        let changed = self.known.found_in_filled_hole(epoch, start);
        self.note(changed, Offset(i64::MAX));
    }

    /// See [`LeaderEpochs::truncate_end`].
    pub(crate) fn truncate_end(&mut self, end: Offset) {
        let cut = self.known.truncate_end(end);
        self.note(cut, end);
    }

    /// See [`LeaderEpochs::undo`].
    pub(crate) fn undo(&mut self, from: Offset) {
        let undone = self.known.undo(from);
        self.note(undone, from);
    }

    /// See [`LeaderEpochs::truncate_start`].
    pub(crate) fn truncate_start(&mut self, start: Offset) {
        let moved = self.known.truncate_start(start);
        self.note(moved, Offset(i64::MAX));
    }

    /// The offset below which the file is up to date, apart from new epochs that start at or after
    /// `deferred_from`.
    pub(crate) fn saved_to(&self, deferred_from: Offset) -> Offset {
        let added = self.added.first().filter(|start| *start < deferred_from);
        let unsaved = added.into_iter().chain(self.changed.first());
        unsaved.min().unwrap_or(Offset(i64::MAX))
    }

    /// Whether the file needs rewriting, apart from new epochs that start at or after
    /// `deferred_from`. An epoch without records is never the reason. Otherwise, a broker with
    /// thousands of idle partitions would write thousands of files.
    pub(crate) fn wants_saving(
        &self,
        written: Offset,
        assigned: Offset,
        deferred_from: impl FnOnce() -> Offset,
    ) -> bool {
        let has_records = |from: &Offset| *from != written || *from != assigned;
        let added = self.added.unsaved.filter(has_records);
        self.changed.unsaved.filter(has_records).is_some()
            || added.is_some_and(|start| start < deferred_from())
    }

    /// Records that a rewrite of the file has started.
    pub(crate) fn begin_saving(&mut self) {
        for lag in [&mut self.added, &mut self.changed] {
            lag.saving = lag.unsaved.take();
        }
    }

    /// Records whether the rewrite succeeded.
    pub(crate) fn end_saving(&mut self, is_written: bool) {
        for lag in [&mut self.added, &mut self.changed] {
            if let Some(from) = lag.saving.take().filter(|_| !is_written) {
                lag.include(from);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        LeaderEpochs::from_entries(
            entries
                .iter()
                .map(|(e, o)| (LeaderEpoch(*e), Offset(*o)))
                .collect(),
        )
    }

    #[test]
    fn epoch_ends_where_the_next_one_starts() {
        let e = epochs(&[(2, 5), (4, 10), (7, 20)]);
        let end = |epoch| {
            let (e, o) = e.end_of(LeaderEpoch(epoch), Offset(30));
            (e.0, o.0)
        };
        assert_eq!(end(1), (1, 5));
        assert_eq!(end(2), (2, 10));
        assert_eq!(end(3), (2, 10));
        assert_eq!(end(4), (4, 20));
        assert_eq!(end(7), (7, 30));
        assert_eq!(end(8), (-1, -1));
        assert_eq!(end(-1), (-1, -1));
        assert_eq!(e.at(Offset(4)), LeaderEpoch::NONE);
        assert_eq!(e.at(Offset(9)), LeaderEpoch(2));
        assert_eq!(e.at(Offset(10)), LeaderEpoch(4));
    }

    #[test]
    fn cache_is_truncated_at_both_ends() {
        let mut e = epochs(&[(2, 5), (4, 10), (7, 20)]);
        assert!(e.truncate_start(Offset(12)));
        assert_eq!(e, epochs(&[(4, 12), (7, 20)]));
        assert!(!e.truncate_start(Offset(12)));
        assert!(e.truncate_end(Offset(20)));
        assert_eq!(e, epochs(&[(4, 12)]));
        e.check();
    }

    #[test]
    fn latest_epoch_survives_an_undo() {
        let mut e = epochs(&[(2, 5), (4, 10), (7, 20)]);
        assert!(e.undo(Offset(15)));
        assert_eq!(e, epochs(&[(2, 5), (4, 10), (7, 15)]));
        assert!(e.undo(Offset(10)));
        assert_eq!(e, epochs(&[(2, 5), (7, 10)]));
        assert!(!e.undo(Offset(10)));
    }

    #[test]
    fn batch_below_known_epochs_preserves_later_entries() {
        let mut e = epochs(&[(18, 38), (20, 50)]);
        for (epoch, base) in [(6, 30), (6, 33), (7, 35), (18, 41)] {
            e.found(LeaderEpoch(epoch), Offset(base));
        }
        assert_eq!(e, epochs(&[(6, 30), (7, 35), (18, 38), (20, 50)]));
        // A larger epoch at an earlier offset invalidates the entries after it.
        assert!(e.found(LeaderEpoch(21), Offset(45)));
        assert_eq!(e, epochs(&[(6, 30), (7, 35), (18, 38), (21, 45)]));
    }

    #[test]
    fn conflicting_checkpoint_entries_are_dropped() {
        assert_eq!(epochs(&[(3, 5), (2, 8), (4, 5)]), epochs(&[(4, 5)]));
        epochs(&[(3, 5), (4, 4), (9, 9), (8, 1)]).check();
    }
}
