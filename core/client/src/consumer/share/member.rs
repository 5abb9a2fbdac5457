//! Membership in a share group. An assignment only says where to fetch, so the member applies it
//! immediately, and keeps its records when it loses a partition or is fenced.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Rng, quoted};
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Uuid};

use crate::backoff::Backoff;
use crate::cluster::{Response, owned};
use crate::consumer::heartbeats::{Confirmation, FENCED, Heartbeats, LEAVE_EPOCH, partitions};
use crate::consumer::membership::Membership;
use crate::context::Context;
use crate::error::Error;
use crate::offsets::TopicPartition;

/// An assigned partition.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) topic_id: Uuid,
    /// Whether a fetch has succeeded, by when the broker has fixed the group's start offset.
    pub(super) is_started: bool,
    pub(super) backoff: Backoff,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) group: Membership,
    pub(super) heartbeats: Heartbeats,
    pub(super) partitions: BTreeMap<TopicPartition, Partition>,
    /// The versions of the assignment and the metadata that `partitions` reflects.
    resolved: (u64, u64),
}

impl Member {
    pub(super) fn new(name: Arc<str>, rng: Rng) -> Member {
        Member {
            group: Membership::new(name),
            heartbeats: Heartbeats::new(rng),
            partitions: BTreeMap::new(),
            resolved: (0, 0),
        }
    }

    /// The coordinator gives every member a partition, once it has initialized the topics.
    pub(super) fn is_stable(&self) -> bool {
        self.heartbeats.is_settled()
            && self.partitions.len() == self.heartbeats.target.len()
            && (!self.partitions.is_empty() || self.group.topics().next().is_none())
    }

    pub(super) fn leave(&mut self, cx: &mut Context<'_>) {
        let request = ShareGroupHeartbeatRequest {
            group_id: owned(&self.group.name),
            member_id: owned(&self.heartbeats.member_id),
            member_epoch: LEAVE_EPOCH,
            ..ShareGroupHeartbeatRequest::default()
        };
        self.heartbeats.leave(cx, &mut self.group, request);
        self.partitions.clear();
        cx.notify();
    }

    /// `failure` receives an error for the application.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, failure: &mut Option<Error>) {
        if !self.group.is_active() {
            return;
        }
        self.group.watch_topics(cx.cluster);
        let versions = (self.heartbeats.version, cx.cluster.version);
        if std::mem::replace(&mut self.resolved, versions) != versions {
            self.resolve(cx);
        }
        if self.partitions.len() < self.heartbeats.target.len() {
            cx.cluster.keep_refreshing();
        }
        let node = match cx.cluster.coordinator(&self.group.key) {
            Ok(Some(node)) => node,
            Ok(None) => return,
            Err(error) => return self.on_error(cx, failure, -1, error),
        };
        let (config, group) = (&cx.config.consumer, &self.group);
        let request = |member: &Heartbeats, is_full: bool| ShareGroupHeartbeatRequest {
            group_id: owned(&group.name),
            member_id: owned(&member.member_id),
            member_epoch: member.epoch,
            rack_id: config.rack.as_deref().filter(|_| is_full).map(owned),
            subscribed_topic_names: is_full.then(|| group.topics().map(|it| owned(it)).collect()),
        };
        (self.heartbeats).poll(cx, (group, node), config.heartbeat_interval_ms, request);
    }

    fn resolve(&mut self, cx: &mut Context<'_>) {
        let mut old = std::mem::take(&mut self.partitions);
        for (id, topic_id) in self.heartbeats.resolved(cx.cluster) {
            let partition = old.remove(&id).filter(|it| it.topic_id == topic_id);
            let new = || Partition {
                topic_id,
                ..Partition::default()
            };
            self.partitions.insert(id, partition.unwrap_or_else(new));
        }
        cx.notify();
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        failure: &mut Option<Error>,
        response: &Response,
    ) {
        let decode = |group: &Membership| confirmation(group, response);
        match (self.heartbeats).on_response(cx, &mut self.group, response, decode) {
            Some(Err(error)) => self.on_error(cx, failure, response.node, error),
            Some(Ok(())) => cx.notify(),
            None => {}
        }
    }

    fn on_error(
        &mut self,
        cx: &mut Context<'_>,
        failure: &mut Option<Error>,
        node: i32,
        error: Error,
    ) {
        self.group.back_off(cx, node, &error);
        if error.is_any(&FENCED) && 0 < self.heartbeats.epoch {
            self.heartbeats.reset();
        } else if error.is(ErrorCode::UnsupportedVersion) {
            let what = "a share consumer needs Kafka 4.1 or later with the feature share.version";
            self.group.report(cx, failure, error.within(what));
        } else if !error.is_retriable() {
            self.group.report(cx, failure, error);
        }
    }
}

fn confirmation(group: &Membership, response: &Response) -> Result<Confirmation, Error> {
    let it = response.decode(ShareGroupHeartbeatResponse::decode)?;
    Error::check(it.error_code, it.error_message.as_deref(), || {
        format!("a heartbeat in share group {} failed", quoted(&group.name))
    })?;
    Ok(Confirmation {
        epoch: it.member_epoch,
        interval_ms: it.heartbeat_interval_ms,
        assignment: it.assignment.map(|it| {
            let topics = it.topic_partitions.iter();
            partitions(topics.map(|it| (it.topic_id, &it.partitions)))
        }),
    })
}
