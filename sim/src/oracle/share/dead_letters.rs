//! The rules for dead letters (`dead-letters`, KIP-1191):
//!
//! - A rejected or exhausted record is archived only after its dead letter is committed. The
//!   exception is a record that the log may no longer have.
//! - Only a record that was stored as Archiving gets a dead letter, and a copy has its value. An
//!   offset that never had a record gets none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::Image;
use ottla_record::Batch;

use super::partition::Failed;
use super::sources::{self, Source};
use crate::history::RecordId;
use crate::history::batch;
use crate::oracle::Scene;
use crate::readers::on_disk;
use crate::readers::share_log::Key;
use crate::script::Nanos;

const TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";

/// The origin of a dead letter, as its headers state it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub index: i32,
    pub offset: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct DeadLetters {
    committed: BTreeSet<Origin>,
    /// Since when all brokers have known each group's dead-letter topic.
    enabled_at: BTreeMap<Arc<str>, Nanos>,
}

impl DeadLetters {
    /// Notes whether all brokers know the group's dead-letter topic by now.
    pub fn watch(&mut self, scene: &Scene<'_>, group: &Arc<str>) {
        let creates = "errors.deadletterqueue.auto.create.topics.enable";
        let is_enabled = |image: &Image| {
            let topic = sources::config(image, group, TOPIC_CONFIG);
            let exists =
                |it| scene.script.settings.contains_key(creates) || image.topic_named(it).is_some();
            image.feature("share.version") >= 2 && topic.is_some_and(exists)
        };
        let mut brokers = scene.nodes.iter().filter_map(|it| it.broker);
        if !self.enabled_at.contains_key(group)
            && is_enabled(scene.observer.image())
            && brokers.all(|it| is_enabled(it.image()))
        {
            self.enabled_at.insert(Arc::clone(group), scene.at);
        }
    }

    /// Adds a committed batch, and returns the origin and the record id of each dead letter.
    pub fn on_batch(&mut self, bytes: &[u8]) -> Option<Vec<(Origin, Option<RecordId>)>> {
        let batch = Batch::parse(bytes).ok()?;
        let records = batch.records(on_disk::DECOMPRESSED_LIMIT).ok()?;
        let ids = batch::show(bytes).batches.pop()?.records;
        let mut letters = Vec::new();
        for (record, (_, _, id, _)) in records.iter().zip(ids) {
            let record = record.ok()?;
            let header = |name: &str| {
                let name = format!("__dlq.errors.{name}");
                let found = record.headers().find(|it| it.key == name.as_bytes())?;
                std::str::from_utf8(found.value?).ok()
            };
            let origin = Origin {
                group: header("group")?.into(),
                topic: header("topic")?.into(),
                index: header("partition")?.parse().ok()?,
                offset: header("offset")?.parse().ok()?,
            };
            self.committed.insert(origin.clone());
            letters.push((origin, id));
        }
        Some(letters)
    }

    /// Checks a record that has just been archived.
    pub fn check(
        &self,
        scene: &Scene<'_>,
        (key, source): (&Key, &Source),
        failed: Failed,
    ) -> Result<(), String> {
        let origin = Origin {
            group: Arc::clone(&key.0),
            topic: Arc::clone(&source.topic),
            index: key.1.index,
            offset: failed.offset,
        };
        let produced_at = source.records.get(&failed.offset).map(|it| it.committed_at);
        let failed_after = failed.archiving_since.or(produced_at);
        let enabled_at = self.enabled_at.get(&key.0);
        let is_due = enabled_at.is_some_and(|at| Some(*at) < failed_after);
        let topic = sources::config(scene.observer.image(), &key.0, TOPIC_CONFIG);
        if !is_due
            || self.committed.contains(&origin)
            || !topic.is_some_and(|it| sources::is_observed(scene, it))
        {
            return Ok(());
        }
        Err(format!("{failed:?} is archived without a dead letter"))
    }
}
