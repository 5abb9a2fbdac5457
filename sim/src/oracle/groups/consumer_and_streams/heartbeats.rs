//! The rules for heartbeats and descriptions:
//!
//! - A response shows only epochs and assignments that are committed.
//! - An error is one that clients retry, or one that the committed state justifies.
//! - A description equals the committed state, including the partitions being revoked.
//! - A member is removed only if it leaves, is replaced, or misses its session or rebalance timeout.
//!   It is removed if it misses its rebalance timeout.
//! - A downgrade that changes a subscription starts a rebalance.
//! - After a shutdown request, and only then, the members of a streams group are told to shut down.
//!
//! A response is compared with the committed state only if that has not changed since the request.

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;

use super::history::{History, may_migrate, setting};
use crate::history::consumer_and_streams::log::{Change, Current, Id, Member};
use crate::history::consumer_and_streams::{
    Heartbeat, Held, LEAVE, LEAVE_STATIC, ModernRequest, ModernResponse, Protocol, SHUTDOWN, Unit,
};
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::{Join, Scene, Verdict, excuses, fired};
use crate::script::{MS, Nanos};

const NAME: &str = "heartbeats";

/// The default session timeout.
const SESSION_MS: u64 = 45_000;

/// What is known about the timers of a modern member.
struct Timers {
    session: Nanos,
    rebalance: Nanos,
    /// When it sent its first heartbeat, or its last one that the coordinator has accepted.
    renewed: Nanos,
    /// The leader epoch of the coordinator that has accepted it.
    renewed_in: i32,
    /// The earliest start of its rebalance timeout, while it is revoking.
    revoking_from: Option<Nanos>,
    /// The latest start: when it received the first response about its current revocation.
    revoking_by: Option<Nanos>,
    has_left: bool,
}

/// See the module documentation.
#[derive(Default)]
pub struct Heartbeats {
    timers: BTreeMap<Id, Timers>,
    /// A classic member whose join has downgraded the group, and changed its subscription. The
    /// assignment of this generation does not reflect that.
    outdated: Option<(Id, i32)>,
    is_shutdown_requested: bool,
    /// When an accepted shutdown request was sent, and when its response arrived.
    shutdown: Option<(Nanos, Nanos)>,
}

impl Heartbeats {
    pub fn see(&mut self, scene: &Scene<'_>, history: &History, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent)
                if let Request::Modern(ModernRequest::Heartbeat(heartbeat)) = &sent.body =>
            {
                self.on_sent(scene, heartbeat);
            }
            Seen::Responded(sent, reply) => {
                let result = match Join::successful(seen) {
                    Some(join) if join.leader.is_empty() => {
                        check_classic_join(scene, history, &join)
                    }
                    _ => self.on_response(scene, history, sent, reply),
                };
                return result.or_else(|why| fired!("{} #{}: {why}", history.name, sent.number));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        history: &History,
        sent: &SentRequest,
        reply: &Reply,
    ) -> Result<(), String> {
        match (&sent.body, reply) {
            (Request::Modern(request), Reply::Modern(response)) => match request {
                _ if is_retried(response.error) => Ok(()),
                ModernRequest::Heartbeat(heartbeat) => match response.error {
                    0 => self.on_accepted(scene, history, sent, heartbeat, response),
                    _ => check_error(scene, history, sent, heartbeat, response),
                },
                ModernRequest::Describe(protocol, _) => {
                    check_description(scene, history, sent, *protocol, response)
                }
            },
            (
                Request::Group(GroupRequest::Sync { who, .. }),
                Reply::Group(GroupResponse::Sync { error: 0, .. }),
            ) if self.outdated == Some((who.member.clone(), who.generation))
                && history.group.protocol.is_none() =>
            {
                Err("the downgrade has ignored a new subscription".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn on_sent(&mut self, scene: &Scene<'_>, heartbeat: &Heartbeat) {
        let timers = self.timers.entry(heartbeat.who.member.clone());
        let timers = timers.or_insert_with(|| Timers {
            session: setting(scene, heartbeat.protocol, "session.timeout.ms").unwrap_or(SESSION_MS)
                * MS,
            rebalance: heartbeat.rebalance_ms.unwrap_or(0) as u64 * MS,
            renewed: scene.at,
            renewed_in: 0,
            revoking_from: None,
            revoking_by: None,
            has_left: false,
        });
        timers.has_left |= heartbeat.who.generation == LEAVE;
        self.is_shutdown_requested |= heartbeat.shutdown;
    }

    fn on_accepted(
        &mut self,
        scene: &Scene<'_>,
        history: &History,
        sent: &SentRequest,
        heartbeat: &Heartbeat,
        response: &ModernResponse,
    ) -> Result<(), String> {
        let (id, epoch) = (&heartbeat.who.member, response.epoch);
        let is_current = scene.is_from_coordinator(sent, &history.name);
        let earlier_shutdown = self.shutdown;
        if heartbeat.shutdown && is_current {
            self.shutdown = Some((sent.at, scene.at));
        }
        if heartbeat.who.generation < 0 {
            return Ok(());
        }
        let committed = history.assignments.get(&(id.clone(), epoch));
        let assignment = response.assignment.as_ref();
        if !committed.is_some_and(|all| assignment.is_none_or(|it| all.contains(it))) {
            return Err(format!(
                "epoch {epoch} and {assignment:x?} are not committed"
            ));
        }
        let must_shut_down = earlier_shutdown.is_some_and(|(sent_at, accepted)| {
            let is_forgotten =
                history.emptied_at >= sent_at || excuses::tenure_ended_since(scene, sent_at);
            is_current && accepted < sent.at && !is_forgotten
        });
        match response.statuses.contains(&SHUTDOWN) {
            true if !self.is_shutdown_requested => {
                return Err("no member asked to shut down".into());
            }
            false if must_shut_down => return Err("the shutdown request is ignored".into()),
            _ => {}
        }
        let Some(timers) = self.timers.get_mut(id).filter(|_| is_current) else {
            return Ok(());
        };
        // The previous heartbeat counts, because after a pause a request may overtake a timer.
        let previous = std::mem::replace(&mut timers.renewed, sent.at);
        let partition = scene.group_partition(&history.name);
        let assignment = partition.and_then(|it| scene.assignment(it));
        timers.renewed_in = assignment.map_or(0, |it| it.leader_epoch.0);
        if timers.revoking_from.is_some() {
            // A coordinator that has loaded the group starts the timer again.
            timers
                .revoking_by
                .take_if(|by| excuses::tenure_ended_since(scene, *by));
            let by = *timers.revoking_by.get_or_insert(scene.at);
            let deadline =
                by.max(scene.fault_log.quiet_since()) + timers.rebalance + excuses::shortly(scene);
            if previous > deadline {
                return Err(format!("{id} has missed its rebalance timeout, but stays"));
            }
        }
        Ok(())
    }

    /// Notes a record before it is applied.
    pub fn on_record(&mut self, history: &History, change: &Change) {
        if let Change::Current(id, Some(new)) = change
            && let Some(timers) = self.timers.get_mut(id)
        {
            let old = history.group.records.currents.get(id);
            let from = timers.revoking_from;
            let from = from.filter(|_| old.is_some_and(|it| it.epoch == new.epoch));
            let is_revoking = new.revoking != Default::default();
            timers.revoking_from = is_revoking.then(|| from.unwrap_or(timers.renewed));
            timers.revoking_by = None;
        }
    }

    /// Checks the members that a batch has removed.
    pub fn on_removed(
        &mut self,
        scene: &Scene<'_>,
        history: &History,
        removed: &BTreeMap<Id, Member>,
        leader_epoch: i32,
    ) -> Verdict {
        for (id, old) in removed {
            let mut members = history.group.members();
            let successor =
                members.find(|(_, it)| old.instance.is_some() && it.instance == old.instance);
            if let (Some((id, new)), Some(classic)) = (successor, &history.group.classic)
                && !old.is_classic
                && new.topics != old.topics
            {
                self.outdated = Some((id.clone(), classic.generation));
            }
            let may_be_removed = |it: &Timers| {
                let revoked_by = it.revoking_from.map(|from| from + it.rebalance);
                let deadline = revoked_by
                    .unwrap_or(Nanos::MAX)
                    .min(it.renewed + it.session);
                // A later leader may commit the batch of a former one, which missed the heartbeat.
                let is_from_former_leader = leader_epoch < it.renewed_in;
                it.has_left || is_from_former_leader || deadline <= scene.at + MS
            };
            if successor.is_none() && !self.timers.get(id).is_none_or(may_be_removed) {
                let name = &history.name;
                return fired!("{name}: {id} is removed before its timeout");
            }
        }
        Ok(())
    }
}

fn is_retried(error: i16) -> bool {
    use ErrorCode as E;
    matches!(
        ErrorCode::from_code(error),
        Some(E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator)
    )
}

fn check_error(
    scene: &Scene<'_>,
    history: &History,
    sent: &SentRequest,
    heartbeat: &Heartbeat,
    response: &ModernResponse,
) -> Result<(), String> {
    use ErrorCode as E;
    let (who, records) = (&heartbeat.who, &history.group.records);
    let mut members = records.members.iter();
    let rival = members.find(|(id, it)| {
        **id != who.member && who.instance.is_some() && it.instance == who.instance
    });
    let is_unreleased = |(id, member): (&Id, &Member)| {
        !member.is_classic && records.currents.get(id).map(|it| it.epoch) != Some(LEAVE_STATIC)
    };
    let is_valid = |it: &Current| {
        let is_subset = heartbeat
            .owned
            .as_ref()
            .is_some_and(|own| own.is_subset(&it.assigned));
        who.generation == it.epoch || who.generation == it.previous_epoch && is_subset
    };
    let (joins, current) = (who.generation == 0, records.currents.get(&who.member));
    let limit = setting(scene, heartbeat.protocol, "max.size").map(|it| it as usize);
    let error = ErrorCode::from_code(response.error);
    let (is_possible, is_justified) = match error {
        Some(E::UnknownMemberId) => (!joins, !records.members.contains_key(&who.member)),
        Some(E::FencedMemberEpoch) => (!joins, !current.is_some_and(is_valid)),
        Some(E::FencedInstanceId) => (who.instance.is_some(), rival.is_some()),
        Some(E::UnreleasedInstanceId) => (joins, rival.is_some_and(is_unreleased)),
        // As in Kafka, a classic group with more members than the limit is not upgraded.
        Some(E::GroupIdNotFound) => (
            !joins || !may_migrate(scene, "upgrade") || limit.is_some(),
            history.group.protocol != Some(heartbeat.protocol),
        ),
        // A classic group that is full need not have written its members yet.
        Some(E::GroupMaxSizeReached) => (
            limit.is_some(),
            current.is_none() && limit <= Some(records.members.len())
                || history.group.protocol.is_none()
                || records.members.is_empty(),
        ),
        _ => (false, false),
    };
    match is_possible && (is_justified || !history.is_basis_of(scene, sent)) {
        true => Ok(()),
        false => Err(format!(
            "{error:?} for {who:?} is not justified; the member has {current:x?}"
        )),
    }
}

fn check_description(
    scene: &Scene<'_>,
    history: &History,
    sent: &SentRequest,
    protocol: Protocol,
    response: &ModernResponse,
) -> Result<(), String> {
    let is_committed =
        |(id, epoch, _): &(Id, i32, _)| history.assignments.contains_key(&(id.clone(), *epoch));
    if response.epoch > history.highest_epoch || !response.members.iter().all(is_committed) {
        return Err(format!("{response:x?} is not committed"));
    }
    let is_missing = response.error == ErrorCode::GroupIdNotFound.code();
    if response.error != 0 && !is_missing {
        return Err(format!("error {} is fatal for clients", response.error));
    }
    let (currents, image) = (&history.group.records.currents, scene.observer.image());
    let exists = |(key, _): &Unit| image.topics().any(|it| it.id.0 == key.to_be_bytes());
    let matches = |(id, epoch, shown): &(Id, i32, Held)| {
        currents.get(id).is_some_and(|it| {
            let mut held = it.since.keys();
            let is_complete = match protocol {
                Protocol::Consumer => held.all(|it| shown.active.contains(it) || !exists(it)),
                Protocol::Streams => it.assigned.is_subset(shown),
            };
            let is_held = shown.active.iter().all(|unit| it.since.contains_key(unit));
            it.epoch == *epoch && is_complete && is_held
        })
    };
    let is_equal = match history.group.protocol == Some(protocol) {
        true => response.members.len() == currents.len() && response.members.iter().all(matches),
        false => is_missing,
    };
    match is_equal || !history.is_basis_of(scene, sent) {
        true => Ok(()),
        false => Err(format!("{response:x?} differs from {currents:x?}")),
    }
}

/// Checks a JoinGroup response without a leader, which comes from a consumer group.
fn check_classic_join(scene: &Scene<'_>, history: &History, join: &Join<'_>) -> Result<(), String> {
    if !may_migrate(scene, "upgrade") && !may_migrate(scene, "downgrade") {
        return Err("a classic member has joined, although migration is disabled".into());
    }
    let (member, generation) = (join.member, join.generation);
    let key = (member.clone(), generation);
    match history.assignments.contains_key(&key) {
        true => Ok(()),
        false => Err(format!("epoch {generation} of {member} is not committed")),
    }
}
