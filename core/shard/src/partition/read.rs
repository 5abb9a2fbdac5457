//! Partition queries: reads, ListOffsets and epoch end offsets. A query that needs an open log, a
//! block or a flush waits and is then retried from the start, so its epoch and bounds are validated
//! again.
//!
//! A query for the end offset requests a flush of earlier writes and waits for it, like a producer.
//! So a client sees a record that was acknowledged with acks=1.
//!
//! - N1: returned data is below the high watermark at the time of the response (the last stable
//!   offset for `read_committed`, the log end offset for followers).
//! - N2: a query waits for missing data at most [`limits::FAULTS`] times. Opening a segment counts
//!   only if it is the same segment as before, because a log may have many.

use ottla_log::{Absent, Found, LogPhase};
use ottla_machine::{
    Effects, Emit, LeaderEpoch, Level, NodeId, Now, Offset, Parts, plant, sometimes,
};
use ottla_protocol::ErrorCode;
use ottla_replica::{Leader, Promise, Replica};

use crate::block_reads::{Failure, Lacking, Next};
use crate::operations::OpKind;
use crate::partition::{Partition, Stage, Wait};
use crate::question::{Asked, Asker, Lack, What};
use crate::{
    Answer, Isolation, Query, Read, ReadAnswer, Refused, ReplicaLocation, Shard, ShardReply,
    Source, limits,
};

impl Shard {
    /// Answers a question, or lets it wait.
    pub(crate) fn ask(&mut self, now: Now, mut asked: Asked, fx: &mut Effects<Shard>) {
        if let Asker::Waits(claim) = asked.asker
            && !self.tickets.waits(claim)
        {
            return;
        }
        let id = asked.what.partition();
        let found = self.find(now, id, fx);
        if let What::Query(_, Query::Relocate(to)) = asked.what {
            let answer = match self.relocate(id, to) {
                Ok(()) => Answer::Relocating,
                Err(error) => refused(error, None),
            };
            return self.answer(asked.asker, answer, fx);
        }
        let slot = match found {
            Ok(slot) => slot,
            Err(error) => return self.answer(asked.asker, refused(error, None), fx),
        };
        if let What::Read(read) = &asked.what
            && let Isolation::Replica(by) = read.isolation
        {
            self.on_promise(now, slot, by, read, fx);
        }
        let partition = &self.partitions[slot];
        match self.answer_of(partition, &asked) {
            Ok(mut answer) => {
                self.throttle_read(now, slot, &asked, &mut answer);
                self.watch(slot, &asked, &answer);
                self.answer(asked.asker, answer, fx);
            }
            Err(Lack::Refused(error, message)) => {
                if let Some(why) = &message {
                    self.tell_damage(slot, why, fx);
                }
                self.answer(asked.asker, refused(error, message), fx);
            }
            Err(Lack::Open) => {
                self.open_next(slot);
                self.park(slot, Wait::Open, asked, fx);
            }
            Err(Lack::Flush(to)) => {
                sometimes!(fx, "a reader asked for a flush");
                asked.end = Some(to);
                if let Some(partition) = self.partitions.get_mut(slot) {
                    partition.unflushed.want(to);
                }
                self.mark_dirty(slot);
                self.park(slot, Wait::Flushed(to), asked, fx);
            }
            Err(Lack::Delete(before)) => self.delete_records(now, slot, before, asked, fx),
            Err(Lack::Copies(start)) => self.park(slot, Wait::Deleted(start), asked, fx),
            Err(Lack::Old(absent)) => self.fault(slot, absent, asked, fx),
        }
    }

    fn answer_of(&self, partition: &Partition, asked: &Asked) -> Result<Answer, Lack> {
        if self.dirs[partition.dir].offline {
            return Err(ErrorCode::KafkaStorageError.into());
        }
        let replica = match &partition.stage {
            Stage::Damaged | Stage::Refused(_) => return Err(ErrorCode::KafkaStorageError.into()),
            Stage::Held(replica) => replica,
            Stage::Named | Stage::Queued | Stage::Looking(_) => return Err(Lack::Open),
        };
        match replica.log().phase() {
            LogPhase::Open if !partition.opening => {}
            LogPhase::Open | LogPhase::Opening => return Err(Lack::Open),
            LogPhase::Offline(_) | LogPhase::Corrupt => {
                return Err(ErrorCode::KafkaStorageError.into());
            }
            LogPhase::Closing | LogPhase::Closed
                if partition.relocating && partition.reopening.is_none() =>
            {
                return Err(Lack::Open);
            }
            LogPhase::Closing | LogPhase::Closed => {
                return Err(ErrorCode::NotLeaderOrFollower.into());
            }
        }
        match &asked.what {
            What::Read(read) => self.answer_read(partition, replica, read, asked.end),
            What::Query(_, question) => self.answer_question(partition, replica, *question, asked),
        }
    }

    fn answer_read(
        &self,
        partition: &Partition,
        replica: &Replica,
        read: &Read,
        asked_end: Option<Offset>,
    ) -> Result<Answer, Lack> {
        validate_reader(partition, replica, read.source, read.current_leader_epoch)?;
        let log = replica.log();
        let mut answer = ReadAnswer {
            high_watermark: replica.high_watermark(),
            last_stable_offset: replica.last_stable_offset(),
            log_start_offset: log.start_offset(),
            diverging: None,
            aborted: None,
            preferred: self.nearer(replica, read),
            caught_up: is_caught_up(replica, read),
            next: read.from,
            records: Parts::default(),
        };
        if answer.preferred.is_some() {
            return Ok(Answer::Read(answer));
        }
        if read.last_fetched_epoch != LeaderEpoch::NONE {
            answer.diverging = replica.divergence(read.last_fetched_epoch, read.from)?;
            if answer.diverging.is_some() {
                return Ok(Answer::Read(answer));
            }
        }
        if !log.reaches(read.from) {
            return Err(ErrorCode::OffsetOutOfRange.into());
        }
        let end = visible(replica, read.isolation);
        plant!(log.switch(), "read-past-high-watermark" => let end = log.written());
        plant!(log.switch(), "read-past-last-stable-offset" => let end = end.max(replica.high_watermark()));
        if read.isolation == Isolation::ReadCommitted {
            answer.aborted = Some(Vec::new());
        }
        if read.from >= end {
            demand_flush(replica, end, asked_end)?;
            return Ok(Answer::Read(answer));
        }
        let blocks = self.block_reads.held();
        let first = read.at_least_one;
        plant!(log.switch(), "first-batch-not-returned-if-larger" => let first = false);
        let slice = log.read(blocks, read.from, end, read.max_bytes, first)?;
        if slice.next >= end {
            demand_flush(replica, end, asked_end)?;
        }
        answer.next = slice.next;
        answer.records = slice.parts;
        if read.isolation == Isolation::ReadCommitted && !answer.records.is_empty() {
            answer.aborted = Some(log.aborted(read.from, end));
        }
        Ok(Answer::Read(answer))
    }

    /// The node in the reader's rack whose copy has got furthest, if it is in sync and has what is wanted.
    fn nearer(&self, replica: &Replica, read: &Read) -> Option<NodeId> {
        let (Source::Nearest(Some(beside)), Some(leader)) = (read.source, replica.leader()) else {
            return None;
        };
        let image = self.image.as_ref()?;
        let rack = image.broker(beside)?.rack.as_ref()?;
        let is_near = |node: &NodeId| {
            let broker = image.broker(*node).filter(|broker| broker.is_active());
            broker.is_some_and(|broker| broker.rack.as_ref() == Some(rack))
        };
        let copies = leader
            .copies_of(read.from)
            .filter(|(node, _)| is_near(node));
        let furthest = copies.max_by_key(|(_, to)| *to);
        furthest.map(|(node, _)| node)
    }

    fn answer_question(
        &self,
        partition: &Partition,
        replica: &Replica,
        question: Query,
        asked: &Asked,
    ) -> Result<Answer, Lack> {
        match question {
            Query::EpochEnd {
                current_leader_epoch,
                leader_epoch,
            } => {
                replica.validate_epoch(current_leader_epoch)?;
                let (leader_epoch, end_offset) = replica.log().epoch_end(leader_epoch);
                Ok(Answer::EpochEnd {
                    leader_epoch,
                    end_offset,
                })
            }
            // Followers respond too (KIP-664): a transaction can hang on one replica only.
            Query::Producers => Ok(Answer::Producers(
                replica.log().producer_entries().collect(),
            )),
            Query::Location => Ok(Answer::Location(ReplicaLocation {
                topic: partition.topic.clone(),
                index: partition.id.index,
                dir: self.dirs[partition.dir].dir,
                size: replica.log().size(),
                future: self.relocations.future(&partition.id),
            })),
            // Answered before its log is looked at.
            Query::Relocate(_) => Ok(Answer::Relocating),
            Query::DeleteRecords { before } => answer_deletion(partition, replica, before, asked),
            Query::ListOffset {
                current_leader_epoch,
                timestamp,
                isolation,
                source,
            } => {
                let epoch = validate_reader(partition, replica, source, current_leader_epoch)?;
                self.list_offset(replica, epoch, timestamp, isolation, asked.end)
            }
        }
    }

    fn list_offset(
        &self,
        replica: &Replica,
        epoch: LeaderEpoch,
        timestamp: i64,
        isolation: Isolation,
        asked_end: Option<Offset>,
    ) -> Result<Answer, Lack> {
        let log = replica.log();
        let blocks = self.block_reads.held();
        let end = visible(replica, isolation);
        match timestamp {
            EARLIEST | EARLIEST_LOCAL => {
                let start = log.start_offset();
                Ok(listed(Some((start, NO_TIMESTAMP, log.epoch_at(start)))))
            }
            // Without tiered storage nothing is tiered, and nothing waits to be.
            LATEST_TIERED | EARLIEST_PENDING => Ok(listed(None)),
            LATEST => {
                know_end(replica, isolation, end, asked_end)?;

                Ok(listed(Some((end, NO_TIMESTAMP, epoch))))
            }
            MAX_TIMESTAMP => {
                know_end(replica, isolation, end, asked_end)?;
                Ok(listed(log.max_timestamp(blocks, end)?))
            }
            time if time >= 0 => {
                let found = log.offset_for_timestamp(blocks, time, end)?;
                if found.is_none() {
                    know_end(replica, isolation, end, asked_end)?;
                }
                Ok(listed(found))
            }
            _ => Err(ErrorCode::UnsupportedVersion.into()),
        }
    }

    /// A read that was answered leaves its watch.
    fn watch(&mut self, slot: u32, asked: &Asked, answer: &Answer) {
        let (What::Read(read), Answer::Read(answer)) = (&asked.what, answer) else {
            return;
        };
        if let (Some(key), Some(partition)) = (read.watch, self.partitions.get_mut(slot)) {
            let seen = match read.isolation {
                Isolation::ReadUncommitted => answer.high_watermark,
                Isolation::ReadCommitted => answer.last_stable_offset,
                Isolation::Replica(_) => answer.next,
            };
            partition.watches.arm(key, read.isolation, seen);
            // What was appended in this very turn is already more than was seen.
            self.mark_dirty(slot);
        }
    }

    fn fault(&mut self, slot: u32, absent: Absent, mut asked: Asked, fx: &mut Effects<Shard>) {
        if asked.faults >= limits::FAULTS {
            let message = "the answer lies in too many places of the log".to_owned();
            let answer = refused(ErrorCode::KafkaStorageError, Some(message));
            return self.answer(asked.asker, answer, fx); // N2
        }
        match absent {
            Absent::Cold(base) if asked.warmed != Some(base) => asked.warmed = Some(base),
            _ => asked.faults += 1,
        }
        let key = match absent {
            Absent::Block(key) | Absent::Times(key) => key,
            Absent::Cold(base) => {
                if let Some(replica) = self
                    .partitions
                    .get_mut(slot)
                    .and_then(Partition::replica_mut)
                {
                    replica.log_mut().warm(base, fx);
                }
                self.mark_dirty(slot);
                return self.park(slot, Wait::Warm(base), asked, fx);
            }
            // Seen before: these are refusals.
            Absent::OutOfRange | Absent::Closed | Absent::Corrupt(_) => return,
        };
        if let Asker::Now(ticket) = asked.asker {
            asked.asker = Asker::Waits(self.tickets.park(ticket));
        }
        let number = self.number();
        let lacking = Lacking {
            slot,
            generation: self.partitions.generation(slot),
            asked,
        };
        let next = self.block_reads.want(key, lacking, number);
        self.on_block(Now::default(), next, fx);
    }

    /// What a block's coming, or not coming, leads to.
    pub(crate) fn on_block(&mut self, now: Now, next: Next, fx: &mut Effects<Shard>) {
        match next {
            Next::Wait => {}
            Next::Read(number, op) => self.disk(OpKind::BlockRead, number, op, fx),
            Next::Look(number, job) => self.work(OpKind::BlockRead, number, job, fx),
            Next::Retry(waiting) => {
                for lacking in waiting {
                    self.ask(now, lacking.asked, fx);
                }
            }
            Next::Fail(waiting, why) => self.on_block_failed(now, waiting, &why, fx),
        }
    }

    fn on_block_failed(
        &mut self,
        now: Now,
        waiting: Vec<Lacking>,
        why: &Failure,
        fx: &mut Effects<Shard>,
    ) {
        use ottla_machine::Fault;
        for lacking in waiting {
            let lives = self.partitions.lives(lacking.slot, lacking.generation);
            match why {
                // The segment is gone, or the system was short of something: the question may fare better now.
                Failure::Fault(Fault::Gone | Fault::Busy | Fault::Full) => {
                    sometimes!(fx, "a block was gone before it was read");
                    self.ask(now, lacking.asked, fx);
                }
                Failure::Fault(Fault::Broken) => {
                    let dir = self
                        .partitions
                        .get(lacking.slot)
                        .map(|partition| partition.dir);
                    if let Some(dir) = dir.filter(|_| lives) {
                        self.offline(dir, "a segment cannot be read".to_owned(), fx);
                    }
                    let answer = refused(ErrorCode::KafkaStorageError, None);
                    self.answer(lacking.asked.asker, answer, fx);
                }
                Failure::Damaged(why) => {
                    let answer = refused(ErrorCode::KafkaStorageError, Some(why.clone()));
                    self.answer(lacking.asked.asker, answer, fx);
                }
            }
        }
    }

    /// A reader has met what cannot be read: the operator is told once, however often it is asked for.
    fn tell_damage(&mut self, slot: u32, why: &str, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot).filter(|it| it.told != why) else {
            return;
        };
        partition.told = why.to_owned();
        let text = format!(
            "{}/{why}: nobody can read on from there; restore the file from a backup, or delete the records up to the next segment",
            partition.dir_name
        );
        fx.note(Level::Error, text);
    }

    /// Answers, unless nobody waits any more.
    pub(crate) fn answer(&mut self, asker: Asker, answer: Answer, fx: &mut Effects<Shard>) {
        let ticket = match asker {
            Asker::Now(ticket) => Some(ticket),
            Asker::Waits(claim) => self.tickets.take_claimed(claim),
            Asker::Loader(slot, number) => {
                return self.on_loader_read(slot, number, answer, fx);
            }
        };
        sometimes!(fx, "a reader was told of aborted transactions", if names_aborted(&answer));
        if let Some(ticket) = ticket {
            fx.reply(ShardReply::Answer(ticket, answer));
        }
    }
}

/// Checks that this replica may serve a reader that knows leader epoch `known`, and returns the
/// current leader epoch.
fn validate_reader(
    partition: &Partition,
    replica: &Replica,
    source: Source,
    known: LeaderEpoch,
) -> Result<LeaderEpoch, ErrorCode> {
    let followed = partition.metadata.leader_epoch;
    if replica.leader().is_some() || source == Source::Leader {
        replica.validate_epoch(known).map(Leader::epoch)
    } else if known == LeaderEpoch::NONE || known == followed {
        Ok(followed)
    } else if known < followed {
        Err(ErrorCode::FencedLeaderEpoch)
    } else {
        Err(ErrorCode::UnknownLeaderEpoch)
    }
}

/// See [`ReadAnswer::caught_up`].
fn is_caught_up(replica: &Replica, read: &Read) -> bool {
    let (Isolation::Replica(by), Some(leader)) = (read.isolation, replica.leader()) else {
        return false;
    };
    let member = !leader.proposes() && leader.isr().any(|node| node == by.node);
    member && read.from >= replica.log().written() && read.from <= leader.high_watermark()
}

fn names_aborted(answer: &Answer) -> bool {
    let Answer::Read(read) = answer else {
        return false;
    };
    read.aborted.as_ref().is_some_and(|all| !all.is_empty())
}

/// A refusal from before the log.
pub(crate) fn refused(error: ErrorCode, message: Option<String>) -> Answer {
    Answer::Refused(Refused {
        error,
        message,
        record_errors: Vec::new(),
        log_start_offset: Offset(-1),
    })
}

fn answer_deletion(
    partition: &Partition,
    replica: &Replica,
    before: i64,
    asked: &Asked,
) -> Result<Answer, Lack> {
    let leader = replica.validate_epoch(LeaderEpoch::NONE)?;
    let config = &partition.settings.log;
    if config.compact && !config.delete {
        return Err(ErrorCode::PolicyViolation.into());
    }
    if let Some(low_watermark) = asked.start {
        let everywhere = leader.low_watermark() >= low_watermark;
        plant!(replica.log().switch(), "deletion-acked-before-followers" => let everywhere = true);
        return match everywhere {
            true => Ok(Answer::Deleted { low_watermark }),
            false => Err(Lack::Copies(low_watermark)),
        };
    }
    let high_watermark = replica.high_watermark();
    let to = match before {
        HIGH_WATERMARK => high_watermark,
        offset => Offset(offset),
    };
    if to >= high_watermark {
        demand_flush(replica, high_watermark, asked.end)?;
    }
    if to < Offset(0) || to > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange.into());
    }
    Err(Lack::Delete(to))
}

/// N1: what such a reader may see.
fn visible(replica: &Replica, isolation: Isolation) -> Offset {
    match isolation {
        Isolation::ReadUncommitted => replica.high_watermark(),
        Isolation::ReadCommitted => replica.last_stable_offset(),
        Isolation::Replica(_) => replica.log().written(),
    }
}

/// Somebody asks for the end, which is `end` for him. If a producer was told more (acks=1), or believes it (acks=0), and it is only a
/// flush that holds it back, he waits for that, once.
fn demand_flush(replica: &Replica, end: Offset, asked_end: Option<Offset>) -> Result<(), Lack> {
    let taken = replica.taken();
    let held_back = replica.promise() == Promise::Flushed
        && replica.leader().is_some()
        && end == replica.high_watermark()
        && taken > replica.log().flushed();
    if held_back && asked_end.is_none() {
        return Err(Lack::Flush(taken));
    }
    Ok(())
}

/// A client asks for the end, or for what may lie behind. A new leader may have been told less than was committed: until its followers have fetched
/// what it had when it began, it does not say that its high watermark is the end (KIP-207).
fn know_end(
    replica: &Replica,
    isolation: Isolation,
    end: Offset,
    asked_end: Option<Offset>,
) -> Result<(), Lack> {
    let lags = replica.leader().is_some_and(Leader::lags);
    if lags && !matches!(isolation, Isolation::Replica(_)) {
        // It may be its own flush that is waited for.
        demand_flush(replica, replica.high_watermark(), asked_end)?;
        return Err(ErrorCode::OffsetNotAvailable.into());
    }
    demand_flush(replica, end, asked_end)
}

fn listed(found: Option<Found>) -> Answer {
    let (offset, timestamp, leader_epoch) =
        found.unwrap_or((Offset(-1), NO_TIMESTAMP, LeaderEpoch::NONE));
    Answer::Offset {
        timestamp,
        offset,
        leader_epoch,
    }
}

const HIGH_WATERMARK: i64 = -1;
const NO_TIMESTAMP: i64 = -1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING: i64 = -6;
