//! A transaction coordinator's state equals an independent replay of its committed log.
//!
//! This is checked as soon as the coordinator has loaded and all of its log is committed, and at
//! every sweep. The coordinator may keep a removed transactional id if its replica may have missed
//! an expired tombstone ([`Scene::may_have_missed`]).

use std::collections::{BTreeMap, BTreeSet};

use ottla_coordinator::transaction::{Transaction, TransactionStatus};
use ottla_machine::NodeId;

use crate::history::transactions;
use crate::history::{Partition, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::observer::{ClusterEvent, ReplicaState};
use crate::readers::transaction_log::{self, LoggedTransaction, TransactionLog};

const NAME: &str = "transactions-replay";

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct TransactionsReplay {
    logs: BTreeMap<Partition, TransactionLog>,
    /// New coordinators that have not been checked yet.
    loading: BTreeSet<(NodeId, Partition)>,
}

impl Oracle for TransactionsReplay {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let is_ours = |it: &Partition| scene.is_of_topic(*it, transactions::TOPIC);
        match seen {
            Seen::Cluster(ClusterEvent::LeaderEstablished(partition)) if is_ours(partition) => {
                self.loading.retain(|(_, other)| other != partition);
                self.loading.insert((scene.node, *partition));
            }
            Seen::Cluster(ClusterEvent::Committed(partition, batches)) if is_ours(partition) => {
                let log = self.logs.entry(*partition).or_default();
                return transaction_log::replay(log, scene.media, batches)
                    .map_or_else(|why| fired(NAME, why), |_| Ok(()));
            }
            _ => {}
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        match self.loading.iter().any(|(node, _)| *node == scene.node) {
            true => self.sweep(scene),
            false => Ok(()),
        }
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        for (id, state, end) in scene.broker.iter().flat_map(|broker| broker.transactions()) {
            let partition = Partition::new(id.topic_id.0, id.index);
            if !scene.has_committed(partition, end.0, scene.at) {
                continue;
            }
            self.loading.remove(&(scene.node, partition));
            let loaded = state
                .all()
                .iter()
                .map(|(id, it)| (id.to_string(), as_logged(it)));
            let (loaded, logged): (TransactionLog, _) =
                (loaded.collect(), &*self.logs.entry(partition).or_default());
            let may_keep_removed = scene.may_have_missed(partition, 0);
            if let Some(key) = loaded
                .keys()
                .filter(|_| !may_keep_removed)
                .chain(logged.keys())
                .find(|key| loaded.get(*key) != logged.get(*key))
            {
                let (loaded, logged) = (loaded.get(key), logged.get(key));
                return fired!(
                    "node {} has {loaded:?} for {key:.20}, but its log has {logged:?}",
                    scene.node
                );
            }
        }
        Ok(())
    }
}

fn as_logged(transaction: &Transaction) -> LoggedTransaction {
    let topics = transaction.partitions.iter();
    let partitions =
        topics.flat_map(|(topic, all)| all.iter().map(|index| (topic.to_string(), *index)));
    // `ALL` is in the order of Kafka's codes.
    let status = TransactionStatus::ALL
        .iter()
        .position(|it| *it == transaction.status);
    LoggedTransaction {
        producer: (transaction.producer_id.0, transaction.epoch),
        status: status.map_or(-1, |code| code as i8),
        partitions: partitions.collect(),
        other_ids: (
            transaction.previous_producer_id.0,
            transaction.next_producer_id.0,
        ),
        timeout_ms: transaction.timeout_ms,
        started_ms: transaction.started_ms,
        updated_ms: transaction.updated_ms,
        version: transaction.version,
    }
}
