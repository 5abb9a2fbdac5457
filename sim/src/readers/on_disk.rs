//! Reads logs from a simulated disk, sharing only the batch parser with the broker. A log ends at
//! its first invalid or out-of-sequence batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::ReplicaView;
use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_log::inventory::{self, InventoryEntry, InventoryFile};
use ottla_protocol::Uuid;
use ottla_record::{Batch, Batches, Record};

use crate::draw::mix;
use crate::environment::storage::{Storage, raw_path};
use crate::ids::{Partition, Producer};

/// The position of a batch's attributes, where the checksummed bytes start.
pub const COVERED_FROM: usize = 21;

/// The directory of the metadata log.
pub const METADATA_DIR: &str = "__cluster_metadata-0";
/// More than any batch of a run decompresses to.
pub const DECOMPRESSED_LIMIT: usize = 64 << 20;

/// One valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchOnDisk {
    /// The first record's offset.
    pub base: i64,
    /// The offset after the last record.
    pub next: i64,
    /// The leader epoch.
    pub epoch: i32,
    /// Its producer, if it is idempotent.
    pub producer: Option<Producer>,
    /// Whether it is a marker.
    pub control: bool,
    /// The number of records.
    pub records: i32,
    /// The hash of all of its bytes.
    pub hash: u64,
}

/// One partition's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOnDisk {
    /// The directory's name.
    pub dir: String,
    /// The base offset of the first segment.
    pub first: i64,
    /// The batches, in order.
    pub batches: Vec<BatchOnDisk>,
    /// The offset after the last valid batch.
    pub end: i64,
    /// The total size of the batches.
    pub bytes: u64,
    /// Whether invalid data or a gap follows the batches.
    pub torn: bool,
}

impl LogOnDisk {
    /// Whether a batch has this base offset.
    pub fn has_batch_at(&self, base: i64) -> bool {
        let found = self.batches.binary_search_by_key(&base, |batch| batch.base);
        found.is_ok()
    }
}

/// The content of a file.
pub fn file(media: &Storage, path: &str) -> Option<Bytes> {
    file_in(media, media.dir_of(path), path)
}

/// The content of a file in the log directory with this index.
pub fn file_in(media: &Storage, dir: usize, path: &str) -> Option<Bytes> {
    let status = media.raw.status(&raw_path(dir, path)).ok()?;
    media.read(status.node, 0, status.len as usize).ok()
}

/// The content of a file in a directory, or nothing if it is missing.
pub fn content(media: &Storage, dir: &str, name: &str) -> Bytes {
    file(media, &format!("{dir}/{name}")).unwrap_or_default()
}

/// Whether the segment with this offset has bytes that are no batch. A partial repair leaves such
/// bytes, which the next process finds only when it reads them.
pub fn has_invalid_bytes(media: &Storage, dir: &str, offset: i64) -> bool {
    let segments = segments(media, dir);
    let name = segments.range(..=offset).next_back().map(|it| it.1);
    name.is_some_and(|it| Batches::new(&content(media, dir, it)).any(|it| it.is_err()))
}

/// The name of a replica's directory.
pub fn dir_name(replica: &ReplicaView<'_>) -> String {
    format!("{}-{}", replica.topic, replica.id.index)
}

/// The names in a directory.
pub fn names(media: &Storage, dir: &str) -> Vec<String> {
    media.list(dir).unwrap_or_default().into_keys().collect()
}

/// The logs of all topics, by the topic id in their `partition.metadata`.
pub fn logs(media: &Storage, compacted: &BTreeSet<Arc<str>>) -> BTreeMap<Partition, LogOnDisk> {
    let mut logs = BTreeMap::new();
    for dir in names(media, "") {
        let Some((name, index)) = dir.rsplit_once('-') else {
            continue;
        };
        let (Ok(index), Some(topic)) = (index.parse(), topic_id(media, &dir)) else {
            continue;
        };
        let log = log(media, &dir, compacted.contains(name));
        logs.insert(Partition { topic, index }, log);
    }
    logs
}

/// The topic id in the `partition.metadata` of a directory.
pub fn topic_id(media: &Storage, dir: &str) -> Option<[u8; 16]> {
    let text = file(media, &format!("{dir}/partition.metadata"))?;
    let text = std::str::from_utf8(&text).ok()?;
    let id = text
        .lines()
        .find_map(|line| line.strip_prefix("topic_id: "))?;
    id.parse::<Uuid>().ok().map(|id| id.0)
}

/// The id in the `meta.properties` of the first log directory.
pub fn directory_id(media: &Storage) -> Option<Uuid> {
    id_of_dir(media, 0)
}

/// The same for the log directory with this index.
pub fn id_of_dir(media: &Storage, dir: usize) -> Option<Uuid> {
    let text = file_in(media, dir, "meta.properties")?;
    let mut lines = std::str::from_utf8(&text).ok()?.lines();
    lines
        .find_map(|line| line.strip_prefix("directory.id="))?
        .parse()
        .ok()
}

/// Whether a controller may not vote with this disk, because it has not caught up since the disk
/// was empty. A cluster can be founded before all of its voters have.
pub fn is_catching_up(media: &Storage) -> bool {
    let text = file(media, &format!("{METADATA_DIR}/quorum-state"));
    let state = text.and_then(|text| serde_json::from_slice::<serde_json::Value>(&text).ok());
    state.is_none_or(|state| state["catchingUp"] == true)
}

/// The offsets in a checkpoint file, by partition directory. Each comes from the log directory that
/// has the partition, if one has.
pub fn checkpoint(media: &Storage, name: &str) -> BTreeMap<String, i64> {
    let mut offsets = BTreeMap::new();
    for dir in media.dirs().rev() {
        let counts =
            |(it, _): &(String, i64)| media.dirs_with(it).next().is_none_or(|it| it == dir);
        offsets.extend(checkpoint_in(media, dir, name).into_iter().filter(counts));
    }
    offsets
}

fn checkpoint_in(media: &Storage, dir: usize, name: &str) -> Vec<(String, i64)> {
    let bytes = file_in(media, dir, name).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let (topic, index) = (words.next()?, words.next()?);
        let offset = words.next()?.parse().ok()?;
        Some((format!("{topic}-{index}"), offset))
    };
    text.lines().filter_map(entry).collect()
}

/// The checkpointed log start offset of a partition directory, or 0.
pub fn log_start(media: &Storage, dir: &str) -> i64 {
    let starts = checkpoint(media, "log-start-offset-checkpoint");
    starts.get(dir).copied().unwrap_or(0)
}

/// Calls `visit` with each record of a batch. Fails if it does, or a record is malformed.
pub fn each_record(
    batch: &Batch<'_>,
    mut visit: impl FnMut(Record<'_>) -> Result<(), String>,
) -> Result<(), String> {
    let describe = |why| format!("{why:?}");
    let records = batch.records(DECOMPRESSED_LIMIT).map_err(describe)?;
    records
        .iter()
        .try_for_each(|it| visit(it.map_err(describe)?))
}

/// The log in a directory. Gaps are allowed below the log start offset, and anywhere if it is
/// `compacted`. A `.swap` segment counts once the deletion of those that it replaces has started.
pub fn log(media: &Storage, dir: &str, compacted: bool) -> LogOnDisk {
    let mut log = LogOnDisk {
        dir: dir.to_owned(),
        ..LogOnDisk::default()
    };
    let start = log_start(media, dir);
    for (at, (base, name)) in segments(media, dir).into_iter().enumerate() {
        if at == 0 {
            (log.first, log.end) = (base, base);
        }
        if (log.end..=start).contains(&base) {
            log.end = base;
        }
        if compacted && base < log.end {
            continue;
        }
        if base != log.end && !compacted {
            log.torn = true;
            break;
        }
        if !batches(&content(media, dir, &name), compacted, &mut log) {
            log.torn = true;
            break;
        }
    }
    log
}

/// Whether `after` starts with valid batches that `before` did not have there.
pub fn has_foreign_batches(before: &[u8], after: &[u8]) -> bool {
    let whole = |segment| {
        let mut log = LogOnDisk::default();
        batches(segment, true, &mut log);
        log.batches
    };
    !whole(before).starts_with(&whole(after))
}

/// The checksummed bytes of the batch with this base offset.
pub fn covered(media: &Storage, dir: &str, base: i64) -> Option<Bytes> {
    let segments = segments(media, dir);
    let (_, name) = segments.range(..=base).next_back()?;
    let bytes = file(media, &format!("{dir}/{name}"))?;
    let mut batches = Batches::new(&bytes).flatten();
    let batch = batches.find(|it| it.header().base_offset == base)?;
    Some(bytes.slice_ref(&batch.bytes()[COVERED_FROM..]))
}

/// Whether a segment of this directory contains these bytes.
pub fn holds(media: &Storage, dir: &str, bytes: &[u8]) -> bool {
    let paths = segments(media, dir).into_values();
    let mut files = paths.filter_map(|name| file(media, &format!("{dir}/{name}")));
    files.any(|file| file.windows(bytes.len()).any(|window| window == bytes))
}

/// The segments' files by their base offsets.
pub fn segments(media: &Storage, dir: &str) -> BTreeMap<i64, String> {
    let mut segments = BTreeMap::new();
    for name in names(media, dir) {
        let swapped = name.strip_suffix(".log.swap");
        let base = swapped.or(name.strip_suffix(".log"));
        let Some(base) = base.and_then(|base| base.parse().ok()) else {
            continue;
        };
        if swapped.is_none() || !segments.contains_key(&base) {
            segments.insert(base, name);
        }
    }
    segments
}

/// Appends the leading valid batches to `log`. Returns whether nothing else follows them.
fn batches(bytes: &[u8], compacted: bool, log: &mut LogOnDisk) -> bool {
    for batch in Batches::new(bytes) {
        let Ok(batch) = batch else {
            return false;
        };
        let header = batch.header();
        let follows = match compacted {
            true => header.base_offset >= log.end,
            false => header.base_offset == log.end,
        };
        if !follows || !batch.crc_is_right() {
            return false;
        }
        log.batches.push(BatchOnDisk {
            base: header.base_offset,
            next: header.next_offset(),
            epoch: header.partition_leader_epoch,
            producer: Producer::of(header),
            control: header.is_control(),
            records: header.records_count,
            hash: hash(batch.bytes()),
        });
        log.end = header.next_offset();
        log.bytes += header.size() as u64;
    }
    true
}

/// The hash of a batch's bytes.
pub fn hash(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let rest = rest.iter();
    let rest = rest.fold(bytes.len() as u64, |sum, byte| sum << 8 ^ u64::from(*byte));
    words.iter().fold(mix(rest), |hash, word| {
        (hash.rotate_left(5) ^ u64::from_le_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    })
}

/// The inventory's entry for a partition directory, unless the inventory is outdated.
pub fn inventory_entry(media: &Storage, dir: &str) -> Option<InventoryEntry> {
    let read = |name| file_in(media, media.dir_of(dir), name);
    let file = InventoryFile::parse(&read(inventory::FILE)?).ok()?;
    let recovery_points = read(RECOVERY_POINTS).unwrap_or_default();
    let (topic, index) = dir.rsplit_once('-')?;
    let entry = file.entries.get(&(topic.to_owned(), index.parse().ok()?))?;
    file.is_current(&recovery_points).then(|| entry.clone())
}

/// Disk content for tests.
#[cfg(test)]
pub(crate) mod made {
    use ottla_media::Opening;
    use ottla_record::{Builder, BuilderSettings};

    use crate::environment::storage::Storage;

    /// Writes and syncs a file.
    pub(crate) fn put(media: &mut Storage, path: &str, bytes: &[u8]) {
        let how = Opening {
            create: true,
            truncate: true,
        };
        let node = media.open(path, how).expect("the disk has space").node;
        media.write(node, 0, bytes).expect("the disk has space");
        media.sync(node).expect("the file exists");
        media.close(node);
    }

    /// Ten batches of three records each.
    pub(crate) fn segment(base: i64) -> Vec<u8> {
        let batch = |nth: i64| {
            let mut builder = Builder::new(BuilderSettings {
                base_offset: base + 3 * nth,
                ..BuilderSettings::default()
            });
            for record in 0..3 {
                let value = vec![(base + nth) as u8; 100 + record];
                builder.append(1, None, Some(&value), &[]);
            }
            builder.finish()
        };
        (0..10).map(batch).collect::<Vec<_>>().concat()
    }
}
