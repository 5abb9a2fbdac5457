//! A cluster that is restored from a backup uses its leader epochs again. If it accepts writes
//! without the store, its log and the manifest have different records with the same offset and
//! epoch. The leader remembers where its own records start, until a restart or an election.
//!
//! A replica therefore compares a manifest with its log before it uses it. The restored cluster
//! wrote later than the original, and a local batch that is newer than the whole remote segment at
//! its offset cannot be in that segment. Its epoch then has only records that the store lacks.

use bytes::Bytes;
use ottla_log::remote::Manifest;
use ottla_machine::{LeaderEpoch, Offset, Version};
use ottla_record::Batch;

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
    /// explains that.
    fn superseded_offset(&self, manifest: &Manifest, v: &Visit<'_>) -> Option<Offset> {
        let log = v.log();
        let is_clean = v.partition.metadata.unclean_epoch <= log.epoch_at(log.written().plus(-1));
        if self.term.0.is_none() || !is_clean || !revision::is_adoptable(manifest, log) {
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
        let (Sample::Shared(_, from) | Sample::Superseded(from)) = sample;
        let read = Read {
            partition: self.id,
            current_leader_epoch: LeaderEpoch::NONE,
            from,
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
        mut comparison: Comparison,
        sample: Sample,
        batch: Option<Bytes>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let batch = batch.as_deref().and_then(|it| Batch::parse(it).ok());
        let batch = batch.filter(|it| it.crc_is_right() && 0 < it.header().records_count);
        let timestamp = batch.map(|it| it.header().max_timestamp);
        let manifest = &comparison.manifest;
        let (Sample::Shared(_, offset) | Sample::Superseded(offset)) = sample;
        let is_newer = Some(manifest.segments_from(offset)[0].max_timestamp) < timestamp;
        match sample {
            // The leftovers of a deposed leader are older than its successor's manifest.
            Sample::Superseded(_) if is_newer && Some(manifest.written_ms) < timestamp => {
                comparison.own_from = Some(v.log().shared_end(manifest, true));
            }
            Sample::Superseded(_) => {}
            // The log may have been truncated during the read.
            Sample::Shared(epoch, _) if v.log().epoch_at(offset) != epoch => {}
            Sample::Shared(..) if is_newer => comparison.own_from = Some(epoch_start(offset, v)),
            Sample::Shared(epoch, _) => {
                if timestamp.is_some() {
                    self.compared = epoch;
                }
                return self.end_comparison(comparison, v);
            }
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
        let known = v.partition.unchecked_from;
        v.partition.unchecked_from = known.into_iter().chain(own_from).min();
        self.claim(epoch, found, v)
    }
}

/// The first offset of the log that has the same epoch as `offset`, or `offset` if that is unknown.
fn epoch_start(offset: Offset, v: &Visit<'_>) -> Offset {
    let epochs = v.log().epochs_in(offset..offset.plus(1));
    let start = epochs.last().map_or(offset, |(_, start)| *start);
    start.max(v.log().start_offset()).min(offset)
}
