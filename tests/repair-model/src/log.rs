//! A replica's log. Its history of leader epochs says which record belongs at each offset, so a
//! hole keeps the identity of the record that it lacks.

/// The most records in a run.
pub const MAX_RECORDS: usize = 4;

/// A record's identity, which stands for its offset and leader epoch. Later records have higher
/// ones.
pub type Record = u8;

/// The records of one replica, and their holes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// Zero marks the end.
    records: [Record; MAX_RECORDS],
    /// One bit per offset.
    holes: u8,
}

impl Log {
    /// The end offset, including holes.
    pub fn end(&self) -> usize {
        self.records.iter().take_while(|it| **it != 0).count()
    }

    /// The end offset without the holes at the end.
    pub fn intact_end(&self) -> usize {
        let last = (0..self.end()).rfind(|offset| !self.is_hole(*offset));
        last.map_or(0, |offset| offset + 1)
    }

    pub fn record(&self, offset: usize) -> Record {
        assert!(offset < self.end(), "the log has this offset");
        self.records[offset]
    }

    pub fn newest(&self) -> Record {
        self.records.into_iter().max().unwrap_or(0)
    }

    pub fn is_hole(&self, offset: usize) -> bool {
        self.holes & 1 << offset != 0
    }

    pub fn holes(&self) -> impl Iterator<Item = usize> {
        (0..self.end()).filter(|offset| self.is_hole(*offset))
    }

    /// Whether this log can supply the record that `other` has at `offset`.
    pub fn supplies(&self, other: &Log, offset: usize) -> bool {
        self.records[offset] == other.record(offset) && !self.is_hole(offset)
    }

    /// The offset at which the two logs diverge, or the shorter one ends.
    pub fn shared_end(&self, other: &Log) -> usize {
        let same = (0..self.end()).take_while(|it| self.records[*it] == other.records[*it]);
        same.count()
    }

    /// Whether this log has all of `other`, and more.
    pub fn continues(&self, other: &Log) -> bool {
        self.shared_end(other) == other.end() && other.end() < self.end()
    }

    pub fn append(&mut self, record: Record) {
        self.records[self.end()] = record;
    }

    /// Appends the next offset of a log that continues this one, even if that is a hole.
    pub fn append_from(&mut self, other: &Log) {
        assert!(other.continues(self), "the logs have not diverged");
        let offset = self.end();
        self.append(other.record(offset));
        self.holes |= other.holes & 1 << offset;
    }

    pub fn truncate(&mut self, end: usize) {
        self.records[end..].fill(0);
        self.holes &= (1 << end) - 1;
    }

    pub fn corrupt(&mut self, offset: usize) {
        self.holes |= 1 << offset;
    }

    pub fn fill(&mut self, offset: usize) {
        self.holes &= !(1 << offset);
    }
}
