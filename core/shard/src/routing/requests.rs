//! Routes writes: appends, transaction markers and coordinator requests, and the results of the
//! calls that they cause.

use ottla_machine::{Now, Ticket, sometimes};
use ottla_protocol::ErrorCode;

use crate::partition::Partition;
use crate::partition::coordinator::{CoordinatorRequest, CoordinatorStage};
use crate::partition::verification::PendingWrite;
use crate::{
    Answer, Append, CallId, EndTransaction, PartitionId, SequencedBatch, Shard, ShardEffects,
};

impl Shard {
    /// Finds the partition of a write whose ticket is parked. Rejects the write if the partition is
    /// unknown or unavailable.
    pub(crate) fn route_write(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: PartitionId,
        fx: &mut ShardEffects,
    ) -> Option<u32> {
        let error = match self.find(now, id, fx) {
            Ok(slot) if self.partitions[slot].is_available(&self.dirs) => return Some(slot),
            Ok(_) => ErrorCode::KafkaStorageError,
            Err(error) => error,
        };
        self.tickets.reject(ticket, error, fx);
        None
    }

    pub(crate) fn on_append(
        &mut self,
        now: Now,
        ticket: Ticket,
        append: Append,
        fx: &mut ShardEffects,
    ) {
        let batch = match append.copy_of {
            Some(_) => None,
            None => SequencedBatch::of(&append.records, append.partition),
        };
        self.tickets.park_batch(ticket, batch);
        let Some(slot) = self.route_write(now, ticket, append.partition, fx) else {
            return;
        };
        let (backlogs, partitions) = (&mut self.write_backlogs, &self.partitions);
        let Partition { appends, dir, .. } = &partitions[slot];
        // With one directory, a full pool makes producers wait and harms no other disk.
        // A producer with acks=0 would not retry, so it always waits.
        let is_admitted = !appends.is_full()
            && (self.dirs.len() == 1
                || backlogs.admit(now.mono, *dir, ticket, append.pins, partitions)
                || append.acks == 0);
        let partition = &mut self.partitions[slot];
        sometimes!(fx, "an append waited for its log to open", if !partition.is_open());
        if !is_admitted {
            let message = "Too many records wait for the disk of this partition. Retry later.";
            let answer = Answer::error(ErrorCode::NotLeaderOrFollower, Some(message.into()));
            return self.tickets.respond(ticket, answer, fx);
        }
        partition.appends.push(ticket, append);
        self.opener.prioritize(slot, partition);
        self.appender().process(now, slot, fx);
    }

    pub(crate) fn on_end_transaction(
        &mut self,
        now: Now,
        slot: u32,
        ticket: Ticket,
        end: EndTransaction,
        fx: &mut ShardEffects,
    ) {
        let partition = &self.partitions[slot];
        let is_loading = partition
            .coordinator
            .as_ref()
            .is_some_and(|it| !it.is_active());
        if !partition.is_open() || is_loading {
            self.opener.prioritize(slot, partition);
            return self
                .tickets
                .reject(ticket, ErrorCode::CoordinatorLoadInProgress, fx);
        }
        self.appender().append_marker(now, slot, ticket, end, fx);
    }

    /// Routes a request to the coordinator of partition `id`.
    pub(crate) fn on_coordinate(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: PartitionId,
        request: CoordinatorRequest,
        fx: &mut ShardEffects,
    ) {
        self.tickets.park(ticket);
        let slot = match self.find_coordinator(now, id, fx) {
            Ok(slot) => slot,
            Err(error) => {
                return self
                    .tickets
                    .respond(ticket, request.error_response(error), fx);
            }
        };
        if let CoordinatorRequest::Group(ottla_coordinator::Request::Commit(commit)) = &request
            && let Some((claim, producer)) = commit.transaction.clone()
            && !self.partitions[slot].admits_offset_commit(producer)
        {
            // The transaction coordinator must know of the group's partition first.
            let write = PendingWrite::Commit(Box::new(request));
            return self
                .appender()
                .verify(slot, producer, &claim, ticket, write, fx);
        }
        self.coordinator_host()
            .on_request(now, slot, ticket, request, fx);
    }

    fn find_coordinator(
        &mut self,
        now: Now,
        id: PartitionId,
        fx: &mut ShardEffects,
    ) -> Result<u32, ErrorCode> {
        let slot = self.find(now, id, fx).or(Err(ErrorCode::NotCoordinator))?;
        let partition = self.partitions.get(slot);
        let partition = partition.filter(|it| it.is_available(&self.dirs));
        let partition = partition.ok_or(ErrorCode::NotCoordinator)?;
        match partition.coordinator.as_ref().map(|it| &it.stage) {
            Some(CoordinatorStage::Active) => Ok(slot),
            Some(CoordinatorStage::Loading(_)) => Err(ErrorCode::CoordinatorLoadInProgress),
            None if !partition.is_open() => {
                self.opener.prioritize(slot, partition);
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            Some(CoordinatorStage::Failed) | None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Raises the start offset of the next log whose coordinator has found redundant records.
    /// Followers do the same, and the next retention check deletes the segments. A crash may bring
    /// the records back, which is harmless.
    pub(super) fn prune_coordinator_log(&mut self, fx: &mut ShardEffects) {
        if let Some((slot, generation, before)) = self.coordinators.next_prune()
            && self.partitions.is_current(slot, generation)
            && let partition = &mut self.partitions[slot]
            && partition.coordinator.is_some()
            && let Some(replica) = partition.replica_mut()
            && replica.log().start_offset() < before
        {
            replica.log_mut().advance_start(before);
            partition.record_offsets(&mut self.dirs, fx);
            self.partitions.wake_followers(slot, fx);
            self.partitions.mark_dirty(slot);
        }
    }

    /// Routes the result of a call to the coordinator or to the writes that wait for it.
    pub(crate) fn on_called(
        &mut self,
        now: Now,
        call: CallId,
        result: Result<(), ErrorCode>,
        fx: &mut ShardEffects,
    ) {
        if self.coordinators.owns_call(call) {
            return self
                .coordinator_host()
                .on_markers_written(now, call, result, fx);
        }
        let Some((slot, admitted)) = self.appender().on_verified(call, result, fx) else {
            return;
        };
        let mut appends = Vec::new();
        for (ticket, write) in admitted {
            match write {
                PendingWrite::Append(append) => appends.push((ticket, append)),
                PendingWrite::Commit(request) => {
                    self.coordinator_host()
                        .on_request(now, slot, ticket, *request, fx);
                    let is_unloaded = self.partitions[slot].coordinator.is_none();
                    sometimes!(fx, "a verified offset commit found its coordinator unloaded", if is_unloaded);
                }
            }
        }
        if !appends.is_empty() {
            // They arrived before the appends that are still queued.
            self.partitions[slot].appends.push_front(appends);
            self.appender().process(now, slot, fx);
        }
    }
}
