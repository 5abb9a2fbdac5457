//! Transactions on a partition: verification when one starts (`verification` tracks the waiters),
//! and the marker that ends it, which is written like any batch.

use ottla_log::BeginTransaction;
use ottla_machine::{Effects, Now, Ticket, plant, sometimes};
use ottla_protocol::ErrorCode;
use ottla_replica::{Acks, Promise};

use crate::coordinator::Request;
use crate::partition::append::refusal_of;
use crate::partition::verification::{Producer, Verified, Write};
use crate::{
    AddPartition, Answer, Append, CallId, EndTransaction, PartitionCall, PartitionId, Shard,
    ShardReply, Transactional, limits,
};

/// Who waits for a call.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    slot: u32,
    generation: u32,
    what: Called,
}

#[derive(Clone, Debug)]
enum Called {
    /// The coordinator whose decision is carried out.
    Coordinator(ottla_coordinator::transaction::Markers),
    /// A coordinator that has been unloaded since it made the call.
    Unloaded,
    /// The producers' writes that wait here.
    Verification(Producer),
}

impl Shard {
    /// Something is to be done elsewhere, for the partition in this slot.
    pub(crate) fn call(&mut self, slot: u32, call: PartitionCall, fx: &mut Effects<Shard>) {
        let number = self.number();
        let what = match &call {
            PartitionCall::WriteMarkers(markers) => Called::Coordinator(markers.clone()),
            PartitionCall::AddPartition(added) => {
                let producer = (added.producer_id, added.producer_epoch);
                let partition = &mut self.partitions[slot];
                partition.verifications.ask(producer, number);
                Called::Verification(producer)
            }
        };
        let caller = Caller {
            slot,
            generation: self.partitions.generation(slot),
            what,
        };
        self.calls.insert(number, caller);
        fx.reply(ShardReply::Call(CallId(number), call));
    }

    /// Keeps the results of an unloaded coordinator's calls from its successor. The successor sends
    /// the markers again, and must not complete a transaction while those are in flight.
    pub(crate) fn disown_marker_calls(&mut self, slot: u32) {
        plant!(self.switch, "predecessors-markers-complete-transaction" => return);
        for caller in self.calls.values_mut() {
            if caller.slot == slot && matches!(caller.what, Called::Coordinator(_)) {
                caller.what = Called::Unloaded;
            }
        }
    }

    /// What a call was for is done, or will not be.
    pub(crate) fn on_called(
        &mut self,
        now: Now,
        CallId(number): CallId,
        result: Result<(), ErrorCode>,
        fx: &mut Effects<Shard>,
    ) {
        let caller = self.calls.remove(&number);
        let caller = caller.expect("a call is answered once");
        let slot = caller.slot;
        if !self.partitions.lives(slot, caller.generation) {
            return; // its topic was deleted
        }
        match (caller.what, result) {
            (Called::Coordinator(markers), Ok(())) => {
                self.drive(now, slot, fx, |hosted, log, fx| {
                    hosted.on_marked(now, markers, log, fx)
                });
            }
            (Called::Coordinator(_), Err(_)) | (Called::Unloaded, _) => {}
            (Called::Verification(producer), Ok(())) => {
                match self.partitions[slot].verifications.on_yes(producer, number) {
                    Some(Verified::Again(claim)) => {
                        sometimes!(fx, "a transaction ended while the next one was asked for");
                        self.ask_coordinator(slot, producer, &claim, fx);
                    }
                    Some(Verified::Admitted(waiting)) => {
                        self.resume_writes(now, slot, waiting.into(), fx)
                    }
                    None => {}
                }
            }
            (Called::Verification(producer), Err(error)) => {
                let waiting = self.partitions[slot].verifications.on_no(producer, number);
                for (ticket, write) in waiting {
                    self.refuse_write(ticket, &write, error, fx);
                }
            }
        }
    }

    /// The batch at the front would begin a transaction: it waits beside the queue, and the next one goes on.
    pub(crate) fn verify_append(
        &mut self,
        slot: u32,
        begin: BeginTransaction,
        fx: &mut Effects<Shard>,
    ) {
        let front = self.partitions[slot].appends.pop();
        let (ticket, append) = front.expect("L1: it was at the front");
        let claim = append.transaction.clone().expect("it names a transaction");
        let producer = (begin.producer_id, begin.producer_epoch);
        self.verify(slot, producer, &claim, ticket, Write::Append(append), fx);
    }

    /// Whether offsets may be committed with this transaction at once.
    pub(crate) fn admits_commit(&self, slot: u32, producer: Producer) -> bool {
        let partition = &self.partitions[slot];
        let (id, epoch) = producer;
        let begun = partition
            .replica()
            .is_some_and(|it| it.log().is_in_transaction(id, epoch));
        begun || partition.verifications.admits(producer)
    }

    /// Offsets that are committed with a transaction wait until its coordinator knows of the group's partition.
    pub(crate) fn verify_commit(
        &mut self,
        slot: u32,
        ticket: Ticket,
        (claim, producer): (Transactional, Producer),
        request: Request,
        fx: &mut Effects<Shard>,
    ) {
        let write = Write::Commit(Box::new(request));
        self.verify(slot, producer, &claim, ticket, write, fx);
    }

    fn verify(
        &mut self,
        slot: u32,
        producer: Producer,
        claim: &Transactional,
        ticket: Ticket,
        write: Write,
        fx: &mut Effects<Shard>,
    ) {
        let verifications = &mut self.partitions[slot].verifications;
        if verifications.len() >= limits::APPENDS {
            return self.refuse_write(ticket, &write, ErrorCode::NotLeaderOrFollower, fx);
        }
        if verifications.wait(producer, claim, ticket, write) {
            self.ask_coordinator(slot, producer, claim, fx);
        }
    }

    fn ask_coordinator(
        &mut self,
        slot: u32,
        (producer_id, producer_epoch): Producer,
        claim: &Transactional,
        fx: &mut Effects<Shard>,
    ) {
        let partition = &self.partitions[slot];
        let call = PartitionCall::AddPartition(AddPartition {
            transactional_id: claim.id.clone(),
            producer_id,
            producer_epoch,
            topic: partition.topic.clone(),
            partition: partition.id.index,
            verify_only: claim.verify_only,
        });
        self.call(slot, call, fx);
    }

    /// The coordinator knows: who has waited goes on, before what came later.
    fn resume_writes(
        &mut self,
        now: Now,
        slot: u32,
        waiting: Vec<(Ticket, Write)>,
        fx: &mut Effects<Shard>,
    ) {
        let mut appends = Vec::new();
        for (ticket, write) in waiting {
            match write {
                Write::Append(append) => appends.push((ticket, append)),
                Write::Commit(request) => {
                    self.coordinate(now, slot, ticket, *request, fx);
                    let partition = &mut self.partitions[slot];
                    let is_idle = partition.coordinator.is_none();
                    sometimes!(fx, "offsets were to be committed to a coordinator that is gone", if is_idle);
                }
            }
        }
        if !appends.is_empty() {
            self.partitions[slot].appends.go_first(appends);
            self.validate_appends(now, slot, fx);
        }
    }

    /// Everything that producers want to write here is refused.
    pub(crate) fn refuse_writes(&mut self, slot: u32, error: ErrorCode, fx: &mut Effects<Shard>) {
        let partition = &mut self.partitions[slot];
        let appends = partition.appends.clear();
        let waiting = partition.verifications.clear();
        for ticket in appends {
            self.refuse(ticket, error, fx);
        }
        for (ticket, write) in waiting {
            self.refuse_write(ticket, &write, error, fx);
        }
    }

    fn refuse_write(
        &mut self,
        ticket: Ticket,
        write: &Write,
        error: ErrorCode,
        fx: &mut Effects<Shard>,
    ) {
        match write {
            Write::Append(_) => self.refuse(ticket, error, fx),
            Write::Commit(request) => self.tell_coordinated(ticket, request.refusal(error), fx),
        }
    }

    /// A transaction ends here. Answered when its marker is where all readers find it.
    pub(crate) fn on_end_transaction(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: PartitionId,
        end: EndTransaction,
        fx: &mut Effects<Shard>,
    ) {
        self.tickets.park(ticket);
        let slot = match self.find(now, id, fx) {
            Ok(slot) => slot,
            Err(error) => return self.refuse(ticket, error, fx),
        };
        let partition = &mut self.partitions[slot];
        if self.dirs[partition.dir].offline || partition.is_damaged() {
            return self.refuse(ticket, ErrorCode::KafkaStorageError, fx);
        }
        let loads = partition
            .coordinator
            .as_ref()
            .is_some_and(|it| !it.is_active());
        if !partition.is_open() || loads {
            self.open_next(slot);
            return self.refuse(ticket, ErrorCode::CoordinatorLoadInProgress, fx);
        }
        let replica = partition.replica_mut().expect("A2: it is open");
        if let Err(error) = replica.validate_append(Acks::All) {
            return self.refuse(ticket, error, fx);
        }
        let durable = replica.promise() == Promise::Flushed;
        let start = replica.log().start_offset();
        let appended = match replica.end_transaction(now, end, ticket) {
            Ok(appended) => appended,
            Err(refusal) => {
                let answer = Answer::Refused(refusal_of(refusal, start));
                return self.tell_append(ticket, answer, fx);
            }
        };
        if durable {
            partition.unflushed.want(appended.next);
        }
        // O2: what was committed with the transaction counts now, or never.
        let coordinator = partition.coordinator.as_mut();
        plant!(fx, "group-misses-transaction-marker" => let coordinator = None);
        if let Some(coordinator) = coordinator {
            let producer = (end.producer_id, end.producer_epoch);
            coordinator
                .hosted
                .load_marker(appended.base, producer, end.commit);
        }
        self.counts.appends += 1;
        partition.cached_at = self.counts.appends;
        self.mark_dirty(slot);
        plant!(fx, "verified-for-the-transaction-before" => return);
        self.partitions[slot]
            .verifications
            .on_ended(end.producer_id);
    }
}

/// What a batch needs that begins a transaction.
pub(crate) fn key(begin: &BeginTransaction) -> Producer {
    (begin.producer_id, begin.producer_epoch)
}

/// Whether a client's batch came without those before it.
pub(crate) fn lacks_first(append: &Append, begin: &BeginTransaction) -> bool {
    let claim = append.transaction.as_ref();
    let is_first = begin.unchecked_sequence.is_none_or(|it| it == 0);
    !is_first && claim.is_some_and(|claim| !claim.verify_only)
}
