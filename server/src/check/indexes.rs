//! Validates a segment's offset, time and transaction indexes against its batches.

use std::fs;
use std::path::Path;

use ottla_log::files::{offset_index, time_index, transaction_index};
use ottla_record::Header;

/// The facts about a segment's batches that its indexes must agree with.
#[derive(Debug, Default)]
pub struct SegmentSummary {
    seen: Vec<BatchSummary>,
    /// The offsets of the abort markers.
    pub aborts: Vec<i64>,
    /// A batch is corrupt, so the indexes cannot be validated.
    pub is_corrupt: bool,
}

#[derive(Debug)]
struct BatchSummary {
    position: u64,
    last_offset: i64,
    max_timestamp: i64,
}

impl SegmentSummary {
    /// Adds the next batch.
    pub fn add(&mut self, position: u64, header: &Header) {
        self.seen.push(BatchSummary {
            position,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
        });
    }

    /// Whether both indexes of the segment `base` point past its `size` bytes, which shows that the
    /// segment has lost its end.
    pub fn is_truncated(&self, dir: &Path, base: i64, size: u64) -> bool {
        let read = |suffix| fs::read(dir.join(format!("{base:020}.{suffix}"))).unwrap_or_default();
        let end = self.seen.last().map_or(base, |seen| seen.last_offset + 1);
        let offsets = offset_index(&read("index"), u64::MAX).unwrap_or_default();
        let times = time_index(&read("timeindex")).unwrap_or_default();
        let known = times.last().map(|entry| base + i64::from(entry.relative));
        offsets
            .last()
            .is_some_and(|entry| u64::from(entry.position) >= size)
            && known >= Some(end)
    }

    /// Returns the name and error message of each invalid index of the segment `base`.
    pub fn check(&self, dir: &Path, base: i64, size: u64) -> Vec<(String, String)> {
        let read = |suffix: &str| {
            let name = format!("{base:020}.{suffix}");
            let bytes = fs::read(dir.join(&name)).ok();
            (name, bytes)
        };
        let rebuilt = |what: String| {
            format!(
                "{what}: the records are intact, but a lookup that uses this index may fail or miss some"
            )
        };
        let mut wrong = Vec::new();
        if let (name, Some(bytes)) = read("index")
            && let Err(what) = self.check_offset_index(&bytes, base, size)
        {
            wrong.push((name, rebuilt(what)));
        }
        if let (name, Some(bytes)) = read("timeindex")
            && let Err(what) = self.check_time_index(&bytes, base)
        {
            wrong.push((name, rebuilt(what)));
        }
        let (name, bytes) = read("txnindex");
        if let Err(what) = self.check_transaction_index(&bytes.unwrap_or_default()) {
            let text = format!(
                "{what}: read_committed consumers would see aborted records; a running Ottla node rebuilds the index when it verifies the partition"
            );
            wrong.push((name, text));
        }
        wrong
    }

    fn check_offset_index(&self, bytes: &[u8], base: i64, size: u64) -> Result<(), String> {
        let entries = offset_index(bytes, size)
            .ok_or("index entries are out of order or point past the end of the segment")?;
        let wrong = entries.iter().find(|entry| {
            let position = u64::from(entry.position);
            let at = self.seen.binary_search_by_key(&position, |it| it.position);
            !at.is_ok_and(|at| self.seen[at].last_offset == base + i64::from(entry.relative))
        });
        wrong.map_or(Ok(()), |entry| {
            let (position, offset) = (entry.position, base + i64::from(entry.relative));
            Err(format!(
                "the entry for offset {offset} does not match a batch at byte {position}"
            ))
        })
    }

    fn check_time_index(&self, bytes: &[u8], base: i64) -> Result<(), String> {
        let entries = time_index(bytes).ok_or("index entries are out of order")?;
        let wrong = entries.iter().find(|entry| {
            let offset = base + i64::from(entry.relative);
            let at = self.seen.partition_point(|seen| seen.last_offset < offset);
            let there = self.seen.get(at);
            there.is_none_or(|seen| seen.max_timestamp != entry.timestamp)
        });
        wrong.map_or(Ok(()), |entry| {
            let (timestamp, offset) = (entry.timestamp, base + i64::from(entry.relative));
            Err(format!(
                "the entry for timestamp {timestamp} does not match the batch at offset {offset}"
            ))
        })
    }

    fn check_transaction_index(&self, bytes: &[u8]) -> Result<(), String> {
        let (entries, whole) = transaction_index(bytes);
        if !whole {
            return Err("the file ends with an incomplete entry".to_owned());
        }
        let is_missing = |abort: &&i64| entries.iter().all(|entry| entry.last != **abort);
        self.aborts.iter().find(is_missing).map_or(Ok(()), |abort| {
            Err(format!(
                "no entry for the transaction aborted at offset {abort}"
            ))
        })
    }
}
