//! JoinGroup: a member joins the next generation. The response waits for the other members.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket, sometimes};
use ottla_protocol::{ErrorCode, Uuid};

use super::groups::ClassicGroups;
use super::members::{ClassicGroup, JoinPhase, Member};
use super::subscriptions::{SubscribedTopics, has_unassigned};
use crate::group::messages::{ClassicGroupState, JoinGroup, JoinGroupResult, Response};
use crate::group::record::{CONSUMER, ClassicGroupMetadata};
use crate::group::turn::Turn;
use crate::group::view::Timer;
use crate::group::{limits, modern};

pub(in crate::group) fn join<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    join: JoinGroup,
) {
    if let Err(error) = validate_join(turn, &join) {
        return turn.joined(ticket, JoinGroupResult::error_result(error, &join.member));
    }
    let stored = turn.stored(&join.group);
    if stored.is_some_and(|it| it.share.is_some() || it.modern_members() > 0) {
        let error = ErrorCode::InconsistentGroupProtocol;
        return turn.joined(ticket, JoinGroupResult::error_result(error, ""));
    }
    let new_id = new_member_id(classic, &join);
    let is_known = classic.get_or_restore(turn, &join.group).is_some();
    if !is_known && !join.member.is_empty() {
        let error = ErrorCode::UnknownMemberId;
        return turn.joined(ticket, JoinGroupResult::error_result(error, &join.member));
    }
    let group = Arc::clone(&join.group);
    if stored.is_some_and(|it| it.is_modern()) {
        classic.expect_conversion(turn, &group);
    }
    let live = classic
        .by_id
        .entry(Arc::clone(&group))
        .or_insert_with(|| ClassicGroup::stored(&group, None));
    if !live.accepts(turn, &join.member) {
        live.remove(turn, &join.member);
        live.complete_if_all_joined(turn);
        let error = ErrorCode::GroupMaxSizeReached;
        turn.joined(ticket, JoinGroupResult::error_result(error, ""));
    } else if join.member.is_empty() {
        live.join_new(turn, ticket, &join, new_id);
    } else {
        live.rejoin(turn, ticket, &join);
    }
    live.check();
    classic.drop_if_idle(turn, &group);
}

pub(in crate::group) fn validate_join<E>(
    turn: &Turn<'_, E>,
    join: &JoinGroup,
) -> Result<(), ErrorCode> {
    let settings = &turn.view.settings;
    let session = settings.min_session_timeout_ms..=settings.max_session_timeout_ms;
    if join.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    if !session.contains(&join.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    Ok(())
}

/// A UUID prefixed with the group instance id, or else the client id.
fn new_member_id(classic: &mut ClassicGroups, join: &JoinGroup) -> Arc<str> {
    if !join.member.is_empty() {
        return Arc::clone(&join.member);
    }
    let prefix = join.instance.as_ref().unwrap_or(&join.client_id);
    let id = classic.random_id();
    format!("{prefix}-{}", hyphenated(id)).into()
}

fn hyphenated(id: Uuid) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(id.0));
    [
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..],
    ]
    .join("-")
}

impl ClassicGroup {
    /// Whether `group.max.size` allows `member` to join.
    fn accepts<E: Emit>(&self, turn: &mut Turn<'_, E>, member: &str) -> bool {
        let max = turn.view.settings.max_size;
        let known = self.members.get(member);
        let accepts = match self.phase {
            JoinPhase::Empty => true,
            // Only rejoined members count, because the group may predate a lower limit.
            JoinPhase::Preparing { .. } => {
                let joined = self.members.values().filter(|it| it.joining.is_some());
                known.is_some_and(|it| it.joining.is_some()) || joined.count() < max
            }
            JoinPhase::Joined => known.is_some() || self.members.len() < max,
        };
        sometimes!(turn.fx, "a group was full", if !accepts);
        accepts
    }

    fn join_new<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        join: &JoinGroup,
        id: Arc<str>,
    ) {
        if !self.supports(join) {
            let error = self.on_unsupported(turn, join);
            return turn.joined(ticket, JoinGroupResult::error_result(error, ""));
        }
        let stored = turn.stored(&self.group);
        let converted = stored.filter(|it| it.is_modern());
        let is_new = stored.is_none() || converted.is_some();
        if let Some(stored) = converted {
            modern::write_tombstones(turn, &self.group, stored);
        }
        if is_new {
            let metadata = ClassicGroupMetadata {
                since: turn.wall(),
                ..ClassicGroupMetadata::default()
            };
            turn.store(&Arc::clone(&self.group), metadata);
        }
        let instance = join.instance.as_ref();
        let old_id = instance.and_then(|it| self.instances.get(it)).cloned();
        if let Some(old_id) = old_id {
            return self.rejoin_static(turn, ticket, join, &old_id, id);
        }
        if instance.is_some() || !join.requires_member_id {
            return self.add(turn, ticket, join, id);
        }
        self.pending.insert(Arc::clone(&id));
        let timer = Timer::Member(Arc::clone(&self.group), Arc::clone(&id));
        turn.schedule(timer, join.session_timeout_ms.into());
        let result = JoinGroupResult::error_result(ErrorCode::MemberIdRequired, &id);
        let response = Response::Joined(Box::new(result));
        if is_new {
            turn.respond_with_records(ticket, response);
        } else {
            turn.respond(ticket, response);
        }
    }

    /// Returns the error for a member that shares no known protocol with the others. Members
    /// that were loaded from the log may support more, so it retries until they have rejoined.
    fn on_unsupported<E: Emit>(&mut self, turn: &mut Turn<'_, E>, join: &JoinGroup) -> ErrorCode {
        let all_may_have = |name: &str| {
            let mut known = self.members.values().filter(|it| it.has_all_protocols);
            known.all(|member| member.has(name))
        };
        let may_fit = join.protocols.iter().any(|(name, _)| all_may_have(name));
        let is_same_type = !self.members.is_empty() && self.protocol_type == join.protocol_type;
        if !may_fit || !is_same_type {
            return ErrorCode::InconsistentGroupProtocol;
        }
        self.rebalance(turn);
        ErrorCode::CoordinatorLoadInProgress
    }

    fn rejoin<E: Emit>(&mut self, turn: &mut Turn<'_, E>, ticket: Ticket, join: &JoinGroup) {
        let id = &join.member;
        let reject = |turn: &mut Turn<'_, E>, error| {
            turn.joined(ticket, JoinGroupResult::error_result(error, id));
        };
        if !self.supports(join) {
            let error = self.on_unsupported(turn, join);
            return reject(turn, error);
        }
        if self.pending.contains(id) && join.instance.is_none() {
            return self.add(turn, ticket, join, Arc::clone(id));
        }
        if let Err(error) = self.validate(id, join.instance.as_deref()) {
            let mut result = JoinGroupResult::error_result(error, id);
            result.protocol = None;
            return turn.joined(ticket, result);
        }
        let state = self.state(turn.metadata(&self.group));
        let same = self
            .members
            .get(id)
            .is_some_and(|it| it.protocols == join.protocols);
        // If the log rejected the previous generation's record, no member may see this one.
        let stored = turn.metadata(&self.group).map_or(0, |it| it.generation);
        let is_public = self.generation.saturating_sub(stored) <= 1;
        match state {
            // The member may have missed its last JoinGroup response.
            ClassicGroupState::CompletingRebalance if same && is_public => {
                let result = self.current(id, self.is_leader(id));
                self.respond_with_current(turn, ticket, id, result);
            }
            ClassicGroupState::Stable if same && !self.is_leader(id) => {
                let result = self.current(id, false);
                self.respond_with_current(turn, ticket, id, result);
            }
            // A rejoin by the leader always rebalances, because topic metadata may have changed.
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => {
                if state != ClassicGroupState::PreparingRebalance {
                    let reason = match same {
                        true if !is_public => {
                            "rejoined before the generation was stored, which starts a rebalance"
                        }
                        true => "rejoined as the group leader, which starts a rebalance",
                        false => "rejoined with changed metadata, which starts a rebalance",
                    };
                    self.log_member(turn, id, reason);
                }
                self.update(turn, ticket, join, id);
                self.rebalance(turn);
            }
            ClassicGroupState::Empty => reject(turn, ErrorCode::UnknownMemberId),
        }
    }

    /// Responds with the current generation once the group's last record is committed. The request
    /// also extends the session. Kafka's does not, so Kafka may expire a member right after
    /// confirming its membership.
    fn respond_with_current<E: Emit>(
        &self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        id: &Arc<str>,
        result: JoinGroupResult,
    ) {
        self.touch(turn, id);
        let response = Response::Joined(Box::new(result));
        turn.respond_after_group(&self.group, ticket, response);
    }

    /// Adds a member and starts a rebalance.
    fn add<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        join: &JoinGroup,
        id: Arc<str>,
    ) {
        if let JoinPhase::Preparing {
            initial: Some(initial),
        } = &mut self.phase
        {
            initial.added = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Arc::clone(&join.protocol_type);
        }
        self.leader.get_or_insert_with(|| Arc::clone(&id));
        if let Some(instance) = &join.instance {
            self.instances.insert(Arc::clone(instance), Arc::clone(&id));
        }
        self.pending.remove(&id);
        self.log_member(turn, &id, &format!("joined from {}", join.client_host));
        let member = Member {
            joining: Some(ticket),
            ..Member::new(join)
        };
        self.members.insert(Arc::clone(&id), member);
        let timer = Timer::Member(Arc::clone(&self.group), id);
        turn.schedule(timer, limits::NEW_MEMBER_MS);
        self.rebalance(turn);
    }

    /// Updates a member's metadata and parks its JoinGroup.
    fn update<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        join: &JoinGroup,
        id: &Arc<str>,
    ) {
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        member.protocols = join.protocols.clone();
        member.has_all_protocols = true;
        member.rebalance_timeout_ms = join.rebalance_timeout_ms;
        member.session_timeout_ms = join.session_timeout_ms;
        if let Some(before) = member.joining.replace(ticket) {
            sometimes!(turn.fx, "a member repeated JoinGroup before its response");
            turn.joined(
                before,
                JoinGroupResult::error_result(ErrorCode::RebalanceInProgress, id),
            );
        }
    }

    /// Gives a returning static member a new member id and fences its old one (KIP-345). A stable
    /// group rebalances only if its selected protocol changes or its assignment is outdated.
    fn rejoin_static<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        join: &JoinGroup,
        old_id: &Arc<str>,
        id: Arc<str>,
    ) {
        let stored = turn.metadata(&self.group);
        let state = self.state(stored);
        let leader = self.leader.clone().unwrap_or_default();
        self.log_member(turn, &id, "rejoined with its group.instance.id");
        let is_outdated =
            state == ClassicGroupState::Stable && self.is_outdated_by(turn, join, old_id);
        self.replace(turn, old_id, &id);
        self.update(turn, ticket, join, &id);
        self.touch(turn, &id);
        match state {
            ClassicGroupState::Stable
                if !is_outdated && self.select_protocol() == self.protocol => {}
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                return self.prepare(turn);
            }
            ClassicGroupState::PreparingRebalance | ClassicGroupState::Empty => {
                return self.complete_if_all_joined(turn);
            }
        }
        sometimes!(turn.fx, "a static member rejoined a stable group");
        // The log has an older id for a static member if the record of its last rejoin was rejected.
        let assignment = |of: &str| {
            let instance = self.members.get(of).and_then(|it| it.instance.as_ref());
            let mut members = stored.into_iter().flat_map(|it| &it.members);
            let member = members.find(|it| match instance {
                Some(_) => it.instance.as_ref() == instance,
                None => *it.id == *of,
            });
            member.map(|it| it.assignment.clone()).unwrap_or_default()
        };
        let metadata = self.metadata(assignment);
        turn.store(&Arc::clone(&self.group), metadata);
        if let Some(member) = self.members.get_mut(&id) {
            member.joining = None;
            member.is_new = false;
        }
        let leads = self.is_leader(&id);
        if leads {
            self.complete_generation = Some(self.generation);
        }
        let result = if join.can_skip_assignment {
            JoinGroupResult {
                skip_assignment: leads,
                ..self.current(&id, leads)
            }
        } else {
            // Reports the old leader id, so that the member does not compute an assignment.
            JoinGroupResult {
                leader,
                ..self.current(&id, false)
            }
        };
        turn.respond_with_records(ticket, Response::Joined(Box::new(result)));
    }

    /// Whether the group would leave partitions unread if a returning static member kept its
    /// assignment. Kafka does not check this (KAFKA-12759).
    fn is_outdated_by<E: Emit>(
        &self,
        turn: &mut Turn<'_, E>,
        join: &JoinGroup,
        old_id: &str,
    ) -> bool {
        if &*self.protocol_type != CONSUMER || !turn.view.rebalances_static_members() {
            return false;
        }
        // Only the topics count. User data and owned partitions change with every restart.
        let topics_of = |member: &Member| {
            SubscribedTopics::parse(std::iter::once(member.metadata(self.protocol.as_deref())))
        };
        if topics_of(&self.members[old_id]) != topics_of(&Member::new(join)) {
            sometimes!(turn.fx, "a static member returned with other topics");
            self.log_member(turn, old_id, "changed its topics, which starts a rebalance");
            return true;
        }
        // Only the leader watches for new partitions, and it cannot tell which it has missed.
        let stored = turn.metadata(&self.group);
        if self.is_leader(old_id) && stored.is_some_and(|it| has_unassigned(it, &turn.view.image)) {
            self.log_member(
                turn,
                old_id,
                "missed new partitions, which starts a rebalance",
            );
            return true;
        }
        false
    }

    /// Moves a static member to a new member id, and fences the requests parked under the old one.
    fn replace<E: Emit>(&mut self, turn: &mut Turn<'_, E>, old_id: &Arc<str>, id: &Arc<str>) {
        let Some(mut member) = self.members.remove(old_id) else {
            return;
        };
        turn.cancel(Timer::Member(Arc::clone(&self.group), Arc::clone(old_id)));
        if let Some(ticket) = member.joining.take() {
            sometimes!(turn.fx, "a static member was fenced while it waited");
            let mut result = JoinGroupResult::error_result(ErrorCode::FencedInstanceId, old_id);
            result.protocol = None;
            turn.joined(ticket, result);
        }
        if let Some(ticket) = member.syncing.take() {
            turn.synced(ticket, Err(ErrorCode::FencedInstanceId));
        }
        // The pending SyncGroup belonged to the old member id.
        member.owes_sync = false;
        if let Some(instance) = &member.instance {
            self.instances.insert(Arc::clone(instance), Arc::clone(id));
        }
        if self.is_leader(old_id) {
            self.leader = Some(Arc::clone(id));
        }
        self.members.insert(Arc::clone(id), member);
    }
}
