//! A replica's log, with one record per batch. An offset and a leader epoch identify a record.
//!
//! A hole keeps the epoch that the replica assumes for it. Recovery may have had to guess that.

use std::ops::Range;

/// The most records in a run.
pub const MAX_RECORDS: usize = 4;

/// A leader epoch. Only the epochs that have records are counted. Epoch 0 has started before
/// offset 0, with records that every replica has.
pub type Epoch = u8;

/// The records of one replica, and their holes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// Four bits per offset.
    epochs: u16,
    end: u8,
    /// One bit per offset.
    holes: u8,
    /// The holes whose epoch is a guess.
    guesses: u8,
}

impl Log {
    /// The end offset, including holes.
    pub fn end(&self) -> u8 {
        self.end
    }

    /// The end offset without the holes at the end.
    pub fn intact_end(&self) -> u8 {
        let last = (0..self.end).rfind(|offset| !self.is_hole(*offset));
        last.map_or(0, |offset| offset + 1)
    }

    /// A number that identifies the log.
    pub fn bits(&self) -> u32 {
        let [low, high] = self.epochs.to_le_bytes();
        u32::from_le_bytes([low, high, self.end, self.holes << 4 | self.guesses])
    }

    pub fn epoch(&self, offset: u8) -> Epoch {
        assert!(offset < self.end, "the log has this offset");
        (self.epochs >> (4 * offset) & 0xf) as Epoch
    }

    fn epoch_before(&self, offset: u8) -> Epoch {
        offset.checked_sub(1).map_or(0, |it| self.epoch(it))
    }

    /// The start of the first hole, or else the end offset.
    pub fn first_missing(&self) -> u8 {
        self.holes().next().unwrap_or(self.end)
    }

    /// The epoch of the record before that offset.
    pub fn intact_epoch(&self) -> Epoch {
        self.epoch_before(self.first_missing())
    }

    pub fn last_epoch(&self) -> Epoch {
        self.epoch_before(self.end)
    }

    pub fn is_hole(&self, offset: u8) -> bool {
        self.holes & 1 << offset != 0
    }

    pub fn is_guess(&self, offset: u8) -> bool {
        self.guesses & 1 << offset != 0
    }

    pub fn holes(&self) -> impl Iterator<Item = u8> {
        (0..self.end).filter(|offset| self.is_hole(*offset))
    }

    /// The holes, with adjacent ones merged.
    pub fn hole_ranges(&self) -> impl Iterator<Item = Range<u8>> {
        let starts = self.holes().filter(|it| *it == 0 || !self.is_hole(it - 1));
        starts.map(|start| start..self.hole_end(start))
    }

    fn hole_end(&self, offset: u8) -> u8 {
        offset + (self.holes >> offset).trailing_ones() as u8
    }

    /// The epoch of the intact record at this offset.
    pub fn record(&self, offset: u8) -> Option<Epoch> {
        (offset < self.end && !self.is_hole(offset)).then(|| self.epoch(offset))
    }

    /// Whether this log has an intact copy of the record that `other` has at `offset`.
    pub fn has_copy(&self, other: &Log, offset: u8) -> bool {
        self.record(offset) == Some(other.epoch(offset))
    }

    /// Whether `other` accepts this log's record for its hole; see `core/log/src/scrub/fill.rs`.
    pub fn can_fill(&self, other: &Log, offset: u8) -> bool {
        if !other.is_guess(offset) {
            return self.has_copy(other, offset);
        }
        let anchor = other.hole_end(offset);
        let shows_history = |it| self.record(it) == Some(other.epoch(anchor));
        self.record(offset).is_some()
            && anchor < other.end
            && (shows_history(offset) || shows_history(anchor))
    }

    /// The largest epoch at or below `epoch`, and its end offset (KIP-101).
    fn epoch_end(&self, epoch: Epoch) -> (Epoch, u8) {
        let end = (0..self.end).find(|it| epoch < self.epoch(*it));
        let end = end.unwrap_or(self.end);
        (self.epoch_before(end), end)
    }

    /// Whether `source` would need a guessed epoch to tell if this log diverges from its own.
    pub fn depends_on_guess(&self, source: &Log) -> bool {
        let (_, end) = source.epoch_end(self.last_epoch());
        let guesses = (0..end).rev().take_while(|it| source.is_guess(*it));
        guesses.last().is_some_and(|start| start < self.end)
    }

    /// The offset to which a fetch from `source` truncates this log, if it does (KIP-279).
    pub fn divergence(&self, source: &Log) -> Option<u8> {
        let (epoch, end) = source.epoch_end(self.last_epoch());
        if epoch == self.last_epoch() && self.end <= end {
            return None;
        }
        Some(match self.epoch_end(epoch) {
            (known, own) if known == epoch => own.min(end),
            (_, own) => own,
        })
    }

    fn set_epoch(&mut self, offset: u8, epoch: Epoch) {
        self.epochs = self.epochs & !(0xf << (4 * offset)) | u16::from(epoch) << (4 * offset);
    }

    pub fn append(&mut self, epoch: Epoch) {
        self.set_epoch(self.end, epoch);
        self.end += 1;
    }

    /// Appends a hole whose epoch is a guess.
    pub fn append_hole(&mut self) {
        self.holes |= 1 << self.end;
        self.guesses |= 1 << self.end;
        self.append(self.last_epoch());
    }

    pub fn truncate(&mut self, end: u8) {
        self.end = self.end.min(end);
        self.epochs &= ((1u32 << (4 * end)) - 1) as u16;
        self.holes &= (1 << end) - 1;
        self.guesses &= self.holes;
    }

    pub fn corrupt(&mut self, offset: u8) {
        self.holes |= 1 << offset;
    }

    /// Only for the committed log: the record at `offset` may be replaced by any other.
    pub fn give_up(&mut self, offset: u8) {
        self.holes |= 1 << offset;
        self.guesses &= !(1 << offset);
    }

    /// Whether an accepted loss lets `other` take this log's record for a hole with a guessed
    /// epoch. It then needs no proof that both have the same history.
    pub fn may_fit(&self, other: &Log, offset: u8) -> bool {
        let anchor = other.hole_end(offset);
        let fits = |epoch| {
            other.epoch_before(offset) <= epoch
                && (other.end <= anchor || epoch <= other.epoch(anchor))
        };
        other.is_guess(offset) && self.record(offset).is_some_and(fits)
    }

    pub fn fill(&mut self, offset: u8, source: &Log) {
        self.set_epoch(offset, source.epoch(offset));
        self.holes &= !(1 << offset);
        self.guesses &= self.holes;
        // Epochs never decrease, so the rest of a guess starts from this one.
        for later in offset + 1..self.hole_end(offset + 1) {
            self.set_epoch(later, self.epoch(later).max(self.epoch(offset)));
        }
    }

    /// Assumes that no epoch starts in a hole from `known_to` on. The log ends with a record.
    pub fn guess_epochs(&mut self, known_to: u8) {
        let before = *self;
        for hole in before.hole_ranges().filter(|it| known_to < it.end) {
            for offset in hole.start.max(known_to)..hole.end {
                self.set_epoch(offset, self.epoch_before(offset));
            }
            if self.epoch_before(hole.end) != self.epoch(hole.end) {
                hole.for_each(|offset| self.guesses |= 1 << offset);
            }
        }
    }
}
