//! The application's ways to finish records and commit offsets: marks, explicit commits, and
//! transactions.

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, plant};

use super::Consumer;
use super::committer::{Commit, ReadOffset, lost_partition};
use super::records::{Batch, Chunk, Slice};
use crate::error::{Error, ErrorKind, Outcome, Recovery};
use crate::limits::MAX_QUEUED_COMMITS;
use crate::offsets::{GroupOffsets, Offset, OffsetCommit, Start, TopicPartition};
use crate::reply::Ticket;

impl Consumer {
    /// Finishes one record, with `enable.auto.offset.store=false`. Commits never pass a record that
    /// is not marked. A record whose partition has moved to another member is ignored.
    pub fn mark_done(&mut self, id: &TopicPartition, offset: i64) -> Result<(), Error> {
        self.check_open()?;
        self.scheduler.check_idle()?;
        if !self.assignment.marks_records {
            return Err(Error::invalid(
                "marking a record as done needs enable.auto.offset.store=false",
            ));
        }
        if let Some(slot) = self.assignment.slots.get(id) {
            let partition = &mut self.assignment.partitions[*slot];
            partition.undone.remove(&offset);
            self.wants_turn |= self.awaits_poll;
        }
        Ok(())
    }

    /// Commits the positions, which includes the records of the last poll. With marks or handlers,
    /// it stops at the first record that is not done.
    pub fn commit(&mut self) -> Result<Ticket, Error> {
        self.commit_with(None)
    }

    /// Commits the offsets of assigned partitions. Each is the offset of the next record to read.
    pub fn commit_offsets(
        &mut self,
        offsets: Vec<(TopicPartition, Offset)>,
    ) -> Result<Ticket, Error> {
        self.commit_with(Some(offsets.into_iter().map(Into::into).collect()))
    }

    /// Like `commit_offsets` with metadata, or like `commit` for `None`.
    pub fn commit_with(&mut self, offsets: Option<Vec<OffsetCommit>>) -> Result<Ticket, Error> {
        let commit = self.prepare_commit(offsets, true)?;
        Ok(Ticket::Commit(self.committer.push(commit)))
    }

    /// Like `commit_with`, without a reply. A failure is reported like that of an automatic commit.
    pub fn commit_nowait(&mut self, offsets: Option<Vec<OffsetCommit>>) -> Result<(), Error> {
        let commit = self.prepare_commit(offsets, false)?;
        self.committer.merge(commit);
        Ok(())
    }

    fn prepare_commit(
        &mut self,
        offsets: Option<Vec<OffsetCommit>>,
        is_explicit: bool,
    ) -> Result<Commit, Error> {
        self.begin_change()?;
        if self.group.is_none() {
            return Err(Error::invalid("a commit needs a group.id"));
        }
        if MAX_QUEUED_COMMITS <= self.committer.len() {
            let why =
                format!("{MAX_QUEUED_COMMITS} commits are already waiting: wait for their results");
            return Err(Error::new(ErrorKind::Full, why));
        }
        let (mut commit, is_given) = (Commit::new(Vec::new(), is_explicit), offsets.is_some());
        commit.failure = (!is_given && self.assignment.has_lost_records).then(lost_partition);
        let offsets = offsets.unwrap_or_else(|| self.committable_positions());
        let offsets = offsets.into_iter().map(|it| (it.partition.clone(), it));
        for (id, it) in offsets.collect_btree::<BTreeMap<_, _>>() {
            it.check()?;
            match self.owned(&id) {
                Ok(partition) => commit.offsets.push(ReadOffset::new(partition, it.offset)),
                Err(_) if self.is_subscribed() => commit.failure = Some(lost_partition()),
                Err(error) => return Err(error),
            }
            commit
                .metadata
                .extend((!it.metadata.is_empty()).then_some((id, it.metadata)));
        }
        for read in &commit.offsets {
            let (id, at) = (&read.id, &read.at);
            let partition = &mut self.assignment.partitions[self.assignment.slots[id]];
            if read.topic_id != partition.topic_id {
                continue;
            }
            // A later automatic commit must not go back to before this one.
            if self.assignment.marks_records {
                partition.undone = partition.undone.split_off(&at.offset);
            } else {
                partition.finished = partition.finished.map(|_| *at);
            }
            self.assignment.claimed.insert(id.clone(), at.offset);
        }
        Ok(commit)
    }

    fn committable_positions(&self) -> Vec<OffsetCommit> {
        let partitions = self.assignment.partitions.iter().map(|(_, it)| it);
        partitions
            .filter_map(|it| Some((it.id.clone(), it.committable(it.position?)).into()))
            .collect()
    }

    /// Ends the automatic commits for good. Returns whether a transaction may begin: no earlier
    /// commit can overwrite its offsets. A member whose commit got no response loses its partitions
    /// for that, and joins with a new id. A consumer with assigned partitions cannot, and fails.
    pub fn prepare_transaction(&mut self) -> Result<bool, Error> {
        self.check_open()?;
        if !self.uses_transactions {
            if !self.committer.is_settled() {
                // If the partitions are lost, they must start again where they are now.
                self.commit_finished(|_| true);
            }
            self.uses_transactions = true;
            self.auto_commit = false;
            self.wants_turn = true;
        }
        if (self.group.as_ref()).is_some_and(|it| !self.committer.can_fence(it)) {
            return Err(Error::invalid(
                "cannot begin a transaction: an earlier commit of this consumer got no response, \
                 and could still overwrite the transaction's offsets. Create a new consumer with \
                 enable.auto.commit=false, and commit its offsets only in transactions",
            ));
        }
        Ok(self.committer.is_settled())
    }

    /// The offsets after a batch, for a transaction to commit. Fails if a partition was lost or its
    /// position was moved in the meantime.
    pub fn transaction_offsets(&mut self, batch: &Batch) -> Result<GroupOffsets, Error> {
        self.check_open()?;
        let group = self.group.as_ref().ok_or_else(|| {
            Error::invalid("a transaction can commit offsets only for a consumer with a group.id")
        })?;
        let mut offsets = BTreeMap::new();
        for Slice { chunk, range } in &batch.slices {
            if !self.is_current(chunk) {
                return Err(lost_partition().with_recovery(Recovery::Abort));
            }
            offsets.insert(chunk.partition.clone(), chunk.position_at(range.end));
        }
        let claimed = offsets.iter().map(|(id, at)| (id.clone(), at.offset));
        self.assignment.claimed.extend(claimed);
        let offsets = offsets.into_iter().map(Into::into).collect();
        Ok(self.with_topic_ids(group.offsets(self.instance_id.as_deref(), offsets)))
    }

    fn with_topic_ids(&self, mut all: GroupOffsets) -> GroupOffsets {
        let ids = all.offsets.iter().filter_map(|it| {
            let topic_id = self
                .assignment
                .get(&it.partition)?
                .topic_of(it.offset.offset);
            (!topic_id.is_zero()).then(|| (it.partition.clone(), topic_id))
        });
        all.topic_ids = ids.collect_btree();
        all
    }

    /// A number that changes whenever the consumer gives up a partition, or `None` if it has lost
    /// the records in hand. A transaction that spans polls takes it when it begins.
    pub fn ownership(&self) -> Option<u64> {
        let metrics = &self.assignment.metrics;
        (!self.assignment.has_lost_records)
            .then_some(metrics.partitions_revoked + metrics.partitions_lost)
    }

    /// Like `transaction_offsets`, for given offsets. Fails if the consumer has given up any
    /// partition since `ownership`, because the transaction may have output for its records.
    pub fn explicit_transaction_offsets(
        &mut self,
        ownership: Option<u64>,
        offsets: &[OffsetCommit],
    ) -> Result<GroupOffsets, Error> {
        let mut all = self.transaction_offsets(&Batch::default())?;
        if ownership.is_none() || ownership != self.ownership() {
            return Err(lost_partition().with_recovery(Recovery::Abort));
        }
        for it in offsets {
            self.owned(&it.partition)?;
        }
        all.add(offsets)?;
        let claimed = offsets
            .iter()
            .map(|it| (it.partition.clone(), it.offset.offset));
        self.assignment.claimed.extend(claimed);
        Ok(self.with_topic_ids(all))
    }

    /// Reads a batch again after its transaction has failed. If the transaction may have committed,
    /// the consumer waits for its outcome and continues from the group's offsets.
    pub fn rewind(&mut self, batch: &Batch, outcome: Outcome) {
        plant!(self.assignment.switch, "client-abort-does-not-rewind" => return);
        let slices = batch
            .slices
            .iter()
            .rev()
            .filter(|it| self.is_current(&it.chunk));
        let firsts = slices.map(|it| (it.chunk.partition.clone(), it.entries()[0].offset));
        self.restart(firsts.collect_btree(), outcome);
    }

    /// Continues all partitions from the group's offsets, after a transaction with explicit offsets
    /// has failed. A partition without one starts again where it first did.
    pub fn rewind_to_committed(&mut self) {
        let started = self
            .assignment
            .partitions
            .iter()
            .filter(|(_, it)| !it.is_revoked);
        let origins = started.filter_map(|(_, it)| Some((it.id.clone(), it.origin?.offset)));
        self.restart(origins.collect_btree(), Outcome::Unknown);
    }

    fn restart(&mut self, firsts: BTreeMap<TopicPartition, i64>, outcome: Outcome) {
        let start = |offset: i64| match outcome {
            Outcome::NotWritten => Start::Offset(offset),
            Outcome::Unknown => Start::Committed,
        };
        let starts = firsts.iter().map(|(id, at)| (id.clone(), start(*at)));
        self.assignment.seek(&starts.collect_btree());
        for (id, offset) in firsts.into_iter().filter(|_| outcome == Outcome::Unknown) {
            self.assignment.partitions[self.assignment.slots[&id]].fallback = Some(offset.into());
        }
        self.wants_turn = true;
    }

    fn is_current(&self, chunk: &Chunk) -> bool {
        let partition = self.assignment.get(&chunk.partition);
        partition.is_some_and(|it| it.stamps.seek == chunk.stamps.seek)
    }
}
