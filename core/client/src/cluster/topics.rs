//! The metadata of the topics in use.
//!
//! A lagging broker can return old metadata. Invariants:
//! - Leader epochs: a partition's leader is never replaced by one of an older epoch.
//! - Partition counts: a topic never loses partitions unless it is recreated with a new id.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Emit, Time, plant};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::{ErrorCode, Uuid};

use crate::config::Config;
use crate::error::Error;
use crate::offsets::TopicPartition;

/// A partition's leader. The node is -1 if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node: i32,
    pub(crate) epoch: i32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topic {
    /// Zero until the topic is known, and on brokers without topic ids.
    pub(crate) id: Uuid,
    pub(crate) leaders: Vec<Leader>,
    /// The partition count in the first response, which is 0 if the topic did not exist then.
    pub(crate) first_count: Option<usize>,
    /// Whether the client has known an earlier topic with this name.
    pub(crate) is_recreated: bool,
    /// The error of the last response.
    pub(crate) error: Option<Error>,
    /// Whether the error is permanent, or has lasted for longer than metadata takes to propagate.
    pub(crate) is_missing: bool,
    missing_at: Option<Time>,
    /// The id before the topic was recreated, and until when a response with it counts as stale.
    retired: Option<(Uuid, Time)>,
}

/// What has become of a partition in which the client has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Present,
    /// Later metadata will show.
    Uncertain,
    /// It does not exist, or cannot be accessed.
    Missing,
    /// Another topic has taken the name.
    Replaced,
}

impl Topic {
    /// Whether a Metadata response has described the topic, or has had an error for it.
    pub(crate) fn is_looked_up(&self) -> bool {
        self.error.is_some() || !self.leaders.is_empty()
    }

    fn note_recreated(&mut self) {
        self.is_recreated = true;
        self.first_count = Some(0);
    }

    /// The error to report, if the topic does not exist or cannot be accessed.
    pub(crate) fn failure(&self) -> Option<&Error> {
        self.error.as_ref().filter(|_| self.is_missing)
    }

    fn on_error(&mut self, now: Time, config: &Config, name: &str, code: i16) {
        let is_unknown = code == ErrorCode::UnknownTopicOrPartition.code();
        let advice = "create it, or set allow.auto.create.topics";
        let error = match is_unknown {
            true => Error::kafka(&format!("topic {name} does not exist"), code, Some(advice)),
            false => Error::kafka(&format!("cannot use topic {name}"), code, None),
        };
        let missing_at = *self
            .missing_at
            .get_or_insert(now.after_ms(config.propagation_ms));
        let is_absent = is_unknown && missing_at <= now && !config.auto_create_topics;
        self.is_missing = is_absent || !error.is_retriable();
        self.error = Some(error);
    }

    fn on_response(
        &mut self,
        now: Time,
        config: &Config,
        found: &MetadataResponseTopic<'_>,
        fx: &mut dyn Emit,
    ) {
        if self
            .retired
            .is_some_and(|(id, until)| id == found.topic_id && now < until)
        {
            return;
        }
        let is_recreated =
            !self.id.is_zero() && !found.topic_id.is_zero() && self.id != found.topic_id;
        plant!(fx, "client-ignores-recreated-topic" => let is_recreated = false);
        if is_recreated {
            self.retired = Some((self.id, now.after_ms(config.request_timeout_ms)));
            self.leaders.clear();
            self.note_recreated();
            self.id = Uuid::ZERO;
        }
        if self.id.is_zero() {
            self.id = found.topic_id;
        }
        (self.error, self.is_missing, self.missing_at) = (None, false, None);
        let unknown = Leader {
            node: -1,
            epoch: -1,
        };
        let count = found.partitions.len().max(self.leaders.len());
        self.leaders.resize(count, unknown);
        for partition in &found.partitions {
            let index = usize::try_from(partition.partition_index).ok();
            let (node, epoch) = (partition.leader_id, partition.leader_epoch);
            // Without ids, a lower epoch may also belong to a recreated topic.
            if let Some(leader) = index.and_then(|index| self.leaders.get_mut(index))
                && (leader.epoch <= epoch || epoch < 0 || self.id.is_zero())
            {
                *leader = Leader { node, epoch };
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topics(pub(super) BTreeMap<Arc<str>, Topic>);

impl Topics {
    pub(crate) fn get(&self, name: &str) -> Option<&Topic> {
        self.0.get(name)
    }

    /// The ids and names of the topics whose ids are known.
    pub(crate) fn ids(&self) -> impl Iterator<Item = (Uuid, &Arc<str>)> {
        let all = self.0.iter().map(|(name, topic)| (topic.id, name));
        all.filter(|(id, _)| !id.is_zero())
    }

    /// The partition count, or 0 if the topic is unknown or missing.
    pub(crate) fn count(&self, name: &str) -> usize {
        let topic = self.get(name).filter(|topic| !topic.is_missing);
        topic.map_or(0, |topic| topic.leaders.len())
    }

    /// The partition's leader, if it has one.
    pub(crate) fn leader(&self, id: &TopicPartition) -> Option<Leader> {
        let leaders = &self.get(&id.topic)?.leaders;
        let leader = leaders.get(usize::try_from(id.partition).ok()?)?;
        (0 <= leader.node).then_some(*leader)
    }

    /// Looks up a partition of the topic with the id `topic_id`, which is zero if it is unknown.
    pub(crate) fn presence(&self, id: &TopicPartition, topic_id: Uuid) -> Presence {
        let Some(topic) = self.get(&id.topic).filter(|it| it.is_looked_up()) else {
            return Presence::Uncertain;
        };
        if !topic_id.is_zero() && !topic.id.is_zero() && topic.id != topic_id {
            Presence::Replaced
        } else if self.count(&id.topic) <= id.partition as usize {
            Presence::Missing
        } else if topic.error.is_some() {
            Presence::Uncertain
        } else {
            Presence::Present
        }
    }

    /// Records that a topic has replaced one whose metadata the client no longer has.
    pub(crate) fn note_recreated(&mut self, name: &str) {
        self.0
            .get_mut(name)
            .into_iter()
            .for_each(Topic::note_recreated);
    }

    /// Applies one topic of a Metadata response.
    pub(super) fn on_response(
        &mut self,
        now: Time,
        config: &Config,
        found: &MetadataResponseTopic<'_>,
        fx: &mut dyn Emit,
    ) {
        let name = found.name.as_deref().unwrap_or_default();
        let Some(topic) = self.0.get_mut(name) else {
            return;
        };
        match found.error_code {
            0 => topic.on_response(now, config, found, fx),
            code => topic.on_error(now, config, name, code),
        }
        topic.first_count.get_or_insert(topic.leaders.len());
    }
}
