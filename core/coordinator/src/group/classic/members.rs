//! The members of one group, the protocols each supports, and the protocol they share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{CollectBTree, Emit, Level, Ticket, quoted};
use ottla_protocol::ErrorCode;

use super::subscriptions::SubscribedTopics;
use crate::group::messages::{ClassicGroupState, JoinGroup, JoinGroupResult};
use crate::group::record::{CONSUMER, ClassicGroupMetadata, StoredMember};
use crate::group::turn::Turn;
use crate::group::view::Timer;

/// The live state of a classic group in this leader term.
#[derive(Clone, Debug)]
pub(in crate::group) struct ClassicGroup {
    pub(in crate::group) group: Arc<str>,
    pub(super) phase: JoinPhase,
    pub(in crate::group) generation: i32,
    /// Empty if the group has never had a member.
    pub(in crate::group) protocol_type: Arc<str>,
    pub(in crate::group) protocol: Option<Arc<str>>,
    pub(super) leader: Option<Arc<str>>,
    pub(in crate::group) members: BTreeMap<Arc<str>, Member>,
    /// The member id of each group instance id.
    pub(super) instances: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were assigned but have not joined yet.
    pub(super) pending: BTreeSet<Arc<str>>,
    /// The wall time of the last phase change.
    pub(super) since: i64,
    /// The last generation whose static leader is taken to have assigned every partition.
    pub(super) complete_generation: Option<i32>,
}

/// The progress of the JoinGroup round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinPhase {
    /// The group has no members.
    Empty,
    /// Members must rejoin.
    Preparing {
        /// Set during `group.initial.rebalance.delay.ms`, while a new group waits for more members.
        initial: Option<InitialDelay>,
    },
    /// All members have joined this generation.
    Joined,
}

/// The state of the initial rebalance delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InitialDelay {
    /// The current delay, in milliseconds.
    pub delay: i64,
    /// The further delay allowed after it.
    pub remaining: i64,
    /// Whether a member has joined during the delay.
    pub added: bool,
}

/// A member.
#[derive(Clone, Debug)]
pub(in crate::group) struct Member {
    pub(in crate::group) instance: Option<Arc<str>>,
    pub(in crate::group) client_id: Arc<str>,
    pub(in crate::group) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// The supported protocols with their metadata, in order of preference.
    pub(super) protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether `protocols` is complete. The log stores only the group's selected one.
    pub(super) has_all_protocols: bool,
    /// The parked JoinGroup request.
    pub(super) joining: Option<Ticket>,
    /// The parked SyncGroup request.
    pub(super) syncing: Option<Ticket>,
    /// Whether the member has yet to send SyncGroup in this generation.
    pub(super) owes_sync: bool,
    /// Whether the member's first JoinGroup is still pending.
    pub(super) is_new: bool,
}

impl Member {
    pub(super) fn new(join: &JoinGroup) -> Member {
        Member {
            instance: join.instance.clone(),
            client_id: Arc::clone(&join.client_id),
            client_host: Arc::clone(&join.client_host),
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            session_timeout_ms: join.session_timeout_ms,
            protocols: join.protocols.clone(),
            has_all_protocols: true,
            joining: None,
            syncing: None,
            owes_sync: false,
            is_new: true,
        }
    }

    pub(super) fn stored(member: &StoredMember, protocol: Option<&Arc<str>>) -> Member {
        let protocol = protocol.cloned().unwrap_or_default();
        Member {
            instance: member.instance.clone(),
            client_id: Arc::clone(&member.client_id),
            client_host: Arc::clone(&member.client_host),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            protocols: vec![(protocol, member.subscription.clone())],
            has_all_protocols: false,
            joining: None,
            syncing: None,
            owes_sync: false,
            is_new: false,
        }
    }

    /// The member's metadata for `protocol`.
    pub(super) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let parsed = self
            .protocols
            .iter()
            .find(|(name, _)| Some(&**name) == protocol);
        parsed
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    pub(super) fn has(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| &**name == protocol)
    }
}

impl ClassicGroup {
    /// Logs a membership event, so that the operator can see why the group rebalances.
    pub(super) fn log_member<E: Emit>(&self, turn: &mut Turn<'_, E>, id: &str, event: &str) {
        let text = format!(
            "group {}: member {} {event}",
            quoted(&self.group),
            quoted(id)
        );
        turn.fx.note(Level::Info, text);
    }

    /// Restores a group from its record, or creates an empty one.
    pub(super) fn stored(
        group: &Arc<str>,
        metadata: Option<&ClassicGroupMetadata>,
    ) -> ClassicGroup {
        let nothing = ClassicGroupMetadata::default();
        let metadata = metadata.unwrap_or(&nothing);
        let members = metadata.members.iter().map(|member| {
            let it = Member::stored(member, metadata.protocol.as_ref());
            (Arc::clone(&member.id), it)
        });
        let members: BTreeMap<Arc<str>, Member> = members.collect_btree();
        let instances = members
            .iter()
            .filter_map(|(id, member)| Some((member.instance.clone()?, Arc::clone(id))));
        let leader = metadata.leader.clone();
        let leader = leader.filter(|leader| members.contains_key(leader));
        ClassicGroup {
            group: Arc::clone(group),
            phase: if members.is_empty() {
                JoinPhase::Empty
            } else {
                JoinPhase::Joined
            },
            generation: metadata.generation,
            protocol_type: Arc::clone(&metadata.protocol_type),
            protocol: metadata.protocol.clone(),
            leader: leader.or_else(|| members.keys().next().cloned()),
            instances: instances.collect_btree(),
            members,
            pending: BTreeSet::new(),
            since: metadata.since,
            // A topic may have grown during the failover.
            complete_generation: Some(metadata.generation),
        }
    }

    /// The group's state. It is Stable only once the log has the current generation.
    pub(in crate::group) fn state(
        &self,
        stored: Option<&ClassicGroupMetadata>,
    ) -> ClassicGroupState {
        match self.phase {
            JoinPhase::Empty => ClassicGroupState::Empty,
            JoinPhase::Preparing { .. } => ClassicGroupState::PreparingRebalance,
            JoinPhase::Joined if stored.is_some_and(|it| it.generation == self.generation) => {
                ClassicGroupState::Stable
            }
            JoinPhase::Joined => ClassicGroupState::CompletingRebalance,
        }
    }

    /// Whether the group has no state beyond its record.
    pub(in crate::group) fn is_idle(&self, stored: Option<&ClassicGroupMetadata>) -> bool {
        self.phase == JoinPhase::Empty
            && self.pending.is_empty()
            && self.generation == stored.map_or(0, |it| it.generation)
    }

    /// Whether any assigned member id has yet to join.
    pub(in crate::group) fn expects_members(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The parked JoinGroup and SyncGroup requests.
    pub(in crate::group) fn tickets(&self) -> impl Iterator<Item = Ticket> + '_ {
        let members = self.members.values();
        members.flat_map(|member| member.joining.into_iter().chain(member.syncing))
    }

    pub(super) fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// Checks that the member exists and owns the group instance id.
    pub(in crate::group) fn validate(
        &self,
        member: &str,
        instance: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.instances.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(owner) if &**owner != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        match self.members.contains_key(member) {
            true => Ok(()),
            false => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Whether a joining member shares a protocol with all current members.
    pub(super) fn supports(&self, join: &JoinGroup) -> bool {
        if self.phase == JoinPhase::Empty {
            return !join.protocol_type.is_empty() && !join.protocols.is_empty();
        }
        let all_have = |name: &str| self.must_agree_with(join).all(|member| member.has(name));
        let shares_one = join.protocols.iter().any(|(name, _)| all_have(name));
        self.protocol_type == join.protocol_type && shares_one
    }

    /// The members with which a joining member must share a protocol. As in Kafka, they include
    /// its own entry, unless that is from the log, and only this request could complete it.
    fn must_agree_with<'a>(&'a self, join: &'a JoinGroup) -> impl Iterator<Item = &'a Member> {
        let own_id = match &join.instance {
            Some(instance) => self.instances.get(instance),
            None => Some(&join.member),
        };
        let members = self.members.iter();
        let known = members.filter(move |(id, it)| it.has_all_protocols || Some(*id) != own_id);
        known.map(|(_, member)| member)
    }

    /// The common protocol that most members prefer. Ties go to the first by name.
    pub(super) fn select_protocol(&self) -> Option<Arc<str>> {
        let first = self.members.values().next()?;
        let names = first.protocols.iter().map(|(name, _)| name);
        let candidates: BTreeSet<&Arc<str>> = names
            .filter(|name| self.members.values().all(|member| member.has(name)))
            .collect_btree();
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            if let Some(choice) = names.find(|name| candidates.contains(name)) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let max = votes.values().max().copied()?;
        let mut chosen = votes.into_iter().filter(|(_, count)| *count == max);
        chosen.next().map(|(name, _)| Arc::clone(name))
    }

    pub(super) fn has_all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.joining.is_some())
    }

    /// The largest rebalance timeout of any member.
    pub(super) fn rebalance_timeout_ms(&self) -> i64 {
        let timeouts = self.members.values().map(|it| it.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0).into()
    }

    /// The group's record in this generation.
    pub(super) fn metadata(&self, assignment: impl Fn(&str) -> Bytes) -> ClassicGroupMetadata {
        let members = self.members.iter().map(|(id, member)| StoredMember {
            id: Arc::clone(id),
            instance: member.instance.clone(),
            client_id: Arc::clone(&member.client_id),
            client_host: Arc::clone(&member.client_host),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_deref()),
            assignment: assignment(id),
        });
        ClassicGroupMetadata {
            members: members.collect(),
            protocol_type: Arc::clone(&self.protocol_type),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: self.since,
        }
    }

    /// Removes a member, and fails its parked requests with UNKNOWN_MEMBER_ID.
    pub(super) fn remove<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        turn.cancel(Timer::Member(Arc::clone(&self.group), Arc::clone(id)));
        self.pending.remove(id);
        let Some(member) = self.members.remove(id) else {
            return;
        };
        if let Some(ticket) = member.joining {
            turn.joined(
                ticket,
                JoinGroupResult::error_result(ErrorCode::UnknownMemberId, ""),
            );
        }
        if let Some(ticket) = member.syncing {
            turn.synced(ticket, Err(ErrorCode::UnknownMemberId));
        }
        if let Some(instance) = &member.instance {
            self.instances.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Restarts the member's session timer.
    pub(in crate::group) fn touch<E: Emit>(&self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        if let Some(member) = self.members.get(id) {
            let timer = Timer::Member(Arc::clone(&self.group), Arc::clone(id));
            turn.schedule(timer, member.session_timeout_ms.into());
        }
    }

    /// The union of the members' subscriptions.
    pub(in crate::group) fn subscribed_topics(&self) -> SubscribedTopics {
        if &*self.protocol_type != CONSUMER || self.phase == JoinPhase::Empty {
            return SubscribedTopics::Nothing;
        }
        let protocol = self.protocol.as_deref();
        match protocol.is_none() || self.members.is_empty() {
            true => SubscribedTopics::Anything,
            false => SubscribedTopics::parse(self.members.values().map(|it| it.metadata(protocol))),
        }
    }

    pub(super) fn check(&self) {
        let leader = self.leader.as_ref();
        let leads = leader.is_none_or(|leader| self.members.contains_key(leader));
        assert!(
            leads,
            "leader {leader:?} is not a member of group {}",
            self.group
        );
        for (instance, id) in &self.instances {
            let owner = self.members.get(id).and_then(|it| it.instance.as_ref());
            assert_eq!(
                owner,
                Some(instance),
                "a group instance id of group {} maps to the wrong member",
                self.group
            );
        }
    }
}

impl JoinGroupResult {
    /// An error response.
    pub(in crate::group) fn error_result(error: ErrorCode, member: &str) -> JoinGroupResult {
        JoinGroupResult {
            error: Some(error),
            generation: -1,
            protocol: Some("".into()),
            member: member.into(),
            ..JoinGroupResult::default()
        }
    }
}
