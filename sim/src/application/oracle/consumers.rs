//! Compares what consumers return and commit with the committed logs.
//!
//! - `client-records`: a consumer returns the log's records from its position on, without gaps or
//!   repeats. Only the application moves the position, or `auto.offset.reset` after DeleteRecords.
//!   Compaction may remove replaced records.
//! - `client-positions`: a partition starts at the group's offset, or where `auto.offset.reset`
//!   says. `latest` skips nothing in a partition that is newer than the consumer.
//! - `client-commits`: a commit passes only records that a member has finished or skipped.
//! - `client-order`: a handler starts only after those of the earlier records with its key, or of
//!   its partition, have succeeded.
//! - `client-ownership`: members of the same generation share no partition, nor do members of a
//!   consumer group (KIP-848) that it has not removed. A member that gives up a partition whose
//!   records the application holds logs a warning, and commits none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_client_core::{Batch, ConsumerRecord, Order, Outcome, Start, Status, TopicPartition};
use ottla_machine::NodeId;

use super::logs::{GroupPartition, Logs, id_of, is_volatile};
use super::recreated::{Cursor, Progress};
use crate::ids::{Partition, TopicId};
use crate::oracle::{Verdict, Violation, fired, require};
use crate::script::Nanos;
use crate::script::applications::{Application, Offered, Topic};

const RECORDS: &str = "client-records";
const POSITIONS: &str = "client-positions";
const COMMITS: &str = "client-commits";
const ORDER: &str = "client-order";
const OWNERSHIP: &str = "client-ownership";

/// A successful JoinGroup response.
#[derive(Clone, Debug)]
pub struct Joined {
    /// The generation's number, coordinator and leader. A new coordinator may reuse the number.
    pub generation: (i32, NodeId, String),
    pub member_id: String,
    /// All members, if this one is the leader.
    pub members: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug)]
enum Position {
    At(i64),
    /// The consumer is looking up where to start.
    Pending {
        start: Start,
        since: Nanos,
        /// Replaces `auto.offset.reset`.
        fallback: Option<i64>,
    },
}

impl Position {
    fn new(now: Nanos, start: Start, fallback: Option<i64>) -> Position {
        match start {
            Start::Offset(offset) => Position::At(offset),
            _ => Position::Pending {
                start,
                since: now,
                fallback,
            },
        }
    }
}

/// A record that the application holds.
#[derive(Debug)]
struct Held {
    partition: TopicPartition,
    offset: i64,
    /// Whether the partition has been neither lost nor moved since.
    is_current: bool,
}

#[derive(Debug, Default)]
struct Consumer {
    /// The group, or a name of its own.
    group: String,
    read_committed: bool,
    /// Whether a group assigns its partitions.
    is_member: bool,
    /// Where `auto.offset.reset` moves a position that is out of range.
    reset: Option<Start>,
    positions: BTreeMap<TopicPartition, Position>,
    /// Its places in the recreated topic.
    cursors: BTreeMap<TopicPartition, Option<Cursor>>,
    /// Whether its brokers lack topic ids in Fetch, so that it cannot notice a recreation in time.
    fetches_by_name: bool,
    /// The partitions that it still has, but is giving up.
    revoked: BTreeSet<TopicPartition>,
    /// Those that it was giving up at its last warning. A commit lies between that and the release.
    warned_of: BTreeSet<TopicPartition>,
    in_hand: Vec<Held>,
    joined: Option<Joined>,
    /// Its member id in a consumer group, and when it last asked to join.
    member: Option<(String, Nanos)>,
    /// Since when it has had the metadata of each topic.
    knows_since: BTreeMap<String, Nanos>,
}

impl Consumer {
    fn hold(&mut self, id: &TopicPartition, offset: i64) {
        self.in_hand.push(Held {
            partition: id.clone(),
            offset,
            is_current: true,
        });
    }

    fn move_to(&mut self, id: &TopicPartition, position: Option<Position>) {
        let held = self.in_hand.iter_mut().filter(|it| it.partition == *id);
        held.for_each(|it| it.is_current = false);
        self.cursors.remove(id);
        match position {
            Some(position) => self.positions.insert(id.clone(), position),
            None => self.positions.remove(id),
        };
    }

    fn note_revoked(&mut self, owned: &[TopicPartition]) {
        let revoked = self.positions.keys().filter(|id| !owned.contains(id));
        self.revoked = revoked.cloned().collect();
    }

    /// Forgets the partitions that a turn has given up, even if it has got them again.
    fn release(&mut self, status: &Status, owned: &[TopicPartition], has_warned: bool) -> Verdict {
        let mut released: BTreeSet<_> = self.positions.keys().cloned().collect();
        for it in &status.partitions {
            released.remove(&TopicPartition::new(&*it.topic, it.partition));
        }
        released.extend(self.revoked.extract_if(.., |id| owned.contains(id)));
        for id in released {
            let is_held = |it: &Held| it.partition == id && it.is_current;
            let was_announced = self.warned_of.remove(&id) || has_warned;
            if self.is_member && self.in_hand.iter().any(is_held) && !was_announced {
                let what = format!("{id} was released while the application held its records");
                return fired(OWNERSHIP, what);
            }
            self.move_to(&id, None);
        }
        Ok(())
    }

    /// Validates the result of a lookup. Returns whether it may skip records.
    fn check_start(&self, logs: &Logs, id: &TopicPartition, at: i64) -> Result<bool, Violation> {
        let Position::Pending {
            start,
            since,
            fallback,
        } = self.positions[id]
        else {
            unreachable!("the partition has a lookup");
        };
        let log = &logs.partitions[id];
        let committed = logs.committed_since(&(self.group.clone(), id.clone()), since);
        let is_earliest = log.first_required(0, at, false).is_none();
        let known_since = self.knows_since.get(&*id.topic);
        let is_new = known_since.is_some_and(|since| *since < log.created_at);
        let (is_valid, skips) = match (start, fallback) {
            (Start::Earliest, _) => (is_earliest, false),
            (Start::Committed, _) if committed.contains(&Some(at)) => (true, false),
            (Start::Committed, _) if !committed.contains(&None) => (false, false),
            (Start::Committed, Some(fallback)) => (at == fallback, false),
            (Start::Committed, _) if is_new || self.reset != Some(Start::Latest) => {
                (is_earliest, false)
            }
            (Start::Timestamp(ms), _) => {
                let matches = log.records.iter().filter(|it| ms <= it.timestamp);
                let mut skipped = matches.map(|it| it.offset).take_while(|it| *it < at);
                let is_required = |it| log.first_required(it, it + 1, false).is_some();
                (at <= log.end && !skipped.any(is_required), true)
            }
            _ => (at <= log.end, true),
        };
        require!(
            is_valid,
            POSITIONS,
            "{id} starts at {at} for {start:?}; the group's offsets were {committed:?}, and the log ends at {}",
            log.end
        )?;
        Ok(skips)
    }
}

/// A partition that two of these members own.
fn shared<'a>(members: impl Iterator<Item = &'a Consumer>) -> Option<&'a TopicPartition> {
    let mut owned = BTreeSet::new();
    let mut partitions = members.flat_map(|it| it.positions.keys());
    // Two members may own different topics with that name.
    partitions.find(|id| !is_volatile(id) && !owned.insert(*id))
}

#[derive(Debug, Default)]
struct Group {
    read_committed: bool,
    /// The offset below which members have finished or skipped every record.
    finished: BTreeMap<TopicPartition, i64>,
    /// The records that pools have finished, which may be above `finished`.
    done: BTreeSet<(TopicPartition, i64)>,
    recreated: Progress,
    /// The last JoinGroup response of a leader.
    generation: Option<Joined>,
}

impl Group {
    fn finish(&mut self, id: &TopicPartition, below: i64) {
        let finished = self.finished.entry(id.clone()).or_default();
        *finished = below.max(*finished);
    }

    fn unfinished(&self, logs: &Logs, id: &TopicPartition, below: i64) -> Option<i64> {
        self.all_unfinished(logs, id, below).next()
    }

    fn all_unfinished(
        &self,
        logs: &Logs,
        id: &TopicPartition,
        below: i64,
    ) -> impl Iterator<Item = i64> {
        let next = move |from| logs.partitions[id].first_required(from, below, self.read_committed);
        let first = next(self.finished.get(id).copied().unwrap_or_default());
        let required = std::iter::successors(first, move |at| next(at + 1));
        required.filter(|at| !self.done.contains(&(id.clone(), *at)))
    }
}

/// The expected state of every running consumer, by client, and the progress of the groups.
#[derive(Debug, Default)]
pub struct Consumers {
    consumers: BTreeMap<u64, Consumer>,
    groups: BTreeMap<String, Group>,
}

impl Consumers {
    pub fn on_started(&mut self, client: u64, script: &Application) {
        let group = script.setting("group.id");
        let consumer = Consumer {
            group: group.map_or_else(|| format!("client {client}"), str::to_owned),
            read_committed: script.setting("isolation.level") != Some("read_uncommitted"),
            is_member: script.is_member(),
            fetches_by_name: script.offered == Offered::Kafka30,
            reset: match script.setting("auto.offset.reset") {
                Some("earliest") => Some(Start::Earliest),
                Some("latest") => Some(Start::Latest),
                _ => None,
            },
            ..Consumer::default()
        };
        let group = self.groups.entry(consumer.group.clone()).or_default();
        group.read_committed = consumer.read_committed;
        self.consumers.insert(client, consumer);
    }

    /// The consumer has crashed, or has started to close.
    pub fn on_ended(&mut self, client: u64) {
        self.consumers.remove(&client);
    }

    fn of(&mut self, client: u64) -> (&mut Consumer, &mut Group) {
        let consumer = self.consumers.get_mut(&client).expect("the consumer runs");
        let group = self.groups.get_mut(&consumer.group);
        (consumer, group.expect("it has a group"))
    }

    /// Whether the consumer's group has finished every record of a topic.
    pub fn has_finished(&self, logs: &Logs, client: u64, topic: Topic) -> bool {
        let group = &self.groups[&self.consumers[&client].group];
        if topic == Topic::Recreated {
            return group.recreated.has_finished(&logs.incarnations);
        }
        let mut partitions = logs.of(topic);
        partitions.all(|(id, _)| group.unfinished(logs, id, i64::MAX).is_none())
    }

    pub fn on_joined(&mut self, client: u64, joined: Joined) {
        if self.consumers.contains_key(&client) {
            let (consumer, group) = self.of(client);
            if !joined.members.is_empty() {
                group.generation = Some(joined.clone());
            }
            (consumer.joined, consumer.member) = (Some(joined), None);
        }
    }

    pub fn on_joining(&mut self, now: Nanos, client: u64, member_id: String) {
        if let Some(consumer) = self.consumers.get_mut(&client) {
            (consumer.joined, consumer.member) = (None, Some((member_id, now)));
        }
    }

    /// Follows the consumer's assignment and lookups after each of its turns. `owned` has the
    /// partitions of `status` that are not revoked.
    pub fn on_turn(
        &mut self,
        (now, logs): (Nanos, &Logs),
        client: u64,
        status: &Status,
        owned: &[TopicPartition],
        has_warned: bool,
    ) -> Verdict {
        if !self.consumers.contains_key(&client) {
            return Ok(());
        }
        let (consumer, group) = self.of(client);
        consumer.release(status, owned, has_warned)?;
        for it in &status.partitions {
            let id = TopicPartition::new(&*it.topic, it.partition);
            let new = Position::new(now, Start::Committed, None);
            let position = *consumer.positions.entry(id.clone()).or_insert(new);
            if it.leader.is_some() && !consumer.knows_since.contains_key(&it.topic) {
                consumer.knows_since.insert(it.topic.clone(), now);
            }
            if let (Position::At(at), None, Some(reset)) = (position, it.position, consumer.reset)
                && at < logs.deleted_below(&id)
            {
                consumer.move_to(&id, Some(Position::new(now, reset, None)));
            }
            if let (Position::Pending { .. }, Some(at), false) =
                (position, it.position, is_volatile(&id))
            {
                if consumer.check_start(logs, &id, at)? {
                    group.finish(&id, at);
                }
                consumer.positions.insert(id, Position::At(at));
            }
        }
        consumer.note_revoked(owned);
        if has_warned {
            consumer.warned_of = consumer.revoked.clone();
        }
        self.check_ownership(client)?;
        self.check_unfenced(logs, client)
    }

    fn check_unfenced(&self, logs: &Logs, client: u64) -> Verdict {
        let name = &self.consumers[&client].group;
        let is_unfenced =
            |(id, since): &(String, Nanos)| logs.removed.get(id).is_none_or(|at| at < since);
        let members = self.consumers.values().filter(|it| it.group == *name);
        let members = members.filter(|it| it.member.as_ref().is_some_and(is_unfenced));
        shared(members).map_or(Ok(()), |id| {
            fired!(OWNERSHIP, "two unfenced members of {name} own {id}")
        })
    }

    fn check_ownership(&self, client: u64) -> Verdict {
        let name = &self.consumers[&client].group;
        let Some(current) = &self.groups[name].generation else {
            return Ok(());
        };
        let is_current = |it: &Joined| {
            it.generation == current.generation && current.members.contains(&it.member_id)
        };
        let members = self.consumers.values().filter(|it| it.group == *name);
        let members = members.filter(|it| it.joined.as_ref().is_some_and(is_current));
        shared(members).map_or(Ok(()), |id| {
            let generation = current.generation.0;
            let what = format!("two members of generation {generation} of {name} own {id}");
            fired(OWNERSHIP, what)
        })
    }

    /// A poll has returned these records.
    pub fn on_records(&mut self, logs: &Logs, client: u64, batch: &Batch) -> Verdict {
        let (consumer, group) = self.of(client);
        for record in batch {
            let (id, offset) = (record.topic_partition(), record.offset());
            consumer.hold(id, offset);
            if is_volatile(id) {
                if !consumer.fetches_by_name {
                    let cursor = consumer.cursors.entry(id.clone()).or_default();
                    let returned = (&record, id_of(record.value()));
                    let truth = &logs.incarnations;
                    (group.recreated).on_record(truth, returned, cursor, consumer.is_member)?;
                }
                continue;
            }
            let wrong = |why: String| fired!(RECORDS, "{id} returned {offset}, {why}");
            let Some(Position::At(position)) = consumer.positions.get_mut(id) else {
                return wrong("but has no position".into());
            };
            let log = &logs.partitions[id];
            let Some(stored) = log.at(offset) else {
                return wrong("which is not committed".into());
            };
            if (stored.key.as_deref(), Some(&*stored.value)) != (record.key(), record.value()) {
                return wrong("which differs from the stored record".into());
            }
            if consumer.read_committed && stored.is_visible == Some(false) {
                return wrong("whose transaction is aborted".into());
            }
            if offset < *position {
                return wrong(format!("which is before the position {position}"));
            }
            if let Some(skipped) = log.first_required(*position, offset, consumer.read_committed) {
                return wrong(format!("and skipped {skipped}"));
            }
            *position = offset + 1;
        }
        Ok(())
    }

    /// A pool has started a handler.
    pub fn on_job(
        &mut self,
        logs: &Logs,
        client: u64,
        record: &ConsumerRecord,
        order: Order,
    ) -> Verdict {
        let (consumer, group) = self.of(client);
        let (id, offset) = (record.topic_partition(), record.offset());
        let log = &logs.partitions[id];
        let is_stored = log
            .at(offset)
            .is_some_and(|it| it.is_visible != Some(false) && Some(&*it.value) == record.value());
        require!(
            is_stored,
            RECORDS,
            "{id} returned {offset}, which is not committed"
        )?;
        let is_owned = consumer.positions.contains_key(id);
        require!(
            is_owned,
            OWNERSHIP,
            "a handler starts for {id}, which was released"
        )?;
        let is_in_lane = |at: &i64| match order {
            Order::Key => {
                record.key().is_some()
                    && log.at(*at).and_then(|it| it.key.as_deref()) == record.key()
            }
            Order::Partition => true,
            Order::None => false,
        };
        let running = consumer
            .in_hand
            .iter()
            .filter(|it| it.partition == *id && it.is_current);
        let awaited = group
            .all_unfinished(logs, id, offset)
            .chain(running.map(|it| it.offset))
            .find(is_in_lane);
        consumer.hold(id, offset);
        awaited.map_or(Ok(()), |at| {
            fired!(ORDER, "{id} starts {offset} before {at} is done")
        })
    }

    pub fn on_job_ended(
        &mut self,
        logs: &Logs,
        client: u64,
        record: &ConsumerRecord,
        is_done: bool,
    ) {
        let (consumer, group) = self.of(client);
        let (id, offset) = (record.topic_partition(), record.offset());
        // A lost partition may have returned, with a second handler for the record.
        let is_it = |it: &Held| it.partition == *id && it.offset == offset;
        if let Some(index) = consumer.in_hand.iter().rposition(is_it) {
            consumer.in_hand.remove(index);
        }
        if is_done {
            group.done.insert((id.clone(), offset));
            group.finish(id, group.unfinished(logs, id, offset).unwrap_or(offset));
        }
    }

    /// The application has processed the records in hand. It still holds them if `keeps`.
    pub fn on_finished(&mut self, client: u64, keeps: bool) {
        let (consumer, group) = self.of(client);
        for held in &consumer.in_hand {
            group.finish(&held.partition, held.offset + 1);
        }
        if !keeps {
            consumer.in_hand.clear();
        }
    }

    /// The application has put back the last `count` records in hand.
    pub fn on_put_back(&mut self, client: u64, count: usize) {
        let (consumer, _) = self.of(client);
        let kept = consumer.in_hand.len() - count;
        let unread = consumer.in_hand.drain(kept..).rev();
        for held in unread.filter(|it| it.is_current) {
            let position = Position::At(held.offset);
            consumer.cursors.remove(&held.partition);
            consumer.positions.insert(held.partition, position);
        }
    }

    pub fn on_seek(&mut self, now: Nanos, client: u64, id: &TopicPartition, start: Start) {
        let position = Position::new(now, start, None);
        self.of(client).0.move_to(id, Some(position));
    }

    /// A seek has declared these offsets as finished.
    pub fn on_skipped(&mut self, client: u64, id: &TopicPartition, offsets: Range<i64>) {
        let (_, group) = self.of(client);
        match offsets.start {
            0 => group.finish(id, offsets.end),
            _ => group.done.extend(offsets.map(|at| (id.clone(), at))),
        }
    }

    /// The application has changed the subscription, and the consumer keeps `owned`.
    pub fn on_subscribed(&mut self, client: u64, owned: &[TopicPartition]) {
        let (consumer, _) = self.of(client);
        consumer.note_revoked(owned);
        if !consumer.is_member {
            // There is no group to wait for.
            for id in std::mem::take(&mut consumer.revoked) {
                consumer.move_to(&id, None);
            }
        }
    }

    /// The consumer has taken back the records in hand, without finishing them.
    pub fn on_unsubscribed(&mut self, client: u64) {
        self.of(client).0.in_hand.clear();
    }

    /// A pool has ended its processing, which moves the positions and cancels their lookups.
    pub fn on_processing_ended(&mut self, client: u64, status: &Status) {
        let (consumer, _) = self.of(client);
        for it in &status.partitions {
            if let Some(at) = it.position {
                let id = TopicPartition::new(&*it.topic, it.partition);
                consumer.positions.insert(id, Position::At(at));
            }
        }
    }

    /// A transaction with explicit offsets has failed.
    pub fn on_rewind_to_committed(&mut self, now: Nanos, client: u64, owned: &[TopicPartition]) {
        let (consumer, _) = self.of(client);
        consumer.in_hand.clear();
        for id in owned {
            // The first lookup of a partition continues.
            let since = match consumer.positions.get(id) {
                Some(Position::Pending { since, .. }) => *since,
                _ => now,
            };
            consumer.move_to(id, Some(Position::new(since, Start::Committed, None)));
        }
    }

    /// The consumer has given a transaction the offsets of the records in hand.
    pub fn on_transaction_offsets(&self, client: u64) -> Verdict {
        let mut held = self.consumers[&client].in_hand.iter();
        held.find(|it| !it.is_current).map_or(Ok(()), |it| {
            let what = format!("a transaction may commit {}, which was lost", it.partition);
            fired(OWNERSHIP, what)
        })
    }

    /// The transaction of the records in hand has failed.
    pub fn on_rewind(&mut self, now: Nanos, client: u64, outcome: Outcome) {
        let (consumer, _) = self.of(client);
        let unread = consumer.in_hand.drain(..).rev();
        for held in unread.filter(|it| it.is_current) {
            let position = match outcome {
                Outcome::NotWritten => Position::At(held.offset),
                Outcome::Unknown => Position::new(now, Start::Committed, Some(held.offset)),
            };
            consumer.positions.insert(held.partition, position);
        }
    }

    pub fn on_committed(
        &self,
        logs: &Logs,
        (name, id): &GroupPartition,
        topic: TopicId,
        offset: i64,
    ) -> Verdict {
        if is_volatile(id) {
            let partition = Partition::new(topic, id.partition);
            return self.groups[name]
                .recreated
                .on_committed(name, partition, offset);
        }
        let unfinished = self.groups[name].unfinished(logs, id, offset);
        unfinished.map_or(Ok(()), |at| {
            let what = format!("{name} committed {offset} for {id}, but has not finished {at}");
            fired(COMMITS, what)
        })
    }
}
