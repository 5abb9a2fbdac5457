//! Once a group has fetched offsets for a topic that it subscribes to, every partition that the
//! topic gains has an offset for as long as the subscription lasts. Without one, a member with
//! `auto.offset.reset=latest` would skip the partition's first records.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::NodeId;

use super::history::{History, is_ever_deleted};
use crate::history::groups::GroupResponse;
use crate::history::{Reply, Seen};
use crate::oracle::{Scene, Verdict, fired};
use crate::script::Nanos;

const NAME: &str = "new-partitions";

#[derive(Default)]
pub struct NewPartitions {
    /// The partition count of each subscribed topic at the group's first OffsetFetch for it.
    first_counts: BTreeMap<Arc<str>, usize>,
    /// When a response first showed that a node has a partition. Its metadata may have changed
    /// while that response was in flight, so only later requests are checked.
    seen_at: BTreeMap<(NodeId, Arc<str>, usize), Nanos>,
}

impl NewPartitions {
    pub fn see(&mut self, scene: &Scene<'_>, history: &History, seen: &Seen<'_>) -> Verdict {
        let Seen::Responded(sent, Reply::Group(GroupResponse::Fetch { error: 0, parts })) = seen
        else {
            return Ok(());
        };
        let setting = scene.script.settings.get("group.new.partitions.from.start");
        if setting.is_some_and(|it| it == "false") || !history.is_basis_of(scene, sent) {
            return Ok(());
        }
        for (named, commit, _) in parts.iter().filter(|(.., error)| *error == 0) {
            let (name, index) = (&named.topic, named.index as usize);
            let Some(topic) = scene.broker.and_then(|it| it.image().topic_named(name)) else {
                continue;
            };
            if !is_subscribed(history, name) || is_ever_deleted(scene, name) {
                continue;
            }
            let count = topic.partitions.len();
            let first_count = *self.first_counts.entry(name.clone()).or_insert(count);
            if !(first_count..count).contains(&index) {
                continue;
            }
            let seen_at = self.seen_at.entry((sent.node, name.clone(), index));
            let is_known = *seen_at.or_insert(scene.at) < sent.at;
            if is_known && commit.offset < 0 && commit.metadata.is_empty() {
                return fired!(
                    "#{}: {name}-{index} was added under {}, but has no offset",
                    sent.number,
                    history.name
                );
            }
        }
        Ok(())
    }

    /// Forgets the topics that the group no longer subscribes to.
    pub fn on_batch(&mut self, history: &History) {
        self.first_counts
            .retain(|topic, _| is_subscribed(history, topic));
    }
}

fn is_subscribed(history: &History, topic: &str) -> bool {
    let mut members = history.group.members();
    members.any(|(_, it)| it.topics.contains(topic))
}
