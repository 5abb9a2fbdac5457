//! Compares the indexes, producer snapshots and leader epochs of a stopped log with its batches.
//! It shares only the batch parser with the broker. An offset or time index may be absent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};
use ottla_record::{ABORT, Batch, Batches, Header, NO_TIMESTAMP, control_kind};

use crate::environment::storage::Storage;
use crate::readers::on_disk;

const SNAPSHOT_HEADER: usize = 10;
const SNAPSHOT_ENTRY: usize = 46;
const ABORT_ENTRY: usize = 34;

type Checked = Result<(), String>;

/// A batch in a segment.
struct Stored {
    position: usize,
    header: Header,
    /// Whether it is an abort marker.
    aborts: bool,
    is_intact: bool,
}

/// What the batches so far say about each producer.
#[derive(Default)]
struct Producers {
    /// The first offset of its open transaction. An earlier one may have been removed.
    open: BTreeMap<i64, i64>,
    /// The producers whose open transaction precedes a filler. An accepted loss restores no marker
    /// if the producer's next one has the same outcome, which the oracle `accepted-loss` checks.
    before_filler: BTreeSet<i64>,
    /// The offset of its last marker.
    ended: BTreeMap<i64, i64>,
    /// The last offset of its last batch with a sequence.
    latest: BTreeMap<i64, i64>,
}

/// Checks the log in `dir`, whose log start offset is `start`. Its recovery point allows `ends`.
/// It skips the indexes and snapshots among the `damaged` paths.
pub(super) fn check(
    media: &Storage,
    dir: &str,
    start: i64,
    ends: RangeInclusive<i64>,
    damaged: &[&str],
) -> Checked {
    let read = |name: &str| on_disk::file(media, &format!("{dir}/{name}"));
    let is_damaged = |name: &str| damaged.contains(&format!("{dir}/{name}").as_str());
    let beside = |offset: i64, suffix: &str| {
        let name = format!("{offset:020}.{suffix}");
        read(&name).filter(|_| !is_damaged(&name))
    };
    let segments = on_disk::segments(media, dir);
    // The next start completes a swap, and rebuilds its files.
    let names = on_disk::names(media, dir);
    if segments.is_empty() || names.iter().any(|it| it.ends_with(".swap")) {
        return Ok(());
    }
    let epochs = leader_epochs(&read("leader-epoch-checkpoint").unwrap_or_default());
    let has_skipped_hole = names.iter().any(|it| it.ends_with(".unreplayed"));
    let mut producers = Producers::default();
    let mut end = start;
    for (base, name) in segments {
        let segment = read(&name).unwrap_or_default();
        let mut batches = batches_of(&segment);
        let parsed: usize = batches.iter().map(|it| it.header.size()).sum();
        if has_skipped_hole && parsed < segment.len() {
            // A torn write has left a hole, and the parser cannot reach the batches after it.
            return Ok(());
        }
        let next = batches.last().map_or(base, |it| it.header.next_offset());
        end = end.max(next);
        // A shutdown does not wait for the removal of such a segment and its files.
        if next <= start {
            continue;
        }
        let index = |suffix| beside(base, suffix).unwrap_or_default();
        check_offset_index(base, &batches, &index("index"))?;
        // No repair fills a hole among the deleted records, and its timestamps may be wrong.
        let is_deleted_hole = |it: &Stored| !it.is_intact && it.header.base_offset < start;
        if !batches.iter().any(is_deleted_hole) {
            check_time_index(base, &batches, &index("timeindex"))?;
        }
        if let Some(snapshot) = beside(base, "snapshot") {
            producers.check_snapshot(base, &snapshot)?;
        }
        check_aborts_exist(&batches, &index("txnindex"))?;
        batches.retain(|it| start <= it.header.base_offset);
        if !is_damaged("leader-epoch-checkpoint") {
            check_epochs(&batches, &epochs)?;
        }
        let has_aborts = !is_damaged(&format!("{base:020}.txnindex"));
        producers.replay(&batches, has_aborts.then(|| index("txnindex")).as_deref())?;
    }
    if let Some(snapshot) = beside(end, "snapshot") {
        producers.check_snapshot(end, &snapshot)?;
    }
    let snapshots = names.iter().filter_map(|it| it.strip_suffix(".snapshot"));
    if let Some(offset) = snapshots.filter_map(|it| it.parse::<i64>().ok()).max()
        && end < offset
    {
        return Err(format!("snapshot {offset} is beyond the log's end, {end}"));
    }
    if !ends.contains(&end) {
        let point = ends.start();
        return Err(format!(
            "the recovery point is {point}, but the log ends at {end}"
        ));
    }
    Ok(())
}

fn batches_of(segment: &Bytes) -> Vec<Stored> {
    let mut batches = Vec::new();
    let mut position = 0;
    for batch in Batches::new(segment).map_while(Result::ok) {
        let header = *batch.header();
        batches.push(Stored {
            position,
            header,
            aborts: header.is_control() && is_abort(&batch),
            is_intact: batch.crc_is_right(),
        });
        position += header.size();
    }
    batches
}

fn is_abort(marker: &Batch<'_>) -> bool {
    let records = marker.records(on_disk::DECOMPRESSED_LIMIT);
    records.is_ok_and(|records| {
        let mut records = records.iter().flatten();
        records.any(|it| control_kind(it.key) == Ok(ABORT))
    })
}

fn ending_at(batches: &[Stored], offset: i64) -> Option<&Stored> {
    let found = batches.binary_search_by_key(&offset, |it| it.header.last_offset());
    found.ok().map(|at| &batches[at])
}

fn check_offset_index(base: i64, batches: &[Stored], index: &[u8]) -> Checked {
    for mut entry in index.as_chunks::<8>().0.iter().map(|it| &it[..]) {
        let offset = base + i64::from(entry.get_u32());
        let position = entry.get_u32() as usize;
        if ending_at(batches, offset).is_none_or(|it| it.position != position) {
            return Err(format!(
                "index {base} has offset {offset} at position {position}, but no such batch"
            ));
        }
    }
    Ok(())
}

fn check_time_index(base: i64, batches: &[Stored], index: &[u8]) -> Checked {
    // The last offset of each batch that is newer than all before it, with its timestamp.
    let mut peaks = BTreeMap::new();
    let mut newest = -1;
    for header in batches.iter().map(|it| &it.header) {
        if newest < header.max_timestamp {
            newest = header.max_timestamp;
            peaks.insert(header.last_offset(), newest);
        }
    }
    let mut last = None;
    for mut entry in index.as_chunks::<12>().0.iter().map(|it| &it[..]) {
        let timestamp = entry.get_i64();
        let offset = base + i64::from(entry.get_u32());
        if peaks.get(&offset) != Some(&timestamp) {
            return Err(format!(
                "time index {base} has {timestamp} at offset {offset}, but no such batch"
            ));
        }
        last = Some(timestamp);
    }
    match last {
        Some(last) if last != newest => Err(format!(
            "time index {base} ends with {last}, but its segment reaches {newest}"
        )),
        _ => Ok(()),
    }
}

/// The start offset of each leader epoch, with that epoch.
fn leader_epochs(checkpoint: &[u8]) -> BTreeMap<i64, i32> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some((start.parse().ok()?, epoch.parse().ok()?))
    };
    let text = String::from_utf8_lossy(checkpoint);
    text.lines().filter_map(entry).collect()
}

fn check_epochs(batches: &[Stored], epochs: &BTreeMap<i64, i32>) -> Checked {
    for header in batches.iter().map(|it| &it.header) {
        let offset = header.last_offset();
        let epoch = header.partition_leader_epoch;
        let listed = epochs.range(..=offset).next_back().map(|(_, it)| *it);
        if listed != Some(epoch) {
            return Err(format!(
                "offset {offset} has leader epoch {epoch}, but the checkpoint has {listed:?}"
            ));
        }
    }
    Ok(())
}

/// An entry of a transaction index.
struct Abort {
    producer: i64,
    first: i64,
    marker: i64,
}

fn aborts_in(index: &[u8]) -> impl Iterator<Item = Abort> {
    index.as_chunks::<ABORT_ENTRY>().0.iter().map(|entry| {
        let mut entry = &entry[..];
        let _version = entry.get_i16();
        Abort {
            producer: entry.get_i64(),
            first: entry.get_i64(),
            marker: entry.get_i64(),
        }
    })
}

fn check_aborts_exist(batches: &[Stored], index: &[u8]) -> Checked {
    for abort in aborts_in(index) {
        let marker = ending_at(batches, abort.marker);
        if !marker.is_some_and(|it| it.aborts && it.header.producer_id == abort.producer) {
            return Err(format!(
                "a transaction index has an abort at offset {}, but no such marker",
                abort.marker
            ));
        }
    }
    Ok(())
}

impl Producers {
    /// Applies the batches of a segment, and checks that its transaction index has their aborts.
    fn replay(&mut self, batches: &[Stored], index: Option<&[u8]>) -> Checked {
        for batch in batches {
            let header = &batch.header;
            if !header.has_producer_id() {
                if header.records_count == 0 && header.max_timestamp == NO_TIMESTAMP {
                    self.before_filler.extend(self.open.keys());
                }
                continue;
            }
            let producer = header.producer_id;
            let offset = header.base_offset;
            if header.is_control() {
                self.ended.insert(producer, offset);
                self.before_filler.remove(&producer);
                let first = self.open.remove(&producer);
                if let Some(first) = first.filter(|_| batch.aborts)
                    && let Some(index) = index
                    && !aborts_in(index).any(|it| it.marker == offset && it.first <= first)
                {
                    return Err(format!(
                        "the transaction index lacks the abort of offsets {first} to {offset}"
                    ));
                }
                continue;
            }
            // Compaction may keep an empty batch of a transaction whose marker it has removed.
            if header.is_transactional() && header.records_count > 0 {
                self.open.entry(producer).or_insert(offset);
            }
            if 0 <= header.base_sequence {
                self.latest.insert(producer, header.last_offset());
            }
        }
        Ok(())
    }

    /// Checks the snapshot of the state below `offset`. It may lack producers that have expired.
    fn check_snapshot(&self, offset: i64, snapshot: &[u8]) -> Checked {
        // Each producer's last offset, and the first offset of its transaction.
        let mut states = BTreeMap::new();
        let entries = snapshot.get(SNAPSHOT_HEADER..).unwrap_or_default();
        for entry in entries.as_chunks::<SNAPSHOT_ENTRY>().0 {
            let field = |at: usize| (&entry[at..]).get_i64();
            states.insert(field(0), (field(14), field(38)));
        }
        let wrong =
            |producer: &i64, why| Err(format!("snapshot {offset} {why} producer {producer}"));
        for (producer, (last, first)) in &states {
            if offset <= *last.max(first) {
                return wrong(producer, "has a later batch of");
            }
            if 0 <= *last && Some(last) < self.latest.get(producer) {
                return wrong(producer, "lacks the last batch of");
            }
            if 0 <= *first && Some(first) <= self.ended.get(producer) {
                return wrong(producer, "has an ended transaction of");
            }
        }
        for (producer, open) in &self.open {
            let first = states.get(producer).map_or(-1, |(_, first)| *first);
            if !(0..=*open).contains(&first) && !self.before_filler.contains(producer) {
                return wrong(producer, "lacks the open transaction of");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Checked, check, on_disk};
    use crate::oracle::rig::{create, node, script, write};

    /// Checks a real log of two batches with ten records each, with one more file.
    fn with_file(name: &str, bytes: &[u8]) -> Checked {
        let (_, mut media) = node(script(vec![create(1), write(), write()]));
        on_disk::made::put(&mut media, "t0-0/leader-epoch-checkpoint", b"0\n1\n0 0\n");
        on_disk::made::put(&mut media, &format!("t0-0/{name}"), bytes);
        check(&media, "t0-0", 0, 20..=20, &[])
    }

    #[test]
    fn files_that_contradict_the_batches_are_rejected() {
        let of_segment = |suffix| format!("{:020}.{suffix}", 0);
        assert_eq!(
            with_file(&of_segment("index"), &[0, 0, 0, 9, 0, 0, 0, 0]),
            Ok(())
        );
        let wrong: [(String, &[u8], &str); 5] = [
            (
                of_segment("index"),
                &[0, 0, 0, 19, 0, 0, 0, 1],
                "index 0 has offset 19",
            ),
            (of_segment("timeindex"), &[0; 12], "time index 0 has 0"),
            (of_segment("txnindex"), &[0; 34], "no such marker"),
            (format!("{:020}.snapshot", 21), &[], "snapshot 21 is beyond"),
            (
                "leader-epoch-checkpoint".to_owned(),
                b"0\n2\n0 0\n1 10\n",
                "offset 19 has leader epoch 0",
            ),
        ];
        for (name, bytes, words) in wrong {
            let why = with_file(&name, bytes).expect_err(&name);
            assert!(why.contains(words), "{why}");
        }
    }
}
