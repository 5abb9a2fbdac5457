//! Distinguishes corruption from a torn write in a log where each run of the process starts one
//! epoch ([`crate::LogConfig::one_epoch_per_run`]): the metadata log of a single-node quorum.
//!
//! Each run makes the existing log durable before it starts its epoch. If valid batches of two
//! epochs follow an invalid batch, the run that wrote the second epoch must have found that batch
//! intact, so it was corrupted later. Batches of a single epoch prove nothing, because a power
//! failure can lose any part of the unsynced data.
//!
//! The search advances one byte at a time, because the length of an invalid batch cannot be
//! trusted.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Batch, HEADER_LEN, Header};

/// The largest batch to search for. The batch that starts a leader's epoch is much smaller.
const BATCH: usize = 16 << 10;

/// A search for a later epoch in one file.
#[derive(Clone, Debug)]
pub(crate) struct LaterEpochs {
    /// The file position of the first byte in `held`.
    at: u64,
    held: Vec<u8>,
    end: u64,
    offset: Offset,
    /// The epoch of the first valid batch found, which may also be the epoch of the invalid batch.
    first: Option<i32>,
    found: Option<u64>,
}

impl LaterEpochs {
    /// Starts a search between `position` (exclusive) and `end` for batches with offsets after
    /// `offset`.
    pub(crate) fn new(position: u64, end: u64, offset: Offset) -> LaterEpochs {
        LaterEpochs {
            at: (position + 1).min(end),
            held: Vec::new(),
            end,
            offset,
            first: None,
            found: None,
        }
    }

    /// The position and length of the next read, at most `most` bytes, or `None` if the search is
    /// over.
    pub(crate) fn ask(&self, most: usize) -> Option<(u64, u32)> {
        let at = self.at + self.held.len() as u64;
        let left = self.end.saturating_sub(at).min(most as u64);
        (left > 0 && self.found.is_none()).then_some((at, left as u32))
    }

    /// Processes the result of a read. Empty input means the end of the file.
    pub(crate) fn feed(&mut self, bytes: &Bytes) {
        if bytes.is_empty() {
            self.end = self.at + self.held.len() as u64;
        }
        self.held.extend_from_slice(bytes);
        let last = self.at + self.held.len() as u64 == self.end;
        // A batch may span the end of this chunk, so search the last bytes with the next one.
        let whole = self.held.len().saturating_sub(if last { 0 } else { BATCH });
        for place in 0..whole {
            let Some(epoch) = self.epoch_at(place) else {
                continue;
            };
            if epoch > *self.first.get_or_insert(epoch) {
                self.found = Some(self.at + place as u64);
                break;
            }
        }
        self.held.drain(..whole);
        self.at += whole as u64;
    }

    /// The position of a batch with a later epoch than the first valid batch, if one was found.
    pub(crate) fn found(&self) -> Option<u64> {
        self.found
    }

    /// The epoch of the valid batch at position `place` in the buffer, if there is one.
    fn epoch_at(&self, place: usize) -> Option<i32> {
        let header = Header::parse(&self.held[place..]).ok()?;
        let plausible =
            (HEADER_LEN..=BATCH).contains(&header.size()) && header.base_offset > self.offset.0;
        let bytes = self.held.get(place..place + header.size())?;
        let whole = plausible && Batch::parse(bytes).is_ok_and(|batch| batch.crc_is_right());
        whole.then_some(header.partition_leader_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_record::{Builder, BuilderSettings};

    fn batch(offset: i64, epoch: i32) -> Bytes {
        let mut builder = Builder::new(BuilderSettings {
            base_offset: offset,
            leader_epoch: epoch,
            ..BuilderSettings::default()
        });
        builder.append(5, None, Some(b"value"), &[]);
        builder.finish()
    }

    fn search(file: &[u8], most: usize) -> Option<u64> {
        let mut later_epochs = LaterEpochs::new(0, file.len() as u64, Offset(9));
        while let Some((at, len)) = later_epochs.ask(most) {
            let chunk = &file[at as usize..at as usize + len as usize];
            later_epochs.feed(&Bytes::copy_from_slice(chunk));
        }
        later_epochs.found()
    }

    #[test]
    fn only_valid_batches_of_two_epochs_are_evidence() {
        let junk = vec![2; 40_000];
        let first = batch(11, 3);
        for most in [1, 100, 4096, 1 << 20] {
            let both = [&junk[..], &first, &junk, &batch(12, 4)].concat();
            assert_eq!(
                search(&both, most),
                Some(80_000 + first.len() as u64),
                "{most}"
            );
            let mut torn = both.clone();
            torn.pop();
            assert_eq!(search(&torn, most), None);
            let same = [&junk[..], &first, &batch(12, 3), &batch(9, 4)].concat();
            assert_eq!(search(&same, most), None);
            assert_eq!(search(&[&junk[..], &batch(12, 4)].concat(), most), None);
        }
    }
}
