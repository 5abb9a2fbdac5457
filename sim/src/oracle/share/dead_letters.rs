//! The rules for dead letters (`dead-letters`, KIP-1191):
//!
//! - A rejected or exhausted record is archived only after its dead letter is committed, unless its
//!   group has turned dead letters off or the log may no longer have it.
//! - In an automatic topic, it has the record, unless the group has turned copies off.
//! - Only a record that was stored as Archiving gets a dead letter, and a copy has its key,
//!   value and headers. An offset that never had a record gets none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::config::dead_letters::{TOPIC_NAME, automatic_topic};
use ottla_record::Batch;

use super::sources::{self, Source};
use crate::history::batch;
use crate::oracle::Scene;
use crate::readers::on_disk;
use crate::readers::share_log::Key;

const COPIES_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";
const HEADER_PREFIX: &str = "__dlq.errors.";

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
    /// The hashes of the copies in each origin's dead letters.
    committed: BTreeMap<Origin, BTreeSet<u64>>,
}

impl DeadLetters {
    /// Adds a committed batch, and returns the origin of each dead letter, and the hash of its copy.
    pub fn on_batch(&mut self, bytes: &[u8]) -> Option<Vec<(Origin, Option<u64>)>> {
        let batch = Batch::parse(bytes).ok()?;
        let records = batch.records(on_disk::DECOMPRESSED_LIMIT).ok()?;
        let mut letters = Vec::new();
        for record in &records {
            let record = record.ok()?;
            let header = |name: &str| {
                let name = format!("{HEADER_PREFIX}{name}");
                let found = record.headers().find(|it| it.key == name.as_bytes())?;
                std::str::from_utf8(found.value?).ok()
            };
            let origin = Origin {
                group: header("group")?.into(),
                topic: header("topic")?.into(),
                index: header("partition")?.parse().ok()?,
                offset: header("offset")?.parse().ok()?,
            };
            let headers = record.headers().map(|it| (it.key, it.value));
            let own = headers.filter(|(key, _)| !key.starts_with(HEADER_PREFIX.as_bytes()));
            // Every record of the clients has a key or a value.
            let is_copy = record.key.is_some() || record.value.is_some();
            let copy = is_copy.then(|| batch::content(record.key, record.value, own));
            let copies = self.committed.entry(origin.clone()).or_default();
            copies.extend(copy);
            letters.push((origin, copy));
        }
        Some(letters)
    }

    /// Checks a record that has just been archived.
    pub fn check(
        &self,
        scene: &Scene<'_>,
        (key, source): (&Key, &Source),
        offset: i64,
    ) -> Result<(), String> {
        let origin = Origin {
            group: Arc::clone(&key.0),
            topic: Arc::clone(&source.topic),
            index: key.1.index,
            offset,
        };
        let config = |name| sources::config(scene.observer.image(), &key.0, name);
        let automatic = automatic_topic(&key.0, &source.topic);
        let mut topics = config(TOPIC_NAME).into_iter().chain([automatic.as_str()]);
        if config(TOPIC_NAME) == Some("") || !topics.all(|it| sources::is_observed(scene, it)) {
            return Ok(());
        }
        let record = source.records.get(&offset);
        let must_copy = config(TOPIC_NAME).is_none() && config(COPIES_RECORDS) != Some("false");
        match self.committed.get(&origin) {
            None => Err(format!("offset {offset} is archived without a dead letter")),
            Some(copies) if must_copy && record.is_some_and(|it| !copies.contains(&it.content)) => {
                Err(format!(
                    "the dead letter of offset {offset} lacks its record"
                ))
            }
            Some(_) => Ok(()),
        }
    }
}
