//! The latest committed row of each key of a table, for lookups.
//!
//! An index is soft state. It is built from the table's topic, and each lookup first brings it up
//! to the last stable offsets, with the caller's credentials.
//!
//! Within a partition, the highest offset is the latest. A key can be in several partitions, as
//! after partitions were added. Then the greatest event time decides. So the index keeps a
//! tombstone only while another partition has a row with its key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, SchemaRef};
use datafusion::arrow::row::{RowConverter, SortField};
use ottla_client::admin::TopicDescription;
use ottla_sql_dialect::{Relation, Role};
use ottla_sql_formats::{Decoder, Schemas};

use crate::cluster::Cluster;
use crate::configs::Configs;
use crate::error::Result;
use crate::memory::{Memory, Reservation};
use crate::reader::{self, Offsets, Ranges, Reader};
use crate::skipped::Skipped;

/// An unused index is dropped after this time. It is also the assumed `delete.retention.ms` of a
/// topic whose configs the caller may not read.
const MAX_IDLE: Duration = Duration::from_secs(600);
const MAX_CACHED: usize = 64;
/// The memory of an entry besides its bytes: its share of a tree node, and two allocations.
const ENTRY_OVERHEAD: usize = 128;

/// A row in Arrow's row format, which is never stored outside of memory.
pub(crate) type StoredRow = Arc<[u8]>;

struct Version {
    offset: i64,
    time_ms: i64,
    /// `None` for a tombstone.
    row: Option<StoredRow>,
}

fn weight(key: &[u8], version: &Version) -> usize {
    ENTRY_OVERHEAD + key.len() + version.row.as_ref().map_or(0, |it| it.len())
}

pub(crate) struct Index {
    relation: Relation,
    /// The key columns and the window's bounds, as indexes into the relation's schema.
    key_columns: Vec<usize>,
    keys: RowConverter,
    rows: RowConverter,
    /// By key and partition.
    versions: BTreeMap<(Box<[u8]>, i32), Version>,
    /// The offsets that the index covers.
    covered: Ranges,
    /// The index has seen all tombstones that were written before this time.
    read_at: SystemTime,
    /// The offsets with tombstones that may hide a row that it has since read in another partition.
    unchecked: Ranges,
    bytes: usize,
    memory: Reservation,
    pub(crate) skipped: Skipped,
}

/// The converter between whole rows and [`StoredRow`]s.
pub(crate) fn converter(schema: &SchemaRef) -> Result<RowConverter> {
    let fields = schema.fields().iter();
    let fields = fields.map(|it| SortField::new(it.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?)
}

impl Index {
    fn new(relation: &Relation, memory: Reservation) -> Result<Index> {
        let (schema, count) = (relation.schema(), relation.columns.len());
        let keys = (0..count).filter(|it| relation.columns[*it].role == Role::Key);
        let bounds = relation.window.iter().flat_map(|_| [count, count + 1]);
        let key_columns: Vec<usize> = keys.chain(bounds).collect();
        Ok(Index {
            relation: relation.clone(),
            keys: converter(&Arc::new(schema.project(&key_columns)?))?,
            rows: converter(&schema)?,
            key_columns,
            versions: BTreeMap::new(),
            covered: Ranges::new(),
            read_at: SystemTime::now(),
            unchecked: Ranges::new(),
            bytes: 0,
            memory,
            skipped: Skipped::default(),
        })
    }

    /// Reads the records that it lacks, and reports the offsets that are done and their total.
    pub(crate) async fn catch_up(
        &mut self,
        cluster: &Cluster,
        schemas: &Schemas,
        topic: &TopicDescription,
        mut report: impl FnMut(u64, u64),
    ) -> Result {
        let started = SystemTime::now();
        let stored = reader::stored(cluster, &reader::partitions(topic)).await?;
        self.forget_outside(&stored);
        let is_current = self.covered == stored && self.unchecked.is_empty();
        if let Some((id, range)) = stored.first_key_value().filter(|_| is_current) {
            reader::check_readable(cluster, id, range.end).await?;
            self.read_at = started;
            return Ok(());
        }
        let had_rows = !self.versions.is_empty();
        // Without `ROWTIME`, so that an update applies even if it has no valid event time.
        let columns: Vec<usize> = (0..self.relation.columns.len()).collect();
        let mut decoder = Decoder::new(&self.relation, Some(&columns), schemas)?;
        self.read(cluster, &mut decoder, &stored, &mut report)
            .await?;
        // The records that it has just read may lack tombstones for its older rows.
        let is_reliable = !had_rows || self.is_recent(cluster, topic).await?;
        if !is_reliable {
            self.clear(&stored);
            self.read_at = started;
            self.read(cluster, &mut decoder, &stored, &mut report)
                .await?;
        }
        self.check_tombstones(cluster, &mut decoder, &stored)
            .await?;
        self.read_at = started;
        Ok(())
    }

    /// Whether compaction has kept all tombstones since the last lookup.
    async fn is_recent(&self, cluster: &Cluster, topic: &TopicDescription) -> Result<bool> {
        let configs = Configs::of(cluster, &topic.name).await?;
        if configs.are_known() && !configs.has_policy("compact") {
            return Ok(true);
        }
        let retention = configs.number("delete.retention.ms");
        let retention = retention.map_or(MAX_IDLE, Duration::from_millis);
        Ok(self.read_at.elapsed().unwrap_or_default() < retention)
    }

    fn clear(&mut self, stored: &Ranges) {
        self.versions.clear();
        self.covered.clear();
        self.unchecked.clear();
        self.bytes = 0;
        self.skipped = Skipped::default();
        self.forget_outside(stored);
    }

    async fn read(
        &mut self,
        cluster: &Cluster,
        decoder: &mut Decoder,
        stored: &Ranges,
        report: &mut impl FnMut(u64, u64),
    ) -> Result {
        let missing = stored.iter();
        let missing = missing.map(|(id, it)| (id.clone(), self.covered[id].end..it.end));
        let missing: Ranges = missing.collect();
        let total = reader::size(&missing);
        let mut reader = Reader::new(cluster, missing)?;
        while let Some(runs) = reader.next().await? {
            for run in runs {
                let id = run.partition();
                let decoded = decoder.decode(run.records())?;
                self.apply(id.partition, &decoded.rows)?;
                self.skipped
                    .add_undecodable(&id.topic, &decoded.undecodable);
                let mut tombstones = run.records().filter(|it| it.value.is_none());
                if let Some(first) = tombstones.next().filter(|_| 1 < stored.len()) {
                    let range = self.unchecked.entry(id.clone());
                    let range = range.or_insert(first.offset..first.offset);
                    range.end = tombstones.last().unwrap_or(first).offset + 1;
                }
                // If the caller cancels, the next lookup continues here.
                let last = run.records().last().map(|it| it.offset);
                if let Some((covered, last)) = self.covered.get_mut(id).zip(last) {
                    covered.end = last + 1;
                }
            }
            self.memory.resize(self.bytes)?;
            report(total - reader.remaining().min(total), total);
            tokio::task::yield_now().await;
        }
        self.covered.clone_from(stored);
        Ok(())
    }

    /// Applies the new tombstones again, now that the rows of all partitions are known.
    async fn check_tombstones(
        &mut self,
        cluster: &Cluster,
        decoder: &mut Decoder,
        stored: &Ranges,
    ) -> Result {
        let remaining = self.unchecked.iter().filter_map(|(id, it)| {
            let stored = stored.get(id)?;
            Some((
                id.clone(),
                it.start.max(stored.start)..it.end.min(stored.end),
            ))
        });
        let mut reader = Reader::new(cluster, remaining.collect())?;
        while let Some(runs) = reader.next().await? {
            for run in runs {
                let tombstones = run.records().filter(|it| it.value.is_none());
                self.apply(run.partition().partition, &decoder.decode(tombstones)?.rows)?;
            }
            tokio::task::yield_now().await;
        }
        self.unchecked.clear();
        self.memory.resize(self.bytes)
    }

    /// Drops the rows that retention has deleted, and all rows of a truncated partition.
    fn forget_outside(&mut self, stored: &Ranges) {
        let mut first_kept = BTreeMap::new();
        for (id, now) in stored {
            let covered = self.covered.entry(id.clone());
            let covered = covered.or_insert(now.start..now.start);
            if now.end < covered.end {
                first_kept.insert(id.partition, i64::MAX);
                *covered = now.start..now.start;
            } else if covered.start < now.start {
                first_kept.insert(id.partition, now.start);
                *covered = now.start..covered.end.max(now.start);
            }
        }
        if first_kept.is_empty() {
            return;
        }
        self.versions.retain(|(key, partition), version| {
            let is_kept = first_kept
                .get(partition)
                .is_none_or(|it| *it <= version.offset);
            self.bytes -= if is_kept { 0 } else { weight(key, version) };
            is_kept
        });
    }

    fn apply(&mut self, partition: i32, batch: &RecordBatch) -> Result {
        let keys = self.key_columns.iter().map(|it| batch.column(*it).clone());
        let keys = self.keys.convert_columns(&keys.collect::<Vec<_>>())?;
        let rows = self.rows.convert_columns(batch.columns())?;
        let [.., times, _, offsets, tombstones] = batch.columns() else {
            unreachable!("a relation's schema ends with the pseudo-columns");
        };
        let (times, offsets) = (
            times.as_primitive::<Int64Type>(),
            offsets.as_primitive::<Int64Type>(),
        );
        let tombstones = tombstones.as_boolean();
        for at in 0..batch.num_rows() {
            let version = Version {
                offset: offsets.value(at),
                time_ms: times.value(at),
                row: (!tombstones.value(at)).then(|| rows.row(at).data().into()),
            };
            self.insert(keys.row(at).data(), partition, version);
        }
        Ok(())
    }

    fn insert(&mut self, key: &[u8], partition: i32, version: Version) {
        let place = (Box::<[u8]>::from(key), partition);
        if version.row.is_none() {
            let all = (place.0.clone(), i32::MIN)..=(place.0.clone(), i32::MAX);
            let mut has_row = false;
            for (other, known) in self.versions.range(all.clone()) {
                // The check of tombstones repeats some that later records have replaced.
                if other.1 == partition && version.offset <= known.offset {
                    return;
                }
                has_row |= other.1 != partition && known.row.is_some();
            }
            if !has_row {
                for (_, removed) in self.versions.extract_if(all, |_, _| true) {
                    self.bytes -= weight(key, &removed);
                }
                return;
            }
        }
        self.bytes += weight(key, &version);
        let replaced = self.versions.insert(place, version);
        self.bytes -= replaced.map_or(0, |it| weight(key, &it));
    }

    /// The current rows in the order of their keys. `first_keys` are distinct, ascending values of
    /// the first key column, and select only their rows.
    pub(crate) fn current(&self, first_keys: Option<&ArrayRef>) -> Result<Vec<StoredRow>> {
        let mut found = Vec::new();
        let Some(values) = first_keys else {
            self.collect(&[], &mut found);
            return Ok(found);
        };
        // A key's encoding starts with that of its first column.
        let first = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
        for prefix in &first.convert_columns(std::slice::from_ref(values))? {
            self.collect(prefix.data(), &mut found);
        }
        Ok(found)
    }

    fn collect(&self, prefix: &[u8], found: &mut Vec<StoredRow>) {
        let versions = self.versions.range((Box::from(prefix), i32::MIN)..);
        let versions = versions.take_while(|((key, _), _)| key.starts_with(prefix));
        let mut versions = versions.peekable();
        while let Some(((key, _), mut latest)) = versions.next() {
            while let Some((_, other)) = versions.next_if(|((next, _), _)| next == key) {
                if latest.time_ms <= other.time_ms {
                    latest = other;
                }
            }
            found.extend(latest.row.clone());
        }
    }

    /// The offset before which it has read each partition.
    pub(crate) fn offsets(&self) -> Offsets {
        self.covered
            .iter()
            .map(|(id, it)| (id.clone(), it.end))
            .collect()
    }
}

/// An index that one lookup at a time can use.
pub(crate) type SharedIndex = Arc<tokio::sync::Mutex<Index>>;

struct Cached {
    topic_id: String,
    relation: Relation,
    index: SharedIndex,
    used: Instant,
}

/// The indexes of recent lookups, from the least to the most recently used.
pub(crate) struct Indexes {
    cached: Mutex<Vec<Cached>>,
    budget: usize,
}

impl Indexes {
    /// `budget` limits the memory of the indexes that no lookup is using.
    pub(crate) fn new(budget: usize) -> Indexes {
        let cached = Mutex::default();
        Indexes { cached, budget }
    }

    /// The index of a table, which may be empty or behind.
    pub(crate) fn open(
        &self,
        relation: &Relation,
        topic: &TopicDescription,
        memory: &Memory,
    ) -> Result<SharedIndex> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.retain(|it| it.used.elapsed() < MAX_IDLE);
        let is_match = |it: &Cached| it.topic_id == topic.id && it.relation == *relation;
        let index = match cached.iter().position(is_match) {
            Some(at) => cached.remove(at).index,
            None => Arc::new(Index::new(relation, memory.reserve())?.into()),
        };
        cached.push(Cached {
            topic_id: topic.id.clone(),
            relation: relation.clone(),
            index: index.clone(),
            used: Instant::now(),
        });
        Ok(index)
    }

    /// Drops an index whose content may be incomplete or too large.
    pub(crate) fn discard(&self, index: &SharedIndex) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.retain(|it| !Arc::ptr_eq(&it.index, index));
    }

    /// Drops the least recently used indexes beyond the budget.
    pub(crate) fn trim(&self) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let idle_bytes = |it: &Cached| it.index.try_lock().map_or(0, |it| it.bytes);
        while MAX_CACHED < cached.len() || self.budget < cached.iter().map(idle_bytes).sum() {
            cached.remove(0);
        }
    }
}
