//! The coordinator lifecycle. Requests carry a ticket, and decisions are appended to the
//! partition's log. Responses and outgoing calls ([`crate::PartitionCall`]) are released once the high
//! watermark has passed the records they depend on.
//!
//! | stage | event | next |
//! |---|---|---|
//! | (none) | this node leads the partition | Loading |
//! | Loading | its log is read to the end | Active |
//! | Loading | its log cannot be read | Failed |
//! | Active | an append was rolled back (the disk was full) | Loading, from the start |
//! | any | this node loses leadership, the topic is deleted, the directory goes offline, the shard stops | (none) |
//!
//! - O1: every request gets one response. Requests pending when the coordinator ends get
//!   NOT_COORDINATOR.
//! - O2: an active coordinator has seen its entire log. It is notified of any other append (a
//!   transaction marker) in the same step.
//! - O3: only an active coordinator receives requests.

use std::collections::{BTreeMap, VecDeque};

use ottla_coordinator::Groups;
use ottla_coordinator::transaction::Transactions;
use ottla_machine::{Effects, Emit, Now, Offset, Rng, Spend, Ticket, sometimes};
use ottla_metadata::config::StaticConfig;
use ottla_protocol::ErrorCode;
use ottla_record::Compression;
use ottla_replica::Promise;

use crate::coordinator::{Begin, Coordinator, CoordinatorLog, Hosted, Outcome, Request, Stage};
use crate::partition::Partition;
use crate::{Answer, PartitionId, Shard, ShardReply, Timer, limits};

/// What concerns all of them.
#[derive(Clone, Debug)]
pub(crate) struct Coordinators {
    /// Slots whose log is being loaded.
    pub loading: VecDeque<u32>,
    /// The slot of each disk read in flight, by the read's number.
    pub reads: BTreeMap<u64, u32>,
    /// Slots whose deadline is due.
    pub due: VecDeque<u32>,
    /// A topic was deleted.
    pub topics_gone: bool,
    /// `offsets.topic.compression.codec`.
    pub compression: Compression,
}

impl Coordinators {
    pub(crate) fn new(statics: &StaticConfig) -> Coordinators {
        let codec = i16::try_from(statics.integer("offsets.topic.compression.codec"));
        let codec = codec.ok().and_then(|it| Compression::from_bits(it).ok());
        Coordinators {
            loading: VecDeque::new(),
            reads: BTreeMap::new(),
            due: VecDeque::new(),
            topics_gone: false,
            compression: codec.unwrap_or(Compression::None),
        }
    }
}

impl Shard {
    /// Whether a replica's log has a coordinator: clients want it soon after a start, and a transaction that was left open wants its end.
    pub(crate) fn has_coordinator(&self, slot: u32) -> bool {
        let partition = self.partitions.get(slot);
        partition.is_some_and(|it| Hosted::of_topic(&it.topic, Offset(0)).is_some())
    }

    /// This node leads a partition now: if it has a coordinator, its log is loaded.
    pub(crate) fn begin_coordinator(&mut self, slot: u32) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        let leads = partition
            .replica()
            .filter(|replica| replica.leader().is_some())
            .map(|replica| replica.log().start_offset());
        let hosted = leads.and_then(|start| Hosted::of_topic(&partition.topic, start));
        let Some(hosted) = hosted else {
            return;
        };
        partition.coordinator = Some(Box::new(Coordinator::new(hosted)));
        self.coordinators.loading.push_back(slot);
    }

    /// It does no more (O1).
    pub(crate) fn end_coordinator(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let coordinator = self.partitions.get_mut(slot);
        let Some(mut coordinator) = coordinator.and_then(|partition| partition.coordinator.take())
        else {
            return;
        };
        self.schedule.timers.set(Timer::Coordinator(slot), None);
        self.disown_marker_calls(slot);
        let waiting = coordinator.hosted.end();
        sometimes!(fx, "a coordinator ended while somebody waited", if !waiting.is_empty());
        for ticket in waiting {
            let refusal = coordinator.hosted.refusal(ErrorCode::NotCoordinator);
            self.tell_coordinated(ticket, refusal, fx);
        }
    }

    /// Appends from `from` on never happened.
    pub(crate) fn coordinator_undone(&mut self, slot: u32, from: Offset, fx: &mut Effects<Shard>) {
        let coordinator = self.coordinator_mut(slot);
        if coordinator.is_none_or(|it| it.hosted.end_offset() <= from) {
            return;
        }
        sometimes!(fx, "a coordinator's records were undone");
        self.end_coordinator(slot, fx);
        self.begin_coordinator(slot);
    }

    /// The node stops: who waits for others waits in vain. What waits for the disk is answered as it becomes durable.
    pub(crate) fn dissolve(&mut self, fx: &mut Effects<Shard>) {
        let coordinators = self.partitions.iter();
        let coordinators = coordinators.filter_map(|(_, partition)| partition.coordinator.as_ref());
        let waiting = coordinators.flat_map(|it| {
            let refusal = it.hosted.refusal(ErrorCode::NotCoordinator);
            let waiting = it.hosted.waiting().into_iter();
            waiting.map(move |ticket| (ticket, refusal.clone()))
        });
        for (ticket, refusal) in waiting.collect::<Vec<_>>() {
            self.tell_coordinated(ticket, refusal, fx);
        }
    }

    /// A request about groups or transactions.
    pub(crate) fn on_coordinate(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: PartitionId,
        request: Request,
        fx: &mut Effects<Shard>,
    ) {
        self.tickets.park(ticket);
        if let Err((slot, error)) = self.find_coordinator(now, id, fx) {
            if let Some(slot) = slot {
                self.open_next(slot);
            }
            return self.tell_coordinated(ticket, request.refusal(error), fx);
        }
        let slot = self.by_id[&id];
        if let Request::Group(ottla_coordinator::Request::Commit(commit)) = &request
            && let Some(transaction) = commit.transaction.clone()
            && !self.admits_commit(slot, transaction.1)
        {
            return self.verify_commit(slot, ticket, transaction, request, fx);
        }
        self.coordinate(now, slot, ticket, request, fx);
    }

    /// Puts a request to the coordinator in this slot.
    pub(crate) fn coordinate(
        &mut self,
        now: Now,
        slot: u32,
        ticket: Ticket,
        request: Request,
        fx: &mut Effects<Shard>,
    ) {
        let refusal = request.refusal(ErrorCode::NotCoordinator);
        let asked = self.drive(now, slot, fx, |hosted, log, fx| {
            hosted.on_request(now, ticket, request, log, fx)
        });
        if !asked {
            self.tell_coordinated(ticket, refusal, fx);
        }
    }

    fn find_coordinator(
        &mut self,
        now: Now,
        id: PartitionId,
        fx: &mut Effects<Shard>,
    ) -> Result<(), (Option<u32>, ErrorCode)> {
        let slot = self.find(now, id, fx);
        let slot = slot.map_err(|_| (None, ErrorCode::NotCoordinator))?;
        let partition = self.partitions.get(slot);
        let partition = partition.ok_or((None, ErrorCode::NotCoordinator))?;
        let broken = self.dirs[partition.dir].offline || partition.is_damaged();
        match partition.coordinator.as_ref().map(|it| &it.stage) {
            Some(Stage::Active) if !broken => Ok(()),
            Some(Stage::Loading(_)) if !broken => Err((None, ErrorCode::CoordinatorLoadInProgress)),
            None if !broken && !partition.is_open() => {
                Err((Some(slot), ErrorCode::CoordinatorLoadInProgress))
            }
            _ => Err((None, ErrorCode::NotCoordinator)),
        }
    }

    /// Lets an active coordinator decide; what comes of it is told, and what was appended is wanted durable. Whether there is one.
    pub(crate) fn drive(
        &mut self,
        now: Now,
        slot: u32,
        fx: &mut Effects<Shard>,
        decide: impl FnOnce(&mut Hosted, &mut CoordinatorLog<'_>, &mut Effects<Shard>) -> Outcome,
    ) -> bool {
        let image = self.image.clone().unwrap_or_default();
        let groups = self.coordinators.compression;
        let Some(partition) = self.partitions.get_mut(slot) else {
            return false;
        };
        let Some(mut coordinator) = partition.coordinator.take_if(|it| it.is_active()) else {
            return false;
        };
        let max_bytes = partition.settings.log.max_message_bytes;
        let replica = partition.replica_mut().expect("O3: it leads an open log");
        let before = replica.log().assigned();
        let mut log = CoordinatorLog {
            replica,
            now,
            max_bytes,
            compression: match coordinator.hosted {
                Hosted::Groups(_) => groups,
                Hosted::Transactions(_) => Compression::None,
            },
            image,
        };
        let outcome = decide(&mut coordinator.hosted, &mut log, fx);
        let after = log.replica.log().assigned();
        let durable = log.replica.promise() == Promise::Flushed;
        self.schedule
            .timers
            .set(Timer::Coordinator(slot), coordinator.hosted.deadline());
        partition.coordinator = Some(coordinator);
        if before < after {
            if durable {
                partition.unflushed.want(after);
            }
            self.counts.appends += 1;
            partition.cached_at = self.counts.appends;
            self.mark_dirty(slot);
        }
        self.tell_outcome(slot, outcome, fx);
        true
    }

    fn tell_outcome(&mut self, slot: u32, outcome: Outcome, fx: &mut Effects<Shard>) {
        for (ticket, answer) in outcome.answers {
            self.tell_coordinated(ticket, answer, fx);
        }
        for call in outcome.calls {
            self.call(slot, call, fx);
        }
    }

    pub(crate) fn tell_coordinated(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        fx: &mut Effects<Shard>,
    ) {
        if self.tickets.take(ticket) {
            fx.reply(ShardReply::Answer(ticket, answer));
        }
    }

    /// The high watermark of a coordinator's log has moved.
    pub(crate) fn coordinator_committed(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        let high_watermark = partition.replica().map(|replica| replica.high_watermark());
        let (Some(coordinator), Some(high_watermark)) =
            (&mut partition.coordinator, high_watermark)
        else {
            return;
        };
        match &mut coordinator.stage {
            Stage::Active => {
                let outcome = coordinator.hosted.on_high_watermark(high_watermark);
                sometimes!(fx, "one flush answered several requests of groups", if outcome.answers.len() > 1);
                self.tell_outcome(slot, outcome, fx);
            }
            Stage::Loading(loading) => {
                if loading.on_moved() {
                    self.coordinators.loading.push_back(slot);
                }
            }
            Stage::Failed => {}
        }
    }

    /// Whether coordinators need another settle at once.
    pub(crate) fn coordinators_go_on(&self) -> bool {
        let Coordinators {
            loading,
            due,
            topics_gone,
            ..
        } = &self.coordinators;
        self.stage == crate::Stage::Running
            && (!loading.is_empty() || !due.is_empty() || *topics_gone)
    }

    /// Deadlines that have come.
    pub(crate) fn coordinate_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if !self.coordinators_go_on() {
            return;
        }
        for _ in 0..limits::SLICE.of(self.switch) {
            let Some(slot) = self.coordinators.due.pop_front() else {
                break;
            };
            fx.spend(Spend::Partitions, 1);
            if !self.resume_loading(slot) {
                self.drive(now, slot, fx, |hosted, log, fx| {
                    hosted.on_time(now, log, fx)
                });
            }
        }
        if std::mem::take(&mut self.coordinators.topics_gone) {
            for slot in self.coordinator_slots() {
                self.drive(now, slot, fx, |hosted, log, fx| {
                    hosted.on_topic_deleted(now, log, fx)
                });
            }
        }
    }

    /// Lets every coordinator look for what has expired, whenever it would do so next.
    pub(crate) fn expire_commits(&mut self, now: Now, fx: &mut Effects<Shard>) {
        for slot in self.coordinator_slots() {
            self.drive(now, slot, fx, |hosted, log, fx| hosted.expire(now, log, fx));
        }
    }

    fn coordinator_slots(&self) -> Vec<u32> {
        let slots = self.partitions.iter();
        let slots = slots.filter(|(_, partition)| partition.coordinator.is_some());
        slots.map(|(slot, _)| slot).collect()
    }

    /// A coordinator whose log is read to its end begins.
    pub(crate) fn activate(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let number = self.number();
        let rng = self.start.as_ref().map(|start| start.rng.child(number));
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        let leader = partition.replica().and_then(|replica| replica.leader());
        let epoch = leader.map(|leader| leader.epoch());
        let (Some(coordinator), Some(epoch)) = (&mut partition.coordinator, epoch) else {
            return;
        };
        let begin = Begin {
            image: self.image.clone().unwrap_or_default(),
            statics: &self.statics,
            rng: rng.unwrap_or_else(|| Rng::new([0; 32])),
            switch: self.switch,
            epoch,
        };
        let begun = coordinator.hosted.begin(now, begin);
        coordinator.stage = Stage::Active;
        let deadline = coordinator.hosted.deadline();
        self.schedule.timers.set(Timer::Coordinator(slot), deadline);
        self.tell_outcome(slot, begun, fx);
        self.coordinator_committed(slot, fx);
    }

    /// The groups of each loaded partition that this node leads, with the end offset of the replay.
    pub fn groups(&self) -> impl Iterator<Item = (PartitionId, &Groups, Offset)> {
        self.active().filter_map(|(id, hosted)| {
            let groups = hosted.groups()?;
            Some((id, groups, hosted.end_offset()))
        })
    }

    /// The transactions of every partition that is led here, likewise.
    pub fn transactions(&self) -> impl Iterator<Item = (PartitionId, &Transactions, Offset)> {
        self.active().filter_map(|(id, hosted)| {
            let transactions = hosted.transactions()?;
            Some((id, transactions, hosted.end_offset()))
        })
    }

    fn active(&self) -> impl Iterator<Item = (PartitionId, &Hosted)> {
        self.partitions.iter().filter_map(|(_, partition)| {
            let coordinator = partition.coordinator.as_ref();
            let active = coordinator.filter(|it| it.is_active())?;
            Some((partition.id, &active.hosted))
        })
    }

    pub(crate) fn coordinator_mut(&mut self, slot: u32) -> Option<&mut Coordinator> {
        let partition: &mut Partition = self.partitions.get_mut(slot)?;
        partition.coordinator.as_deref_mut()
    }
}
