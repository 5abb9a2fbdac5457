//! A partition's manifest: the list of its remote segments. Its leader replaces it with a
//! conditional write, and a segment exists only while the manifest lists it.
//!
//! Invariants, which parsing checks:
//! - Contiguous segments: each one starts where its predecessor ends, and together they cover
//!   `start..end()`.
//! - Increasing epochs: leader epochs and their start offsets are strictly increasing.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Now, Offset};

use crate::codec::{BadObject, Decoder, Encoder, require};

/// The topic config that names the manifests from which a new topic is restored, as
/// `CLUSTER_ID/TOPIC_ID/LEADER_EPOCH`.
pub const RESTORE_SOURCE: &str = "remote.log.restore.source";

/// The topic config that makes a restored topic copy the objects of its source.
pub const RESTORE_COPY: &str = "remote.log.restore.copy";

/// The topic config with the time of a topic's restore, in Unix milliseconds.
pub const RESTORE_TIME: &str = "remote.log.restore.time.ms";

/// The topic config that raises the leader epochs of a topic's partitions.
pub const MIN_LEADER_EPOCH: &str = "remote.log.min.leader.epoch";

const MAGIC: &[u8; 4] = b"OTLM";

/// The key of the manifest in a partition's directory.
pub fn manifest_key(dir: &str) -> String {
    format!("{dir}/manifest")
}

/// A manifest's entry for one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// The first offset. The first batch may start before or after it.
    pub base: Offset,
    /// The offset after the last record. After an unclean election the objects may have more.
    pub end: Offset,
    /// The epoch of the leader that uploaded it.
    pub epoch: LeaderEpoch,
    /// A random number that makes its directory unique.
    pub id: u64,
    /// The size of its chunks, in bytes.
    pub size: u64,
    /// The size of its index, in bytes.
    pub index_size: u32,
    /// The largest timestamp of its records, or -1.
    pub max_timestamp: i64,
    /// When its uploader stored the last record. Releases up to 0.4.0 wrote the time of the upload.
    pub arrival_ms: i64,
}

impl RemoteSegment {
    /// The name of its directory.
    pub fn name(&self) -> String {
        format!("{:020}-{}-{:016x}", self.base.0, self.epoch, self.id)
    }

    /// The leader epoch and id in the name of a segment's directory.
    pub fn parse_name(name: &str) -> Option<(LeaderEpoch, u64)> {
        let (base, rest) = name.split_once('-')?;
        let (epoch, id) = rest.split_once('-')?;
        base.parse::<u64>().ok().filter(|_| base.len() == 20)?;
        let id = u64::from_str_radix(id, 16).ok()?;
        Some((LeaderEpoch(epoch.parse().ok()?), id))
    }

    /// Whether `retention.ms` has passed since both the arrival and the timestamps of its records. A
    /// negative value means no limit.
    pub fn is_expired(&self, now: Now, retention_ms: i64) -> bool {
        let newest = self.max_timestamp.max(self.arrival_ms);
        0 <= retention_ms && retention_ms < now.age_ms(newest)
    }

    fn encode(&self, out: &mut Encoder) {
        out.put(self.base.0.to_be_bytes());
        out.put(self.end.0.to_be_bytes());
        out.put(self.epoch.0.to_be_bytes());
        out.put(self.id.to_be_bytes());
        out.put(self.size.to_be_bytes());
        out.put(self.index_size.to_be_bytes());
        out.put(self.max_timestamp.to_be_bytes());
        out.put(self.arrival_ms.to_be_bytes());
    }

    fn decode(from: &mut Decoder<'_>) -> Result<RemoteSegment, BadObject> {
        let segment = RemoteSegment {
            base: from.offset()?,
            end: from.offset()?,
            epoch: LeaderEpoch(from.i32()?),
            id: u64::from_be_bytes(from.take()?),
            size: u64::from_be_bytes(from.take()?),
            index_size: from.u32()?,
            max_timestamp: from.i64()?,
            arrival_ms: from.i64()?,
        };
        let is_valid = segment.base < segment.end && segment.size <= u64::from(u32::MAX);
        require(is_valid, "a segment's offsets or size are invalid")?;
        Ok(segment)
    }
}

/// The properties of a topic that a restore needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// Its number of partitions.
    pub partitions: i32,
    /// The configs that are set on it, and the retention that it inherits, sorted by name.
    pub configs: Vec<(String, String)>,
}

impl TopicDescription {
    /// The value of a config.
    pub fn config(&self, name: &str) -> Option<&str> {
        let found = self.configs.iter().find(|it| it.0 == name);
        found.map(|it| it.1.as_str())
    }

    /// The directory of the topic that this one was restored from, and its own first leader epoch.
    pub fn source(&self) -> Option<(&str, LeaderEpoch)> {
        let (dir, epoch) = self.config(RESTORE_SOURCE)?.rsplit_once('/')?;
        Some((dir, LeaderEpoch(epoch.parse().ok()?)))
    }
}

/// The remote state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Counts the writes, so that no two versions have the same content.
    pub generation: i64,
    /// The epoch of the leader that wrote it. Earlier leaders must not replace it.
    pub owner: LeaderEpoch,
    /// The wall-clock time of the write.
    pub written_ms: i64,
    /// The log start offset.
    pub start: Offset,
    /// The topic.
    pub topic: TopicDescription,
    /// The directories of the partitions that this one was restored from, oldest first. Each has
    /// the segments of the epochs below its own.
    pub origins: Vec<(LeaderEpoch, String)>,
    /// The leader epochs of the records, with their start offsets.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The segments, in offset order.
    pub segments: Vec<RemoteSegment>,
    /// Segments that an unclean election or a restored backup has removed from the log, completely
    /// or in part. Their objects are retained.
    pub detached: Vec<RemoteSegment>,
}

impl Manifest {
    /// The manifest of a deleted topic. It fences all leaders.
    pub fn tombstone() -> Manifest {
        Manifest {
            owner: LeaderEpoch(i32::MAX),
            ..Manifest::default()
        }
    }

    /// The tombstone that replaces this manifest. That of a restored partition retains its source,
    /// [`Manifest::restored_end`] and [`Manifest::restored_ms`] for later restores.
    pub fn to_tombstone(&self) -> Manifest {
        let mut tombstone = Manifest::tombstone();
        if let Some(source) = self.topic.config(RESTORE_SOURCE) {
            tombstone.topic.configs = vec![(RESTORE_SOURCE.to_owned(), source.to_owned())];
            tombstone.start = self.restored_end();
            tombstone.written_ms = self.restored_ms();
        }
        tombstone
    }

    /// The end of the records that a restored partition has from its source. It is too high once
    /// retention has deleted them.
    pub fn restored_end(&self) -> Offset {
        let first = self.topic.source().map_or(LeaderEpoch(0), |it| it.1);
        let own = self.epochs.iter().find(|(epoch, _)| first <= *epoch);
        own.map_or(self.end(), |(_, start)| *start)
    }

    /// The time of the topic's restore. Version 0.2.0 did not record it, so the earliest known write
    /// stands in for it.
    pub fn restored_ms(&self) -> i64 {
        let recorded = self
            .topic
            .config(RESTORE_TIME)
            .and_then(|it| it.parse().ok());
        let own = (self.segments.iter()).filter(|it| self.origin_of(it).is_none());
        recorded.unwrap_or_else(|| own.map(|it| it.arrival_ms).fold(self.written_ms, i64::min))
    }

    /// Whether the topic was deleted.
    pub fn is_tombstone(&self) -> bool {
        self.topic.name.is_empty()
    }

    /// The offset after the last uploaded record.
    pub fn end(&self) -> Offset {
        self.segments.last().map_or(self.start, |it| it.end)
    }

    /// The size of the segments, in bytes.
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|it| it.size).sum()
    }

    /// The segments that have records at or after `from`.
    pub fn segments_from(&self, from: Offset) -> &[RemoteSegment] {
        &self.segments[self.segments.partition_point(|it| it.end <= from)..]
    }

    /// The log start offset after retention has deleted the oldest segments from `from` on.
    /// `local_bytes` is the size of the log's later records. A negative limit means none.
    pub fn retained_from(
        &self,
        from: Offset,
        local_bytes: u64,
        (retention_ms, retention_bytes): (i64, i64),
        now: Now,
    ) -> Offset {
        let mut start = self.start.max(from);
        let segments = self.segments_from(start);
        let size = segments.iter().map(|it| it.size).sum::<u64>() + local_bytes;
        let mut surplus = u64::try_from(retention_bytes).map_or(0, |it| size.saturating_sub(it));
        for segment in segments {
            if surplus < segment.size && !segment.is_expired(now, retention_ms) {
                break;
            }
            surplus = surplus.saturating_sub(segment.size);
            start = segment.end;
        }
        start
    }

    /// Whether the objects of the segment with this id are in use.
    pub fn lists(&self, id: u64) -> bool {
        let mut all = self.segments.iter().chain(&self.detached);
        all.any(|it| it.id == id)
    }

    /// The directory of the partition that a restored segment belongs to.
    pub fn origin_of(&self, segment: &RemoteSegment) -> Option<&str> {
        let origin = self.origins.iter().find(|(end, _)| segment.epoch < *end);
        origin.map(|(_, dir)| &**dir)
    }

    /// The directory of a segment's objects. `dir` is the directory of this manifest.
    pub fn dir_of(&self, dir: &str, segment: &RemoteSegment) -> String {
        let dir = self.origin_of(segment).unwrap_or(dir);
        format!("{dir}/{}", segment.name())
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let epoch = self.epochs.iter().rfind(|(_, start)| *start <= offset);
        epoch.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Appends a segment whose batches have these epochs.
    pub fn push(&mut self, segment: RemoteSegment, epochs: &[(LeaderEpoch, Offset)]) {
        assert_eq!(segment.base, self.end(), "contiguous segments");
        self.segments.push(segment);
        for &(epoch, start) in epochs {
            let last = self.epochs.last();
            if last.is_none_or(|last| last.0 < epoch && last.1 < start) {
                self.epochs.push((epoch, start));
            }
        }
    }

    /// Raises the log start offset, and returns the segments below it.
    pub fn advance_start(&mut self, to: Offset) -> Vec<RemoteSegment> {
        self.start = self.start.max(to);
        let expired = self.segments.len() - self.segments_from(to).len();
        let below = self.epochs.partition_point(|(_, start)| *start <= to);
        match expired == self.segments.len() {
            true => self.epochs.clear(),
            false => drop(self.epochs.drain(..below.saturating_sub(1))),
        }
        self.segments.drain(..expired).collect()
    }

    /// Removes the records from `end` on, and returns the segments that had any of them.
    pub fn truncate(&mut self, end: Offset) -> Vec<RemoteSegment> {
        let end = if self.start < end { end } else { Offset(0) };
        self.epochs.retain(|(_, start)| *start < end);
        let retained = self.segments.partition_point(|it| it.base < end);
        let mut removed = self.segments.split_off(retained);
        if let Some(last) = self.segments.last_mut().filter(|it| end < it.end) {
            removed.insert(0, *last);
            last.end = end;
        }
        removed
    }

    /// Encodes the object.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Encoder::new(MAGIC);
        out.put(self.generation.to_be_bytes());
        out.put(self.owner.0.to_be_bytes());
        out.put(self.written_ms.to_be_bytes());
        out.put(self.start.0.to_be_bytes());
        out.bytes(self.topic.name.as_bytes());
        out.put(self.topic.partitions.to_be_bytes());
        out.list(&self.topic.configs, |(name, value), out| {
            out.bytes(name.as_bytes());
            out.bytes(value.as_bytes());
        });
        out.list(&self.origins, |(epoch, dir), out| {
            out.put(epoch.0.to_be_bytes());
            out.bytes(dir.as_bytes());
        });
        out.list(&self.epochs, |(epoch, start), out| {
            out.put(epoch.0.to_be_bytes());
            out.put(start.0.to_be_bytes());
        });
        out.list(&self.segments, RemoteSegment::encode);
        out.list(&self.detached, RemoteSegment::encode);
        out.finish()
    }

    /// Decodes and validates the object.
    pub fn parse(object: &[u8]) -> Result<Manifest, BadObject> {
        let mut from = Decoder::new(MAGIC, object)?;
        let manifest = Manifest {
            generation: from.i64()?,
            owner: LeaderEpoch(from.i32()?),
            written_ms: from.i64()?,
            start: from.offset()?,
            topic: TopicDescription {
                name: from.string()?,
                partitions: from.i32()?,
                configs: from.list(|it| Ok((it.string()?, it.string()?)))?,
            },
            origins: from.list(|it| Ok((LeaderEpoch(it.i32()?), it.string()?)))?,
            epochs: from.list(|it| Ok((LeaderEpoch(it.i32()?), it.offset()?)))?,
            segments: from.list(RemoteSegment::decode)?,
            detached: from.list(RemoteSegment::decode)?,
        };
        from.finish()?;
        let (segments, start) = (&manifest.segments, manifest.start);
        let is_contiguous = segments.is_sorted_by(|a, b| a.end == b.base)
            && (segments.first()).is_none_or(|it| (it.base..it.end).contains(&start));
        require(is_contiguous, "its segments are not contiguous")?;
        let increases = manifest.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1);
        require(increases, "its leader epochs do not increase")?;
        Ok(manifest)
    }
}
