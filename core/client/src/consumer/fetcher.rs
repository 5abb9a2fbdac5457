//! Fetches records, with one incremental fetch session per broker (KIP-227).
//!
//! | session | event | next |
//! |---|---|---|
//! | Idle | a partition can be fetched, and the buffer is less than half full | Fetching |
//! | Fetching | the response | Decoding |
//! | Fetching | the request fails, or it only waits while a new partition is ready | Idle; the next fetch is a full one |
//! | Decoding | the job has finished | Idle |
//!
//! Half of `buffer.memory` is for buffered records. The brokers share the other half. During
//! concurrent processing, these get a quarter and an eighth, and the scheduler's records get half.

use std::collections::BTreeMap;

use ottla_machine::{Time, plant};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::{ErrorCode, Uuid};

use super::assignment::{Assignment, Partition};
use super::decode::{Decode, Decoded, FetchedPartition, Wanted};
use super::positions::fail;
use crate::backoff::Backoff;
use crate::cluster::{Call, Lane, Leader, Response, owned};
use crate::config::Reset;
use crate::context::Context;
use crate::error::Error;
use crate::limits::ERROR_BACKOFF_MS;
use crate::offsets::{Start, TopicPartition, by_topic};

/// How long after `fetch.max.wait.ms` a broker that has not responded counts as silent.
const SILENCE_MS: i64 = 1000;

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    Fetching {
        call: u64,
        wanted: Vec<Wanted>,
        /// Whether no partition was known to have records, so that the broker may be waiting.
        may_wait: bool,
        silent_at: Time,
    },
    Decoding,
}

#[derive(Debug, Default)]
struct Session {
    state: State,
    id: i32,
    /// The epoch of the next request. 0 starts a new session and closes the old one.
    epoch: i32,
    /// What the broker has cached.
    cached: BTreeMap<TopicPartition, (Uuid, FetchPartition)>,
    /// The size of chunks relative to their batches, which is above 1 for compressed records.
    expansion: usize,
    /// The bytes that the response may add to the buffer.
    share: usize,
    fetches: usize,
    backoff: Backoff,
}

#[derive(Debug, Default)]
pub(super) struct Fetcher {
    sessions: BTreeMap<i32, Session>,
    jobs: Vec<Decode>,
    /// Whether fetching has stopped until the application takes records.
    pub(super) is_starved: bool,
    /// Whether the records are for concurrent processing.
    pub(super) feeds_handlers: bool,
    /// Fetching stops while the buffer has this many bytes.
    pub(super) limit: usize,
    /// The time of the last turn.
    pub(super) now: Time,
}

impl Fetcher {
    /// Divides `buffer.memory` for this turn.
    pub(super) fn set_limit(&mut self, cx: &Context<'_>, feeds_handlers: bool) {
        self.feeds_handlers = feeds_handlers;
        self.limit = cx.config.buffer_memory / if feeds_handlers { 4 } else { 2 };
    }

    /// The reason fetches from a broker fail, if they do.
    pub(super) fn failure(&self, node: i32) -> Option<String> {
        self.sessions.get(&node)?.backoff.reason()
    }

    /// Says so if the response to a fetch is overdue, long before the request times out.
    pub(super) fn silence(&self, node: i32) -> Option<String> {
        let state = &self.sessions.get(&node)?.state;
        matches!(state, State::Fetching { silent_at, .. } if *silent_at <= self.now)
            .then(|| format!("broker {node} is not responding to a fetch"))
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
    ) -> Vec<Decode> {
        self.now = cx.now;
        self.is_starved = self.limit <= assignment.buffered_bytes;
        let mut plans: BTreeMap<i32, Vec<(usize, Leader)>> = BTreeMap::new();
        for (slot, partition) in assignment
            .partitions
            .iter_mut()
            .filter(|_| !self.is_starved)
        {
            if let Some((node, leader)) = source(cx, partition) {
                plans.entry(node).or_default().push((slot, leader));
            }
        }
        for (node, plan) in plans {
            let session = self.sessions.entry(node).or_default();
            let has_new = plan
                .iter()
                .any(|(slot, _)| assignment.partitions[*slot].is_new);
            // A full fetch is never interrupted, or frequent seeks would starve the session.
            if has_new
                && session.epoch != 0
                && matches!(session.state, State::Fetching { may_wait: true, .. })
            {
                cx.cluster
                    .network
                    .drop_where(|id, lane| (id, lane) == (node, Lane::Fetch));
                (session.state, session.epoch) = (State::Idle, 0);
            }
            if matches!(session.state, State::Idle) && cx.is_due(session.backoff.until) {
                // One response must not fill the buffer, because it may all belong to a slow key.
                let responses = self.limit / if self.feeds_handlers { 2 } else { 1 };
                session.share = share(cx, responses);
                session.fetch(cx, assignment, node, &plan);
            }
        }
        std::mem::take(&mut self.jobs)
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        let session = self.sessions.entry(response.node).or_default();
        let State::Fetching { call, wanted, .. } = &mut session.state else {
            return;
        };
        if *call != response.id {
            return;
        }
        match &response.body {
            Err(error) => session.on_failure(cx, assignment, response.node, error.clone()),
            Ok(body) => {
                self.jobs.push(Decode {
                    body: body.clone(),
                    wanted: std::mem::take(wanted),
                    budget: session.share,
                    copies: self.feeds_handlers,
                    rotation: session.fetches,
                    read_committed: cx.config.consumer.read_committed,
                    check_crcs: cx.config.consumer.check_crcs,
                    switch: cx.fx.switch(),
                });
                session.state = State::Decoding;
            }
        }
    }

    pub(super) fn on_decoded(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        Decoded { node, result }: Decoded,
    ) {
        let session = self.sessions.entry(node).or_default();
        let fetched = match result {
            Ok(fetched) => fetched,
            Err(error) => return session.on_failure(cx, assignment, node, error),
        };
        (session.state, session.id) = (State::Idle, fetched.session_id);
        session.epoch = match fetched.session_id {
            0 => 0,
            _ => session.epoch.checked_add(1).unwrap_or(1),
        };
        session.backoff.reset();
        if let Some(expansion) = fetched.chunk_bytes.checked_div(fetched.wire_bytes) {
            session.expansion = expansion;
        }
        for partition in fetched.partitions {
            let wanted = &partition.wanted;
            // After a leader change, two brokers may return the same records.
            let slot = assignment.current(&wanted.id, wanted.stamps);
            plant!(cx.fx, "client-applies-fetch-from-before-seek" => let slot = assignment.slots.get(&wanted.id).copied());
            let is_current =
                |slot: &usize| assignment.partitions[*slot].fetch.offset == wanted.from.offset;
            if let Some(slot) = slot.filter(is_current) {
                apply(cx, assignment, slot, partition);
            }
        }
    }
}

impl Session {
    fn fetch(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        node: i32,
        plan: &[(usize, Leader)],
    ) {
        let (mut wanted, mut entries, mut may_wait) = (Vec::new(), BTreeMap::new(), true);
        for (slot, leader) in plan {
            let it = &mut assignment.partitions[*slot];
            let entry = FetchPartition {
                partition: it.id.partition,
                current_leader_epoch: leader.epoch,
                fetch_offset: it.fetch.offset,
                last_fetched_epoch: it.fetch.leader_epoch,
                partition_max_bytes: cx.config.consumer.partition_max_bytes,
                ..FetchPartition::default()
            };
            (it.is_new, may_wait) = (
                false,
                may_wait && it.end.is_none_or(|end| end <= it.fetch.offset),
            );
            it.was_withheld = false;
            it.fetched_at = cx.now;
            entries.insert(it.id.clone(), (it.topic_id, entry));
            wanted.push(Wanted {
                id: it.id.clone(),
                topic_id: it.topic_id,
                from: it.fetch,
                stamps: it.stamps,
            });
        }
        let has_ids = wanted.iter().all(|it| !it.topic_id.is_zero());
        let mut request = self.request(cx, entries);
        if !may_wait {
            // If the size limits are below `fetch.min.bytes`, the broker would wait despite a backlog.
            request.min_bytes = 1;
        }
        let timeout_ms = cx.config.request_timeout_ms + cx.config.consumer.fetch_max_wait_ms;
        let call = Call::new(request, timeout_ms).versions(if has_ids { 11..=16 } else { 11..=12 });
        let call = cx.cluster.network.call(node, Lane::Fetch, call);
        self.state = State::Fetching {
            call,
            wanted,
            may_wait,
            silent_at: cx
                .now
                .after_ms(cx.config.consumer.fetch_max_wait_ms + SILENCE_MS),
        };
        self.fetches = self.fetches.wrapping_add(1);
    }

    /// Builds a request with the entries that differ from the broker's cache.
    fn request(
        &mut self,
        cx: &Context<'_>,
        entries: BTreeMap<TopicPartition, (Uuid, FetchPartition)>,
    ) -> FetchRequest<'static> {
        let has_new_id =
            |(id, old): (_, &(Uuid, _))| entries.get(id).is_some_and(|new| new.0 != old.0);
        if self.epoch == 0 || self.cached.iter().any(has_new_id) {
            (self.epoch, self.cached) = (0, BTreeMap::new());
        }
        let changed = entries
            .iter()
            .filter(|(id, new)| self.cached.get(id) != Some(new));
        let mut topics = by_topic(changed, |name, all| FetchTopic {
            topic: name.into(),
            topic_id: all[0].0,
            partitions: all.into_iter().map(|it| it.1.clone()).collect(),
        });
        // Without a session, the broker fills the response in the order of the request.
        let first = self.fetches % topics.len().max(1);
        let round = self.fetches / topics.len().max(1);
        topics.rotate_left(first);
        for partitions in topics.iter_mut().map(|it| it.partitions.to_mut()) {
            let first = round % partitions.len();
            partitions.rotate_left(first);
        }
        let removed = self
            .cached
            .iter()
            .filter(|(id, _)| !entries.contains_key(id));
        let forgotten_topics_data = by_topic(removed, |name, all| ForgottenTopic {
            topic: name.into(),
            topic_id: all[0].0,
            partitions: all.into_iter().map(|it| it.1.partition).collect(),
        });
        self.cached = entries;
        let config = &cx.config.consumer;
        let max_bytes = (self.share / (self.expansion + 1)).clamp(1, config.fetch_max_bytes) as i32;
        FetchRequest {
            max_wait_ms: config.fetch_max_wait_ms as i32,
            min_bytes: config.fetch_min_bytes.min(max_bytes),
            max_bytes,
            isolation_level: config.read_committed.into(),
            session_id: self.id,
            session_epoch: self.epoch,
            topics,
            forgotten_topics_data,
            rack_id: owned(config.rack.as_deref().unwrap_or_default()),
            ..FetchRequest::default()
        }
    }

    fn on_failure(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        node: i32,
        error: Error,
    ) {
        (self.state, self.epoch) = (State::Idle, 0);
        for (_, partition) in &mut assignment.partitions {
            partition.replica.take_if(|(replica, _)| *replica == node);
        }
        cx.back_off(&mut self.backoff, error.clone());
        if !error.is_retriable() {
            self.backoff.until = cx.now.after_ms(ERROR_BACKOFF_MS);
            assignment.error = Some(error);
            cx.notify();
        }
    }
}

/// The bytes that one broker's response may add to the buffer.
fn share(cx: &Context<'_>, total: usize) -> usize {
    let brokers = cx.cluster.network.brokers().count().max(1);
    (total / brokers).max(1)
}

/// The broker to fetch a partition from, and the partition's leader, if it can be fetched now.
fn source(cx: &mut Context<'_>, partition: &mut Partition) -> Option<(i32, Leader)> {
    if !partition.is_fetchable() || !cx.is_due(partition.backoff.until) {
        return None;
    }
    let leader = cx.cluster.leader(&partition.id)?;
    if (0..partition.fetch.leader_epoch).contains(&leader.epoch) {
        // The metadata is probably stale, and a former leader would report the offset as out of
        // range. If the metadata stays the same, the epoch is from another cluster.
        let since = *partition.ahead_since.get_or_insert(cx.now);
        if !cx.is_due(since.after_ms(cx.config.request_timeout_ms)) {
            cx.cluster.keep_refreshing();
            return None;
        }
        partition.fetch.leader_epoch = -1;
    }
    partition.ahead_since = None;
    partition
        .replica
        .take_if(|(node, until)| cx.is_due(*until) || !cx.cluster.network.knows(*node));
    Some((partition.replica.map_or(leader.node, |it| it.0), leader))
}

fn apply(
    cx: &mut Context<'_>,
    assignment: &mut Assignment,
    slot: usize,
    fetched: FetchedPartition,
) {
    let partition = &mut assignment.partitions[slot];
    let (id, offset) = (&fetched.wanted.id, partition.fetch.offset);
    let is_out_of_range = fetched.error_code == ErrorCode::OffsetOutOfRange.code();
    if is_out_of_range || fetched.diverges_at.is_some() {
        return on_invalid_offset(cx, assignment, slot, fetched.diverges_at);
    }
    if let Err(error) = Error::check(fetched.error_code, None, || {
        format!("cannot fetch {id} at offset {offset}")
    }) {
        partition.replica = None;
        cx.cluster.refresh();
        return fail(cx, assignment, slot, error);
    }
    partition.backoff.reset();
    partition.end = Some(fetched.end).filter(|end| 0 <= *end).or(partition.end);
    if 0 <= fetched.end {
        partition.watermarks = Some(fetched.watermarks);
    }
    if 0 <= fetched.preferred_replica {
        partition.replica = Some((
            fetched.preferred_replica,
            cx.now.after_ms(cx.config.metadata_max_age_ms),
        ));
        if !cx.cluster.network.knows(fetched.preferred_replica) {
            cx.cluster.refresh();
            partition.backoff.until = cx.now.after_ms(cx.config.retry_backoff_max_ms);
        }
    }
    if let Some(chunk) = fetched.chunk {
        assignment.push(slot, chunk);
        cx.notify();
    }
    if let Some(error) = fetched.failure {
        fail(cx, assignment, slot, error);
    }
}

/// Handles an offset that is out of range, or beyond the point where the log was truncated.
fn on_invalid_offset(
    cx: &mut Context<'_>,
    assignment: &mut Assignment,
    slot: usize,
    diverges_at: Option<i64>,
) {
    let it = &mut assignment.partitions[slot];
    let (id, offset) = (it.id.clone(), it.fetch.offset);
    if it.replica.take().is_some() {
        it.backoff.until = cx.now.after_ms(cx.config.backoff_ms(0));
        return;
    }
    if 0 <= it.fetch.leader_epoch && diverges_at.is_none_or(|end| offset <= end) {
        // The broker may only have objected to the epoch.
        it.fetch.leader_epoch = -1;
        return;
    }
    let (problem, start) = match (diverges_at, cx.config.consumer.reset) {
        (Some(end), _) => (
            format!("{id} was truncated to offset {end}, before the position {offset}"),
            Start::Offset(end),
        ),
        (None, Reset::Latest) => (
            format!("offset {offset} is out of range for {id}"),
            Start::Latest,
        ),
        (None, _) => (
            format!("offset {offset} is out of range for {id}"),
            Start::Earliest,
        ),
    };
    if matches!(cx.config.consumer.reset, Reset::Default | Reset::None) {
        let advice = "records may have been deleted before they were read; seek to another position, or set auto.offset.reset";
        let error = Error::kafka(&problem, ErrorCode::OffsetOutOfRange.code(), Some(advice));
        fail(cx, assignment, slot, error);
    } else if it.position.is_some_and(|position| position.offset < offset) {
        // The application takes the prefetched records first.
        it.backoff.until = cx.now.after_ms(cx.config.retry_backoff_max_ms);
    } else {
        cx.warn(format!(
            "{problem}: resetting the position as auto.offset.reset allows"
        ));
        assignment.seek(&BTreeMap::from([(id, start)]));
        assignment.partitions[slot].is_reset = !matches!(start, Start::Offset(_) | Start::Latest);
    }
}
