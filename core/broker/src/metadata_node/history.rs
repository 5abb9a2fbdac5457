//! Checks that a snapshot from the leader continues this node's metadata, before it replaces the
//! log. A topic that is missing from the snapshot counts as deleted, so a snapshot of another
//! history would destroy data. The quorum compares logs by itself, but cannot read a snapshot's
//! records.
//!
//! Topic ids, incarnation ids and directory ids are random, so two histories that share one have
//! the same origin. A partition epoch that has gone back, or a registration at an offset where this
//! node has seen none, shows a history that was rolled back.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::NodeId;
use ottla_metadata::Image;
use ottla_protocol::messages::{MetadataRecord, RegisterBrokerRecord};
use ottla_quorum::OTHER_HISTORY;

use super::MetadataNode;

/// The evidence from the snapshot's records so far.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotCheck {
    same_origin: bool,
    /// Each broker's last registration. An earlier one may precede it, to record the epoch in which
    /// the broker last served.
    broker_epochs: BTreeMap<NodeId, i64>,
}

impl SnapshotCheck {
    /// Compares a record with `known`, the committed metadata of `node`.
    fn compare(&mut self, known: &Image, node: NodeId, value: &[u8]) -> Result<(), String> {
        match MetadataRecord::decode(value) {
            Ok(MetadataRecord::RegisterBroker(record)) => {
                self.compare_broker(known, node, &record);
            }
            Ok(MetadataRecord::Topic(record)) => {
                self.same_origin |= known.topic(record.topic_id).is_some();
            }
            Ok(MetadataRecord::Partition(record)) => {
                let own = known.partition(record.topic_id, record.partition_id);
                if own.is_some_and(|own| own.partition_epoch > record.partition_epoch) {
                    let (id, index) = (record.topic_id, record.partition_id);
                    return Err(format!(
                        "it has an older state of partition {index} of topic id {id}"
                    ));
                }
            }
            // The loader reports a record that cannot be read.
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    fn compare_broker(&mut self, known: &Image, node: NodeId, record: &RegisterBrokerRecord<'_>) {
        let id = NodeId(record.broker_id);
        self.broker_epochs.insert(id, record.broker_epoch);
        let Some(own) = known.broker(id) else { return };
        // Kafka's brokers register with any controller that has their cluster id. A broker with
        // data at stake therefore relies on its own directories only.
        let counts = own.id == node || known.broker(node).is_none();
        let same_directory = record.log_dirs.iter().any(|dir| own.dirs.contains(dir));
        let same_registration =
            (record.incarnation_id, record.broker_epoch) == (own.incarnation, own.epoch);
        self.same_origin |= same_registration || counts && same_directory;
    }

    /// The verdict after the last record. A node that knows no topics has nothing to lose.
    fn finish(&self, known: &Image) -> Result<(), String> {
        for (id, epoch) in &self.broker_epochs {
            // A broker epoch is the offset of the registration, so this node has seen earlier ones.
            let is_known = known.broker(*id).is_some_and(|own| own.epoch == *epoch);
            if *epoch <= known.offset.0 && !is_known {
                return Err(format!(
                    "it has another registration of broker {id} at offset {epoch}"
                ));
            }
        }
        if self.same_origin || known.topic_count() == 0 {
            return Ok(());
        }
        Err("it has none of the topics and brokers that this node knows".to_owned())
    }
}

impl MetadataNode {
    /// Checks the next records of the snapshot that is being downloaded. An error stops the node.
    pub(super) fn on_offered(
        &mut self,
        values: &[Bytes],
        first: bool,
        last: bool,
    ) -> Result<(), String> {
        if first {
            self.offered = SnapshotCheck::default();
        }
        let (known, node) = (self.builder.image(), self.settings.booted.meta.node_id);
        let check = &mut self.offered;
        let compared = values
            .iter()
            .try_for_each(|value| check.compare(known, node, value));
        let verdict = compared.and_then(|()| if last { check.finish(known) } else { Ok(()) });
        verdict.map_err(|found| {
            format!(
                "the controller's snapshot does not continue this node's metadata: {found}. \
                 {OTHER_HISTORY}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::{LeaderEpoch, Offset};
    use ottla_metadata::ImageBuilder;

    use super::*;

    fn registration(broker_epoch: i64) -> Bytes {
        let record = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: 2,
            broker_epoch,
            ..RegisterBrokerRecord::default()
        });
        record.encode(record.max_version()).expect("a record")
    }

    /// Checks a snapshot with these registrations on a node that has seen those at 8 and 20.
    fn check(epochs: &[i64]) -> Result<(), String> {
        let mut builder = ImageBuilder::new();
        for epoch in [8, 20] {
            let applied = builder.apply(Offset(epoch), LeaderEpoch(1), &registration(epoch));
            applied.expect("the record fits");
        }
        let mut check = SnapshotCheck::default();
        for epoch in epochs {
            check.compare(builder.image(), NodeId(2), &registration(*epoch))?;
        }
        check.finish(builder.image())
    }

    #[test]
    fn snapshot_may_repeat_the_epoch_in_which_a_broker_last_served() {
        assert_eq!(check(&[8, 20]), Ok(()));
        assert_eq!(check(&[8, 30]), Ok(()));
    }

    #[test]
    fn snapshot_that_ends_with_a_replaced_or_unseen_registration_is_rejected() {
        assert!(check(&[8]).is_err());
        assert!(check(&[8, 15]).is_err());
    }
}
