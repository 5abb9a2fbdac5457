//! What the consumer does in a turn of the client, and how it reports its state.

use ottla_machine::sometimes;
use ottla_protocol::ApiKey;

use super::assignment::Partition;
use super::{Consumer, ConsumerRecord, Decode, Decoded};
use crate::cluster::{Cluster, Lane, Response};
use crate::context::{Context, Outputs};
use crate::error::Error;
use crate::limits::OFFSET_RENEWAL_MS;
use crate::metrics::Metrics;
use crate::status::{PartitionStatus, Status};

impl Consumer {
    pub(crate) fn on_response(&mut self, cx: &mut Context<'_>, response: &Response) {
        if self
            .discovery
            .call
            .take_if(|id| *id == response.id)
            .is_some()
        {
            return self.on_topics_listed(cx, response);
        }
        let assignment = &mut self.assignment;
        match (response.key, &mut self.group) {
            (ApiKey::Fetch, _) => self.fetcher.on_response(cx, assignment, response),
            (ApiKey::ListOffsets, _) => self.positions.on_list_offsets(cx, assignment, response),
            (ApiKey::OffsetFetch, _) => self.positions.on_offset_fetch(cx, assignment, response),
            (ApiKey::OffsetCommit, Some(group)) => {
                self.committer.on_response(cx, assignment, group, response)
            }
            (_, Some(group)) => group.on_response(cx, assignment, response),
            (key, None) => unreachable!("a consumer without a group sends no {key} requests"),
        }
    }

    pub(crate) fn on_decoded(&mut self, cx: &mut Context<'_>, decoded: Decoded) {
        self.fetcher.on_decoded(cx, &mut self.assignment, decoded);
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Vec<Decode> {
        (self.wants_turn, self.awaits_poll) = (false, false);
        self.assignment.switch = cx.fx.switch();
        self.assignment.now = cx.now;
        self.assignment.max_poll_interval_ms = cx.config.consumer.max_poll_interval_ms;
        let has_stalled = self.has_stalled(cx);
        self.commit_periodically(cx, has_stalled);
        self.release_revoked(cx);
        self.finish_unsubscribing(cx);
        if let Some(group) = &mut self.group {
            self.committer.poll(cx, &mut self.assignment, group);
            if self.uses_transactions
                && self.committer.len() == 0
                && self.committer.can_fence(group)
                && let Some(member_id) = self.committer.unanswered.take()
            {
                group.fence(cx, &mut self.assignment, &member_id);
                cx.notify();
            }
            if has_stalled {
                cx.warn("leaving the group, because the application has taken no records for max.poll.interval.ms".into());
                group.leave(cx, &mut self.assignment, "max.poll.interval.ms has passed");
            }
            if group.is_subscribed()
                && !group.is_suspended
                && self
                    .closes_after
                    .is_some_and(|it| self.committer.has_ended(it))
            {
                group.leave(cx, &mut self.assignment, "the consumer is closing");
            }
            group.poll(cx, &mut self.assignment);
            // While the member rejoins, each finished record is committed at once.
            self.awaits_poll |= group.is_suspended || self.auto_commit && group.rejoins();
            if self.closed.is_none() {
                self.closed.clone_from(&group.fatal);
            }
        }
        if self.closed.is_some() {
            return Vec::new();
        }
        self.follow_subscription(cx);
        self.follow_recreations(cx);
        self.poll_processing(cx);
        let assigned = self.assignment.slots.keys().map(|id| &id.topic);
        let subscribed = self.group.iter().flat_map(|group| group.topics());
        let subscribed = subscribed.chain(self.standalone.iter().flat_map(|it| &it.topics));
        if let Some(error) = self.topic_errors.poll(cx, assigned.chain(subscribed)) {
            self.assignment.error = Some(error);
        }
        self.positions.poll(cx, &mut self.assignment);
        self.fetcher.poll(cx, &mut self.assignment)
    }

    fn follow_recreations(&mut self, cx: &mut Context<'_>) {
        if self.is_subscribed() {
            return self.recreations.revoke(cx, &mut self.assignment);
        }
        // The scheduler tells the old records from the new ones by itself.
        let awaits_marks = !self.scheduler.is_active();
        (self.recreations).restart(cx, &mut self.assignment, awaits_marks);
        self.awaits_poll |= self.recreations.is_waiting();
    }

    fn poll_processing(&mut self, cx: &mut Context<'_>) {
        self.scheduler.poll(cx, &self.assignment);
        let has_left = self.group.as_ref().is_some_and(|it| it.is_suspended);
        self.watchdog.poll(cx, &self.scheduler, has_left);
        self.fetcher.set_limit(cx, self.scheduler.is_active());
        let limit = self.fetcher.limit;
        self.prefetch
            .poll(cx, &mut self.assignment, &self.scheduler, limit);
    }

    /// Whether the application has just exceeded `max.poll.interval.ms`.
    fn has_stalled(&mut self, cx: &mut Context<'_>) -> bool {
        let has_work = self.assignment.awaits_application() || self.holds_event;
        let is_waiting = has_work && !self.has_idle_handler();
        let Some(group) = self
            .group
            .as_mut()
            .filter(|it| it.is_subscribed() && self.closed.is_none())
        else {
            return false;
        };
        let has_polled = std::mem::take(&mut self.has_polled);
        group.is_suspended &= !has_polled;
        if has_polled || !is_waiting || group.is_suspended {
            self.waiting_since = None;
        }
        let interval_ms = cx.config.consumer.max_poll_interval_ms;
        is_waiting
            && !group.is_suspended
            && cx.is_due(
                self.waiting_since
                    .get_or_insert(cx.now)
                    .after_ms(interval_ms),
            )
    }

    fn commit_periodically(&mut self, cx: &mut Context<'_>, has_stalled: bool) {
        if !self.auto_commit || self.closed.is_some() {
            return;
        }
        // Committing before a rebalance limits the duplicates if the partitions are then lost.
        let rejoins = self.group.as_ref().is_some_and(|it| it.rejoins());
        let next = cx.now.after_ms(cx.config.consumer.auto_commit_interval_ms);
        let is_due = cx.is_due(*self.commit_at.get_or_insert(next));
        if is_due {
            self.commit_at = Some(next);
            cx.is_due(next);
            self.renew_offsets(cx);
        }
        if (is_due || has_stalled || rejoins && self.committer.last_failure.is_none())
            && self.committer.len() == 0
        {
            self.commit_finished(|_| true);
        }
    }

    /// A group without members expires each offset some days after its last commit, so a consumer
    /// with assigned partitions commits even the unchanged ones from time to time.
    fn renew_offsets(&mut self, cx: &Context<'_>) {
        if self.is_subscribed() || cx.now < self.renewed_at.after_ms(OFFSET_RENEWAL_MS) {
            return;
        }
        self.renewed_at = cx.now;
        for it in self.assignment.partitions.select(|_| true) {
            let committed = it.committed.take().map(Into::into);
            it.finished = it.finished.or(committed);
        }
    }

    /// Gives up revoked partitions once the application has finished their records and their
    /// offsets are committed.
    fn release_revoked(&mut self, cx: &mut Context<'_>) {
        let is_draining = self.is_draining(cx);
        let assignment = &self.assignment;
        let is_held = |it: &Partition| it.is_revoked && it.release_after.is_none();
        if assignment.partitions.marked().any(is_held) {
            let has_records = assignment
                .in_hand
                .iter()
                .any(|(slot, _)| is_held(&assignment.partitions[*slot]));
            if self.closed.is_none() && (has_records || is_draining || self.is_rebalancing()) {
                self.awaits_poll = true;
            } else {
                sometimes!(cx.fx, "a consumer started to release revoked partitions");
                let number = self.commit_finished(is_held);
                for it in self.assignment.partitions.select(is_held) {
                    it.release_after = Some(number);
                }
            }
        }
        let is_released = |it: &Partition| {
            it.release_after
                .is_some_and(|number| self.committer.has_ended(number))
        };
        if let Some(group) = &mut self.group
            && self.assignment.partitions.marked().any(is_released)
        {
            let released = self.assignment.remove(is_released);
            self.assignment.metrics.partitions_revoked += released.len() as u64;
            group.on_released();
        }
    }

    /// Whether a revoked partition has records that are being processed after their poll. The group
    /// waits for them for `max.poll.interval.ms`.
    fn is_draining(&mut self, cx: &mut Context<'_>) -> bool {
        let is_busy = |it: &Partition| match self.scheduler.is_active() {
            true => self.scheduler.holds(it.lease),
            false => !it.undone.is_empty(),
        };
        let mut partitions = self.assignment.partitions.marked();
        let busy = partitions.find(|it| it.is_revoked && it.release_after.is_none() && is_busy(it));
        let Some(busy) = busy else {
            self.draining_since = None;
            return false;
        };
        sometimes!(cx.fx, "a revocation started to wait for handlers", if self.draining_since.is_none());
        let since = *self.draining_since.get_or_insert(cx.now);
        let is_late = cx.is_due(since.after_ms(cx.config.consumer.max_poll_interval_ms));
        if is_late && !self.is_rebalancing() {
            cx.warn(format!(
                "giving up {} although its records were not done within max.poll.interval.ms, so \
                 they will be read again",
                busy.id
            ));
        }
        !is_late
    }

    pub(crate) fn check(&self, cluster: &Cluster) {
        self.assignment.check();
        self.fetcher.check(&self.assignment, cluster);
        self.scheduler.check();
        if self.closed.is_none() {
            self.scheduler.check_assignment(&self.assignment);
        }
        if let Some(group) = &self.group {
            group.check(&self.assignment, cluster);
        }
        if let Some(call) = self.discovery.call {
            cluster.network.check_pending(call, "Metadata");
        }
    }

    pub(crate) fn add_metrics(&self, to: &mut Metrics) {
        let own = &self.assignment.metrics;
        to.records_consumed = own.records_consumed;
        to.records_processed = own.records_processed;
        to.handler_failures = own.handler_failures;
        to.partitions_assigned = own.partitions_assigned;
        to.partitions_revoked = own.partitions_revoked;
        to.partitions_lost = own.partitions_lost;
    }

    pub(crate) fn close(&mut self) {
        self.wants_turn = true;
        self.closed.get_or_insert_with(Error::closed);
        if self.closes_after.is_none() {
            self.assignment.discard(|_| true);
            self.committer.last_failure = None;
            self.closes_after = Some(self.commit_finished(|_| true));
        }
    }

    /// The result of the last commit, once the consumer has left its group.
    pub(crate) fn closed(&self) -> Option<Result<(), Error>> {
        let has_left = self.group.as_ref().is_none_or(|it| it.has_left());
        let is_closed = has_left && self.committer.has_ended(self.closes_after?);
        is_closed.then(|| self.committer.last_failure.clone().map_or(Ok(()), Err))
    }

    pub(crate) fn stop(&mut self, error: &Error, out: &mut Outputs) {
        self.closed = Some(error.clone());
        self.assignment.remove(|_| true);
        self.committer.stop(error, out);
    }

    pub(crate) fn uses(&self, topic: &str) -> bool {
        let mut assigned = self.assignment.slots.keys().map(|id| &id.topic);
        assigned.any(|it| &**it == topic)
            || self
                .standalone
                .as_ref()
                .is_some_and(|it| it.topics.contains(topic))
            || self.group.as_ref().is_some_and(|it| it.uses(topic))
            || self.committer.uses(topic)
    }

    pub(crate) fn status(&self, cluster: &Cluster) -> Status {
        let buffered = self.assignment.backlogs();
        let partitions = self.assignment.slots.values().map(|slot| {
            let it = &self.assignment.partitions[*slot];
            let position = it.position.map(|at| at.offset);
            let oldest = self.scheduler.oldest_of(it.lease);
            let done_until = oldest.map(ConsumerRecord::offset).or(position);
            PartitionStatus {
                topic: it.id.topic.to_string(),
                partition: it.id.partition,
                leader: cluster.topics.leader(&it.id).map(|leader| leader.node),
                buffered_records: buffered.get(slot).map_or(0, |it| it.records),
                position,
                lag: it
                    .end
                    .zip(done_until)
                    .map(|(end, at)| end.saturating_sub(at).max(0)),
                waiting: self.waiting(cluster, it, buffered.contains_key(slot)),
            }
        });
        let group = self.group.as_ref().filter(|it| it.is_subscribed());
        let commit = || {
            let reason = self
                .group
                .as_ref()
                .and_then(|it| cluster.why_no_coordinator(&it.key));
            reason
                .or_else(|| self.committer.backoff.reason())
                .or_else(|| Some("waiting for the coordinator".into()))
        };
        let commit = (0 < self.committer.len()).then(commit).flatten();
        Status {
            state: group.map(|it| it.state().to_owned()).unwrap_or_default(),
            waiting: commit
                .map(|why| format!("committing offsets: {why}"))
                .or_else(|| group?.waiting(cluster)),
            buffered_bytes: self.assignment.buffered_bytes,
            partitions: partitions.collect(),
        }
    }

    /// The reason the consumer may be missing records that the brokers have.
    pub(crate) fn why_stalled(&self, cluster: &Cluster) -> Option<String> {
        let group = self.group.as_ref().filter(|it| it.is_subscribed());
        if let Some(group) = group.filter(|it| !it.is_stable()) {
            return group.waiting(cluster);
        }
        if self.standalone.is_some() && self.followed.is_none() {
            return Some("looking up the subscribed topics".into());
        }
        let partitions = self.assignment.partitions.iter().map(|(_, it)| it);
        partitions.filter(|it| !it.is_paused).find_map(|it| {
            let leader = cluster.topics.leader(&it.id).map(|leader| leader.node);
            let source = it.replica.map(|(node, _)| node).or(leader);
            match source.filter(|_| it.start.is_none()) {
                None => self.waiting(cluster, it, false),
                Some(node) => (it.backoff.reason())
                    .or_else(|| self.fetcher.failure(node))
                    .or_else(|| cluster.network.why_throttled(node, Lane::Fetch))
                    .or_else(|| self.fetcher.silence(node)),
            }
        })
    }

    /// Explains why a partition returns no records.
    fn waiting(&self, cluster: &Cluster, it: &Partition, has_records: bool) -> Option<String> {
        let leader = cluster
            .topics
            .leader(&it.id)
            .filter(|leader| cluster.network.knows(leader.node));
        let source = it
            .replica
            .map(|(node, _)| node)
            .or(leader.map(|leader| leader.node));
        let failure = it
            .backoff
            .reason()
            .or_else(|| self.fetcher.failure(source?));
        let oldest = self.scheduler.oldest_of(it.lease).map(|record| {
            let offset = record.offset();
            format!("offset {offset} is not done, and commits cannot pass it")
        });
        Some(match failure {
            _ if it.is_revoked => "revoked; waiting for the current batch and its commit".into(),
            _ if it.is_paused => "paused".into(),
            _ if leader.is_none() => cluster.why_no_leader(&it.id.topic, Some(it.id.partition)),
            Some(failure) => failure,
            _ if has_records || oldest.is_some() => return oldest,
            _ if it.start.is_some() => "looking up the start offset".into(),
            _ if it.ahead_since.is_some() => "the position is newer than the known leader".into(),
            _ if self.fetcher.is_starved => "buffer.memory is used up by other partitions".into(),
            _ if it.end.is_some_and(|end| end <= it.fetch.offset) => {
                "at the end of the log, or behind an open transaction".into()
            }
            _ => (source.and_then(|node| cluster.network.why_throttled(node, Lane::Fetch)))
                .unwrap_or_else(|| "fetching".into()),
        })
    }
}
