//! The heartbeats of consumer groups (KIP-848) and share groups (KIP-932): the member's id and
//! epoch, the assignment that the coordinator has sent, and when the next heartbeat is due.
//!
//! The coordinator can only tell a member about an assignment in a response. After a change, the
//! member therefore sends heartbeats at short intervals, which grow back to the usual one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Rng, Time};
use ottla_protocol::{ErrorCode, Uuid};

use super::membership::Membership;
use crate::cluster::{Call, Cluster, Lane, Request, Response};
use crate::context::Context;
use crate::error::Error;
use crate::limits::{LOOKUP_TIMEOUT_MS, MIN_HEARTBEAT_MS};
use crate::offsets::TopicPartition;

/// Partitions by topic id and index.
pub(super) type Partitions = BTreeSet<(Uuid, i32)>;

/// The epoch of a member that leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;

/// The errors after which a member joins again.
pub(super) const FENCED: [ErrorCode; 3] = [
    ErrorCode::FencedMemberEpoch,
    ErrorCode::UnknownMemberId,
    ErrorCode::GroupIdNotFound,
];

/// The fields of a successful response.
pub(super) struct Confirmation {
    pub(super) epoch: i32,
    pub(super) interval_ms: i32,
    pub(super) assignment: Option<Partitions>,
}

#[derive(Debug)]
pub(super) struct Heartbeats {
    pub(super) member_id: String,
    /// The ids that it has used since it last joined. The coordinator may still know them.
    pub(super) former_ids: Vec<String>,
    /// 0 outside the group.
    pub(super) epoch: i32,
    /// The last assignment from the coordinator.
    pub(super) target: Partitions,
    /// Changes with `target`.
    pub(super) version: u64,
    /// When the coordinator last confirmed the session, at the latest.
    pub(super) alive_at: Time,
    /// When the subscription or the assignment last changed. `None` stands for the next turn.
    changed_at: Option<Time>,
    /// The heartbeat in flight, and when it was sent.
    call: Option<(u64, Time)>,
    leave_call: Option<u64>,
    responded_at: Time,
    interval_ms: i64,
    /// Whether the coordinator may lack the member's state, so that a full heartbeat is due.
    needs_full: bool,
    /// Whether the coordinator has yet to respond to such a heartbeat.
    awaits_full: bool,
    /// Whether a heartbeat has been sent since the member last left.
    may_be_member: bool,
    /// The partition count of the subscribed topics.
    partition_count: usize,
    rng: Rng,
}

impl Heartbeats {
    pub(super) fn new(mut rng: Rng) -> Heartbeats {
        Heartbeats {
            member_id: Uuid::from_random(rng.next_16()).to_string(),
            former_ids: Vec::new(),
            epoch: 0,
            target: Partitions::new(),
            version: 0,
            alive_at: Time::ZERO,
            changed_at: None,
            call: None,
            leave_call: None,
            responded_at: Time::ZERO,
            interval_ms: 0,
            needs_full: true,
            awaits_full: false,
            may_be_member: false,
            partition_count: 0,
            rng,
        }
    }

    /// Whether the member is in the group, and the coordinator has confirmed its state.
    pub(super) fn is_settled(&self) -> bool {
        0 < self.epoch && !self.needs_full && !self.awaits_full
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.call.is_some()
    }

    /// Sends a heartbeat with all fields as soon as possible.
    pub(super) fn send_full(&mut self) {
        self.needs_full = true;
    }

    /// Like `send_full`, when a new assignment is likely to follow.
    pub(super) fn on_change(&mut self) {
        (self.needs_full, self.changed_at) = (true, None);
    }

    /// The milliseconds since the last change.
    pub(super) fn age_ms(&self, now: Time) -> i64 {
        now.since(self.changed_at.unwrap_or(now)).as_millis() as i64
    }

    /// Gives up the epoch and the assignment. The next heartbeat joins the group.
    pub(super) fn reset(&mut self) {
        (self.epoch, self.call) = (0, None);
        self.target.clear();
        self.version += 1;
        self.on_change();
    }

    /// Takes a new id, so that a delayed request of the old member cannot affect the new one.
    pub(super) fn renew_id(&mut self) {
        let id = Uuid::from_random(self.rng.next_16()).to_string();
        (self.former_ids).push(std::mem::replace(&mut self.member_id, id));
    }

    /// Sends a heartbeat if one is due, at most `limit_ms` after the last. `request` takes whether
    /// the heartbeat must have all fields.
    pub(super) fn poll<R: Request>(
        &mut self,
        cx: &mut Context<'_>,
        (group, node): (&Membership, i32),
        limit_ms: i64,
        request: impl FnOnce(&Heartbeats, bool) -> R,
    ) {
        let count = group.topics().map(|it| cx.cluster.topics.count(it)).sum();
        if std::mem::replace(&mut self.partition_count, count) != count {
            self.changed_at = None;
        }
        self.changed_at.get_or_insert(cx.now);
        let interval_ms = (self.age_ms(self.responded_at) / 3)
            .min(self.interval_ms.min(limit_ms))
            .max(MIN_HEARTBEAT_MS);
        if self.call.is_some()
            || !cx.is_due(group.backoff.until)
            || !(self.needs_full || cx.is_due(self.responded_at.after_ms(interval_ms)))
        {
            return;
        }
        // Leave time to find a new coordinator before the session expires.
        let timeout_ms = cx.config.consumer.session_timeout_ms / 2;
        self.awaits_full = self.needs_full || self.epoch == 0;
        let request = request(self, self.awaits_full);
        let call = Call::new(request, cx.config.request_timeout_ms.min(timeout_ms));
        let id = cx.cluster.network.call(node, Lane::Coordinator, call);
        (self.call, self.needs_full, self.may_be_member) = (Some((id, cx.now)), false, true);
    }

    /// Sends `request` if the coordinator may know the member, and stays out of the group.
    pub(super) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        group: &mut Membership,
        request: impl Request,
    ) {
        if std::mem::take(&mut self.may_be_member)
            && let Ok(Some(node)) = cx.cluster.coordinator(&group.key)
        {
            let call = Call::new(request, cx.config.request_timeout_ms.min(LOOKUP_TIMEOUT_MS));
            self.leave_call = Some(cx.cluster.network.call(node, Lane::Coordinator, call));
            group.is_leaving = true;
        }
        group.is_suspended = true;
        self.reset();
    }

    /// Applies the response to a heartbeat. Returns `None` if the member is not waiting for it.
    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        group: &mut Membership,
        response: &Response,
        decode: impl FnOnce(&Membership) -> Result<Confirmation, Error>,
    ) -> Option<Result<(), Error>> {
        if self.leave_call.take_if(|id| *id == response.id).is_some() {
            // If it has failed, the coordinator removes the member when its session expires.
            group.is_leaving = false;
            cx.notify();
        }
        let (_, sent_at) = self.call.take_if(|(id, _)| *id == response.id)?;
        self.responded_at = cx.now;
        if std::mem::take(&mut self.awaits_full) {
            // The member may be ready now.
            cx.notify();
        }
        let confirmed = decode(group).and_then(|it| match &response.body {
            Ok(body) if it.epoch < 0 => Err(body.malformed("the member epoch is negative")),
            _ => Ok(it),
        });
        let confirmed = confirmed.inspect_err(|_| self.needs_full = true);
        Some(confirmed.map(|it| {
            if self.epoch == 0 {
                self.changed_at = None;
                self.former_ids.clear();
            }
            (self.epoch, self.interval_ms) = (it.epoch, it.interval_ms.into());
            self.alive_at = self.alive_at.max(sent_at);
            if let Some(target) = it.assignment.filter(|it| *it != self.target) {
                (self.target, self.changed_at) = (target, None);
                self.version += 1;
            }
            group.backoff.reset();
        }))
    }

    /// The partitions of the assignment whose topics are in the metadata, with their topic ids.
    pub(super) fn resolved(&self, cluster: &Cluster) -> BTreeMap<TopicPartition, Uuid> {
        let names: BTreeMap<Uuid, &Arc<str>> = cluster.topics.ids().collect_btree();
        let resolve = |&(id, index): &(Uuid, i32)| {
            Some((TopicPartition::new((*names.get(&id)?).clone(), index), id))
        };
        self.target.iter().filter_map(resolve).collect_btree()
    }
}

/// Collects the topics of an assignment.
pub(super) fn partitions<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> Partitions {
    let all = topics.flat_map(|(id, indexes)| indexes.iter().map(move |index| (id, *index)));
    all.filter(|(_, index)| 0 <= *index).collect_btree()
}

/// Groups the sorted partition entries of a request by topic id, and builds each topic's entry.
pub(super) fn by_topic_id<P, T>(
    entries: impl IntoIterator<Item = (Uuid, P)>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (id, entry) in entries {
        match topics.last_mut() {
            Some((last, entries)) if *last == id => entries.push(entry),
            _ => topics.push((id, vec![entry])),
        }
    }
    topics.into_iter().map(|(id, all)| topic(id, all)).collect()
}
