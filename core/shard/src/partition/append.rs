//! The append path, in order.
//!
//! | step | code | ends when |
//! |---|---|---|
//! | validate | [`Shard::on_append`], `validate_appends` | the log is open; a job has validated it, if it is expensive |
//! | append | `append_validated` | immediately: it has its offsets |
//! | write | `settle_partition` | the turn ends; its appends form one write |
//! | sync | `sync` (its own file) | it is written, and a waiter needs it durable |
//! | respond | `advance` | the cursor that its producer waits for has passed it |
//!
//! - A1: a response carries the offsets that the log assigned, and is released by
//!   `Replica::advance`.
//! - A2: a validated append at the front of the queue has a replica to append to.

use ottla_log::{
    AppendRejection, BeginTransaction, LogJob, Origin, Prepared, Ready, RejectionKind,
};
use ottla_machine::{DiskOutput, Effects, Fault, Now, Offset, Owner, Ticket, plant, sometimes};
use ottla_protocol::ErrorCode;
use ottla_replica::{Acks, Promise, Released};

use crate::operations::OpKind;
use crate::partition::read::refused;
use crate::partition::transactions::{key, lacks_first};
use crate::partition::verification::Producer;
use crate::partition::{Partition, Stage, Wait};
use crate::{Answer, Append, Appended, Refused, Shard, ShardReply, Timer};

/// What is to be done with the append at the front of a queue.
enum Next {
    Refuse(Ticket, ErrorCode),
    /// It is validated, and right or wrong.
    Append(Result<Ready, AppendRejection>),
    /// It would begin a transaction, of which the coordinator does not know yet.
    Verify(BeginTransaction),
    /// Validating it is more than a step's work.
    Validate(LogJob),
}

impl Partition {
    /// `None`: nobody waits at the front, or for something else than us: for the log to open, for a job.
    fn next_append(&mut self, now: Now) -> Option<Next> {
        let replica = self
            .replica()
            .filter(|_| self.is_open() && !self.relocating)?;
        let (ticket, append) = self.appends.front()?;
        let begin = append.transaction.as_ref();
        let begin = begin.and_then(|_| replica.log().begins_transaction(&append.records));
        if let Some(begin) = &begin {
            self.verifications.note_sequence(begin);
        }
        let replica = self.replica()?;
        if let Err(error) = replica.validate_append(acks(append.acks)) {
            let ticket = *ticket;
            self.appends.pop();
            return Some(Next::Refuse(ticket, error));
        }
        if let Some(begin) = begin {
            let producer = key(&begin);
            let waits = self.verifications.is_asked_for(producer);
            let overtakes = self.admits(producer) && self.verifications.overtakes(&begin);
            plant!(replica.log().switch(), "batch-overtakes-rejected-first" => let overtakes = false);
            if overtakes || (!waits && lacks_first(append, &begin)) {
                let ticket = *ticket;
                self.appends.pop();
                return Some(Next::Refuse(ticket, ErrorCode::OutOfOrderSequenceNumber));
            }
            if !self.admits(producer) {
                return Some(Next::Verify(begin));
            }
        }
        let origin = Origin::Client {
            transactional: append.transaction.is_some(),
        };
        let records = append.records.clone();
        let pins = append.pins.max(records.len());
        Some(match replica.log().prepare(now, records, pins, origin) {
            Ok(Prepared::Ready(ready)) => Next::Append(Ok(ready)),
            Ok(Prepared::Job(job)) => Next::Validate(job),
            Err(refusal) => Next::Append(Err(refusal)),
        })
    }

    /// Whether this producer's transaction may begin here (Y1 of `verification`).
    fn admits(&self, producer: Producer) -> bool {
        plant!(self.replica().map(|it| it.log().switch()).unwrap_or_default(), "transaction-begun-unverified" => return true);
        self.verifications.admits(producer)
    }

    /// Whether the append that a job has validated may still come in: much may have happened meanwhile.
    fn validate_again(&self) -> Result<(), ErrorCode> {
        let (_, append) = self.appends.front().expect("L1: its job was the front's");
        // A log that was refused meanwhile has no replica.
        let replica = self.replica().ok_or(ErrorCode::NotLeaderOrFollower)?;
        replica.validate_append(acks(append.acks))
    }
}

impl Shard {
    /// A client's batch joins the queue of its partition.
    pub(crate) fn on_append(
        &mut self,
        now: Now,
        ticket: Ticket,
        append: Append,
        fx: &mut Effects<Shard>,
    ) {
        self.tickets.park(ticket);
        let slot = match self.find(now, append.partition, fx) {
            Ok(slot) => slot,
            Err(error) => return self.refuse(ticket, error, fx),
        };
        let partition = &mut self.partitions[slot];
        if self.dirs[partition.dir].offline || partition.is_damaged() {
            return self.refuse(ticket, ErrorCode::KafkaStorageError, fx);
        }
        sometimes!(fx, "an append waited for its log to open", if !partition.is_open());
        if partition.appends.push(ticket, append).is_err() {
            return self.refuse(ticket, ErrorCode::NotLeaderOrFollower, fx);
        }
        self.open_next(slot);
        self.validate_appends(now, slot, fx);
    }

    /// Validates and appends what stands at the front of a queue, as long as nothing holds it up.
    pub(crate) fn validate_appends(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        while let Some(next) = self.partitions[slot].next_append(now) {
            match next {
                Next::Refuse(ticket, error) => self.refuse(ticket, error, fx),
                Next::Append(validated) => self.append_validated(now, slot, validated, fx),
                Next::Verify(begin) => self.verify_append(slot, begin, fx),
                Next::Validate(job) => {
                    let number = self.begin_for(slot, OpKind::Validation);
                    self.partitions[slot].appends.validate(number);
                    return self.work(OpKind::Validation, number, job, fx);
                }
            }
        }
    }

    /// A job has validated the append at the front.
    pub(crate) fn on_validated(
        &mut self,
        now: Now,
        job: u64,
        validated: Result<Ready, AppendRejection>,
        fx: &mut Effects<Shard>,
    ) {
        let begun = self.ended(job);
        if !self.lives(begun) {
            return; // its topic was deleted, and it was refused then
        }
        let slot = begun.slot;
        let partition = &mut self.partitions[slot];
        if !partition.appends.is_validating(job) {
            sometimes!(fx, "a line was sent home while its head was judged");
            return; // all of its queue was refused meanwhile
        }
        partition.appends.validated();
        match partition.validate_again() {
            Ok(()) => self.append_validated(now, slot, validated, fx),
            Err(error) => {
                let (ticket, _) = partition.appends.pop().expect("L1: it was at the front");
                self.refuse(ticket, error, fx);
            }
        }
        self.validate_appends(now, slot, fx);
    }

    /// The batch at the front gets its offsets; its producer waits for them to be written, or promised by all (H1).
    fn append_validated(
        &mut self,
        now: Now,
        slot: u32,
        validated: Result<Ready, AppendRejection>,
        fx: &mut Effects<Shard>,
    ) {
        let partition = &mut self.partitions[slot];
        let front = partition.appends.pop();
        let (ticket, append) = front.expect("A2: somebody was validated");
        let replica = partition.replica().expect("A2: by the replica's log");
        let begins = append.transaction.as_ref();
        let begins = begins.and_then(|_| replica.log().begins_transaction(&append.records));
        if let Some(producer) = begins.as_ref().map(key)
            && !partition.admits(producer)
        {
            // Y1: its transaction ended while it was validated.
            return self.refuse(ticket, ErrorCode::InvalidTxnState, fx);
        }
        let replica = partition.replica_mut().expect("A2: by the replica's log");
        let wanted = acks(append.acks);
        let appended = validated.and_then(|ready| replica.append(now, ready, ticket, wanted, fx));
        let log_start_offset = replica.log().start_offset();
        let durable = replica.promise() == Promise::Flushed;
        match appended {
            Ok(appended) => {
                if let Some(begin) = begins {
                    partition.verifications.on_begun(key(&begin));
                }
                if wanted == Acks::All && durable {
                    partition.unflushed.want(appended.next);
                }
                self.counts.appends += 1;
                if !appended.duplicate {
                    partition.cached_at = self.counts.appends;
                    partition.traffic.appended(&appended, append.records.len());
                }
                self.mark_dirty(slot);
            }
            Err(refusal) => {
                let answer = Answer::Refused(refusal_of(refusal, log_start_offset));
                self.tell_append(ticket, answer, fx);
            }
        }
    }

    /// The turn ends: the log writes what was appended in it, what is written by now is synced if somebody needs that, and whoever waited for
    /// either is answered.
    pub(crate) fn settle_partition(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let partition = &mut self.partitions[slot];
        if self.dirs[partition.dir].offline {
            return self.settle_offline(slot, fx);
        }
        if partition.is_damaged() {
            return self.settle_damaged(slot, fx);
        }
        let Some(replica) = partition.replica_mut() else {
            return; // it is not opened yet
        };
        let mut events = std::mem::take(&mut self.log_events);
        if let Some(dirty) = replica.log_mut().settle(now, fx, &mut events) {
            partition.unflushed.dirty(dirty);
        }
        self.on_log_events(now, slot, events, fx);
        self.work_for_cleaner(slot, fx);
        self.advance(now, slot, fx);
        self.sync(now, slot, fx);
        self.count_tail(slot);
        // What came of all that may be in the log again.
        let replica = self.partitions.get(slot).and_then(Partition::replica);
        let deadline = replica.and_then(|replica| replica.log().deadline());
        self.schedule.timers.set(Timer::Log(slot), deadline);
    }

    /// An operation on a partition's files ended, most often a write: what it leads to is seen when the turn ends.
    pub(crate) fn on_log_done(
        &mut self,
        now: Now,
        owner: Owner,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let slot = owner.slot;
        if !self.partitions.lives(slot, owner.generation) {
            sometimes!(fx, "a completion came for an earlier life of its slot");
            return; // E1
        }
        let partition = &mut self.partitions[slot];
        if self.dirs[partition.dir].offline {
            return;
        }
        match &mut partition.stage {
            Stage::Looking(look) => {
                let looked = look.on_done(result, &mut partition.names, fx);
                self.on_looked(now, slot, looked, fx);
            }
            Stage::Held(replica) => {
                let mut events = std::mem::take(&mut self.log_events);
                replica.log_mut().on_done(now, seq, result, fx, &mut events);
                self.on_log_events(now, slot, events, fx);
                self.mark_dirty(slot);
            }
            // Of a look, or of a log, that was given up.
            Stage::Named | Stage::Queued | Stage::Damaged | Stage::Refused(_) => {}
        }
    }

    /// The log has moved: promises, the high watermark, and everybody who waited for them.
    pub(crate) fn advance(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let Some(partition) = self
            .partitions
            .get_mut(slot)
            .filter(|partition| partition.is_open())
        else {
            return;
        };
        let Some(replica) = partition.replica_mut() else {
            return;
        };
        let mut released = std::mem::take(&mut self.released);
        let moved = replica.advance(fx, &mut released);
        let (flushed, written) = (replica.log().flushed(), replica.log().written());
        let (high_watermark, stable) = (replica.high_watermark(), replica.last_stable_offset());
        let told = partition.watches.told(high_watermark, stable, written);
        sometimes!(fx, "several watches of one partition were told together", if told.len() > 1);
        plant!(fx, "only-one-watch-fires" => let told = told.into_iter().take(1).collect());
        self.release_all(slot, released, fx);
        for key in told {
            fx.reply(ShardReply::Ready(key));
        }
        if moved {
            self.offsets_moved(slot);
            self.coordinator_committed(slot, fx);
        }
        self.wait_for_promise(slot);
        let over = |wait| matches!(wait, Wait::Flushed(to) if to <= flushed);
        self.ask_again(now, slot, over, fx);
    }

    pub(crate) fn release_all(
        &mut self,
        slot: u32,
        mut released: Vec<Released>,
        fx: &mut Effects<Shard>,
    ) {
        let replica = self
            .partitions
            .get(slot)
            .and_then(|partition| partition.replica());
        let start = replica.map_or(ottla_machine::Offset(-1), |replica| {
            replica.log().start_offset()
        });
        for released in released.drain(..) {
            self.release(released, start, fx);
        }
        self.released = released;
    }

    /// What a producer waited for has come, or will not.
    pub(crate) fn release(
        &mut self,
        released: Released,
        log_start_offset: Offset,
        fx: &mut Effects<Shard>,
    ) {
        let answer = match released.result {
            Ok(appended) => Answer::Appended(Appended {
                base_offset: appended.base,
                log_append_time_ms: appended.append_time_ms,
                log_start_offset,
            }),
            Err(error) => refused(error, None),
        };
        self.tell_append(released.ticket, answer, fx);
    }

    /// Refuses an append before the log.
    pub(crate) fn refuse(&mut self, ticket: Ticket, error: ErrorCode, fx: &mut Effects<Shard>) {
        self.tell_append(ticket, refused(error, None), fx);
    }

    pub(crate) fn tell_append(&mut self, ticket: Ticket, answer: Answer, fx: &mut Effects<Shard>) {
        if self.tickets.take(ticket) {
            fx.reply(ShardReply::Answer(ticket, answer));
        }
    }
}

/// Kafka's numbers; others were refused by whoever read the request.
fn acks(number: i16) -> Acks {
    match number {
        0 => Acks::None,
        1 => Acks::Leader,
        _ => Acks::All,
    }
}

/// Kafka tells the log's start with refusals that came from the records themselves.
pub(crate) fn refusal_of(refusal: AppendRejection, log_start_offset: Offset) -> Refused {
    let (error, from_log) = match refusal.kind {
        RejectionKind::Corrupt => (ErrorCode::CorruptMessage, false),
        RejectionKind::InvalidRecord => (ErrorCode::InvalidRecord, true),
        RejectionKind::OldFormat => (ErrorCode::UnsupportedForMessageFormat, true),
        RejectionKind::UnknownCodec => (ErrorCode::UnsupportedCompressionType, true),
        RejectionKind::TooLarge => (ErrorCode::MessageTooLarge, false),
        RejectionKind::LargerThanSegment => (ErrorCode::RecordListTooLarge, false),
        RejectionKind::InvalidTimestamp => (ErrorCode::InvalidTimestamp, true),
        RejectionKind::OutOfOrderSequence => (ErrorCode::OutOfOrderSequenceNumber, true),
        RejectionKind::InvalidProducerEpoch => (ErrorCode::InvalidProducerEpoch, true),
        RejectionKind::NoTransactionalId => (ErrorCode::TransactionalIdAuthorizationFailed, false),
        RejectionKind::InvalidTransaction => (ErrorCode::InvalidTxnState, true),
        RejectionKind::FencedCoordinator => (ErrorCode::TransactionCoordinatorFenced, true),
        RejectionKind::Storage => (ErrorCode::KafkaStorageError, false),
    };
    Refused {
        error,
        message: Some(refusal.message),
        record_errors: refusal.record_errors,
        log_start_offset: if from_log {
            log_start_offset
        } else {
            Offset(-1)
        },
    }
}
