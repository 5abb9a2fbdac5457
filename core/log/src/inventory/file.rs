//! Parses and prints `.ottla_inventory`, which holds the inventories of a log directory's logs and
//! a checksummed copy of their checkpointed offsets. `FORMAT.md` specifies the bytes.
//!
//! Invariants:
//! - Round trip: parsing printed output returns the original value.
//! - Bounded allocation: the parser's allocations are proportional to the length of its input.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use ottla_machine::{CollectBTree, LeaderEpoch, Offset};
use ottla_record::crc32c;

use super::{Inventory, ListedSegment};
use crate::checkpoint::BadCheckpoint;

/// The file's name.
pub const FILE: &str = ".ottla_inventory";

const MAGIC: &[u8; 4] = b"OTI1";

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventoryFile {
    /// The CRC-32C of each version of `recovery-point-offset-checkpoint` that may be on disk.
    pub recovery_point_crcs: Vec<u32>,
    /// The entries by topic name and partition index.
    pub entries: BTreeMap<(String, i32), InventoryEntry>,
}

/// The stored state of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventoryEntry {
    /// The topic's id.
    pub topic_id: [u8; 16],
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset below which the log is compacted.
    pub cleaned: Offset,
    /// The log's durable data.
    pub log: Inventory,
}

impl InventoryFile {
    /// Whether the file belongs with these contents of `recovery-point-offset-checkpoint`.
    /// Otherwise Kafka, an earlier release or an operator has changed the log directory since.
    pub fn is_current(&self, recovery_points: &[u8]) -> bool {
        self.recovery_point_crcs.contains(&crc32c(recovery_points))
    }

    /// Serializes the file.
    pub fn print(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_list(&mut out, self.recovery_point_crcs.iter(), |out, crc| {
            out.put_u32(*crc);
        });
        put_list(&mut out, self.entries.iter(), |out, (key, entry)| {
            let (topic, index) = key;
            put_list(out, topic.bytes(), |out, byte| out.put_u8(byte));
            out.put_i32(*index);
            put_entry(out, entry);
        });
        out.put_u32(crc32c(&out));
        out
    }

    /// Parses the file.
    pub fn parse(bytes: &[u8]) -> Result<InventoryFile, BadCheckpoint> {
        let bad = |why: &str| BadCheckpoint(why.to_owned());
        let (body, crc) = bytes.split_last_chunk().ok_or(bad("it is too short"))?;
        if crc32c(body) != u32::from_be_bytes(*crc) {
            return Err(bad("CRC mismatch"));
        }
        let mut rest = body.strip_prefix(MAGIC).ok_or(bad("unknown version"))?;
        match take_file(&mut rest) {
            Some(file) if rest.is_empty() => Ok(file),
            _ => Err(bad("its entries are malformed")),
        }
    }
}

fn put_entry(out: &mut Vec<u8>, entry: &InventoryEntry) {
    out.put_slice(&entry.topic_id);
    out.put_i64(entry.high_watermark.0);
    out.put_i64(entry.log_start.0);
    out.put_i64(entry.cleaned.0);
    out.put_u32(0); // the list of nodes, from which release 0.3.0 would choose a leader
    out.put_i64(entry.log.end.0);
    put_list(out, entry.log.segments.iter(), |out, segment| {
        out.put_i64(segment.base.0);
        out.put_u64(segment.bytes);
        out.put_u32(segment.aborted);
        out.put_u64(segment.aborted_checksum);
    });
    let epochs: Vec<_> = entry.log.all_epochs().collect();
    put_list(out, epochs.into_iter(), |out, (epoch, start)| {
        out.put_i32(epoch.0);
        out.put_i64(start.0);
    });
}

fn put_list<T>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = T>,
    put: impl Fn(&mut Vec<u8>, T),
) {
    out.put_u32(u32::try_from(items.len()).expect("a list has fewer than 2^32 items"));
    items.for_each(|item| put(out, item));
}

fn take_file(rest: &mut &[u8]) -> Option<InventoryFile> {
    let recovery_point_crcs = take_list(rest, |rest| rest.try_get_u32().ok())?;
    let entries = take_list(rest, |rest| {
        let topic = take_list(rest, |rest| rest.try_get_u8().ok())?;
        let topic = String::from_utf8(topic).ok()?;
        let index = rest.try_get_i32().ok()?;
        Some(((topic, index), take_entry(rest)?))
    })?;
    Some(InventoryFile {
        recovery_point_crcs,
        entries: entries.into_iter().collect_btree(),
    })
}

fn take_entry(rest: &mut &[u8]) -> Option<InventoryEntry> {
    let topic_id = rest.try_get_u128().ok()?.to_be_bytes();
    let high_watermark = take_offset(rest)?;
    let log_start = take_offset(rest)?;
    let cleaned = take_offset(rest)?;
    let _nodes = take_list(rest, |rest| rest.try_get_i32().ok())?;
    let end = take_offset(rest)?;
    let segments = take_list(rest, take_segment)?;
    let mut epochs = take_list(rest, |rest| {
        let epoch = LeaderEpoch(rest.try_get_i32().ok()?);
        Some((epoch, take_offset(rest)?))
    })?;
    let durable = epochs.iter().take_while(|(_, start)| *start < end).count();
    let later_epochs = epochs.split_off(durable);
    Some(InventoryEntry {
        topic_id,
        high_watermark,
        log_start,
        cleaned,
        log: Inventory {
            end,
            segments,
            epochs,
            later_epochs,
        },
    })
}

fn take_segment(rest: &mut &[u8]) -> Option<ListedSegment> {
    Some(ListedSegment {
        base: take_offset(rest)?,
        bytes: rest.try_get_u64().ok()?,
        aborted: rest.try_get_u32().ok()?,
        aborted_checksum: rest.try_get_u64().ok()?,
    })
}

fn take_offset(rest: &mut &[u8]) -> Option<Offset> {
    rest.try_get_i64().ok().map(Offset)
}

fn take_list<T>(rest: &mut &[u8], take: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = rest.try_get_u32().ok()?;
    // The list grows with the items that are there, whatever the count claims.
    let mut list = Vec::new();
    for _ in 0..count {
        list.push(take(rest)?);
    }
    Some(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> InventoryFile {
        let entry = InventoryEntry {
            topic_id: [9; 16],
            high_watermark: Offset(70),
            log_start: Offset(5),
            cleaned: Offset(3),
            log: Inventory {
                end: Offset(80),
                segments: vec![ListedSegment {
                    base: Offset(4),
                    bytes: 1000,
                    aborted: 2,
                    aborted_checksum: 77,
                }],
                epochs: vec![(LeaderEpoch(2), Offset(5))],
                later_epochs: vec![(LeaderEpoch(4), Offset(80))],
            },
        };
        InventoryFile {
            recovery_point_crcs: vec![crc32c(b"0\n0\n")],
            entries: BTreeMap::from([(("orders".to_owned(), 7), entry)]),
        }
    }

    #[test]
    fn file_round_trips_and_names_its_recovery_points() {
        let parsed = InventoryFile::parse(&file().print()).expect("the file is valid");
        assert_eq!(parsed, file());
        assert!(parsed.is_current(b"0\n0\n"));
        assert!(!parsed.is_current(b""));
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let bytes = file().print();
        for at in 0..bytes.len() {
            assert!(InventoryFile::parse(&bytes[..at]).is_err());
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert!(InventoryFile::parse(&flipped).is_err());
            }
        }
    }

    #[test]
    fn huge_count_with_a_valid_checksum_allocates_nothing() {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32(u32::MAX);
        bytes.put_u32(crc32c(&bytes));
        assert!(InventoryFile::parse(&bytes).is_err());
    }
}
