//! Decides which requests a pump sends. Each broker gets one fetch at a time, and several appends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Time;
use ottla_protocol::Uuid;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};

use super::{Broker, InFlight, Pump, Purpose};
use crate::call::{Call, Copies, Message, Side};
use crate::limits::{
    APPEND_BYTES, APPENDS, BUFFERED_BYTES, FETCH_INTERVAL_MS, FETCH_WAIT_MS,
    PARTITION_BUFFERED_BYTES, REPLICATION_TIMEOUT_MS,
};
use crate::partition::{Partition, Stage};
use crate::progress::{Mode, Topic};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const CONSUMER: i32 = -1;
/// The replica id that any replica serves, up to its log end offset.
const DEBUGGING_REPLICA: i32 = -2;
/// A limited fetch takes this part of a second's bytes.
const FETCHES_PER_SECOND: u64 = 10;

/// The slots that have something to send, by broker.
type Ready = BTreeMap<Broker, Vec<u64>>;

#[derive(Default)]
struct Wanted {
    fetches: Ready,
    appends: Ready,
    starts: Ready,
    trims: Ready,
}

impl Pump {
    /// The calls to send now.
    pub fn poll(&mut self, now: Time) -> Vec<Call> {
        self.deadline = None;
        let wanted = self.wanted(now);
        for (broker, slots) in wanted.appends {
            self.send_appends(now, broker, slots);
        }
        for (broker, slots) in wanted.fetches {
            self.send_fetch(now, broker, slots);
        }
        for (broker, slots) in wanted.starts {
            let id = self.list_offsets(now, Purpose::Starts, broker, slots.clone());
            slots
                .iter()
                .for_each(|it| self.partition(*it).awaited = Some(id));
        }
        for (broker, slots) in wanted.trims {
            self.send_trim(now, broker, slots);
        }
        self.request_metadata(now, Side::Target);
        if self.settings.mode != Mode::Locate {
            self.request_metadata(now, Side::Source);
        }
        std::mem::take(&mut self.unsent)
    }

    fn partition(&mut self, slot: u64) -> &mut Partition {
        self.partitions.get_mut(&slot).expect("the slot is in use")
    }

    fn wanted(&mut self, now: Time) -> Wanted {
        let buffered: usize = self
            .partitions
            .values()
            .map(Partition::buffered_bytes)
            .sum();
        let mut wanted = Wanted::default();
        let mut earliest = Time::NEVER;
        let mut is_due = |at: Time| {
            if now < at {
                earliest = earliest.min(at);
            }
            at <= now
        };
        for (slot, it) in &self.partitions {
            let leader = |side| Some((side, it.place(side)?.leader));
            let add = |ready: &mut Ready, broker| ready.entry(broker).or_default().push(*slot);
            if let Some(target) = leader(Side::Target) {
                if it.can_append() {
                    add(&mut wanted.appends, target);
                }
                if it.due_start().is_some() && is_due(it.trimming.1) {
                    add(&mut wanted.trims, target);
                }
            }
            if it.stage == Stage::Done || it.awaited.is_some() || !is_due(it.not_before) {
                continue;
            }
            let Some(broker) = leader(it.side()) else {
                self.layouts[it.side() as usize].invalidate();
                continue;
            };
            let is_full =
                BUFFERED_BYTES <= buffered || PARTITION_BUFFERED_BYTES <= it.buffered_bytes();
            match it.stage {
                Stage::Locating => add(&mut wanted.appends, broker),
                Stage::Bounding => add(&mut wanted.starts, broker),
                Stage::Copying if is_full => {}
                _ => add(&mut wanted.fetches, broker),
            }
        }
        self.deadline = (earliest != Time::NEVER).then_some(earliest);
        wanted
    }

    fn request_metadata(&mut self, now: Time, side: Side) {
        let due = self.layouts[side as usize].due();
        if self.topics.is_empty() || !due.is_some_and(|at| self.is_due(now, at)) {
            return;
        }
        let names = self.topics.values().map(|(topic, _)| match side {
            Side::Source => &topic.name,
            Side::Target => &topic.standby,
        });
        let message = self.layouts[side as usize].request(names);
        let id = self.next_number();
        self.send(
            id,
            in_flight(Purpose::Metadata, (side, -1), now, Vec::new()),
            message,
        );
    }

    fn count_in_flight(&self, purpose: Purpose, broker: Broker) -> usize {
        let calls = self.in_flight.values();
        calls
            .filter(|it| it.purpose == purpose && it.broker == broker)
            .count()
    }

    /// Groups an entry of each partition by the topics of neighboring slots.
    fn by_topic<T>(
        &mut self,
        slots: &[u64],
        mut entry: impl FnMut(&mut Partition) -> T,
    ) -> Vec<(Arc<Topic>, Vec<T>)> {
        let mut topics: Vec<(Arc<Topic>, Vec<T>)> = Vec::new();
        for slot in slots {
            let partition = self.partition(*slot);
            match topics.last_mut() {
                Some((topic, entries)) if Arc::ptr_eq(topic, &partition.topic) => {
                    entries.push(entry(partition));
                }
                _ => topics.push((partition.topic.clone(), vec![entry(partition)])),
            }
        }
        topics
    }

    /// Sends the next batches of each partition, and asks for the offsets of those that are locating.
    fn send_appends(&mut self, now: Time, broker: Broker, mut slots: Vec<u64>) {
        let mut free = APPENDS.saturating_sub(self.count_in_flight(Purpose::Append, broker));
        while 0 < free && !slots.is_empty() {
            free -= 1;
            let id = self.next_number();
            let mut bytes = 0;
            let mut taken = Vec::new();
            let mut batches = Vec::new();
            for slot in &slots {
                let partition = self.partition(*slot);
                let chunk = if partition.stage == Stage::Locating {
                    partition.awaited = Some(id);
                    Bytes::new()
                } else {
                    partition.send_chunk(id)
                };
                bytes += chunk.len();
                batches.push(chunk);
                taken.push(*slot);
                if APPEND_BYTES <= bytes {
                    break;
                }
            }
            slots.drain(..taken.len());
            let mut batches = batches.into_iter();
            let topics = self.by_topic(&taken, |it| {
                (it.index, batches.next().expect("each slot has batches"))
            });
            let topics = topics.into_iter().map(|(topic, partitions)| Copies {
                topic: topic.standby.clone(),
                source: topic.source.clone(),
                partitions,
            });
            let message = Message::Append(topics.collect());
            self.send(id, in_flight(Purpose::Append, broker, now, taken), message);
        }
    }

    fn send_fetch(&mut self, now: Time, broker: Broker, mut slots: Vec<u64>) {
        let (side, _) = broker;
        let fetcher = *self.fetchers.entry(broker).or_default();
        let not_before = match side {
            Side::Source => fetcher.not_before.max(self.throttled_until),
            Side::Target => fetcher.not_before,
        };
        if 0 < self.count_in_flight(Purpose::Fetch, broker) || !self.is_due(now, not_before) {
            return;
        }
        let not_before = now.after_ms(FETCH_INTERVAL_MS);
        self.fetchers.insert(
            broker,
            super::Fetcher {
                not_before,
                ..fetcher
            },
        );
        let skipped = slots.partition_point(|slot| *slot < fetcher.first);
        slots.rotate_left(skipped);
        let confirms_gap = self.partitions[&slots[0]].suspects_gap;
        if confirms_gap {
            slots.truncate(1);
        }
        let id = self.next_number();
        let topics = self.by_topic(&slots, |it| {
            it.awaited = Some(id);
            let (fetch_offset, max_bytes) = it.fetch_range();
            FetchPartition {
                partition: it.index,
                current_leader_epoch: it.place(side).expect("it has a leader").epoch,
                fetch_offset,
                partition_max_bytes: max_bytes as i32,
                ..FetchPartition::default()
            }
        });
        let topics = topics.into_iter().map(|(topic, partitions)| {
            let (name, topic_id) = match side {
                Side::Source => (&topic.name, topic.id),
                Side::Target => (&topic.standby, Uuid::ZERO),
            };
            FetchTopic {
                topic: name.to_string().into(),
                topic_id,
                partitions: partitions.into(),
            }
        });
        let rate = self.settings.rate.filter(|_| side == Side::Source);
        let share = rate.map_or(u64::MAX, |it| it.get() / FETCHES_PER_SECOND);
        // The default isolation returns aborted records, which have to keep their offsets too.
        let request = FetchRequest {
            max_wait_ms: if confirms_gap { 0 } else { FETCH_WAIT_MS },
            min_bytes: 1,
            max_bytes: share.clamp(1, fetcher.max_bytes() as u64) as i32,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        let call = in_flight(Purpose::Fetch, broker, now, slots);
        self.send(id, call, Message::Fetch(request));
    }

    fn send_trim(&mut self, now: Time, broker: Broker, slots: Vec<u64>) {
        let id = self.next_number();
        let topics = self.by_topic(&slots, |it| {
            let offset = it.due_start().expect("its start is due");
            it.trimming.0 = Some(id);
            let partition_index = it.index;
            DeleteRecordsPartition {
                partition_index,
                offset,
            }
        });
        let topics = topics
            .into_iter()
            .map(|(topic, partitions)| DeleteRecordsTopic {
                name: topic.standby.to_string().into(),
                partitions,
            });
        let request = DeleteRecordsRequest {
            topics: topics.collect(),
            timeout_ms: REPLICATION_TIMEOUT_MS,
        };
        let call = in_flight(Purpose::Trim, broker, now, slots);
        self.send(id, call, Message::DeleteRecords(request));
    }

    fn list_offsets(&mut self, now: Time, purpose: Purpose, at: Broker, slots: Vec<u64>) -> u64 {
        let (replica_id, timestamp) = match purpose {
            Purpose::Starts => (CONSUMER, EARLIEST),
            Purpose::HighWatermarks => (CONSUMER, LATEST),
            _ => (DEBUGGING_REPLICA, LATEST),
        };
        let topics = self.by_topic(&slots, |it| ListOffsetsPartition {
            partition_index: it.index,
            current_leader_epoch: it.place(Side::Source).expect("it has a leader").epoch,
            timestamp,
        });
        let topics = topics
            .into_iter()
            .map(|(topic, partitions)| ListOffsetsTopic {
                name: topic.name.to_string().into(),
                partitions,
            });
        let request = ListOffsetsRequest {
            replica_id,
            topics: topics.collect(),
            ..ListOffsetsRequest::default()
        };
        let id = self.next_number();
        self.send(
            id,
            in_flight(purpose, at, now, slots),
            Message::ListOffsets(request),
        );
        id
    }

    /// Sets a mark at the current end of all partitions on the source. Returns `None` if one of them
    /// has no leader there, or if the last mark still waits for a broker.
    pub fn mark(&mut self, now: Time) -> Option<u64> {
        let is_of_mark =
            |it: &InFlight| matches!(it.purpose, Purpose::HighWatermarks | Purpose::LogEnds);
        // Requests would pile up behind a broker that does not respond.
        if self.in_flight.values().any(is_of_mark) {
            return None;
        }
        let mut leaders = Ready::new();
        let mut replicas = Ready::new();
        for (slot, it) in &self.partitions {
            let Some(place) = it.place(Side::Source) else {
                let (name, index) = (&it.topic.name, it.index);
                self.marks.failure = Some(format!("{name}-{index} has no leader on the source"));
                return None;
            };
            leaders
                .entry((Side::Source, place.leader))
                .or_default()
                .push(*slot);
            for node in &place.replicas {
                replicas
                    .entry((Side::Source, *node))
                    .or_default()
                    .push(*slot);
            }
        }
        let mut calls = BTreeSet::new();
        for (purpose, ready) in [
            (Purpose::HighWatermarks, leaders),
            (Purpose::LogEnds, replicas),
        ] {
            for (broker, slots) in ready {
                calls.insert(self.list_offsets(now, purpose, broker, slots));
            }
        }
        let number = self.next_number();
        self.marks.add(number, calls);
        Some(number)
    }
}

fn in_flight(purpose: Purpose, broker: Broker, sent_at: Time, slots: Vec<u64>) -> InFlight {
    InFlight {
        purpose,
        broker,
        sent_at,
        slots,
    }
}
