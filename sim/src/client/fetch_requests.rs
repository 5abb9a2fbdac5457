//! Sends Fetch requests, and advances or resets the positions from their responses.

use ottla_protocol::ApiKey;

use super::Client;
use super::encode::{Limits, Outgoing};
use super::reader::{FetchTarget, Plan};
use super::sending::{Attempt, Unsent};
use super::task::{INTERNAL, List, Task, TaskKind};
use super::topics;
use crate::draw::Stream;
use crate::history::{Fetched, Named, Request, SentRequest};
use crate::script::{MS, Operation, Place};

/// Returns a wrong session id or epoch, as a client might send after a lost response.
fn wrong_session(stream: &mut Stream, (id, epoch): (i32, i32)) -> (i32, i32) {
    let past = epoch.saturating_sub(1).max(1).unsigned_abs();
    match stream.below(4) {
        0 => (id ^ (1 + stream.below(1 << 20) as i32), epoch),
        1 if epoch > 1 => (id, 1 + stream.below(past.into()) as i32),
        _ => (id, epoch.saturating_add(1 + stream.below(3) as i32)),
    }
}

impl Client {
    pub(super) fn fetch_request(
        &mut self,
        task: &mut Task,
        index: usize,
        mut places: Vec<Place>,
    ) -> Attempt {
        let sessions = self.me().sessions;
        let Operation::Fetch {
            max_wait_ms,
            min_bytes,
            max_bytes,
            partition_max_bytes,
            ..
        } = self.me().ops[index].what
        else {
            return Err(Unsent::Dropped);
        };
        let rest = self.split_by_leader(&mut places, |place| *place);
        if !rest.is_empty() {
            let fetch = |places| TaskKind::Fetch { index, places };
            let kind = fetch(rest);
            self.enqueue(Task { kind, ..*task });
            task.kind = fetch(places.clone());
        }
        self.reach_leader(task.raw, places.first().copied())?;
        if sessions && self.session().is_fetching || self.begin_reading(task, &places) {
            return Err(Unsent::Blocked);
        }
        let limits = Limits {
            max_wait_ms,
            min_bytes,
            max_bytes,
            committed: self.me().committed,
        };
        // Sometimes keep the session's other partitions as well.
        if sessions && task.stream.coin() {
            let cached = self.session().cached().filter(|it| !places.contains(it));
            places.extend(cached.collect::<Vec<_>>());
            places.sort_unstable();
        }
        let session = self.session().version();
        let session = session.filter(|_| sessions && !task.stream.one_in(16));
        let version = self.fetch_version(&mut task.stream, session, places.iter().copied());
        let targets = self.targets(&mut task.stream, version, &places, partition_max_bytes);
        let sessionless = !sessions || version < 7 || task.stream.one_in(24);
        let mut plan = if sessionless {
            self.session()
                .sessionless(targets, version >= 7 && sessions)
        } else {
            self.session().in_session(targets, version)
        };
        if plan.session.1 > 0 && task.stream.one_in(20) {
            plan.session = wrong_session(&mut task.stream, plan.session);
        }
        Ok(self.planned_fetch(version, limits, &plan))
    }

    /// Builds the request's entry for each partition.
    fn targets(
        &mut self,
        stream: &mut Stream,
        version: i16,
        places: &[Place],
        max_bytes: i32,
    ) -> Vec<FetchTarget> {
        let mut targets = Vec::with_capacity(places.len());
        for place in places {
            let position = self.reader.position(*place);
            let with_epoch = position.filter(|_| version >= 12 && stream.coin());
            let target = FetchTarget {
                place: *place,
                named: self.topics.named(*place, version >= 13),
                offset: position.map_or(0, |position| position.offset),
                leader_epoch: match version {
                    9.. => self.leader_epoch(stream, *place),
                    _ => -1,
                },
                last_epoch: with_epoch.map_or(-1, |position| position.epoch),
                max_bytes,
            };
            // The broker must serve a partition that it skipped, even if the request omits it.
            let unmoved = self.session().unmoved(&target, version);
            let unmoved = unmoved.filter(|_| !stream.one_in(4));
            targets.push(unmoved.unwrap_or(target));
        }
        targets
    }

    /// Initializes the missing positions. Returns whether the fetch must wait for a reset.
    fn begin_reading(&mut self, task: &mut Task, places: &[Place]) -> bool {
        let mut waits = false;
        let mut unknown = Vec::new();
        for place in places {
            match self.reader.position(*place) {
                Some(position) => waits |= position.pending,
                None if task.stream.coin() => self.reader.seek(*place, 0),
                None => unknown.push(*place),
            }
        }
        if unknown.is_empty() {
            return waits;
        }
        let timestamp = if task.stream.one_in(8) { -1 } else { -2 };
        self.seek(unknown, timestamp);
        true
    }

    /// Resets the positions with ListOffsets.
    pub(super) fn seek(&mut self, places: Vec<Place>, timestamp: i64) {
        self.reader.start_reset(&places);
        let until = self.now.saturating_add(self.me().patience);
        let list = List {
            places,
            timestamp,
            seek: true,
        };
        let mut task = self.task(INTERNAL, until, TaskKind::List(list));
        // The caller has already resolved these partitions, or deliberately skipped that.
        task.raw = true;
        self.enqueue(task);
    }

    /// A session keeps its version. Topics without a known id need a version that has names.
    pub(super) fn fetch_version(
        &self,
        stream: &mut Stream,
        session: Option<i16>,
        places: impl Iterator<Item = Place>,
    ) -> i16 {
        let lacks_id = self.topics.lacks_id(places);
        let most = if lacks_id { 12 } else { i16::MAX };
        match session {
            Some(version) => version.min(most),
            None => self.version(ApiKey::Fetch, stream, 0, most),
        }
    }

    pub(super) fn planned_fetch(&mut self, version: i16, limits: Limits, plan: &Plan) -> Outgoing {
        let frame = self.frame(ApiKey::Fetch, version);
        let bytes = frame.fetch(limits, plan);
        let entry = |it: &FetchTarget| (it.named.clone(), it.offset, it.max_bytes);
        let body = Request::Fetch {
            max_wait_ms: limits.max_wait_ms,
            min_bytes: limits.min_bytes,
            max_bytes: limits.max_bytes,
            committed: limits.committed,
            session: plan.session,
            requested: plan.all.iter().map(entry).collect(),
            epochs: plan.all.iter().map(|it| it.leader_epoch).collect(),
        };
        let waits = u64::from(limits.max_wait_ms.max(0).unsigned_abs()) * MS;
        frame.with(body, bytes).held_for(waits)
    }

    pub(super) fn on_fetched(
        &mut self,
        task: Task,
        sent: &SentRequest,
        error: i16,
        session: i32,
        parts: &[(Named, Fetched)],
    ) {
        let Request::Fetch {
            session: ours,
            requested,
            ..
        } = &sent.body
        else {
            return;
        };
        if ours.1 >= 0 {
            self.session().on_response(*ours, error, session);
        }
        self.invalidate_metadata(parts.iter().map(|(named, fetched)| (named, fetched.error)));
        let mut reset = Vec::new();
        for (named, fetched) in parts {
            let from = requested.iter().find(|(it, ..)| it == named);
            let (Some(place), Some((_, from, _))) = (topics::place(named), from) else {
                continue;
            };
            if self.reader.advance(place, *from, fetched) {
                reset.push(place);
            }
        }
        if !reset.is_empty() {
            self.seek(reset, -2);
        }
        if error != 0 {
            self.retry_limited(task);
        }
    }
}
