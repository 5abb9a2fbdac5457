//! Checks one partition directory: its segments (`batches`), and the files that accompany them.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_log::checkpoint::{parse_epochs, parse_partition_metadata};
use ottla_log::files::{FileName, ProducerEntry, producer_snapshot};
use ottla_machine::Offset;
use ottla_protocol::Uuid;

use super::batches::{self, Contents, Expected};
use super::findings::Findings;
use crate::data_directory::{names, newest_snapshot};

struct PartitionCheck<'a> {
    path: PathBuf,
    name: &'a str,
    known: Expected<'a>,
    findings: &'a mut Findings,
}

/// Checks a partition and returns its summary line. `topic_id` is `None` without metadata, and
/// `Some(None)` if the metadata lacks the topic.
pub fn check(
    root: &Path,
    name: &str,
    mut known: Expected<'_>,
    topic_id: Option<Option<[u8; 16]>>,
    findings: &mut Findings,
) -> String {
    let path = root.join(name);
    let entries = match names(&path) {
        Ok(entries) => entries,
        Err(error) => {
            findings.error(name, None, format!("{error}; check its permissions"));
            return format!("{name}: cannot be read");
        }
    };
    // The next start completes a segment swap, which may leave gaps.
    let is_swap = |entry: &String| matches!(FileName::of(entry), FileName::SwappedSegment(_));
    if entries.iter().any(is_swap) {
        known.compacted_to = Offset(i64::MAX);
    }
    let contents = batches::check((root, name), &entries, &known, findings);
    let start = known.log_start.max(contents.offsets.start);
    let mut checker = PartitionCheck {
        path,
        name,
        known,
        findings,
    };
    checker.check_topic_id(&entries, topic_id);
    checker.check_file_names(&entries);
    checker.validate_epochs();
    checker.check_first_segment(&entries, contents.offsets.start);
    checker.check_snapshots(&entries, &contents);
    let (segments, end) = (contents.segments, contents.offsets.end);
    let word = if segments == 1 { "segment" } else { "segments" };
    let mut line = format!("{name}: {segments} {word}, offsets {start} to {end}");
    if let Some(first) = contents.open.values().min() {
        line += &format!(", open transaction from offset {first}");
    }
    line
}

impl PartitionCheck<'_> {
    fn file(&self, file: impl std::fmt::Display) -> String {
        format!("{}/{file}", self.name)
    }

    fn read(&self, file: &str) -> Option<Vec<u8>> {
        fs::read(self.path.join(file)).ok()
    }

    fn check_topic_id(&mut self, entries: &[String], topic_id: Option<Option<[u8; 16]>>) {
        const FILE: &str = "partition.metadata";
        let has_batches = entries.iter().any(|entry| entry.ends_with(".log"));
        let id = match self
            .read(FILE)
            .map(|bytes| parse_partition_metadata(&bytes))
        {
            Some(Ok(id)) => id,
            Some(Err(why)) => {
                let text = format!(
                    "{why}: Kafka cannot start with this file; Ottla rewrites it at the next start"
                );
                return self.findings.error(self.file(FILE), None, text);
            }
            None if has_batches => {
                let text = "the file is missing: Kafka would mark the partition as stray and create an empty one; Ottla rewrites the file at the next start";
                return self.findings.error(self.file(FILE), None, text);
            }
            None => return,
        };
        match topic_id {
            Some(Some(known)) if known != id => self.findings.note(
                self.file(FILE),
                None,
                format!(
                    "topic id {} belongs to an earlier topic of this name; the next start marks the partition as stray",
                    Uuid(id)
                ),
            ),
            Some(None) => self.findings.note(
                self.name,
                None,
                "the topic does not exist, so the partition is not served",
            ),
            _ => {}
        }
    }

    /// Reports names that Kafka treats as segment files but cannot parse.
    fn check_file_names(&mut self, entries: &[String]) {
        for entry in entries {
            let like = [".log", ".index", ".timeindex", ".txnindex", ".snapshot"];
            if FileName::of(entry) == FileName::Unknown
                && like.iter().any(|suffix| entry.ends_with(suffix))
            {
                let text = "the name does not start with an offset: Kafka cannot start with this file, and Ottla ignores it";
                self.findings.error(self.file(entry), None, text);
            }
        }
    }

    fn validate_epochs(&mut self) {
        const FILE: &str = "leader-epoch-checkpoint";
        if let Some(bytes) = self.read(FILE)
            && let Err(why) = parse_epochs(&bytes)
        {
            let text = format!(
                "{why}: Kafka cannot start with this file; Ottla rebuilds it at the next start"
            );
            self.findings.error(self.file(FILE), None, text);
        }
    }

    /// A clean shutdown completes segment deletions, so an orphaned index shows a lost segment.
    fn check_first_segment(&mut self, entries: &[String], first: Offset) {
        let is_alone = |entry: &&String| matches!(FileName::of(entry), FileName::OffsetIndex(base) if base < first.0);
        if self.known.clean
            && self.known.compacted_to < first
            && self.known.log_start < first
            && let Some(index) = entries.iter().find(is_alone)
        {
            let text = format!(
                "the segment of this index is missing, so the log starts at offset {first}; if you need the earlier records, restore it from a backup"
            );
            self.findings.error(self.file(index), None, text);
        }
    }

    fn check_snapshots(&mut self, entries: &[String], contents: &Contents) {
        let mut any = false;
        for entry in entries {
            let FileName::Snapshot(offset) = FileName::of(entry) else {
                continue;
            };
            any = true;
            let parsed = self.read(entry).as_deref().and_then(producer_snapshot);
            let what = match parsed {
                Some(producers) => match producers.iter().find(|one| is_ahead(one, offset)) {
                    Some(ahead) => format!(
                        "producer {} has offset {}, which is not below the snapshot's offset",
                        ahead.id, ahead.last_offset
                    ),
                    None => continue,
                },
                None => "the snapshot is incomplete or fails its CRC check".to_owned(),
            };
            let text = format!("{what}; Ottla rebuilds the producer state from the log");
            // A start loads only the newest snapshot.
            let is_newest = newest_snapshot(entries) == Some(offset);
            match is_newest && Offset(offset) < self.known.durable_to() {
                true => self.findings.error(self.file(entry), None, text),
                false => self.findings.note(self.file(entry), None, text),
            }
        }
        if self.known.clean && !any && contents.has_producers {
            let text = "the producer snapshot is missing: Kafka would lose its producer state and accept duplicates; start and stop Ottla to rebuild it";
            self.findings.error(self.name, None, text);
        }
    }
}

fn is_ahead(producer: &ProducerEntry, offset: i64) -> bool {
    producer.last_offset >= offset || producer.transaction.is_some_and(|first| first >= offset)
}
