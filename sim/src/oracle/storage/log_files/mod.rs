//! The files beside a log's segments follow `core/log/FORMAT.md`. Ottla rebuilds or ignores many
//! wrong ones, so clients do not notice them, but Kafka would trust them.
//!
//! - After a clean shutdown, the indexes, producer snapshots and leader epochs of each log that was
//!   open agree with its batches ([`derived`]), and its recovery point is its end. That may be lower
//!   if the log was waiting to be reopened for a truncation.
//! - A temporary file, an index without a segment, or the directory of a deleted log does not
//!   outlast the idle time, unless a disk has failed in that process.
//! - A snapshot on the disk has the metadata below the start of the metadata log.
//!
//! The first two rules skip a file that a fault has changed, and a log that is not repaired yet.

mod derived;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use ottla_journal::format::DIRECTORY as JOURNAL_DIR;
use ottla_media::{Node, Status};

use crate::environment::storage::Storage;
use crate::history::{Death, Partition, Seen};
use crate::oracle::{Oracle, Rest, Scene, Verdict, fired, require};
use crate::readers::observer::{ReplicaState, snapshot_end};
use crate::readers::on_disk::{self, METADATA_DIR};
use crate::script::topology::{MAX_NODES, index};
use crate::script::{Nanos, SECOND};

const NAME: &str = "log-files";
const TEMPORARY: [&str; 5] = [".tmp", ".cleaned", ".swap", ".part", "-delete"];
const ANY_END: RangeInclusive<i64> = 0..=i64::MAX;
const INDEXES: [&str; 3] = ["index", "timeindex", "txnindex"];
/// Even a slow disk finishes with a temporary file in this time.
pub(super) const LEAST_REST: Nanos = 3 * SECOND;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct LogFiles {
    /// The logs that each node's current process has opened.
    opened: [BTreeSet<Partition>; MAX_NODES],
    /// Those that it has begun to remove since. A full disk can make their files outlast it.
    leaving: [BTreeSet<Partition>; MAX_NODES],
    /// The replicas that waited to be reopened for a truncation after each node's last turn.
    truncating: [Vec<Partition>; MAX_NODES],
    /// The files that each node had yet to remove when the clients became idle, by raw path.
    leftovers: [BTreeMap<String, Node>; MAX_NODES],
}

impl Oracle for LogFiles {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Died { how, .. } => {
                let opened = std::mem::take(&mut self.opened[index(scene.node)]);
                let opened = &opened - &std::mem::take(&mut self.leaving[index(scene.node)]);
                if **how == (Death::Stopped { clean: true }) {
                    return check_stopped(scene, &opened, &self.truncating[index(scene.node)]);
                }
            }
            Seen::Ready { .. } => return check_snapshot(scene),
            Seen::Over => {
                for node in scene.nodes {
                    self.leftovers[index(node.id)] = leftovers(node.media);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        let partitions = replicas.iter().map(|it| it.partition);
        self.opened[index(scene.node)].extend(partitions);
        if let Some(broker) = scene.broker {
            let leaving = &mut self.leaving[index(scene.node)];
            for replica in broker.logs() {
                if replica.leaving {
                    leaving.insert(Partition::of(&replica));
                } else if replica.is_open() && !leaving.is_empty() {
                    leaving.remove(&Partition::of(&replica));
                }
            }
            let truncating = broker
                .logs()
                .filter(|it| it.truncating && it.phase.is_none());
            self.truncating[index(scene.node)] = truncating.map(|it| Partition::of(&it)).collect();
        }
        Ok(())
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        check_snapshot(scene)
    }

    fn rested(&mut self, scene: &Scene<'_>, rest: Rest) -> Verdict {
        let before = &self.leftovers[index(scene.node)];
        if before.is_empty()
            || rest.lasted < LEAST_REST
            || scene.fault_log.of(scene.node).disk_failed_in_this_life()
        {
            return Ok(());
        }
        let mut idle = BTreeSet::from([METADATA_DIR.to_owned()]);
        for held in scene.broker.iter().flat_map(|it| it.logs()) {
            if held.is_open() && held.replica().is_some_and(|it| !it.log().is_compacting()) {
                idle.insert(on_disk::dir_name(&held));
            }
        }
        for (path, inode) in leftovers(scene.media) {
            let is_in_idle_log = path.rsplit('/').nth(1).is_some_and(|it| idle.contains(it));
            if before.get(&path) == Some(&inode) && (is_in_idle_log || path.ends_with("-delete")) {
                return fired!("an idle node does not remove {path}");
            }
        }
        Ok(())
    }
}

/// The temporary files and the indexes without a segment.
fn leftovers(media: &Storage) -> BTreeMap<String, Node> {
    let paths = media.paths();
    let is_orphan = |path: &str| {
        path.rsplit_once('.').is_some_and(|(stem, suffix)| {
            INDEXES.contains(&suffix) && !paths.contains_key(&format!("{stem}.log"))
        })
    };
    let is_leftover = |(path, _): &(&String, &Status)| {
        let is_temporary = TEMPORARY.iter().any(|it| path.ends_with(it));
        // The journal has the name of a deleted log, so that Kafka removes it.
        is_temporary && !path.ends_with(JOURNAL_DIR) || is_orphan(path)
    };
    let found = paths.iter().filter(is_leftover);
    found.map(|(path, it)| (path.clone(), it.node)).collect()
}

fn check_snapshot(scene: &Scene<'_>) -> Verdict {
    let log = scene.broker.and_then(|it| it.raft()?.member_log());
    let start = log.map_or(0, |it| it.start_offset().0);
    require!(
        start == 0 || start <= snapshot_end(scene.media),
        "the metadata log starts at offset {start}, but no snapshot on the disk reaches that"
    )
}

fn check_stopped(
    scene: &Scene<'_>,
    opened: &BTreeSet<Partition>,
    truncating: &[Partition],
) -> Verdict {
    let media = scene.media;
    let starts = on_disk::checkpoint(media, "log-start-offset-checkpoint");
    let recovery_points = on_disk::checkpoint(media, "recovery-point-offset-checkpoint");
    for partition in opened {
        let Some(dir) = scene.truth(*partition).map(|it| &it.log.dir) else {
            continue;
        };
        if media.dirs_with(dir).count() != 1
            || on_disk::topic_id(media, dir) != Some(partition.topic)
        {
            continue;
        }
        let start = starts.get(dir).copied().unwrap_or(0);
        let point = recovery_points.get(dir).copied();
        let ends = match point {
            Some(point) if truncating.contains(partition) => point..=i64::MAX,
            Some(point) => point..=point,
            None => ANY_END,
        };
        check_log(scene, dir, start, ends)?;
    }
    match opened.is_empty() {
        true => Ok(()),
        false => check_log(scene, METADATA_DIR, snapshot_end(media), ANY_END),
    }
}

fn check_log(scene: &Scene<'_>, dir: &str, start: i64, ends: RangeInclusive<i64>) -> Verdict {
    let damage = scene.observer.damage_of(scene.view(scene.node));
    let mut damaged = Vec::from_iter(damage.map(|it| it.path.as_str()));
    if scene.script.horizon < scene.at && scene.observer.losses[index(scene.node)].is_none() {
        // The scrubber has restored those by the end of the run.
        damaged.retain(|it| !it.ends_with(".txnindex"));
    }
    let has_bad_batches = |path: &&str| {
        let is_segment = path.ends_with(".log") && path.starts_with(&format!("{dir}/"));
        is_segment || path.is_empty()
    };
    if damaged.iter().any(has_bad_batches) {
        return Ok(());
    }
    let checked = derived::check(scene.media, dir, start, ends, &damaged);
    checked.or_else(|why| fired!("{dir}, after a clean shutdown: {why}"))
}
