//! StreamsGroupHeartbeat of a member that joins or stays. After its checks, one batch records:
//!
//! 1. the member's changed metadata, and the topology of a new group;
//! 2. a new group epoch, if an input of the assignor has changed;
//! 3. a new target assignment, unless it is delayed;
//! 4. the member's next step towards its target.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Emit, Level, quoted};
use ottla_metadata::config::GroupConfig;
use ottla_protocol::ErrorCode;

use super::admission::{self, JOIN, LEAVE_TEMPORARILY};
use super::groups::{LiveGroup, StreamsGroups, start_revocation, start_session};
use super::layout::Layout;
use super::reconcile::{Others, reconcile};
use super::target::{self, Assignee};
use super::{endpoints, limits};
use crate::group::messages::{
    EndpointPartitions, StreamsError, StreamsHeartbeat, StreamsHeartbeatResult, StreamsStatus,
};
use crate::group::modern::{may_assign, remove_member, write_targets};
use crate::group::record::{
    ModernRecord, Streams, StreamsAssignment, StreamsEpoch, StreamsMember, TaskRoles, Tasks,
    Topology,
};
use crate::group::state::StreamsGroup;
use crate::group::turn::Turn;

const RACK_AWARE_TAGS: &str = "streams.rack.aware.assignment.tags";

/// A heartbeat that has passed its checks.
pub(super) struct Heartbeat<'a> {
    stored: &'a StreamsGroup,
    request: StreamsHeartbeat,
    /// The tasks that the request reports.
    owned: Option<TaskRoles<Tasks>>,
    /// The id under which the log has this member, or the static member that it replaces.
    stored_id: Arc<str>,
    /// The member's new metadata.
    member: Arc<StreamsMember>,
    topology: Arc<Topology>,
    metadata_hash: i64,
    layout: Arc<Layout>,
    /// The group epoch that this heartbeat starts.
    next_epoch: Option<StreamsEpoch>,
}

impl<'a> Heartbeat<'a> {
    /// Checks a request against its group.
    pub fn admit<E>(
        soft: &mut StreamsGroups,
        turn: &Turn<'_, E>,
        stored: &'a StreamsGroup,
        mut request: StreamsHeartbeat,
    ) -> Result<Heartbeat<'a>, StreamsError> {
        let owned = request.active.take().map(|active| TaskRoles {
            active,
            standby: request.standby.take().unwrap_or_default(),
            warmup: request.warmup.take().unwrap_or_default(),
        });
        let stored_id = if request.epoch == JOIN {
            let max_size = turn.view.settings.statics.integer("group.streams.max.size");
            admission::check_join(stored, &request, max_size)?
        } else {
            admission::check_member(stored, &request)?;
            let current = stored.membership.currents.get(&request.member).cloned();
            admission::check_epoch(&current.unwrap_or_default(), request.epoch, owned.as_ref())?;
            Arc::clone(&request.member)
        };
        let topology = Arc::clone(admission::check_topology(stored, &request)?);
        if stored.membership.members.is_empty() || stored.topology.is_none() {
            soft.forget(&request.group);
        }
        let (metadata_hash, layout) = soft.layout(&turn.view.image, &request.group, &topology);
        if let Some(owned) = &owned {
            let current = stored.membership.currents.get(&stored_id);
            admission::check_tasks(&layout, owned, current.map(|it| &**it))?;
        }
        let mut heartbeat = Heartbeat {
            member: updated_member(stored.membership.members.get(&stored_id), &request),
            stored,
            request,
            owned,
            stored_id,
            topology,
            metadata_hash,
            layout,
            next_epoch: None,
        };
        heartbeat.next_epoch = heartbeat.next_epoch(&turn.view.config(&heartbeat.request.group))?;
        Ok(heartbeat)
    }

    fn old_member(&self) -> Option<&'a Arc<StreamsMember>> {
        self.stored.membership.members.get(&self.stored_id)
    }

    fn is_replacement(&self) -> bool {
        self.stored_id != self.request.member
    }

    /// The group's next epoch, if an input of the assignor has changed.
    fn next_epoch(&self, config: &GroupConfig<'_>) -> Result<Option<StreamsEpoch>, StreamsError> {
        let before = self.stored.membership.group.as_ref();
        let mut next = StreamsEpoch {
            metadata_hash: self.metadata_hash,
            validated_topology_epoch: match self.layout.is_ready() {
                true => self.topology.epoch,
                false => -1,
            },
            assignment_configs: Some(assignment_configs(config)),
            ..before.cloned().unwrap_or_default()
        };
        let new = &self.member;
        let is_same_member = self
            .old_member()
            .is_some_and(|old| match self.request.instance {
                None => old == new,
                // A static member may restart on another host without a rebalance.
                Some(_) => {
                    (old.topology_epoch, &old.rack, &old.tags, &old.process)
                        == (new.topology_epoch, &new.rack, &new.tags, &new.process)
                }
            });
        if is_same_member && before == Some(&next) {
            return Ok(None);
        }
        next.epoch = self.stored.epoch().checked_add(1).ok_or_else(|| {
            let why = "The group has used up its epochs. Stop the application and delete it.";
            (ErrorCode::UnknownServerError, why.to_owned())
        })?;
        Ok(Some(next))
    }

    /// Writes the heartbeat's records.
    pub fn apply<E: Emit>(
        mut self,
        soft: &mut StreamsGroups,
        turn: &mut Turn<'_, E>,
    ) -> StreamsHeartbeatResult {
        let (group, id) = (self.request.group.clone(), self.request.member.clone());
        let config = turn.view.config(&group);
        let live = soft.get_or_restore(turn, &group, self.stored);
        live.layout = Some((self.metadata_hash, Arc::clone(&self.layout)));
        if self.stored.membership.members.is_empty() {
            let delay_ms = config.integer("streams.initial.rebalance.delay.ms");
            live.delayed_until = Some(turn.now.mono.after_ms(delay_ms));
        }
        if self.request.shutdown {
            live.shutdown.get_or_insert_with(|| Arc::clone(&id));
        }
        let offsets = self.request.task_offsets.take();
        live.report(&id, offsets, self.request.task_end_offsets.take());
        start_session(turn, &group, &id);

        self.write_metadata(turn);
        let delay = self.delay(live, turn);
        let (target_epoch, target) = self.target(live, turn, delay.is_some());
        let before = self.stored.membership.currents.get(&self.stored_id);
        let before = before.cloned().unwrap_or_default();
        let current = self.reconcile(turn, &before, (target_epoch, &target));
        let has_changed = !Arc::ptr_eq(&before, &current) && before.assigned != current.assigned;

        // A member that reports other tasks, or an older epoch, may have missed a response.
        let is_due = has_changed || self.request.epoch != before.epoch || before.epoch == JOIN;
        let is_other = |owned: &TaskRoles<Tasks>| *owned != current.assigned.without_epochs();
        let is_due = is_due || self.owned.as_ref().is_some_and(is_other);
        let connection = self.request.connection;
        let assignment = (live.receipts.must_send(Arc::clone(&id), connection, is_due))
            .then(|| current.assigned.without_epochs());
        let int = |name| i32::try_from(config.integer(name)).unwrap_or(i32::MAX);
        StreamsHeartbeatResult {
            member: id,
            epoch: current.epoch,
            heartbeat_interval_ms: int("streams.heartbeat.interval.ms"),
            task_offset_interval_ms: int("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: Some(config.integer("streams.acceptable.recovery.lag")),
            statuses: self.statuses(live, &config, delay),
            assignment,
            endpoints: self.endpoints(live, &current, has_changed),
            endpoint_epoch: live.endpoint_epoch,
            missing_topics: self.layout.missing.clone(),
        }
    }

    fn write_metadata<E: Emit>(&self, turn: &mut Turn<'_, E>) {
        let (group, id) = (&self.request.group, &self.request.member);
        let membership = &self.stored.membership;
        if self.is_replacement() {
            remove_member::<Streams, E>(turn, group, &self.stored_id);
        }
        if membership.members.get(id) != Some(&self.member) {
            let member = Some(Arc::clone(&self.member));
            turn.write::<Streams>(group, ModernRecord::Member(Arc::clone(id), member));
        }
        if self.is_replacement() {
            let target = membership.targets.get(&self.stored_id).cloned();
            let target = Some(target.unwrap_or_default());
            turn.write::<Streams>(group, ModernRecord::Target(Arc::clone(id), target));
        }
        if self.stored.topology.is_none() {
            let topology = Some(Arc::clone(&self.topology));
            turn.write::<Streams>(group, ModernRecord::Extra(topology));
        }
        if let Some(next) = &self.next_epoch {
            turn.write::<Streams>(group, ModernRecord::Group(Some(next.clone())));
        }
        if let Some((_, why)) = self
            .layout
            .problem
            .as_ref()
            .filter(|_| self.has_new_topics())
        {
            let text = format!("streams group {} is not ready: {why}", quoted(group));
            turn.fx.note(Level::Info, text);
        }
    }

    fn has_new_topics(&self) -> bool {
        let before = self.stored.membership.group.as_ref();
        before.is_none_or(|it| it.metadata_hash != self.metadata_hash)
    }

    fn group_epoch(&self) -> i32 {
        let next = self.next_epoch.as_ref();
        next.map_or(self.stored.epoch(), |it| it.epoch)
    }

    /// The config that postpones the next target assignment.
    fn delay<E>(&self, live: &LiveGroup, turn: &Turn<'_, E>) -> Option<&'static str> {
        const INTERVAL: &str = "streams.assignment.interval.ms";
        if live.delayed_until.is_some_and(|it| turn.now.mono < it) {
            return Some("streams.initial.rebalance.delay.ms");
        }
        if self.group_epoch() <= self.stored.assignment_epoch() {
            return None;
        }
        let membership = &self.stored.membership;
        let interval_ms = turn.view.config(&self.request.group).integer(INTERVAL);
        // A group that is no longer ready must stop handing out tasks immediately.
        let mut targets = membership.targets.values();
        let must_withdraw = !self.layout.is_ready() && targets.any(|it| !it.active.is_empty());
        let is_due = must_withdraw || may_assign(membership, turn.wall(), interval_ms);
        (!is_due).then_some(INTERVAL)
    }

    /// Writes a new target assignment if one is due. Returns the member's target with its epoch.
    fn target<E: Emit>(
        &self,
        live: &LiveGroup,
        turn: &mut Turn<'_, E>,
        is_delayed: bool,
    ) -> (i32, Arc<TaskRoles<Tasks>>) {
        let (group, id) = (&self.request.group, &self.request.member);
        let membership = &self.stored.membership;
        let epoch = self.group_epoch();
        if is_delayed || epoch <= self.stored.assignment_epoch() {
            let target = membership.targets.get(&self.stored_id).cloned();
            return (self.stored.assignment_epoch(), target.unwrap_or_default());
        }
        let previous = |id: &Arc<str>| membership.targets.get(id).map(|it| &**it);
        let others = membership.members.iter();
        let others = others.filter(|(id, _)| **id != self.stored_id);
        let mut members: Vec<Assignee<'_>> = others
            .map(|(id, member)| (id, &**member, previous(id)))
            .collect();
        let at = members.partition_point(|(other, ..)| *other < id);
        members.insert(at, (id, &self.member, previous(&self.stored_id)));
        let standbys = turn
            .view
            .config(group)
            .integer("streams.num.standby.replicas");
        let standbys = usize::try_from(standbys).unwrap_or(0).min(limits::STANDBYS);
        let targets = target::compute(&self.layout, live, &members, standbys);
        write_targets(turn, group, membership, epoch, &targets);
        (epoch, Arc::clone(&targets[id]))
    }

    /// Writes the member's next assignment if it changes, and returns it.
    fn reconcile<E: Emit>(
        &self,
        turn: &mut Turn<'_, E>,
        before: &Arc<StreamsAssignment>,
        target: (i32, &TaskRoles<Tasks>),
    ) -> Arc<StreamsAssignment> {
        let (group, id) = (&self.request.group, &self.request.member);
        let others = Others {
            group: self.stored,
            member: &self.stored_id,
            process: &self.member.process,
        };
        let mut current = Arc::clone(before);
        if self.request.epoch == JOIN {
            let mut restarted = others.without_conflicts(before);
            if before.epoch == LEAVE_TEMPORARILY {
                restarted.epoch = JOIN;
            }
            current = Arc::new(restarted);
        }
        if let Some(next) = reconcile(&current, target, self.owned.as_ref(), &others) {
            current = Arc::new(next);
        }
        if !Arc::ptr_eq(&current, before) {
            let record = ModernRecord::Current(Arc::clone(id), Some(Arc::clone(&current)));
            turn.write::<Streams>(group, record);
            if !current.revoking.is_empty() {
                start_revocation(turn, group, id, &self.member);
            }
        }
        current
    }

    fn statuses(
        &self,
        live: &LiveGroup,
        config: &GroupConfig<'_>,
        delay: Option<&str>,
    ) -> Vec<(StreamsStatus, String)> {
        let mut statuses = Vec::new();
        let (own, latest) = (self.member.topology_epoch, self.topology.epoch);
        if own < latest {
            let why = format!("The member runs topology epoch {own}, but the group has {latest}.");
            statuses.push((StreamsStatus::StaleTopology, why));
        }
        if let Some(config) = delay {
            let why = format!("The assignment is delayed by {config}.");
            statuses.push((StreamsStatus::AssignmentDelayed, why));
        }
        statuses.extend(self.layout.problem.clone());
        if let Some(member) = &live.shutdown {
            let member = quoted(member);
            let why = format!("Member {member} has failed and requested that all instances stop.");
            statuses.push((StreamsStatus::ShutdownApplication, why));
        }
        let missing = rack_aware_tags(config).filter(|it| !self.member.tags.contains_key(*it));
        let missing: Vec<&str> = missing.collect();
        if self.request.knows_missing_tags && !missing.is_empty() {
            let tags = missing.join(", ");
            let why = format!("{RACK_AWARE_TAGS} requires the tags {tags}. Set client.tag.<tag>.");
            statuses.push((StreamsStatus::MissingClientTags, why));
        }
        statuses
    }

    /// Advances the endpoint epoch if necessary. Returns the endpoints unless the member has them.
    fn endpoints(
        &self,
        live: &mut LiveGroup,
        current: &StreamsAssignment,
        has_new_tasks: bool,
    ) -> Option<Vec<EndpointPartitions>> {
        let membership = &self.stored.membership;
        let endpoint = self.member.endpoint.as_ref();
        let mut members = membership.members.values();
        if self.old_member().and_then(|it| it.endpoint.as_ref()) != endpoint
            || (has_new_tasks && endpoint.is_some())
            || (self.has_new_topics() && members.any(|it| it.endpoint.is_some()))
        {
            live.on_endpoints_changed();
        }
        // The epoch of a rejoining member may date from before the group was last empty.
        let known = self.request.endpoint_epoch;
        if known == live.endpoint_epoch && (known == 0 || self.request.epoch != JOIN) {
            return None;
        }
        let others = membership.members.iter();
        let others = others.filter(|(id, it)| it.endpoint.is_some() && **id != self.stored_id);
        let others = others.filter_map(|(id, it)| Some((&**it, &**membership.currents.get(id)?)));
        let all = others.chain([(&*self.member, current)]);
        Some(endpoints::list(&self.layout, all))
    }
}

/// Applies the fields that the request sets to a member's metadata.
fn updated_member(
    old: Option<&Arc<StreamsMember>>,
    request: &StreamsHeartbeat,
) -> Arc<StreamsMember> {
    let old = Arc::unwrap_or_clone(old.cloned().unwrap_or_default());
    let topology_epoch = request.topology.as_ref().map(|it| it.epoch);
    // A restarted member without an endpoint no longer serves queries.
    let old_endpoint = old.endpoint.filter(|_| request.epoch != JOIN);
    Arc::new(StreamsMember {
        instance: request.instance.clone().or(old.instance),
        rack: request.rack.clone().or(old.rack),
        client_id: Arc::clone(&request.client_id),
        client_host: Arc::clone(&request.client_host),
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(old.rebalance_timeout_ms),
        topology_epoch: topology_epoch.unwrap_or(old.topology_epoch),
        process: request.process.clone().unwrap_or(old.process),
        endpoint: request.endpoint.clone().or(old_endpoint),
        tags: request.tags.clone().unwrap_or(old.tags),
    })
}

fn rack_aware_tags<'a>(config: &GroupConfig<'a>) -> impl Iterator<Item = &'a str> + use<'a> {
    let tags = config.text(RACK_AWARE_TAGS).unwrap_or_default().split(',');
    tags.map(str::trim).filter(|it| !it.is_empty())
}

/// The configs whose change starts a group epoch, as Kafka records them.
fn assignment_configs(config: &GroupConfig<'_>) -> BTreeMap<Arc<str>, Arc<str>> {
    let standbys = config.integer("streams.num.standby.replicas").to_string();
    let mut configs = BTreeMap::from([("num.standby.replicas".into(), standbys.into())]);
    let tags: Vec<&str> = rack_aware_tags(config).collect();
    if !tags.is_empty() {
        configs.insert("rack.aware.assignment.tags".into(), tags.join(",").into());
    }
    configs
}
