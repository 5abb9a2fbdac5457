//! Checks that a snapshot from the leader continues this node's metadata, before it replaces the log.
//! A topic that is missing from the snapshot counts as deleted, so a snapshot of another history
//! would destroy data. The quorum compares logs by itself, but cannot read a snapshot's records.
//!
//! Topic ids, incarnation ids and directory ids are random, so two histories that share one have the
//! same origin. A partition epoch that has gone back, or a registration at an offset where this node
//! has seen none, shows a history that was rolled back.

use bytes::Bytes;
use ottla_machine::NodeId;
use ottla_metadata::Image;
use ottla_protocol::messages::{MetadataRecord, RegisterBrokerRecord};
use ottla_quorum::OTHER_HISTORY;

use super::MetadataNode;

/// What the records of a snapshot have shown so far.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotCheck {
    same_origin: bool,
}

impl SnapshotCheck {
    /// Compares a record with `known`, the committed metadata of `node`.
    fn compare(&mut self, known: &Image, node: NodeId, value: &[u8]) -> Result<(), String> {
        match MetadataRecord::decode(value) {
            Ok(MetadataRecord::RegisterBroker(record)) => {
                return self.compare_broker(known, node, &record);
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

    fn compare_broker(
        &mut self,
        known: &Image,
        node: NodeId,
        record: &RegisterBrokerRecord<'_>,
    ) -> Result<(), String> {
        let own = known.broker(NodeId(record.broker_id));
        // A broker epoch is the offset of the registration, so this node has seen the earlier ones.
        let is_known = own.is_some_and(|own| own.epoch == record.broker_epoch);
        if record.broker_epoch <= known.offset.0 && !is_known {
            return Err(format!(
                "it has another registration of broker {} at offset {}",
                record.broker_id, record.broker_epoch
            ));
        }
        let Some(own) = own else { return Ok(()) };
        // Kafka's brokers register with any controller that has their cluster id. A broker with data
        // at stake therefore relies on its own directories only.
        let counts = own.id == node || known.broker(node).is_none();
        let same_directory = record.log_dirs.iter().any(|dir| own.dirs.contains(dir));
        let same_registration =
            (record.incarnation_id, record.broker_epoch) == (own.incarnation, own.epoch);
        self.same_origin |= same_registration || counts && same_directory;
        Ok(())
    }

    /// The verdict after the last record. A node that knows no topics has nothing to lose.
    fn finish(&self, known: &Image) -> Result<(), String> {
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
        let (known, node) = (self.fold.image(), self.settings.booted.meta.node_id);
        let check = &mut self.offered;
        let compared = values
            .iter()
            .try_for_each(|value| check.compare(known, node, value));
        let verdict = compared.and_then(|()| if last { check.finish(known) } else { Ok(()) });
        verdict.map_err(|found| {
            format!("the controller's snapshot does not continue this node's metadata: {found}. {OTHER_HISTORY}")
        })
    }
}
