//! Moves replicas between the log directories of a broker, where a plan names them (KIP-113).

use std::collections::BTreeMap;

use ottla_client::admin::{AlterReplicaLogDirs, DescribeLogDirs, LogDirDescription};
use ottla_client::{Blocking, Error, TopicPartition};

use super::layout::Move;
use super::polling::Session;
use super::schedule::Progress;

type Paths = BTreeMap<TopicPartition, String>;

/// Waits until each replica is in its directory. The replicas must be on their brokers already.
pub(super) fn relocate(session: Session<'_>, moves: &[Move]) -> Result<(), Error> {
    let mut wanted: BTreeMap<i32, Paths> = BTreeMap::new();
    for it in moves {
        for (broker, path) in &it.log_dirs {
            let paths = wanted.entry(*broker).or_default();
            paths.insert(it.id.clone(), path.clone());
        }
    }
    if wanted.is_empty() {
        return Ok(());
    }
    session.poll(|_| {
        let brokers = wanted.keys().copied().collect();
        let found = session.admin.run(DescribeLogDirs { brokers }).wait()?;
        let mut progress = Progress::default();
        for (broker, dirs) in found.all()? {
            let dirs = unstarted(&wanted[&broker], &dirs, &mut progress);
            let alter = AlterReplicaLogDirs { broker, dirs };
            session.admin.run(alter).wait()?.all()?;
        }
        session.observer.on_progress(&progress);
        Ok((progress.done == progress.total).then_some(()))
    })
}

/// The replicas that are neither in their directory nor on their way. Adds all to `progress`.
fn unstarted(wanted: &Paths, dirs: &[LogDirDescription], progress: &mut Progress) -> Paths {
    let mut unstarted = wanted.clone();
    progress.total += wanted.len();
    for dir in dirs {
        for replica in &dir.replicas {
            let id = TopicPartition::new(replica.topic.as_str(), replica.partition);
            let Some(path) = wanted.get(&id) else {
                continue;
            };
            let bytes = u64::try_from(replica.bytes).unwrap_or(0);
            if !replica.future {
                progress.total_bytes += bytes;
            }
            if *path == dir.path {
                unstarted.remove(&id);
                progress.copied_bytes += bytes;
                progress.done += usize::from(!replica.future);
            }
        }
    }
    unstarted
}
