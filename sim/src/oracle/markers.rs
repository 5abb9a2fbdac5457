//! Transactional records and markers agree with the coordinator's log when they are committed.
//!
//! - A transactional batch belongs to a transaction that includes its partition and has not
//!   completed. Otherwise no marker would ever end it.
//! - A marker that ends open records carries out the decision that the coordinator has committed
//!   for them. A late or repeated marker must not end the producer's next transaction.
//! - The coordinator completes a transaction only when none of its records is open.

use std::collections::BTreeSet;

use ottla_record::{Batch, COMMIT, control_kind};

use super::{Oracle, Scene, Verdict, fired};
use crate::history::{Partition, Seen};
use crate::observer::{ClusterEvent, StoredBatch};
use crate::on_disk::DECOMPRESSED_LIMIT;
use crate::transaction_log::{self, ONGOING, PREPARE_ABORT, PREPARE_COMMIT, TransactionLog};
use crate::transactions;

const NAME: &str = "markers";

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Markers {
    log: TransactionLog,
    /// The producers that have committed records without a marker, and where.
    open: BTreeSet<(i64, Partition)>,
}

impl Oracle for Markers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let Seen::Cluster(ClusterEvent::Committed(partition, batches)) = seen else {
            return Ok(());
        };
        if &*scene.observer.partitions[partition].topic == transactions::TOPIC {
            transaction_log::replay(&mut self.log, scene.media, batches)
                .or_else(|why| fired(NAME, why))?;
            return self.open.iter().try_for_each(|(producer, partition)| {
                self.check_open(scene, *producer, *partition)
            });
        }
        for batch in batches.iter().filter(|it| it.header.is_transactional()) {
            let producer = batch.header.producer_id;
            if !batch.header.is_control() {
                self.open.insert((producer, *partition));
                self.check_open(scene, producer, *partition)?;
            } else if self.open.remove(&(producer, *partition)) {
                self.check_marker(scene, *partition, batch)?;
            }
        }
        Ok(())
    }
}

impl Markers {
    /// The state of the producer's transaction, if that includes the partition.
    fn status(&self, scene: &Scene<'_>, producer: i64, partition: Partition) -> Option<i8> {
        let topic = &scene.observer.partitions.get(&partition)?.topic;
        let transaction = self.log.values().find(|it| it.producer.0 == producer)?;
        let is_included = transaction
            .partitions
            .contains(&(topic.to_string(), partition.index));
        is_included.then_some(transaction.status)
    }

    fn check_open(&self, scene: &Scene<'_>, producer: i64, partition: Partition) -> Verdict {
        let Some(truth) = scene.observer.partitions.get(&partition) else {
            return Ok(());
        };
        if let Some(ONGOING | PREPARE_COMMIT | PREPARE_ABORT) =
            self.status(scene, producer, partition)
        {
            return Ok(());
        }
        let logged = self.log.values().find(|it| it.producer.0 == producer);
        fired(
            NAME,
            format!(
                "{} has open records of producer {producer}, but its coordinator has {logged:?}",
                truth.log.dir
            ),
        )
    }

    fn check_marker(
        &self,
        scene: &Scene<'_>,
        partition: Partition,
        marker: &StoredBatch,
    ) -> Verdict {
        let bytes = marker.bytes(scene.media);
        let records = Batch::parse(&bytes)
            .ok()
            .and_then(|batch| batch.records(DECOMPRESSED_LIMIT).ok());
        let commits = records.is_some_and(|it| {
            it.iter()
                .flatten()
                .any(|it| control_kind(it.key) == Ok(COMMIT))
        });
        let (kind, decision) = if commits {
            ("COMMIT", PREPARE_COMMIT)
        } else {
            ("ABORT", PREPARE_ABORT)
        };
        let (producer, offset) = (marker.header.producer_id, marker.header.base_offset);
        let status = self.status(scene, producer, partition);
        if status == Some(decision) {
            return Ok(());
        }
        let dir = &scene.observer.partitions[&partition].log.dir;
        fired(
            NAME,
            format!(
                "{dir}: the {kind} marker at offset {offset} ends a transaction of producer {producer} whose status is {status:?}"
            ),
        )
    }
}
