//! Replicas are where the operator and the metadata expect them. An idle node has:
//!
//! - each of its replicas in exactly one log directory, which the metadata names;
//! - no copy of them left over from a move;
//! - each replica in the log directory of its last acknowledged move, unless a disk fault or a
//!   restart followed the request, or the replica was reassigned.
//!
//! After a disk fault, only the next start has to remove surplus copies.
//!
//! A directory may go offline only after a disk fault (`world/log_dirs.rs`). The oracles
//! `replication` and `recovery` check the records of a moved replica.

use std::collections::BTreeMap;

use ottla_machine::NodeId;
use ottla_metadata::Image;

use crate::environment::storage::DIR_NAMES;
use crate::history::fault_log::Entry;
use crate::history::{Partition, Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Rest, Scene, Verdict, fired, require};
use crate::readers::observer::ClusterEvent;
use crate::readers::on_disk;
use crate::script::topology::index;
use crate::script::{Nanos, Operation, Place};

const NAME: &str = "log-dirs";

/// The requests to move one replica.
#[derive(Clone, Debug, Default)]
struct Moves {
    /// How many have no response. The broker may execute a lost one at any time.
    open: u32,
    /// The log directory of the last acknowledged one, and when it was sent.
    last: Option<(usize, Nanos)>,
    /// Whether the last one may have reached an earlier topic with this name.
    is_stale: bool,
}

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct LogDirs {
    /// By node and partition directory.
    moves: BTreeMap<(NodeId, String), Moves>,
    /// When each replica was last assigned to its node.
    assigned: BTreeMap<(NodeId, Partition), Nanos>,
}

impl Oracle for LogDirs {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) => {
                if let Some((moves, _)) = self.moves_of(sent) {
                    moves.open += 1;
                    moves.is_stale = lags_behind(scene, sent);
                }
            }
            Seen::Responded(sent, Reply::Admin { error }) => {
                if let Some((moves, dir)) = self.moves_of(sent) {
                    moves.open -= 1;
                    let is_certain = *error == 0 && moves.open == 0 && !moves.is_stale;
                    moves.last = is_certain.then_some((dir, sent.at));
                }
            }
            Seen::Cluster(ClusterEvent::PartitionChanged(partition, before, after)) => {
                let is_new = |id: &&NodeId| before.iter().all(|it| !it.replicas.contains(id));
                let added = after.replicas.iter().filter(is_new);
                self.assigned
                    .extend(added.map(|id| ((*id, *partition), scene.at)));
            }
            _ => {}
        }
        Ok(())
    }

    fn rested(&mut self, scene: &Scene<'_>, _: Rest) -> Verdict {
        let (node, media) = (scene.node, scene.media);
        if media.dirs().len() == 1 {
            return Ok(());
        }
        let has_had_disk_fault = scene.fault_log.of(node).disk_failed_in_this_life();
        let names = on_disk::names(media, "");
        for (partition, topic, assignment) in scene.observer.assignments() {
            let Some(at) = assignment.replicas.iter().position(|it| *it == node) else {
                continue;
            };
            let name = format!("{}-{}", topic.name, partition.index);
            let is_copy =
                |it: &&String| it.starts_with(&format!("{name}.")) && it.ends_with("-future");
            if let Some(copy) = names.iter().find(is_copy).filter(|_| !has_had_disk_fault) {
                return fired!("{copy} is left over from a move");
            }
            let dirs: Vec<usize> = media.dirs_with(&name).collect();
            let [dir] = dirs[..] else {
                require!(
                    dirs.is_empty() || has_had_disk_fault,
                    "{name} is in the log directories {dirs:?}"
                )?;
                continue;
            };
            let (id, assigned) = (on_disk::id_of_dir(media, dir), assignment.directories[at]);
            require!(
                id == Some(assigned),
                "{name} is in {} ({id:?}), but assigned to {assigned}",
                DIR_NAMES[dir]
            )?;
            if let Some(target) = self.target(scene, partition, &name).filter(|it| *it != dir) {
                return fired!("{name} has not moved to {}", DIR_NAMES[target]);
            }
        }
        Ok(())
    }
}

/// Whether the broker of a move still has an earlier topic with the requested name.
fn lags_behind(scene: &Scene<'_>, sent: &SentRequest) -> bool {
    let Request::Admin(Operation::MoveReplica { place, .. }) = sent.body else {
        return false;
    };
    let name = Place::topic_name(place.topic);
    let id_in = |image: &Image| image.topic_named(&name).map(|it| it.id);
    let broker = scene.nodes[index(sent.node)].broker;
    let known = broker.and_then(|it| id_in(it.image()));
    known.is_some() && known != id_in(scene.observer.image())
}

impl LogDirs {
    fn moves_of(&mut self, sent: &SentRequest) -> Option<(&mut Moves, usize)> {
        let Request::Admin(Operation::MoveReplica { place, dir, .. }) = sent.body else {
            return None;
        };
        let name = format!("{}-{}", Place::topic_name(place.topic), place.partition);
        Some((self.moves.entry((sent.node, name)).or_default(), dir))
    }

    /// The log directory in which the replica must be.
    fn target(&self, scene: &Scene<'_>, partition: Partition, name: &str) -> Option<usize> {
        let moves = self.moves.get(&(scene.node, name.to_owned()))?;
        let (dir, sent) = moves.last.filter(|_| moves.open == 0)?;
        let interrupts = |(at, entry): (Nanos, &Entry)| match entry {
            Entry::Died { .. } | Entry::Failed { .. } => sent <= at,
            Entry::Full { until } => sent <= *until,
            _ => false,
        };
        let is_interrupted = scene.fault_log.of(scene.node).entries().any(interrupts);
        (!is_interrupted && self.assigned[&(scene.node, partition)] < sent).then_some(dir)
    }
}
