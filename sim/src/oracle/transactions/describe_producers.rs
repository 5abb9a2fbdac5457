//! Every open replica responds to DescribeProducers, not only the leader (KIP-664).
//! `kafka-transactions.sh find-hanging` stops at the first partition that a broker rejects.

use std::collections::BTreeMap;

use ottla_machine::NodeId;
use ottla_protocol::ErrorCode;

use crate::history::{Reply, Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::observer::ReplicaState;
use crate::script::{Operation, Place};

const NAME: &str = "describe-producers";

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct DescribeProducers {
    /// The requests in flight whose replica has been open since they were sent.
    servable: BTreeMap<u64, (NodeId, Place)>,
}

impl Oracle for DescribeProducers {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) => {
                if let Request::Admin(Operation::DescribeProducers { place, .. }) = sent.body
                    && is_open(scene, sent.node, place)
                {
                    self.servable.insert(sent.number, (sent.node, place));
                }
            }
            Seen::Lost(sent) => drop(self.servable.remove(&sent.number)),
            Seen::Responded(sent, Reply::Admin { error }) => {
                if let Some((node, place)) = self.servable.remove(&sent.number)
                    && *error == ErrorCode::NotLeaderOrFollower.code()
                {
                    return fired!("node {node} has {place:?}, but does not describe it");
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        self.servable
            .retain(|_, (node, place)| is_open(scene, *node, *place));
        Ok(())
    }
}

fn is_open(scene: &Scene<'_>, node: NodeId, place: Place) -> bool {
    let Some(broker) = scene.view(node).broker else {
        return false;
    };
    // The broker may still have the log of an earlier topic or assignment.
    let topic = broker.image().topic_named(&Place::topic_name(place.topic));
    let assigned = topic.map(|it| it.id).filter(|id| {
        let partition = broker.image().partition(*id, place.partition);
        partition.is_some_and(|it| it.replicas.contains(&node))
    });
    broker.logs().any(|it| {
        (Some(it.id.topic_id), it.id.index) == (assigned, place.partition)
            && ReplicaState::of(&it).is_some()
    })
}
