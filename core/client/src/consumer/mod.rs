//! The consumer: the application's methods, and the order of the work in a turn.
//!
//! The `group` or the application decides the `assignment`. `positions` finds where each partition
//! starts, the `fetcher` reads ahead, and the `committer` stores how far the application has got.
//! `share` has the consumer of share groups, which uses the same heartbeats and records.
//! `processing` runs many handlers at once, in the order that the `scheduler` allows.

mod assignment;
mod assignor;
mod classic;
mod classic_protocol;
mod classic_requests;
mod commits;
mod committer;
mod decode;
mod discovery;
mod drop_in;
mod fetcher;
mod group;
mod heartbeats;
mod indexer;
mod membership;
mod modern;
mod offset_fetch;
mod positions;
mod prefetch;
mod processing;
mod rebalances;
mod records;
mod recreation;
mod scheduler;
mod share;
mod subscriptions;
mod survey;
mod topic_errors;
mod tracked;
mod turn;
mod wanted;
mod watchdog;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use ottla_machine::{CollectBTree, Rng, Time};

pub use assignment::Rebalance;
pub(crate) use classic_protocol::decode_share;
pub(crate) use decode::{Decode, Decoded};
pub use drop_in::LastFetch;
pub use processing::Dispatch;
pub use records::{Batch, Chunk, ConsumerRecord, Entry, Iter, Slice, Span};
pub use scheduler::{Job, Order, Processing};
pub use share::{Acknowledgement, CommitFailures, ShareConsumer};
pub(crate) use share::{ShareDecode, ShareDecoded};

use crate::config::Config;
use crate::error::Error;
use crate::offsets::{Start, TopicPartition, check_topic};
use assignment::{Assignment, Partition};
use committer::{Commit, Committer, ReadOffset};
use discovery::Discovery;
use fetcher::Fetcher;
use group::Group;
use membership::Subscription;
use positions::Positions;
use prefetch::Prefetch;
use recreation::Recreations;
use scheduler::Scheduler;
use topic_errors::TopicErrors;
use watchdog::Watchdog;

/// What a poll returns.
#[derive(Clone, Debug)]
pub enum Polled<T> {
    /// Records.
    Records(T),
    /// A change of the assignment. Only a consumer that listens for them returns these.
    Rebalance(Rebalance),
}

/// Reads records, from the partitions that its group or the application assigns.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "a setting, and signals between calls and turns that are cleared separately"
)]
pub struct Consumer {
    assignment: Assignment,
    positions: Positions,
    recreations: Recreations,
    fetcher: Fetcher,
    committer: Committer,
    group: Option<Group>,
    /// The subscription of a consumer without a group, which reads all partitions.
    standalone: Option<Subscription>,
    /// The metadata version that its assignment follows, once all its topics have been looked up.
    followed: Option<u64>,
    /// Whether the member leaves its group once it has released its partitions.
    is_unsubscribing: bool,
    discovery: Discovery,
    scheduler: Scheduler,
    prefetch: Prefetch,
    watchdog: Watchdog,
    /// Since when revoked partitions have been waiting for marks or handlers.
    draining_since: Option<Time>,
    instance_id: Option<String>,
    auto_commit: bool,
    /// Whether transactions commit its offsets.
    uses_transactions: bool,
    commit_at: Option<Time>,
    renewed_at: Time,
    /// Whether the application has polled since the last turn.
    has_polled: bool,
    /// Since when the consumer has been waiting for the application.
    waiting_since: Option<Time>,
    /// Whether the application is handling a [`Rebalance`].
    holds_event: bool,
    /// Whether the first of the assignment's events is one that the application has had before.
    repeats_event: bool,
    /// The events that the application has yet to take before `close`, once it has asked for them.
    last_events: Option<VecDeque<Rebalance>>,
    /// Whether the application has taken one of those and not finished it.
    withholds_commits: bool,
    /// Whether a turn is waiting for the application's next poll.
    awaits_poll: bool,
    topic_errors: TopicErrors,
    /// `max.partition.fetch.bytes`.
    partition_max_bytes: usize,
    /// The error of every call, once the consumer is closing or has been fenced.
    closed: Option<Error>,
    /// The last commit before `close` leaves the group.
    closes_after: Option<u64>,
    wants_turn: bool,
}

impl Consumer {
    pub(crate) fn new(config: &Config, rng: Rng) -> Consumer {
        let consumer = &config.consumer;
        let mut assignment = Assignment::default();
        assignment.marks_records = consumer.marks_records;
        Consumer {
            assignment,
            standalone: None,
            followed: None,
            is_unsubscribing: false,
            discovery: Discovery::default(),
            scheduler: Scheduler::new(config),
            prefetch: Prefetch::default(),
            watchdog: Watchdog::default(),
            draining_since: None,
            positions: Positions::default(),
            recreations: Recreations::default(),
            fetcher: Fetcher::default(),
            committer: Committer::default(),
            group: (consumer.group.clone()).map(|name| Group::new(name, consumer, rng)),
            instance_id: consumer.instance_id.clone(),
            auto_commit: consumer.auto_commit && consumer.group.is_some(),
            uses_transactions: false,
            commit_at: None,
            renewed_at: Time::ZERO,
            has_polled: false,
            waiting_since: None,
            holds_event: false,
            repeats_event: false,
            last_events: None,
            withholds_commits: false,
            awaits_poll: false,
            topic_errors: TopicErrors::default(),
            partition_max_bytes: consumer.partition_max_bytes as usize,
            closed: None,
            closes_after: None,
            wants_turn: false,
        }
    }

    /// Makes polls return every [`Rebalance`] from now on, in order with the records.
    pub fn listen_for_rebalances(&mut self) {
        self.assignment.events.get_or_insert_with(VecDeque::new);
    }

    /// Reads exactly these partitions, without joining a group. A partition that was assigned
    /// before keeps its position if its start is [`Start::Committed`].
    pub fn assign(
        &mut self,
        partitions: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Result<(), Error> {
        self.begin_change()?;
        if self.subscribed().is_some() {
            return Err(Error::invalid(
                "a consumer that subscribes to topics cannot assign partitions: call unsubscribe and ready first",
            ));
        }
        let mut partitions: BTreeMap<_, _> = partitions.into_iter().collect_btree();
        for (id, start) in &partitions {
            check_topic(&id.topic)?;
            check_start(id, *start)?;
        }
        self.commit_finished(|it| !partitions.contains_key(&it.id));
        self.assignment
            .remove(|it| !partitions.contains_key(&it.id));
        for (id, start) in partitions
            .extract_if(.., |id, _| self.assignment.get(id).is_none())
            .collect::<Vec<_>>()
        {
            self.assignment.add(id, start);
        }
        partitions.retain(|_, start| *start != Start::Committed);
        self.seek(partitions)
    }

    /// The partitions whose records the consumer returns.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let partitions = self
            .assignment
            .slots
            .values()
            .map(|slot| &self.assignment.partitions[*slot]);
        partitions
            .filter(|it| !it.is_revoked)
            .map(|it| it.id.clone())
            .collect()
    }

    /// Whether the assignment is settled and every partition's position is known.
    pub fn is_ready(&mut self) -> Result<bool, Error> {
        self.check_open()?;
        self.assignment.error.take().map_or(Ok(()), Err)?;
        let is_stable = (self.group.as_mut()).is_none_or(|it| it.is_ready(&mut self.wants_turn));
        Ok(is_stable
            && !self.is_unsubscribing
            && (self.standalone.is_none() || self.followed.is_some())
            && self
                .assignment
                .partitions
                .iter()
                .all(|(_, it)| it.start.is_none() && !it.is_revoked))
    }

    /// The offset of the next record to return, once it is known.
    pub fn position(&self, id: &TopicPartition) -> Result<Option<i64>, Error> {
        self.check_open()?;
        let partition = self.owned(id)?;
        let mut errors = self.assignment.error.iter().chain(&partition.backoff.cause);
        match partition.position {
            Some(at) => Ok(Some(at.offset)),
            None => errors
                .find(|it| it.is_denial())
                .cloned()
                .map_or(Ok(None), Err),
        }
    }

    /// Moves positions, and drops the records that were prefetched.
    pub fn seek(
        &mut self,
        targets: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Result<(), Error> {
        self.begin_change()?;
        let targets: BTreeMap<_, _> = targets.into_iter().collect_btree();
        for (id, start) in &targets {
            if self.scheduler.holds(self.owned(id)?.lease) {
                return Err(Error::invalid(format!(
                    "cannot seek {id} while its records are being processed: seek when it is assigned"
                )));
            }
            check_start(id, *start)?;
        }
        self.assignment.seek(&targets);
        for id in targets.keys() {
            let partition = &mut self.assignment.partitions[self.assignment.slots[id]];
            partition.finished = partition.position;
            partition.predecessor = None;
        }
        Ok(())
    }

    /// Stops or resumes returning the records of partitions. A group member skips the partitions of
    /// its topics that it does not own, because a rebalance can take them away at any time.
    pub fn set_paused(
        &mut self,
        partitions: &[TopicPartition],
        is_paused: bool,
    ) -> Result<(), Error> {
        self.begin_change()?;
        let subscription = self.group.as_ref().and_then(|it| it.subscription.as_ref());
        let has_moved = |id: &TopicPartition| {
            self.assignment.get(id).is_none()
                && subscription.is_some_and(|it| it.may_include(&id.topic))
        };
        let leases = partitions
            .iter()
            .filter(|id| !has_moved(id))
            .map(|id| self.owned(id).map(|it| it.lease));
        let leases: BTreeSet<u64> = leases.collect::<Result<_, _>>()?;
        let changes = |it: &Partition| leases.contains(&it.lease) && it.is_paused != is_paused;
        self.assignment.discard(changes);
        for partition in self.assignment.partitions.select(changes) {
            (partition.is_paused, partition.is_new) = (is_paused, true);
        }
        Ok(())
    }

    /// Finishes the records of the last poll, and takes up to `most` more.
    pub fn poll_batch(&mut self, most: usize) -> Result<Option<Polled<Batch>>, Error> {
        self.poll_with(most, |assignment| {
            let slices = assignment.in_hand.iter().map(|(_, slice)| slice);
            Batch {
                slices: slices.filter(|it| !it.range.is_empty()).cloned().collect(),
            }
        })
    }

    /// Finishes the records of the last poll, and takes one more.
    #[inline]
    pub fn poll_record(&mut self) -> Result<Option<Polled<ConsumerRecord>>, Error> {
        self.poll_with(1, |assignment| {
            let Slice { chunk, range } = &assignment.in_hand[0].1;
            ConsumerRecord {
                chunk: chunk.clone(),
                index: range.start,
            }
        })
    }

    #[inline]
    fn poll_with<T>(
        &mut self,
        most: usize,
        records: impl FnOnce(&Assignment) -> T,
    ) -> Result<Option<Polled<T>>, Error> {
        self.check_open()?;
        self.scheduler.check_idle()?;
        self.finish();
        self.has_polled = true;
        if let Some(event) = self.next_event() {
            self.holds_event = true;
            return Ok(Some(Polled::Rebalance(event)));
        }
        let taken = self
            .assignment
            .error
            .take()
            .map_or_else(|| self.assignment.take(most), Err);
        self.wants_turn |= self.resumes_fetching() || taken.is_err();
        taken?;
        let has_records = !self.assignment.in_hand.is_empty();
        Ok(has_records.then(|| Polled::Records(records(&self.assignment))))
    }

    #[inline]
    fn resumes_fetching(&self) -> bool {
        self.fetcher.is_starved && self.assignment.buffered_bytes < self.fetcher.limit
    }

    pub(crate) fn needs_turn(&self) -> bool {
        self.wants_turn || self.prefetch.can_resume(&self.scheduler)
    }

    /// What the last fetch of an assigned partition has shown, once one has succeeded.
    pub fn last_fetch(&self, id: &TopicPartition) -> Option<LastFetch> {
        let partition = self.assignment.get(id)?;
        let watermarks = partition.watermarks?;
        Some(LastFetch {
            high_watermark: watermarks.high,
            last_stable_offset: watermarks.last_stable,
            age: self.fetcher.now.since(self.fetcher.fetched_at(partition)),
        })
    }

    /// Takes the markers and aborted records that the polls of a drop-in module have passed, after
    /// the last record of each partition.
    pub fn take_skipped(&mut self) -> BTreeMap<TopicPartition, Range<i64>> {
        let drop_in = self.assignment.drop_in.as_mut();
        drop_in.map_or_else(BTreeMap::new, |it| std::mem::take(&mut it.skipped))
    }

    /// Tells the consumer that the application is making progress with the records in hand, which
    /// restarts `max.poll.interval.ms`.
    pub fn keep_alive(&mut self) {
        self.has_polled = true;
        self.wants_turn |= self.awaits_poll;
    }

    /// Finishes the records of the last poll, and returns whether another poll may return anything.
    pub fn is_readable(&mut self) -> Result<bool, Error> {
        self.check_open()?;
        self.finish();
        self.has_polled = true;
        Ok(self.assignment.awaits_application() || self.assignment.error.is_some())
    }

    /// Marks the records of the last poll as processed, without taking more.
    #[inline]
    pub fn finish(&mut self) {
        self.assignment.finish();
        (self.holds_event, self.assignment.has_lost_records) = (false, false);
        self.wants_turn |= std::mem::take(&mut self.awaits_poll);
    }

    /// Takes back the end of the last batch, which the application has not looked at. The next poll
    /// returns these records again.
    pub fn put_back(&mut self, unread: &Batch) {
        self.assignment.put_back(&unread.slices);
        self.wants_turn |= self.awaits_poll;
    }

    /// Makes the next poll return the records of the last one again, except those that a commit or
    /// a transaction has covered since. With `only`, the records before it count as finished.
    pub fn repeat_unfinished(&mut self, only: Option<&Batch>) {
        self.assignment.repeat(|id| {
            let Some(only) = only else { return 0 };
            let slices = only.slices.iter().filter(|it| it.chunk.partition == *id);
            let first = slices.flat_map(Slice::entries).next();
            first.map_or(i64::MAX, |it| it.offset)
        });
        self.wants_turn |= self.awaits_poll;
    }

    fn is_subscribed(&self) -> bool {
        self.group.as_ref().is_some_and(|it| it.is_subscribed())
    }

    fn owned(&self, id: &TopicPartition) -> Result<&Partition, Error> {
        let partition = self.assignment.get(id);
        partition.ok_or_else(|| {
            Error::invalid(format!(
                "{} is not assigned to this consumer",
                id.to_string().escape_debug()
            ))
        })
    }

    #[inline]
    fn check_open(&self) -> Result<(), Error> {
        self.closed.as_ref().map_or(Ok(()), |it| Err(it.clone()))
    }

    fn begin_change(&mut self) -> Result<(), Error> {
        self.wants_turn = true;
        self.check_open()
    }

    /// Queues an automatic commit of finished records. Returns the number of the last commit.
    fn commit_finished(&mut self, matches: impl Fn(&Partition) -> bool) -> u64 {
        let commits = self.auto_commit && !self.withholds_commits;
        let partitions = self.assignment.partitions.iter().map(|(_, it)| it);
        let partitions = partitions.filter(|it| commits && matches(it));
        let offsets: Vec<_> = partitions
            .filter_map(|it| Some(ReadOffset::new(it, it.uncommitted()?)))
            .collect();
        match offsets.is_empty() {
            true => self.committer.last(),
            false => self.committer.push(Commit::new(offsets, false)),
        }
    }
}

fn check_start(id: &TopicPartition, start: Start) -> Result<(), Error> {
    match start {
        _ if id.partition < 0 => Err(Error::invalid(format!(
            "partition {} is negative",
            id.partition
        ))),
        Start::Offset(..0) | Start::Timestamp(..0) => Err(Error::invalid(format!(
            "the offset or timestamp for {id} is negative"
        ))),
        _ => Ok(()),
    }
}
