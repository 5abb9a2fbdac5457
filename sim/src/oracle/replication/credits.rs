//! A leader credits a follower only with records that the follower has really promised, for
//! partitions and for the metadata log.
//!
//! A credit is compared with the follower's own state while both are in the same leader epoch. A
//! replica that has been reopened in that epoch is exempt, because the credit may be for its
//! earlier log. So is a node that has lost its disk or metadata files, until it has caught up.
//!
//! If corruption takes committed records that an intact voter was credited with, the voter knows
//! of the loss when it opens its log. It could otherwise elect a leader that lacks them.

use std::collections::BTreeMap;

use ottla_broker::Broker;
use ottla_machine::{LeaderEpoch, NodeId, Owner};

use crate::history::{Partition, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired, require};
use crate::readers::observer::{ReplicaState, snapshot_end};
use crate::script::topology::{MAX_NODES, index};

const NAME: &str = "credits";

/// A process, and one opening of a log in it.
type Incarnation = (u32, Owner);

/// See the module documentation.
#[derive(Default)]
pub struct Credits {
    /// The last epoch that each replica has followed, and its first incarnation that did.
    followers: BTreeMap<(NodeId, Partition), (LeaderEpoch, Incarnation)>,
    has_lost_metadata: [bool; MAX_NODES],
    /// The committed offset that each voter was credited with, until it is checked after a loss.
    committed: [i64; MAX_NODES],
}

impl Oracle for Credits {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        if matches!(seen, Seen::DiskLost | Seen::MetadataCorrupted) {
            let node = index(scene.node);
            if self.has_lost_metadata[node] || matches!(seen, Seen::DiskLost) {
                self.committed[node] = 0;
            }
            self.has_lost_metadata[node] = true;
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        let Some(broker) = scene.broker.filter(|_| scene.script.is_cluster()) else {
            return Ok(());
        };
        for replica in replicas {
            self.check_replica(scene, broker, replica.partition)?;
        }
        self.check_loss_is_known(scene, broker)?;
        self.check_quorum(scene, broker)
    }
}

impl Credits {
    fn check_replica(
        &mut self,
        scene: &Scene<'_>,
        broker: &Broker,
        partition: Partition,
    ) -> Verdict {
        let Some(replica) = broker.replica(partition.id()).and_then(|it| it.replica()) else {
            return Ok(());
        };
        let Some(leader) = replica.leader() else {
            let current = (replica.followed(), (scene.life, replica.log().owner()));
            let first = self
                .followers
                .entry((scene.node, partition))
                .or_insert(current);
            if first.0 < current.0 {
                *first = current;
            }
            return Ok(());
        };
        for (node, credited) in leader.promises() {
            let Some(first) = self.followers.get(&(node, partition)) else {
                continue;
            };
            let view = scene.view(node);
            let own = view.broker.and_then(|it| it.replica(partition.id()));
            let Some(follower) = own.filter(|it| it.is_open()).and_then(|it| it.replica()) else {
                continue;
            };
            let is_comparable = *first == (leader.epoch(), (view.life, follower.log().owner()));
            let promised = follower.highest_promise();
            if is_comparable && promised < credited {
                return fired!(
                    "{}: leader {} credits node {node} with offset {credited}, but it has promised {promised}",
                    scene.name(partition),
                    scene.node
                );
            }
        }
        Ok(())
    }

    fn check_loss_is_known(&mut self, scene: &Scene<'_>, broker: &Broker) -> Verdict {
        let node = index(scene.node);
        let is_due = self.has_lost_metadata[node] && 0 < self.committed[node];
        let Some(voter) = broker.raft().filter(|_| is_due) else {
            return Ok(());
        };
        let Some(end) = voter.member_log().map(|it| it.assigned().0) else {
            return Ok(());
        };
        let credited = std::mem::take(&mut self.committed[node]);
        require!(
            credited <= end.max(snapshot_end(scene.media)) || voter.has_lost_metadata(),
            "node {} had the committed metadata up to offset {credited}, but trusts a log that ends at {end}",
            scene.node
        )
    }

    fn check_quorum(&mut self, scene: &Scene<'_>, broker: &Broker) -> Verdict {
        let Some(leader) = broker.raft() else {
            return Ok(());
        };
        for (node, credited) in leader.promises() {
            let metadata = &scene.observer.metadata;
            if metadata.voters.iter().any(|it| it.0 == node) && !self.has_lost_metadata[index(node)]
            {
                self.committed[index(node)] = credited.0.min(metadata.log.end());
            }
            let view = scene.nodes.iter().find(|it| it.id == node);
            let Some(follower) = view.and_then(|it| it.broker?.raft()) else {
                continue;
            };
            let log = follower.member_log();
            let Some(log) = log.filter(|_| follower.epoch() == leader.epoch()) else {
                continue;
            };
            let has_lost = &mut self.has_lost_metadata[index(node)];
            *has_lost &= scene.observer.losses[index(node)].is_some() || log.flushed() < credited;
            if !*has_lost && log.flushed() < credited {
                return fired!(
                    "quorum leader {} credits node {node} with offset {credited}, but it has flushed up to {}",
                    scene.node,
                    log.flushed()
                );
            }
        }
        Ok(())
    }
}
