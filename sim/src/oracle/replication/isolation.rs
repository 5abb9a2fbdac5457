//! A leader that is isolated from all other nodes stops serving its clients, so that they neither
//! wait for it nor get outdated responses.
//!
//! The exceptions are the only voter, a broker that knows no other live broker, one whose
//! partitions have no other replicas, and one that is shutting down.

use std::collections::BTreeMap;

use ottla_broker::Broker;
use ottla_machine::NodeId;

use crate::history::{Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::script::{Nanos, SECOND};

const NAME: &str = "isolation";

/// The lease, and the time for the queries to the other brokers.
const RELEASE_TIME: Nanos = 5 * SECOND;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Isolation {
    /// Since when each isolated node has been a running leader that another could replace.
    since: BTreeMap<NodeId, Nanos>,
}

impl Oracle for Isolation {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Tick => {
                for node in scene.nodes {
                    if !must_release(scene, node.id) {
                        self.since.remove(&node.id);
                        continue;
                    }
                    let since = self.since.entry(node.id).or_insert(scene.at);
                    // The node may have been connected for a moment between two ticks.
                    let away = scene.fault_log.away_since(node.id, scene.at);
                    *since = away.map_or(*since, |away| away.max(*since));
                    let is_overdue = *since + RELEASE_TIME < scene.at;
                    if is_overdue && !node.broker.is_some_and(Broker::rejects_clients) {
                        return fired!("node {} is isolated, but keeps its clients", node.id);
                    }
                }
                Ok(())
            }
            Seen::Responded(sent, _) if is_for_leader(&sent.body) => {
                let away = scene.fault_log.away_since(sent.node, scene.at);
                let since = self
                    .since
                    .get(&sent.node)
                    .map(|it| away.unwrap_or(0).max(*it));
                if since.is_some_and(|it| it + RELEASE_TIME < sent.at)
                    && must_release(scene, sent.node)
                {
                    return fired!("the isolated node responded to request #{}", sent.number);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Other kinds of requests may present themselves as those of a node, which are always served.
fn is_for_leader(body: &Request) -> bool {
    matches!(
        body,
        Request::Produce { .. }
            | Request::ListOffsets { .. }
            | Request::Metadata { .. }
            | Request::Group(_)
    )
}

fn must_release(scene: &Scene<'_>, id: NodeId) -> bool {
    let node = scene.view(id);
    let Some(broker) = node.broker.filter(|_| node.ready && node.is_running) else {
        return false;
    };
    if scene.fault_log.away_since(id, scene.at).is_none() || node.is_controller() {
        return false;
    }
    let image = broker.image();
    let mut led = broker.logs().filter(|it| it.leader_epoch.is_some());
    let is_replaceable = led.any(|log| {
        let partition = image.partition(log.id.topic_id, log.id.index);
        partition.is_some_and(|it| it.replicas.len() > 1)
    });
    is_replaceable
        && image.brokers().any(|it| it.id != id && !it.fenced)
        && !scene.fault_log.of(id).is_stopping()
}
