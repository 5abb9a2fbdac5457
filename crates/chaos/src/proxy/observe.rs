//! Turns a request and its response into events of the history.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, EndTxnRequest, EndTxnResponse,
    FetchRequest, FetchResponse, InitProducerIdRequest, JoinGroupRequest, JoinGroupResponse,
    ListOffsetsRequest, MetadataResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, ProduceRequest, ProduceResponse, ShareFetchResponse,
    ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, Records, Uuid};
use ottla_record::{Batch, Batches};

use super::shares;
use super::tap::{State, Tap};
use crate::history::{Commit, Partition, ProcessId, Reply, Transactional, What, Write};
use crate::identity::Payload;
use crate::plan::{Api, Point};

/// The limit on a batch's decompressed size.
const BATCH_BYTES: usize = 64 << 20;
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

type Observed<T = ()> = Result<T, DecodeError>;

/// One request, from its arrival until its response.
pub struct Exchange<'a> {
    tap: &'a Tap,
    process: ProcessId,
    key: ApiKey,
    version: i16,
    /// The indexes of its events.
    events: Vec<usize>,
    /// The group that it joins.
    group: String,
    /// The records in its response.
    fetched: Vec<(Partition, RangeInclusive<i64>)>,
    pub points: Vec<Point>,
    pub has_response: bool,
}

impl<'a> Exchange<'a> {
    pub fn start(
        tap: &'a Tap,
        process: ProcessId,
        key: ApiKey,
        version: i16,
        body: &[u8],
    ) -> Observed<Exchange<'a>> {
        let mut exchange = Exchange {
            tap,
            process,
            key,
            version,
            events: Vec::new(),
            group: String::new(),
            fetched: Vec::new(),
            points: Vec::new(),
            has_response: true,
        };
        let mut state = tap.state();
        state.history.processes[process].last_request = Some(tap.now());
        exchange.request(&mut state, &mut Reader::of_request(body))?;
        Ok(exchange)
    }

    fn request(&mut self, state: &mut State, body: &mut Reader<'_>) -> Observed {
        let version = self.version;
        match self.key {
            ApiKey::Produce => self.produce(state, &ProduceRequest::decode(body, version)?),
            ApiKey::Fetch => self.fetch(state, &FetchRequest::decode(body, version)?),
            ApiKey::ListOffsets => self.list(state, &ListOffsetsRequest::decode(body, version)?),
            ApiKey::OffsetCommit => {
                self.commit(state, &OffsetCommitRequest::decode(body, version)?)
            }
            ApiKey::TxnOffsetCommit => {
                self.commit_in_transaction(state, &TxnOffsetCommitRequest::decode(body, version)?);
            }
            ApiKey::InitProducerId => {
                self.init(state, &InitProducerIdRequest::decode(body, version)?)
            }
            ApiKey::EndTxn => {
                let request = EndTxnRequest::decode(body, version)?;
                let what = What::EndTxn {
                    transaction: request.transactional_id.into(),
                    commits: request.committed,
                };
                self.add(state, what, Api::EndTxn.into());
            }
            ApiKey::OffsetFetch => {
                let request = OffsetFetchRequest::decode(body, version)?;
                state.history.requires_stable_offsets |= request.require_stable;
            }
            ApiKey::ShareAcknowledge | ApiKey::ShareFetch => self.acknowledge(state, body)?,
            ApiKey::JoinGroup => {
                let request = JoinGroupRequest::decode(body, version)?;
                let timeout = milliseconds(request.session_timeout_ms);
                state.history.processes[self.process].session_timeout = Some(timeout);
                self.join(state, &request.group_id, &request.member_id);
            }
            ApiKey::ConsumerGroupHeartbeat => {
                let request = ConsumerGroupHeartbeatRequest::decode(body, version)?;
                self.join(state, &request.group_id, &request.member_id);
            }
            ApiKey::StreamsGroupHeartbeat => {
                let request = StreamsGroupHeartbeatRequest::decode(body, version)?;
                self.join(state, &request.group_id, &request.member_id);
            }
            ApiKey::ShareGroupHeartbeat => {
                let request = ShareGroupHeartbeatRequest::decode(body, version)?;
                self.join(state, &request.group_id, &request.member_id);
            }
            _ => {}
        }
        Ok(())
    }

    fn add(&mut self, state: &mut State, what: What, point: Point) {
        self.events
            .push(state.history.add(self.tap.now(), self.process, what));
        self.points.push(point);
    }

    fn produce(&mut self, state: &mut State, request: &ProduceRequest<'_>) {
        self.has_response = request.acks != 0;
        for topic in &request.topic_data {
            let name = topic_name(state, &topic.name, topic.topic_id);
            for partition in &topic.partition_data {
                let mut write = Write {
                    topic: name.clone(),
                    partition: partition.index,
                    acks: request.acks,
                    transaction: request.transactional_id.as_deref().map(String::from),
                    ..Write::default()
                };
                for batch in batches(partition.records) {
                    write.is_idempotent = batch.header().has_producer_id();
                    write.records.extend(payloads(&batch));
                }
                self.add(state, What::Write(write), Api::Produce.of(&name));
            }
        }
    }

    fn fetch(&mut self, state: &mut State, request: &FetchRequest<'_>) {
        let now = self.tap.now();
        state.history.processes[self.process].last_fetch = Some(now);
        for topic in &request.topics {
            let name = topic_name(state, &topic.topic, topic.topic_id);
            if self.tap.is_input(&name) {
                state.history.reads_uncommitted |= request.isolation_level == 0;
                let reads = &mut state.history.processes[self.process].reads;
                let partitions = topic.partitions.iter();
                reads.extend(partitions.map(|it| (Partition::new(&name, it.partition), now)));
            }
            state.history.fetched_topics.insert(name);
        }
    }

    fn list(&mut self, state: &mut State, request: &ListOffsetsRequest<'_>) {
        for topic in request
            .topics
            .iter()
            .filter(|it| self.tap.is_input(&it.name))
        {
            for partition in &topic.partitions {
                if [EARLIEST, LATEST].contains(&partition.timestamp) {
                    let what = What::Listed {
                        partition: Partition::new(&topic.name, partition.partition_index),
                        is_end: partition.timestamp == LATEST,
                    };
                    state.history.add(self.tap.now(), self.process, what);
                }
            }
        }
    }

    fn commit(&mut self, state: &mut State, request: &OffsetCommitRequest<'_>) {
        let mut commit = Commit {
            has_generation: 0 <= request.generation_id_or_member_epoch,
            ..Commit::default()
        };
        for topic in &request.topics {
            let name = topic_name(state, &topic.name, topic.topic_id);
            for it in &topic.partitions {
                let partition = Partition::new(&name, it.partition_index);
                commit.offsets.insert(partition, it.committed_offset);
            }
        }
        self.add_commit(state, commit, Api::OffsetCommit);
    }

    fn commit_in_transaction(&mut self, state: &mut State, request: &TxnOffsetCommitRequest<'_>) {
        let mut commit = Commit {
            transaction: Some(request.transactional_id.to_string()),
            has_generation: 0 <= request.generation_id_or_member_epoch,
            ..Commit::default()
        };
        for topic in &request.topics {
            let name = topic_name(state, &topic.name, topic.topic_id);
            for it in &topic.partitions {
                let partition = Partition::new(&name, it.partition_index);
                commit.offsets.insert(partition, it.committed_offset);
            }
        }
        self.add_commit(state, commit, Api::TxnOffsetCommit);
    }

    fn add_commit(&mut self, state: &mut State, commit: Commit, api: Api) {
        let partitions = commit.offsets.keys();
        self.points
            .extend(partitions.map(|it| self.tap.point(api, &it.topic)));
        if !commit.offsets.is_empty() {
            let event = state
                .history
                .add(self.tap.now(), self.process, What::Commit(commit));
            self.events.push(event);
        }
    }

    fn acknowledge(&mut self, state: &mut State, body: &mut Reader<'_>) -> Observed {
        if self.key == ApiKey::ShareAcknowledge {
            self.points.push(Api::ShareAcknowledge.into());
        }
        for it in shares::accepted(self.key, self.version, body)? {
            let what = What::Accept {
                partition: Partition::new(&topic_name(state, "", it.topic), it.partition),
                offsets: it.offsets,
            };
            self.events
                .push(state.history.add(self.tap.now(), self.process, what));
        }
        Ok(())
    }

    fn init(&mut self, state: &mut State, request: &InitProducerIdRequest<'_>) {
        let Some(id) = request.transactional_id.as_deref() else {
            return;
        };
        let history = &mut state.history;
        let is_shared = history.transactional.get(id).is_some_and(|old| {
            let has_ended = history.processes[old.owner].ended.is_some();
            old.is_shared || (old.owner != self.process && !has_ended)
        });
        let new = Transactional {
            owner: self.process,
            timeout: milliseconds(request.transaction_timeout_ms),
            is_shared,
            ..Transactional::default()
        };
        history.transactional.insert(id.to_owned(), new);
    }

    fn join(&mut self, state: &mut State, group: &str, member: &str) {
        self.group = group.to_owned();
        if !member.is_empty() {
            let members = &mut state.history.processes[self.process].members;
            members.insert((group.to_owned(), member.to_owned()));
        }
    }

    /// Records the broker's response, which the service may never receive.
    pub fn handled(&mut self, body: &[u8]) -> Observed {
        let tap = self.tap;
        let state = &mut *tap.state();
        for (index, code) in self.error_codes(state, body)? {
            state.changes += 1;
            state.history.events[index].is_applied = code == 0;
            if code == 0 {
                advance_transaction(state, index);
            }
        }
        let reader = &mut Reader::new(body);
        let group = self.group.clone();
        match self.key {
            ApiKey::Metadata => {
                for topic in MetadataResponse::decode(reader, self.version)?.topics {
                    let name = topic.name.unwrap_or_default().into_owned();
                    if !name.is_empty() {
                        state.topic_names.insert(topic.topic_id, name);
                    }
                }
            }
            ApiKey::JoinGroup => {
                let response = JoinGroupResponse::decode(reader, self.version)?;
                self.join(state, &group, &response.member_id);
            }
            ApiKey::ConsumerGroupHeartbeat => {
                let response = ConsumerGroupHeartbeatResponse::decode(reader, self.version)?;
                self.join(state, &group, &response.member_id.unwrap_or_default());
            }
            ApiKey::Fetch => {
                self.find_records(state, &FetchResponse::decode(reader, self.version)?)
            }
            ApiKey::ShareFetch => {
                self.find_acquired(state, &ShareFetchResponse::decode(reader, self.version)?);
            }
            _ => {}
        }
        for (partition, _) in &self.fetched {
            self.points.push(tap.point(Api::Fetch, &partition.topic));
        }
        Ok(())
    }

    fn find_records(&mut self, state: &State, response: &FetchResponse<'_>) {
        for topic in &response.responses {
            let name = topic_name(state, &topic.topic, topic.topic_id);
            for partition in &topic.partitions {
                let headers = batches(partition.records).map(|it| *it.header());
                let headers: Vec<_> = headers.filter(|it| !it.is_control()).collect();
                if let (Some(first), Some(last)) = (headers.first(), headers.last()) {
                    let offsets = first.base_offset..=last.last_offset();
                    self.fetched
                        .push((Partition::new(&name, partition.partition_index), offsets));
                }
            }
        }
    }

    /// A share partition has its start offset only once the broker has responded.
    fn find_acquired(&mut self, state: &mut State, response: &ShareFetchResponse<'_>) {
        let now = self.tap.now();
        state.history.processes[self.process].last_fetch = Some(now);
        for topic in &response.responses {
            let name = topic_name(state, "", topic.topic_id);
            for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let partition = Partition::new(&name, it.partition_index);
                self.note_read(state, &partition);
                for acquired in &it.acquired_records {
                    let offsets = acquired.first_offset..=acquired.last_offset;
                    self.fetched.push((partition.clone(), offsets));
                }
            }
            state.history.fetched_topics.insert(name);
        }
    }

    fn note_read(&self, state: &mut State, partition: &Partition) {
        if self.tap.is_input(&partition.topic) {
            let reads = &mut state.history.processes[self.process].reads;
            reads.insert(partition.clone(), self.tap.now());
        }
    }

    /// Records the response that the service receives.
    pub fn delivered(&mut self, body: &[u8]) -> Observed {
        let now = self.tap.now();
        let state = &mut *self.tap.state();
        for (index, code) in self.error_codes(state, body)? {
            let event = &mut state.history.events[index];
            event.ended = now;
            event.reply = if code == 0 {
                Reply::Success
            } else {
                Reply::Error(code)
            };
        }
        for (partition, offsets) in std::mem::take(&mut self.fetched) {
            self.note_read(state, &partition);
            state
                .history
                .add(now, self.process, What::Fetched { partition, offsets });
        }
        Ok(())
    }

    /// The result of each event in a response.
    fn error_codes(&self, state: &State, body: &[u8]) -> Observed<Vec<(usize, i16)>> {
        let reader = &mut Reader::new(body);
        let mut by_partition = BTreeMap::new();
        let mut codes = Vec::new();
        match self.key {
            ApiKey::Produce if self.has_response => {
                for topic in ProduceResponse::decode(reader, self.version)?.responses {
                    let name = topic_name(state, &topic.name, topic.topic_id);
                    for it in topic.partition_responses {
                        by_partition.insert((name.clone(), it.index), it.error_code);
                    }
                }
            }
            ApiKey::OffsetCommit => {
                let topics = OffsetCommitResponse::decode(reader, self.version)?.topics;
                codes.extend(
                    topics
                        .iter()
                        .flat_map(|it| &it.partitions)
                        .map(|it| it.error_code),
                );
            }
            ApiKey::TxnOffsetCommit => {
                let topics = TxnOffsetCommitResponse::decode(reader, self.version)?.topics;
                codes.extend(
                    topics
                        .iter()
                        .flat_map(|it| &it.partitions)
                        .map(|it| it.error_code),
                );
            }
            ApiKey::ShareAcknowledge | ApiKey::ShareFetch => {
                codes = shares::error_codes(self.key, self.version, reader)?;
            }
            ApiKey::EndTxn => codes.push(EndTxnResponse::decode(reader, self.version)?.error_code),
            _ => {}
        }
        let code_of = |index: usize| match &state.history.events[index].what {
            What::Write(it) => by_partition.get(&(it.topic.clone(), it.partition)).copied(),
            _ => codes.iter().copied().find(|code| *code != 0),
        };
        Ok(self
            .events
            .iter()
            .map(|it| (*it, code_of(*it).unwrap_or(0)))
            .collect())
    }
}

/// Opens or closes the transaction of an event that the broker has applied.
fn advance_transaction(state: &mut State, index: usize) {
    let history = &mut state.history;
    let what = &history.events[index].what;
    let id = match what {
        What::Write(Write { transaction, .. }) | What::Commit(Commit { transaction, .. }) => {
            transaction.as_ref()
        }
        What::EndTxn { transaction, .. } => Some(transaction),
        _ => None,
    };
    if let Some(it) = id.and_then(|id| history.transactional.get_mut(id)) {
        it.is_open = !matches!(what, What::EndTxn { .. });
        it.has_offsets = it.is_open && (it.has_offsets || matches!(what, What::Commit(_)));
    }
}

fn topic_name(state: &State, name: &str, id: Uuid) -> String {
    match state.topic_names.get(&id) {
        Some(known) if name.is_empty() => known.clone(),
        _ => name.to_owned(),
    }
}

fn milliseconds(ms: i32) -> Duration {
    Duration::from_millis(ms.max(0) as u64)
}

/// The complete batches. The broker rejects a Produce that has others.
fn batches(records: Option<Records<'_>>) -> impl Iterator<Item = Batch<'_>> {
    let bytes = match records {
        Some(Records::Bytes(bytes)) => bytes,
        _ => &[],
    };
    Batches::new(bytes).map_while(Result::ok)
}

fn payloads(batch: &Batch<'_>) -> Vec<Payload> {
    let Ok(records) = batch.records(BATCH_BYTES) else {
        return Vec::new();
    };
    let payloads = records.iter().map_while(Result::ok).map(|record| {
        let headers = record.headers().map(|header| {
            let name = String::from_utf8_lossy(header.key).into_owned();
            (name, header.value.map(Bytes::copy_from_slice))
        });
        Payload {
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map(Bytes::copy_from_slice),
            headers: headers.collect(),
        }
    });
    payloads.collect()
}
