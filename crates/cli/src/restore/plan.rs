//! What restoring one topic gives: its configs, its offsets, and the records that it would lack.

use std::collections::BTreeMap;

use ottla_client::admin::CreateTopic;
use ottla_formats::manifest::{
    MIN_LEADER_EPOCH, Manifest, RESTORE_COPY, RESTORE_SOURCE, RESTORE_TIME,
};
use ottla_machine::{Now, Offset, Time, WallMs};
use ottla_operations::units::{count, now_ms};
use serde::Serialize;

use super::stored::Stored;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";

pub(super) struct Plan<'a> {
    pub topic: &'a Stored,
    pub name: &'a str,
    /// Whether it has yet to be created.
    pub is_new: bool,
    partitions: i32,
    configs: BTreeMap<String, String>,
    /// Whether the user has chosen the retention, and so expects its effect.
    has_chosen_retention: bool,
    /// The limits that the manifests do not record, because version 0.2.0 wrote them.
    unknown_limits: Vec<&'static str>,
}

#[derive(Serialize)]
pub(super) struct Row<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub source: &'a str,
    pub start_offset: i64,
    pub end_offset: i64,
    pub bytes: u64,
    pub last_timestamp: Option<i64>,
    /// The directories of the segments that have left the log, and are not restored.
    pub detached: Vec<String>,
}

impl<'a> Plan<'a> {
    pub fn new(topic: &'a Stored, overrides: &[(String, String)]) -> Plan<'a> {
        let description = &topic.latest().expect("a live topic has a manifest").topic;
        let mut configs: BTreeMap<String, String> = description.configs.iter().cloned().collect();
        // These concern the lost cluster's brokers, or its own restore.
        configs.retain(|name, _| {
            !name.ends_with(".replication.throttled.replicas")
                && ![MIN_LEADER_EPOCH, RESTORE_COPY].contains(&name.as_str())
        });
        configs.extend(overrides.iter().cloned());
        let mut unknown_limits = vec![RETENTION_MS, RETENTION_BYTES];
        unknown_limits.retain(|name| !configs.contains_key(*name));
        for name in &unknown_limits {
            configs.insert((*name).to_owned(), "-1".to_owned());
        }
        let owners = topic.manifests.values().map(|it| it.owner.0);
        let epoch = owners.max().unwrap_or(0).saturating_add(1);
        configs.insert(RESTORE_SOURCE.into(), format!("{}/{epoch}", topic.dir));
        configs.insert(RESTORE_TIME.into(), now_ms().to_string());
        Plan {
            topic,
            name: &description.name,
            is_new: true,
            partitions: description.partitions,
            configs,
            has_chosen_retention: overrides.iter().any(|it| it.0 == RETENTION_MS),
            unknown_limits,
        }
    }

    /// The plan for a topic that an earlier run has created.
    pub fn of_existing(self) -> Plan<'a> {
        Plan {
            is_new: false,
            ..self
        }
    }

    pub fn creation(&self, replication_factor: Option<i16>) -> CreateTopic {
        CreateTopic {
            topic: self.name.into(),
            partitions: Some(self.partitions),
            replication_factor,
            assignment: Vec::new(),
            configs: self.configs.clone(),
            validate_only: false,
        }
    }

    /// A limit of the retention, or -1. The brokers reject an invalid one.
    fn limit(&self, name: &str) -> i64 {
        let policy = self.configs.get("cleanup.policy");
        if policy.is_some_and(|it| !it.contains("delete")) {
            return -1;
        }
        self.configs[name].trim().parse().unwrap_or(-1)
    }

    /// The log start offset that these limits leave now.
    fn start_of(manifest: &Manifest, limits: (i64, i64)) -> Offset {
        let now = Now::new(Time::ZERO, WallMs(now_ms()));
        manifest.retained_from(Offset(0), 0, limits, now)
    }

    pub fn rows(&self) -> impl Iterator<Item = Row<'a>> {
        let limits = (self.limit(RETENTION_MS), self.limit(RETENTION_BYTES));
        (0..self.partitions).map(move |partition| {
            let manifest = self.topic.manifests.get(&partition);
            let start = manifest.map_or(Offset(0), |it| Plan::start_of(it, limits));
            let segments = manifest.map_or(&[][..], |it| it.segments_from(start));
            let newest = segments.iter().map(|it| it.max_timestamp).max();
            let dir = format!("{}/{partition}", self.topic.dir);
            let detached = manifest.into_iter().flat_map(|manifest| {
                let segments = manifest.detached.iter();
                segments.map(|it| manifest.dir_of(&dir, it))
            });
            Row {
                topic: self.name,
                partition,
                source: &self.topic.dir,
                start_offset: start.0,
                end_offset: manifest.map_or(0, |it| it.end().0),
                bytes: segments.iter().map(|it| it.size).sum(),
                last_timestamp: newest.filter(|it| 0 <= *it),
                detached: detached.collect(),
            }
        })
    }

    /// Describes the records that `retention.ms` deletes immediately, if there are any.
    fn expiry(&self) -> Option<String> {
        let limit = self.limit(RETENTION_MS);
        let expired = |it: &Manifest| Plan::start_of(it, (limit, -1)).0 - it.start.0;
        let offsets: i64 = self.topic.manifests.values().map(expired).sum();
        (0 < offsets).then(|| {
            format!(
                "{RETENTION_MS}={limit} immediately deletes {} of topic {}. To keep them, add -c \
                 {RETENTION_MS}=-1.",
                count(offsets, "offset"),
                self.name
            )
        })
    }

    /// What the user should know, although the topic is complete.
    pub fn warnings(&self) -> Vec<String> {
        let name = self.name;
        let mut warnings = Vec::new();
        if !self.unknown_limits.is_empty() {
            warnings.push(format!(
                "the store does not record {} of topic {name}, so the topic gets no limit; set one \
                 with `ottla topic alter`",
                self.unknown_limits.join(" or ")
            ));
        }
        if self.has_chosen_retention {
            warnings.extend(self.expiry());
        }
        let detached = self.topic.manifests.values().map(|it| it.detached.len());
        if let segments @ 1.. = detached.sum::<usize>() {
            warnings.push(format!(
                "topic {name} has {} with records that have left its log after an unclean election \
                 or the restore of a backup. They are not restored; --json lists them as \
                 `detached`",
                count(segments, "segment")
            ));
        }
        warnings
    }

    /// The records that the topic would lack. `missing` has the partitions and paths of the
    /// segments that are not in the store.
    pub fn losses(&self, missing: Vec<(i32, String)>) -> Vec<String> {
        let name = self.name;
        let mut losses = Vec::new();
        if !self.has_chosen_retention {
            losses.extend(self.expiry());
        }
        let lacks_manifest = |index: &i32| !self.topic.manifests.contains_key(index);
        let empty: Vec<i32> = (0..self.partitions).filter(lacks_manifest).collect();
        if let Some(first) = empty.first() {
            losses.push(format!(
                "The store has no manifest for {} of topic {name}, such as {}/{first}/manifest.",
                count(empty.len(), "partition"),
                self.topic.dir
            ));
        }
        if let Some((partition, path)) = missing.first() {
            losses.push(format!(
                "The store lacks {} of topic {name}, such as {path} of partition {partition}.",
                count(missing.len(), "segment")
            ));
        }
        losses
    }
}

#[cfg(test)]
mod tests {
    use super::super::stored::testing::topic;
    use super::*;

    #[test]
    fn retention_deletes_restored_records_only_if_the_user_has_chosen_it() {
        let week = (RETENTION_MS.to_owned(), "604800000".to_owned());
        let mut stored = topic("a/1", "t", None, 100, 10);
        let unknown = Plan::new(&stored, &[]);
        assert_eq!(unknown.creation(None).configs[RETENTION_MS], "-1");
        assert_eq!(unknown.losses(Vec::new()), [""; 0]);

        let chosen = Plan::new(&stored, std::slice::from_ref(&week));
        assert_eq!(chosen.losses(Vec::new()), [""; 0]);
        assert_eq!(chosen.rows().next().map(|it| it.start_offset), Some(100));

        let manifest = stored.manifests.get_mut(&0).expect("one partition");
        manifest.topic.configs.push(week);
        let losses = Plan::new(&stored, &[]).losses(Vec::new());
        assert!(losses[0].contains("immediately deletes 100 offsets"));
    }
}
