//! Decides whether a replica of a tiered topic may lead and append, given what it knows about the
//! object store. `tiered` reads the manifest, and reports the result here.

use ottla_log::Log;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::ErrorCode;

use super::Partition;

/// Where a log that does not lead continues, because its next records may be in the store only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    /// At the end of a segment near this offset, from which another replica has the records.
    Near(Offset),
    /// After the store's last record, if the log lacks that.
    AtEnd,
}

/// A replica's knowledge of how its log compares with the object store.
#[derive(Clone, Debug)]
pub(crate) struct StoreComparison {
    /// The last leader epoch in which this process has led, followed in sync, or compared the log
    /// with the object store.
    current_in: LeaderEpoch,
    /// The last leader epoch in which the store was found to lack the log's lost end.
    searched_in: LeaderEpoch,
    is_behind: bool,
    unchecked_from: Option<Offset>,
}

impl Default for StoreComparison {
    fn default() -> StoreComparison {
        StoreComparison {
            current_in: LeaderEpoch::NONE,
            searched_in: LeaderEpoch::NONE,
            is_behind: false,
            unchecked_from: None,
        }
    }
}

impl StoreComparison {
    /// The log needs no manifest in this leader epoch.
    pub fn on_current(&mut self, epoch: LeaderEpoch) {
        self.current_in = epoch;
    }

    /// The store has no records after the end of the log, in this leader epoch.
    pub fn on_searched(&mut self, epoch: LeaderEpoch) {
        self.searched_in = epoch;
    }

    /// The leader has read the manifest.
    pub fn on_compared(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    /// The leader starts at `end` without the manifest.
    pub fn on_started_unchecked(&mut self, end: Offset) {
        self.unchecked_from.get_or_insert(end);
    }

    /// The offsets from `from` on, if any, were assigned without the manifest too.
    pub fn extend_unchecked(&mut self, from: Option<Offset>) {
        self.unchecked_from = self.unchecked_from.into_iter().chain(from).min();
    }

    /// The leader has claimed the manifest.
    pub fn on_claimed(&mut self) {
        self.unchecked_from = None;
    }

    /// Forgets the comparison, because the replica does not lead a tiered log, or restarts it.
    pub fn forget(&mut self) {
        (self.is_behind, self.unchecked_from) = (false, None);
    }

    /// Whether the object store has records that this leader lacks. New ones would replace them.
    pub fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// The first offset that a leader may have assigned without knowing the manifest, until this
    /// one has claimed that.
    pub fn unchecked_from(&self) -> Option<Offset> {
        self.unchecked_from
    }
}

impl Partition {
    /// Whether the log is empty and may have to continue remote records: the topic is restored, or
    /// an earlier leader had a disk that is lost. It must not assign offsets until that is known.
    pub fn awaits_restore(&self) -> bool {
        let Some(tiering) = self.settings.tiering.as_ref().filter(|it| it.is_enabled) else {
            return false;
        };
        let epoch = self.metadata.leader_epoch;
        let may_continue = |log: &Log| match tiering.source {
            Some(_) => log.assigned() == log.start_offset(),
            None => log.assigned() == Offset(0) && !self.is_in_first_epoch(),
        };
        let candidate = self.replica().filter(|it| it.leader().is_none());
        self.store.current_in != epoch && candidate.is_some_and(|it| may_continue(it.log()))
    }

    /// Whether the store may have records of a lost end that no replica has.
    pub fn may_find_end_in_store(&self) -> bool {
        let uploads = self
            .settings
            .tiering
            .as_ref()
            .is_some_and(|it| it.is_enabled);
        uploads && self.store.searched_in != self.metadata.leader_epoch
    }

    /// Whether the replica reads the manifest before it leads, because the object store may have
    /// records that it lacks. After a restart, its files may come from a backup.
    pub fn awaits_manifest(&self) -> bool {
        let is_restarted = self.store.current_in == LeaderEpoch::NONE && !self.is_in_first_epoch();
        let is_candidate = self.replica().is_some_and(|it| it.leader().is_none());
        let may_be_stale = is_restarted || self.is_elected_uncleanly();
        self.awaits_restore() || self.settings.log.tiered && is_candidate && may_be_stale
    }

    /// Whether it may stop waiting for the manifest, because its log is probably complete, or its
    /// topic prefers availability.
    pub fn may_lead_without_manifest(&self) -> bool {
        let prefers_records =
            self.is_elected_uncleanly() && !self.settings.allows_unclean_elections;
        !self.awaits_restore() && !prefers_records
    }

    /// Whether the replica has not been current since an unclean election.
    fn is_elected_uncleanly(&self) -> bool {
        let written_in = self.replica().map(|it| it.log().latest_epoch());
        self.store
            .current_in
            .max(written_in.unwrap_or(LeaderEpoch::NONE))
            < self.metadata.unclean_epoch
    }

    /// Checks that an append would not take an offset that the object store has.
    pub fn validate_against_store(&self) -> Result<(), ErrorCode> {
        match self.store.is_behind && self.settings.log.tiered {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(()),
        }
    }
}
