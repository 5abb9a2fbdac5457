//! A consumer's membership in its group, in either protocol. It runs independently of the
//! application, so a slow application delays only the partitions whose records it holds.
//!
//! With `group.protocol=auto`, the member starts with the consumer protocol. It changes to the
//! classic one for good if the group has classic members, or if the coordinator rejects it.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ottla_machine::{Rng, quoted, sometimes};

use super::assignment::Assignment;
use super::classic::Classic;
use super::membership::{Membership, Subscription};
use super::modern::Modern;
use super::survey::{self, Finding, Survey};
use crate::cluster::{Cluster, Response};
use crate::config::{ConsumerConfig, Protocol};
use crate::context::Context;
use crate::limits::FOLLOW_UP_HEARTBEAT_MS;
use crate::offsets::{GroupOffsets, OffsetCommit};

#[derive(Debug)]
pub(super) enum Group {
    Classic(Box<Classic>),
    Modern(Box<Modern>),
}

impl Deref for Group {
    type Target = Membership;

    fn deref(&self) -> &Membership {
        match self {
            Group::Classic(it) => &it.group,
            Group::Modern(it) => &it.group,
        }
    }
}

impl DerefMut for Group {
    fn deref_mut(&mut self) -> &mut Membership {
        match self {
            Group::Classic(it) => &mut it.group,
            Group::Modern(it) => &mut it.group,
        }
    }
}

impl Group {
    pub(super) fn new(name: Arc<str>, config: &ConsumerConfig, rng: Rng) -> Group {
        let mut group = Membership::new(name);
        if config.follows_group {
            group.survey = Survey::Due;
        }
        match config.protocol {
            Protocol::Classic => Group::Classic(Box::new(Classic::new(group))),
            _ => Group::Modern(Box::new(Modern::new(group, rng))),
        }
    }

    /// Whether it is a member in the consumer protocol, whose commits carry a member epoch.
    pub(super) fn has_member_epoch(&self) -> bool {
        matches!(self, Group::Modern(_)) && self.is_subscribed()
    }

    pub(super) fn is_stable(&self) -> bool {
        match self {
            Group::Classic(it) => it.is_stable(),
            Group::Modern(it) => it.is_stable(),
        }
    }

    /// Whether no further change of the assignment is on its way. Finding out may take a turn.
    pub(super) fn is_ready(&mut self, wants_turn: &mut bool) -> bool {
        match self {
            _ if !self.is_subscribed() => true,
            Group::Classic(it) => it.is_stable(),
            Group::Modern(it) => it.is_ready(wants_turn),
        }
    }

    /// Whether the member is about to take part in a rebalance of the whole group.
    pub(super) fn rejoins(&self) -> bool {
        matches!(self, Group::Classic(it) if it.needs_join)
    }

    /// Whether the member needs the metadata of a topic.
    pub(super) fn uses(&self, topic: &str) -> bool {
        self.topics().any(|it| &**it == topic)
            || matches!(self, Group::Classic(it) if it.assigns(topic))
    }

    /// The generation or member epoch, and the member id, as a commit needs them.
    pub(super) fn identity(&self) -> (i32, &str) {
        match self {
            Group::Classic(it) => (it.generation, &it.member_id),
            Group::Modern(it) if it.heartbeats.epoch == 0 => (-1, ""),
            Group::Modern(it) => (it.heartbeats.epoch, &it.heartbeats.member_id),
        }
    }

    pub(super) fn state(&self) -> &'static str {
        Membership::state(self, 0 <= self.identity().0, self.is_stable())
    }

    pub(super) fn waiting(&self, cluster: &Cluster) -> Option<String> {
        Membership::waiting(self, cluster, self.is_stable())
    }

    /// Checks that a subscribed consumer owns partitions only as a member, and only of its topics.
    pub(super) fn check(&self, assignment: &Assignment, cluster: &Cluster) {
        let Some(subscription) = &self.subscription else {
            return;
        };
        let is_member = 0 <= self.identity().0 && !self.is_suspended;
        for (_, it) in assignment.partitions.iter() {
            assert!(is_member, "{} is owned outside the group", it.id);
            let is_wanted = subscription.may_include(&it.id.topic);
            assert!(is_wanted || it.is_revoked, "{} is not subscribed", it.id);
        }
        match self {
            Group::Classic(it) => it.check(cluster),
            Group::Modern(it) => it.check(assignment, cluster),
        }
    }

    /// Offsets with the current membership.
    pub(super) fn offsets(
        &self,
        instance_id: Option<&str>,
        offsets: Vec<OffsetCommit>,
    ) -> GroupOffsets {
        let (generation, member_id) = self.identity();
        let instance_id = instance_id.filter(|_| self.is_subscribed());
        GroupOffsets {
            group: self.name.clone(),
            generation,
            member_id: member_id.into(),
            instance_id: instance_id.map(String::from),
            offsets,
            topic_ids: BTreeMap::new(),
        }
    }

    pub(super) fn subscribe(&mut self, subscription: Subscription, assignment: &mut Assignment) {
        match self {
            _ if self.subscription.as_ref() == Some(&subscription) => return,
            Group::Classic(it) => it.needs_join = true,
            Group::Modern(it) => it.on_subscribed(),
        }
        assignment.revoke(|id| !subscription.may_include(&id.topic));
        self.subscription = Some(subscription);
    }

    /// Tells the coordinator that revoked partitions have been committed and removed.
    pub(super) fn on_released(&mut self) {
        match self {
            Group::Classic(it) => it.needs_join = true,
            Group::Modern(it) => it.on_released(),
        }
    }

    /// Sends a heartbeat now, to learn whether the group has moved on.
    pub(super) fn check_membership(&mut self) {
        match self {
            Group::Classic(it) => it.check_membership(),
            Group::Modern(it) => it.heartbeats.send_full(),
        }
    }

    /// Makes the coordinator reject all requests with this member id, if the member still has it.
    /// The member loses its partitions, and joins with a new id.
    pub(super) fn fence(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment, id: &str) {
        if id.is_empty() || id != self.identity().1 {
            return;
        }
        sometimes!(cx.fx, "a member fenced its own commit before a transaction");
        let reason = "a commit got no response, and could overwrite the offsets of a transaction";
        match self {
            Group::Classic(it) => it.expire(cx, assignment, reason),
            Group::Modern(it) => it.reset(cx, assignment, Some(reason)),
        }
    }

    /// Leaves the group and stays out. A static member's partitions wait for its return.
    pub(super) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        reason: &str,
    ) {
        match self {
            Group::Classic(it) => it.leave(cx, assignment, reason),
            Group::Modern(it) => it.leave(cx, assignment),
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        match self {
            _ if !self.is_active() => {}
            Group::Classic(it) => it.poll(cx, assignment),
            Group::Modern(it) => it.poll(cx, assignment),
        }
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        if self.survey == Survey::InFlight(response.id) {
            return self.on_survey(cx, assignment, response);
        }
        let modern = match self {
            Group::Classic(it) => return it.on_response(cx, assignment, response),
            Group::Modern(it) => it,
        };
        modern.on_response(cx, assignment, response);
        if let Some(why) = modern.fallback.take() {
            self.fall_back(cx, why.message());
        }
    }

    fn on_survey(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        let is_modern = matches!(self, Group::Modern(_));
        // The rebalance may be waiting for a static member to return.
        let may_wait = is_modern && cx.config.consumer.instance_id.is_none();
        self.survey = Survey::Due;
        match survey::finding(&self.name, response) {
            Err(error) if error.is_retriable() => return self.back_off(cx, response.node, &error),
            Ok(Finding::Rebalancing) if may_wait => {
                self.backoff.reset();
                self.backoff.until = cx.now.after_ms(FOLLOW_UP_HEARTBEAT_MS);
                return;
            }
            Ok(Finding::Unsupported(error)) => {
                return self.report(cx, &mut assignment.error, error);
            }
            Ok(finding @ (Finding::Rebalancing | Finding::Classic(_))) => {
                if let Finding::Classic(strategy) = finding {
                    self.assignor = Some(strategy);
                }
                if is_modern {
                    self.fall_back(cx, "its members use it");
                }
            }
            // Joining reports an error that concerns more than the description.
            Ok(Finding::Free) | Err(_) => {}
        }
        self.survey = Survey::Done;
    }

    fn fall_back(&mut self, cx: &mut Context<'_>, why: &str) {
        let mut group = Membership::clone(self);
        let name = quoted(&group.name);
        cx.info(format!("using the classic protocol in group {name}: {why}"));
        group.backoff.reset();
        group.is_leaving = false;
        *self = Group::Classic(Box::new(Classic::new(group)));
    }
}
