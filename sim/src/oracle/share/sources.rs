//! The committed records of the topics that share groups consume, and the groups' settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::{Image, Resource, resource_type};

use crate::history::{Partition, RecordId};
use crate::oracle::Scene;
use crate::readers::observer::{LogCursor, PartitionTruth};
use crate::script::Nanos;

/// A committed record that is not a control record.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub id: Option<RecordId>,
    /// The hash of its key, value and headers.
    pub content: u64,
    /// Whether `read_committed` consumers see it, or `None` while its transaction is open.
    pub is_visible: Option<bool>,
}

/// A partition of a subscribed topic. It outlasts the topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Source {
    pub topic: Arc<str>,
    pub created_at: Nanos,
    /// The leader epoch in which its leader last changed.
    pub elected_in: i32,
    pub records: BTreeMap<i64, Record>,
    /// The offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
}

impl Source {
    pub fn on_batch(&mut self, scene: &Scene<'_>, bytes: &[u8]) {
        for batch in scene.ledger.record_ids.show(bytes) {
            let producer = batch.producer.map_or(-1, |it| it.id);
            if batch.is_control() {
                for offset in self.open.remove(&producer).unwrap_or_default() {
                    let record = self.records.entry(offset);
                    record.and_modify(|it| it.is_visible = batch.ends);
                }
                continue;
            }
            for &(offset, _, id, content) in &batch.records {
                if batch.is_transactional() {
                    self.open.entry(producer).or_default().push(offset);
                }
                let record = Record {
                    id,
                    content,
                    is_visible: (!batch.is_transactional()).then_some(true),
                };
                self.records.insert(offset, record);
            }
        }
    }

    /// Whether an offset may have no record that any group could process.
    pub fn may_be_void(&self, scene: &Scene<'_>, partition: Partition, offset: i64) -> bool {
        self.records.get(&offset).is_none_or(|record| {
            scene
                .truth(partition)
                .is_none_or(|it| offset < it.highest_start)
                || self.may_be_compacted(scene, offset, record)
        })
    }

    /// Whether an offset belongs to an aborted transaction. As in Kafka, a restarted leader applies
    /// a marker that is not committed yet. The coordinator's decision is final by then.
    pub fn is_aborted(&self, scene: &Scene<'_>, partition: Partition, offset: i64) -> bool {
        let open = self.open.iter().find(|(_, it)| it.contains(&offset));
        let Some(((producer, _), truth)) = open.zip(scene.truth(partition)) else {
            let record = self.records.get(&offset);
            return record.is_some_and(|it| it.is_visible == Some(false));
        };
        scene.nodes.iter().any(|node| {
            let tail = LogCursor::at(truth.log.end()).read(node.media, &truth.log.dir, i64::MAX);
            let mut markers = tail.iter().filter(|it| it.header.is_control());
            let marker = markers.find(|it| it.header.producer_id == *producer);
            marker.is_some_and(|it| !it.commits(node.media))
        })
    }

    /// Whether compaction may have removed a record.
    pub fn may_be_compacted(&self, scene: &Scene<'_>, offset: i64, record: &Record) -> bool {
        let is_replaced = |id| scene.ledger.may_be_compacted_away(id, offset);
        scene.ledger.compacted.contains(&self.topic)
            && (record.is_visible == Some(false) || record.id.is_none_or(is_replaced))
    }
}

/// The ground truth of a partition, unless it was deleted or has had an unclean election.
pub(super) fn truth<'a>(scene: &Scene<'a>, partition: Partition) -> Option<&'a PartitionTruth> {
    let truth = scene.truth(partition);
    truth.filter(|it| !it.unclean)
}

/// Whether the observer has read all that is committed in a topic. It cannot if a leader commits
/// records and deletes its replica in one turn.
pub(super) fn is_observed(scene: &Scene<'_>, topic: &str) -> bool {
    let mut all = scene.observer.partitions.values();
    all.all(|it| it.highest_watermark <= it.log.end() || *it.topic != *topic)
}

/// A group's own config. Scripts set each at most once.
pub(super) fn config<'a>(image: &'a Image, group: &str, name: &str) -> Option<&'a str> {
    let (kind, group) = (resource_type::GROUP, group.to_owned());
    let values = image.config(&Resource { kind, name: group })?;
    values.get(name).map(String::as_str)
}

pub(super) fn reads_committed(image: &Image, group: &str) -> bool {
    config(image, group, "share.isolation.level") != Some("read_uncommitted")
}

/// The lowest and the highest delivery limit that a leader may apply. A group's own limit is never
/// below the brokers'.
pub(super) fn delivery_limits(scene: &Scene<'_>, group: &str) -> (i16, i16) {
    let least = scene.script.setting("group.share.delivery.count.limit");
    let least = least.unwrap_or(5) as i16;
    let own = config(scene.observer.image(), group, "share.delivery.count.limit");
    (least, own.and_then(|it| it.parse().ok()).unwrap_or(least))
}

/// The wait of a record that has failed `count` times.
pub(super) fn backoff_ms(scene: &Scene<'_>, image: &Image, group: &str, count: i16) -> u64 {
    let number = |name| config(image, group, name).and_then(|it| it.parse::<u64>().ok());
    let inherited = scene.script.setting("group.share.retry.backoff.ms");
    let first = number("share.retry.backoff.ms")
        .or(inherited)
        .unwrap_or(1_000);
    let max = number("share.retry.backoff.max.ms").unwrap_or(60_000);
    (1..count)
        .fold(first, |wait, _| (2 * wait).min(max))
        .max(first)
}
