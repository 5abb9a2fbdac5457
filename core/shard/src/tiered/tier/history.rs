//! A cluster that is restored from a backup uses its leader epochs again. If it accepts writes
//! without the store, its log and the manifest have different records with the same offset and
//! epoch. The leader remembers where its own records start, until a restart or an election.
//!
//! A replica therefore compares a manifest with its log before it uses it. It reads one batch of
//! the log, and the store's batch at that offset. If they differ, the epoch of the local one has
//! only records that the store lacks.

use bytes::Bytes;
use ottla_log::remote::{Chunk, ChunkEntry, Manifest, RemoteSegment, SegmentIndex};
use ottla_machine::{LeaderEpoch, Offset, StoreOp, StoreOutput, Version};
use ottla_record::{Batch, Header};

use super::{Call, Tier, TierAction, Visit};
use crate::partition::query::{PendingQuery, QueryKind, Requester};
use crate::tiered::requests::Caller;
use crate::tiered::revision;
use crate::{Follower, Isolation, REPAIRING_REPLICA, Read, Source};

/// A manifest that has been read, and is not used yet.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    manifest: Manifest,
    version: Version,
    /// The offset from which the log is known to have other records than the store.
    own_from: Option<Offset>,
}

/// The local batch that is being read for a comparison.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    /// The manifest has this epoch at this offset too.
    Shared(LeaderEpoch, Offset),
    /// The manifest has a later epoch at this offset, so it would replace the log.
    Superseded(Offset),
}

impl Sample {
    fn offset(self) -> Offset {
        let (Sample::Shared(_, offset) | Sample::Superseded(offset)) = self;
        offset
    }
}

/// A local batch whose counterpart is being read from the store.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    comparison: Comparison,
    sample: Sample,
    local: Header,
}

impl Probe {
    fn segment(&self) -> &RemoteSegment {
        &self.comparison.manifest.segments_from(self.sample.offset())[0]
    }

    fn segment_dir(&self, dir: &str) -> String {
        self.comparison.manifest.dir_of(dir, self.segment())
    }
}

/// Whether the log and the store have the same batch at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Different,
    Unknown,
}

impl Verdict {
    /// Without a comparable remote batch, only the segment's largest timestamp is evidence.
    fn of(offset: Offset, local: &Header, remote: Option<Header>, max_timestamp: i64) -> Verdict {
        let content = |it: &Header| (it.base_offset, it.batch_length, it.crc);
        match remote.filter(|it| is_original(it, offset) && is_original(local, offset)) {
            Some(remote) if content(&remote) == content(local) => Verdict::Same,
            Some(_) => Verdict::Different,
            None if max_timestamp < local.max_timestamp => Verdict::Different,
            None => Verdict::Unknown,
        }
    }
}

/// Whether a batch contains `offset`, and still has all its records. The replicas of a topic that
/// was once compacted may have removed different ones.
fn is_original(header: &Header, offset: Offset) -> bool {
    let offsets = header.base_offset..header.next_offset();
    offsets.contains(&offset.0) && i64::from(header.records_count) == offsets.end - offsets.start
}

impl Tier {
    /// Handles the result of reading the manifest.
    pub(super) fn on_manifest(
        &mut self,
        found: Option<(Manifest, Version)>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let Some((manifest, version)) = found else {
            return self.use_manifest(None, None, v);
        };
        let superseded = self.superseded_offset(&manifest, v);
        let comparison = Comparison {
            manifest,
            version,
            own_from: None,
        };
        match superseded {
            Some(offset) => {
                self.read_batch(comparison, Sample::Superseded(offset), v);
                Ok(())
            }
            None => self.compare_shared(comparison, v),
        }
    }

    /// The last local offset that adopting the manifest would replace, unless an unclean election
    /// or a successor explains that. Any other leader has had all committed records.
    fn superseded_offset(&self, manifest: &Manifest, v: &Visit<'_>) -> Option<Offset> {
        let log = v.log();
        let is_clean = v.partition.metadata.unclean_epoch <= log.epoch_at(log.written().plus(-1));
        let may_claim = self.term.0.is_some_and(|epoch| manifest.owner <= epoch);
        if !may_claim || !is_clean || !revision::is_adoptable(manifest, log) {
            return None;
        }
        let last = manifest.end().min(log.written()).plus(-1);
        let first = log.shared_end(manifest, true).max(log.local_start());
        (first.max(manifest.start) <= last).then_some(last)
    }

    /// Compares the last epoch that the log seems to share with the manifest, if that is in doubt.
    fn compare_shared(&mut self, comparison: Comparison, v: &mut Visit<'_>) -> Result<(), String> {
        let log = v.log();
        let shared = log.shared_end(&comparison.manifest, true);
        let last = shared.min(comparison.own_from.unwrap_or(shared)).plus(-1);
        let epoch = log.epoch_at(last);
        let is_in_both = comparison.manifest.start.max(log.local_start()) <= last;
        // A record leaves the disk only after an earlier comparison has found it in the store.
        let is_in_doubt = is_in_both
            && ![LeaderEpoch::NONE, self.compared].contains(&epoch)
            && !log.is_remote(epoch_start(last, v));
        if is_in_doubt && v.config.is_enabled {
            self.read_batch(comparison, Sample::Shared(epoch, last), v);
            return Ok(());
        }
        self.end_comparison(comparison, v)
    }

    /// Reads like a repair, which any replica serves, even one that waits to lead.
    fn read_batch(&mut self, comparison: Comparison, sample: Sample, v: &mut Visit<'_>) {
        let read = Read {
            partition: self.id,
            current_leader_epoch: LeaderEpoch::NONE,
            from: sample.offset(),
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            max_bytes: 1,
            at_least_one: true,
            counts_only: false,
            isolation: Isolation::Replica(Follower {
                node: REPAIRING_REPLICA,
                epoch: -1,
            }),
            source: Source::Nearest(None),
            watch: None,
        };
        let number = v.requests.begin(Caller::Tier(self.id)).seq;
        let mut query = PendingQuery::new(Requester::Upload(number), QueryKind::Read(read));
        query.skips_remote = true;
        self.call = Some((number, Call::Batch(Box::new(comparison), sample)));
        v.actions.push(TierAction::Read(query));
    }

    /// Handles that batch. An unreadable one proves nothing, and the store may have to replace it.
    pub(super) fn on_batch(
        &mut self,
        comparison: Comparison,
        sample: Sample,
        batch: Option<Bytes>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let batch = batch.as_deref().and_then(|it| Batch::parse(it).ok());
        let batch = batch.filter(|it| it.crc_is_right() && 0 < it.header().records_count);
        let Some(local) = batch.map(|it| *it.header()) else {
            return self.on_verdict(comparison, sample, Verdict::Unknown, v);
        };
        let probe = Probe {
            comparison,
            sample,
            local,
        };
        if !is_original(&local, sample.offset()) {
            return self.end_probe(probe, None, v);
        }
        let get = StoreOp::Get(SegmentIndex::key(&probe.segment_dir(&self.dir)));
        self.call(Call::ProbeIndex(Box::new(probe)), get, v);
        Ok(())
    }

    /// Handles the index of the remote segment. A lost object must not stop uploads for good.
    pub(super) fn on_probe_index(
        &mut self,
        probe: Box<Probe>,
        output: StoreOutput,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let index = object(output).and_then(|it| SegmentIndex::parse(&it, probe.segment().id).ok());
        let chunk = index.and_then(|index| {
            let number = index.chunk_of(probe.sample.offset());
            Some((number, *index.chunks.get(number)?))
        });
        let Some((number, entry)) = chunk else {
            return self.end_probe(*probe, None, v);
        };
        let key = SegmentIndex::chunk_key(&probe.segment_dir(&self.dir), number);
        self.call(Call::ProbeChunk(probe, entry), StoreOp::Get(key), v);
        Ok(())
    }

    pub(super) fn on_probe_chunk(
        &mut self,
        probe: Probe,
        entry: &ChunkEntry,
        output: StoreOutput,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let chunk = object(output).and_then(|it| Chunk::parse(it, entry).ok());
        let remote = chunk.and_then(|chunk| {
            let batch = chunk.between(probe.sample.offset(), entry.end).next()?;
            Some(chunk.header(batch))
        });
        self.end_probe(probe, remote, v)
    }

    fn end_probe(
        &mut self,
        probe: Probe,
        remote: Option<Header>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let max_timestamp = probe.segment().max_timestamp;
        let verdict = Verdict::of(probe.sample.offset(), &probe.local, remote, max_timestamp);
        self.on_verdict(probe.comparison, probe.sample, verdict, v)
    }

    fn on_verdict(
        &mut self,
        mut comparison: Comparison,
        sample: Sample,
        verdict: Verdict,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        match (sample, verdict) {
            (Sample::Superseded(_), Verdict::Different) => {
                comparison.own_from = Some(v.log().shared_end(&comparison.manifest, true));
            }
            (Sample::Superseded(_), _) => {}
            // The log may have been truncated during the reads.
            (Sample::Shared(epoch, offset), _) if v.log().epoch_at(offset) != epoch => {}
            (Sample::Shared(_, offset), Verdict::Different) => {
                comparison.own_from = Some(epoch_start(offset, v));
            }
            (Sample::Shared(epoch, _), Verdict::Same) => {
                self.compared = epoch;
                return self.end_comparison(comparison, v);
            }
            (Sample::Shared(..), Verdict::Unknown) => return self.end_comparison(comparison, v),
        }
        self.compare_shared(comparison, v)
    }

    fn end_comparison(&mut self, comparison: Comparison, v: &mut Visit<'_>) -> Result<(), String> {
        let found = (comparison.manifest, comparison.version);
        self.use_manifest(Some(found), comparison.own_from, v)
    }

    fn use_manifest(
        &mut self,
        found: Option<(Manifest, Version)>,
        own_from: Option<Offset>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let Some(epoch) = self.term.0 else {
            return self.follow(found.map(|(manifest, _)| manifest), own_from, v);
        };
        v.partition.store.extend_unchecked(own_from);
        self.claim(epoch, found, v)
    }
}

fn object(output: StoreOutput) -> Option<Bytes> {
    match output {
        StoreOutput::Object(object, _) => Some(object),
        _ => None,
    }
}

/// The first offset of the log that has the same epoch as `offset`, or `offset` if that is unknown.
fn epoch_start(offset: Offset, v: &Visit<'_>) -> Offset {
    let epochs = v.log().epochs_in(offset..offset.plus(1));
    let start = epochs.last().map_or(offset, |(_, start)| *start);
    start.max(v.log().start_offset()).min(offset)
}

#[cfg(test)]
mod tests {
    use ottla_record::HEADER_LEN;

    use super::*;

    /// A batch with the offsets 10 to 14.
    fn header(crc: u32, max_timestamp: i64) -> Header {
        let mut bytes = [0; HEADER_LEN];
        // The length and the magic number.
        (bytes[11], bytes[16]) = (100, 2);
        Header {
            base_offset: 10,
            last_offset_delta: 4,
            records_count: 5,
            crc,
            max_timestamp,
            ..Header::parse(&bytes).unwrap()
        }
    }

    fn verdict(local: Header, remote: Option<Header>) -> Verdict {
        Verdict::of(Offset(14), &local, remote, 1000)
    }

    #[test]
    fn batches_are_compared_by_content_whatever_their_timestamps() {
        let remote = header(1, 1000);
        assert_eq!(verdict(remote, Some(remote)), Verdict::Same);
        for timestamp in [-1, 999, 1000, 1001] {
            let local = header(2, timestamp);
            assert_eq!(verdict(local, Some(remote)), Verdict::Different);
        }
        let mut shifted = remote;
        shifted.base_offset += 1;
        assert_eq!(verdict(shifted, Some(remote)), Verdict::Different);
    }

    #[test]
    fn compaction_is_no_difference() {
        let (original, mut compacted) = (header(1, 1000), header(2, 1000));
        compacted.records_count = 3;
        assert_eq!(verdict(original, Some(compacted)), Verdict::Unknown);
        assert_eq!(verdict(compacted, Some(original)), Verdict::Unknown);
    }

    #[test]
    fn lost_remote_batch_differs_only_from_a_newer_one() {
        assert_eq!(verdict(header(1, 1000), None), Verdict::Unknown);
        assert_eq!(verdict(header(1, 1001), None), Verdict::Different);
    }
}
