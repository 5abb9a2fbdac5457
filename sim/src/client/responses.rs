//! Handles responses and lost requests: the task continues, is retried, or ends.

use super::task::{Task, TaskKind};
use super::{Client, is_retriable, topics};
use crate::history::{Listed, Named, Reply, Request, SentRequest};
use crate::script::{MS, Nanos, Operation, Place};

/// The minimum number of retries of requests other than Produce, regardless of the script.
const TRIES: u32 = 3;

/// The minimum interval between metadata refreshes.
const REFRESH: Nanos = 20 * MS;

/// The first Metadata version with topic ids.
const IDS_SINCE: i16 = 10;

const UNKNOWN_TOPIC: i16 = 3;
const UNSUPPORTED_VERSION: i16 = 35;
/// Too few brokers have registered yet.
const INVALID_REPLICATION_FACTOR: i16 = 38;
const UNKNOWN_TOPIC_ID: i16 = 100;
const INCONSISTENT_TOPIC_ID: i16 = 103;

impl Client {
    pub(super) fn on_reply(&mut self, task: Task, sent: &SentRequest, reply: &Reply) {
        match &task.kind {
            TaskKind::Sweep(step) => return self.on_step(step, reply),
            TaskKind::Transact(step) => return self.on_transacted(*step, sent, reply),
            TaskKind::Modern(id) => return self.on_modern(id, Some((&sent.body, reply))),
            TaskKind::Share | TaskKind::ShareAdmin(_) => {
                return self.on_share_result(task, sent, Some(reply));
            }
            _ => {}
        }
        match reply {
            Reply::ApiVersions { error, ranges } => self.on_versions(*error, ranges),
            Reply::Metadata { topics } => {
                self.topics.update(self.now, topics);
                if let TaskKind::Refresh = task.kind {
                    self.topics.pending = false;
                    self.topics.not_before = self.now + REFRESH;
                    self.topics.wants_ids &= sent.version < IDS_SINCE;
                }
            }
            Reply::InitProducerId {
                error,
                producer,
                epoch,
            } => self.on_producer_id(task, *error, *producer, *epoch),
            Reply::Produce { parts } => self.on_produced(task, sent, parts),
            Reply::Fetch {
                error,
                session,
                parts,
            } => self.on_fetched(task, sent, *error, *session, parts),
            Reply::ListOffsets { parts } => self.on_listed(task, parts),
            Reply::EpochEnd { parts } => {
                let errors = parts.iter().map(|(named, end)| (named, end.error));
                if self.invalidate_metadata(errors) {
                    self.retry_limited(task);
                }
            }
            Reply::DeleteRecords { parts } => {
                let errors = parts.iter().map(|(named, _, error)| (named, *error));
                if self.invalidate_metadata(errors) {
                    self.retry_limited(task);
                }
            }
            Reply::CreateTopic { error, .. } | Reply::DeleteTopic { error } => {
                if let Some(number) = self.topic_of(&task) {
                    self.topics.invalidate(number, false);
                }
                if *error == INVALID_REPLICATION_FACTOR || is_retriable(*error) {
                    self.retry_limited(task);
                }
            }
            // A broker without the replica has noted the log directory all the same.
            Reply::Admin { .. }
                if matches!(sent.body, Request::Admin(Operation::MoveReplica { .. })) => {}
            Reply::Admin { error } if is_retriable(*error) && *error != UNKNOWN_TOPIC => {
                self.retry_limited(task)
            }
            Reply::Group(reply) => self.on_group(task, &sent.body, reply, sent.at),
            Reply::Admin { .. }
            | Reply::DescribeConfigs { .. }
            | Reply::Transaction(_)
            | Reply::Modern(_)
            | Reply::Share(_) => {}
        }
    }

    fn on_versions(&mut self, error: i16, ranges: &[(i16, i16, i16)]) {
        if error == UNSUPPORTED_VERSION {
            let own = ranges.iter().find(|range| range.0 == 18);
            let known = own.map_or(0, |range| range.2);
            let most = ottla_protocol::versions(ottla_protocol::ApiKey::ApiVersions);
            return self.send_versions(known.min(*most.end()));
        }
        if error == 0 {
            self.connections[self.at].ranges = Some(ranges.into());
        }
        self.connections[self.at].negotiated = true;
    }

    fn on_producer_id(&mut self, task: Task, error: i16, id: i64, epoch: i16) {
        let TaskKind::ProducerId { renew } = task.kind else {
            return;
        };
        if !renew {
            self.producer.pending = false;
        }
        match error {
            0 if self.me().idempotent => self.producer.set_id(id, epoch),
            0 => {}
            error if is_retriable(error) && renew => self.retry_limited(task),
            // The producer cannot work without an id, so retry until the deadline.
            error if is_retriable(error) => {
                self.producer.pending = true;
                self.retry(task);
            }
            _ => {}
        }
    }

    /// Invalidates the metadata of topics with a retriable error. Returns whether there was one.
    pub(super) fn invalidate_metadata<'a>(
        &mut self,
        errors: impl Iterator<Item = (&'a Named, i16)>,
    ) -> bool {
        let mut any = false;
        for (named, error) in errors {
            if error == 0 || !is_retriable(error) {
                continue;
            }
            any = true;
            if let Some(number) = Place::topic_number(&named.topic) {
                let id = matches!(error, UNKNOWN_TOPIC_ID | INCONSISTENT_TOPIC_ID);
                self.topics.invalidate(number, id);
            }
        }
        any
    }

    fn topic_of(&self, task: &Task) -> Option<u32> {
        use crate::script::Operation::{CreateTopic, DeleteTopic};
        let (TaskKind::Create(index) | TaskKind::Request(index)) = task.kind else {
            return None;
        };
        match self.me().ops[index].what {
            CreateTopic { topic, .. } | DeleteTopic { topic, .. } => Some(topic),
            _ => None,
        }
    }

    fn on_listed(&mut self, mut task: Task, parts: &[(Named, Listed)]) {
        let TaskKind::List(list) = &mut task.kind else {
            return;
        };
        let mut again = Vec::new();
        for (named, listed) in parts {
            let Some(place) = topics::place(named) else {
                continue;
            };
            match listed.error {
                0 if list.seek && listed.offset >= 0 => self.reader.seek(place, listed.offset),
                error if is_retriable(error) => again.push(place),
                _ => self.reader.cancel_reset(place),
            }
        }
        list.places = again;
        let retries = !list.places.is_empty();
        self.invalidate_metadata(parts.iter().map(|(named, listed)| (named, listed.error)));
        if retries {
            self.retry_limited(task);
        }
    }

    /// Handles a request that will get no response.
    pub(super) fn on_lost(&mut self, task: Task, sent: &SentRequest) {
        match &task.kind {
            TaskKind::Versions => {}
            TaskKind::Refresh => self.topics.pending = false,
            TaskKind::Sweep(_) => {
                if let Some(sweep) = &mut self.sweep {
                    sweep.failed(self.now);
                }
            }
            TaskKind::Share | TaskKind::ShareAdmin(_) => self.on_share_result(task, sent, None),
            TaskKind::Member => self.member_failed(),
            TaskKind::Modern(id) => self.on_modern(id, None),
            TaskKind::Transact(step) => {
                let again = self.now + self.backoff(self.transactor.failures, task.order);
                self.transactor.on_lost(*step, again);
            }
            TaskKind::Produce(_) => self.retry_produce(task),
            TaskKind::Fetch { .. } => {
                if self.session().is_fetching {
                    self.session().invalidate();
                }
                self.retry_limited(task);
            }
            TaskKind::ProducerId { renew: false } => self.retry(task),
            _ => self.retry_limited(task),
        }
    }

    /// Retries a task after a backoff, unless that would pass its deadline.
    pub(super) fn retry(&mut self, mut task: Task) {
        let backoff = self.backoff(task.tries, task.order);
        task.tries = task.tries.saturating_add(1);
        task.not_before = self.now + backoff;
        if task.until <= task.not_before {
            return self.give_up(task);
        }
        self.enqueue(task);
    }

    pub(super) fn retry_limited(&mut self, task: Task) {
        let persists = matches!(task.kind, TaskKind::Create(_)) && self.script.is_cluster();
        match persists {
            true => self.retry(task),
            false => self.retry_at_most(task, self.me().retries.max(TRIES)),
        }
    }

    pub(super) fn retry_at_most(&mut self, task: Task, times: u32) {
        if task.tries < times {
            self.retry(task);
        } else {
            self.give_up(task);
        }
    }

    pub(super) fn give_up(&mut self, mut task: Task) {
        match &task.kind {
            TaskKind::List(list) if list.seek => {
                list.places
                    .iter()
                    .for_each(|place| self.reader.cancel_reset(*place));
            }
            TaskKind::ProducerId { renew: false } => self.producer.pending = false,
            // The outcome of these batches is unknown.
            TaskKind::Produce(it) if self.is_numbered(it) => self.reset_producer(&mut task.stream),
            _ => {}
        }
    }
}
