//! A node does not start without `meta.properties`, but other files have most of its contents.
//!
//! | value | sources, in this order |
//! |---|---|
//! | node id | another log directory, `--node-id`, the only node in the metadata |
//! | cluster id | another log directory, `--cluster-id`; if alone, the corrupt file or a new id |
//! | directory id | the voters, the assignment of a partition in it, the registration, a new id |
//!
//! Invariants:
//! - No guess in a cluster: all nodes have the same metadata, so it does not show whose copy it is.
//! - No replaced intact file: only a file with which the node cannot start is restored. The ids in
//!   a restored file may be mistyped, so `--replace-identity` replaces such a file, and no other.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use ottla_broker::{MetaProperties, clean_shutdown};
use ottla_machine::NodeId;
use ottla_metadata::{Image, Resource};
use ottla_protocol::Uuid;
use ottla_quorum::{PROMISE_FILE, Promised};
use ottla_runtime::node::Failure;

use super::files::has_restored_identity;
use super::{LogDir, read_log};
use crate::arguments::Repair;
use crate::data_directory::{META, read_identity};
use crate::metadata_log::MetadataLog;

const NEW_CLUSTER_ID: &str = "No file has the cluster id, so the node gets a new one. It keeps its records, groups and users. Running clients have to be restarted, and a mirror takes it for another cluster. To keep the id, pass it with --cluster-id.";
const ONLY_ALONE: &str = "The metadata is lost too, so do that only for a single node: it becomes the only voter. Start a node of a cluster on an empty directory instead";

/// Reads or restores the identity of each directory, of which the first has the metadata log. Also
/// returns whether the cluster gets a new id.
pub fn identify(
    paths: &[&Path],
    flags: &Repair,
    lines: &mut Vec<String>,
) -> Result<(Vec<LogDir>, bool), Failure> {
    let mut stored: Vec<_> = paths
        .iter()
        .map(|path| stored_identity(path, flags))
        .collect();
    let log = read_log(paths[0], stored[0].as_ref().ok())?;
    if let Some(why) = stored[0].as_ref().ok().and_then(|it| log.contradiction(it)) {
        stored[0] = Err(why);
    }
    let known = common_identity(paths, &stored, flags).map_err(Failure::Misuse)?;
    let node_id = known.map_or_else(|| node_id(&log, flags), |it| Ok(it.node_id));
    let node_id = node_id.map_err(Failure::Misuse)?;
    let cluster_id = known.map(|it| it.cluster_id.clone());
    let cluster_id = cluster_id.or_else(|| flags.cluster_id.clone());
    if cluster_id.is_none() {
        check_any_cluster_id_works(&log, paths.len()).map_err(Failure::Misuse)?;
    }
    let cluster_id = cluster_id.or_else(|| paths.iter().find_map(|it| salvage_cluster_id(it)));
    let is_new = cluster_id.is_none();
    let cluster_id = cluster_id.map_or_else(|| random_id().map(|id| id.to_string()), Ok)?;
    let ids = directory_ids(paths, &stored, &log, node_id)?;
    let mut dirs = Vec::new();
    for ((path, stored), directory_id) in paths.iter().zip(&stored).zip(ids) {
        let meta = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id,
            directory_id,
        };
        if let Err(why) = stored {
            check_restorable(path, &meta, &log).map_err(Failure::Misuse)?;
            lines.push(format!("{}: {why}", path.join(META).display()));
            lines.push(format!(
                "restored: node {node_id} of cluster {cluster_id}, with directory id {directory_id}"
            ));
        }
        dirs.push(LogDir {
            path: path.to_path_buf(),
            meta,
            is_restored: stored.is_err(),
        });
    }
    lines.extend(is_new.then(|| NEW_CLUSTER_ID.to_owned()));
    Ok((dirs, is_new))
}

/// The identity of a directory, or the reason to restore it.
fn stored_identity(dir: &Path, flags: &Repair) -> Result<MetaProperties, String> {
    let bytes = fs::read(dir.join(META));
    if bytes.is_ok_and(|it| !String::from_utf8_lossy(&it).contains("version")) {
        // The parser would take it for version 0.
        return Err("the file is corrupt: it is empty or incomplete".to_owned());
    }
    let meta = read_identity(dir)?;
    if flags.replace_identity && has_restored_identity(dir) {
        return Err(format!(
            "an earlier repair has restored it as node {} of cluster {}",
            meta.node_id, meta.cluster_id
        ));
    }
    Ok(meta)
}

/// An id as Kafka generates them.
pub fn random_id() -> Result<Uuid, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::Broken(format!("cannot generate an id: {error}")))?;
    Ok(Uuid::from_random(bytes))
}

/// The first intact identity. The others and the flags have to agree with it.
fn common_identity<'a>(
    paths: &[&Path],
    stored: &'a [Result<MetaProperties, String>],
    flags: &Repair,
) -> Result<Option<&'a MetaProperties>, String> {
    let Some(first) = stored.iter().flatten().next() else {
        return Ok(None);
    };
    let node_id = flags.node_id.map_or(first.node_id, NodeId);
    let cluster_id = flags.cluster_id.as_ref().unwrap_or(&first.cluster_id);
    for (path, stored) in paths.iter().zip(stored) {
        if let Ok(meta) = stored
            && (meta.node_id != node_id || meta.cluster_id != *cluster_id)
        {
            let remedy = if has_restored_identity(path) {
                "if an earlier repair was given a wrong id, add --replace-identity"
            } else if flags.replace_identity {
                "--replace-identity applies only to a file that this command has restored"
            } else {
                "pass the directories of one node"
            };
            return Err(format!(
                "{} belongs to node {} of cluster {}, not to node {node_id} of cluster {cluster_id}: {remedy}",
                path.display(),
                meta.node_id,
                meta.cluster_id
            ));
        }
    }
    Ok(Some(first))
}

fn is_alone(log: &MetadataLog) -> bool {
    log.nodes().len() <= 1 && !log.has_peers()
}

fn node_id(log: &MetadataLog, flags: &Repair) -> Result<NodeId, String> {
    let only = log.nodes().pop_first().filter(|_| is_alone(log));
    flags.node_id.map(NodeId).or(only).ok_or_else(|| {
        let text = format!("cannot restore {META} without the node.id: pass it with --node-id");
        match log.nodes().is_empty() {
            // No file shows the other voters, so the repair would start a second quorum.
            true => format!("{text}. {ONLY_ALONE}"),
            false => text,
        }
    })
}

/// The cluster id in a corrupt file. A line without its end may be truncated.
fn salvage_cluster_id(dir: &Path) -> Option<String> {
    let bytes = fs::read(dir.join(META)).ok()?;
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let line = lines.find(|it| it.starts_with(b"cluster.id=") && it.ends_with(b"\n"))?;
    // The parser unescapes the id, and needs the other properties.
    let others = format!("version=1\nnode.id=0\ndirectory.id={}\n", Uuid::ZERO);
    let meta = MetaProperties::parse(&[others.as_bytes(), line].concat()).ok()?;
    Some(meta.cluster_id).filter(|id| is_plausible(id))
}

fn is_plausible(cluster_id: &str) -> bool {
    !cluster_id.is_empty() && cluster_id.chars().all(|it| it.is_ascii_graphic())
}

/// Fails if the node depends on its cluster id, so that not even a corrupt file's is good enough.
fn check_any_cluster_id_works(log: &MetadataLog, dirs: usize) -> Result<(), String> {
    let image = log.replay.image();
    let is_tiered = |topic: &str| {
        let config = image.config(&Resource::topic(topic));
        let enabled = config.and_then(|it| it.get("remote.storage.enable"));
        enabled.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    };
    let source = if !is_alone(log) {
        // The other nodes would reject a new id.
        "`ottla cluster describe` shows it, or `ottla check` on another node"
    } else if image.brokers().any(|it| dirs < it.dirs.len()) {
        // The node would reject its other directories.
        "or pass all log directories of the node, because another one may have it"
    } else if image.topics().any(|it| is_tiered(&it.name)) {
        // With a new id, the node would not find the uploaded records.
        "the tiered topics are stored in a directory of that name, below remote.log.storage.url"
    } else {
        return Ok(());
    };
    Err(format!(
        "cannot restore {META} without the cluster id: pass it with --cluster-id; {source}"
    ))
}

/// The id of each directory. A partition is offline while no directory has its assigned id.
fn directory_ids(
    paths: &[&Path],
    stored: &[Result<MetaProperties, String>],
    log: &MetadataLog,
    node: NodeId,
) -> Result<Vec<Uuid>, Failure> {
    let image = log.replay.image();
    let id_of = |stored: &Result<MetaProperties, _>| Some(stored.as_ref().ok()?.directory_id);
    let mut ids: Vec<Option<Uuid>> = stored.iter().map(id_of).collect();
    ids[0] = ids[0].or(voter_directory(log, node));
    let mut unclaimed = image.broker(node).map_or(Vec::new(), |it| it.dirs.clone());
    unclaimed.retain(|id| !ids.contains(&Some(*id)));
    for (id, path) in ids.iter_mut().zip(paths).filter(|(id, _)| id.is_none()) {
        let is_assigned = |id: &Uuid| has_partition_of(path, *id, image);
        let at = unclaimed.iter().position(is_assigned);
        *id = at.map(|at| unclaimed.remove(at));
    }
    // The remaining directories have no records, so any of the remaining ids fits each.
    let remaining = ids.iter().filter(|id| id.is_none()).count();
    if remaining < unclaimed.len() {
        // The id of an absent directory would make its partitions start empty here.
        unclaimed.clear();
    }
    let mut unclaimed = unclaimed.into_iter();
    let complete = |id: Option<Uuid>| id.or_else(|| unclaimed.next()).map_or_else(random_id, Ok);
    ids.into_iter().map(complete).collect()
}

/// The directory id under which `node` is a dynamic voter.
pub fn voter_directory(log: &MetadataLog, node: NodeId) -> Option<Uuid> {
    let voter = log.replay.voters.voters.iter().find(|it| it.id == node)?;
    Some(voter.directory_id).filter(|id| !id.is_zero())
}

/// Whether `dir` has a partition that is assigned to the directory `id`.
fn has_partition_of(dir: &Path, id: Uuid, image: &Image) -> bool {
    image.topics().any(|topic| {
        (0..).zip(&topic.partitions).any(|(index, partition)| {
            let name = format!("{}-{index}", topic.name);
            partition.directories.contains(&id) && dir.join(name).is_dir()
        })
    })
}

/// The node that has written the files of `dir`, and the file that shows it. A broker epoch and a
/// directory id each belong to one node. Partitions are no evidence, because they move.
fn owner(dir: &Path, log: &MetadataLog) -> Option<(NodeId, &'static str)> {
    let image = log.replay.image();
    for file in [clean_shutdown::FILE, clean_shutdown::DURABLE_EPOCH_FILE] {
        let epoch = clean_shutdown::parse(&fs::read(dir.join(file)).unwrap_or_default());
        if let Some(broker) = image.brokers().find(|it| Some(it.epoch) == epoch) {
            return Some((broker.id, file));
        }
    }
    let promise = fs::read(dir.join(PROMISE_FILE)).ok()?;
    // A promise is valid only with the id of its directory.
    let is_own = |id: &Uuid| Promised::parse(promise.clone().into(), *id, &[]).is_some();
    let mut nodes = log.nodes().into_iter();
    let node = nodes.find(|node| {
        let registered = image.broker(*node).into_iter().flat_map(|it| &it.dirs);
        let voter = voter_directory(log, *node);
        registered.chain(&voter).any(is_own)
    })?;
    Some((node, PROMISE_FILE))
}

/// Rejects ids that the directory contradicts.
fn check_restorable(dir: &Path, meta: &MetaProperties, log: &MetadataLog) -> Result<(), String> {
    let path = dir.join(META);
    let nodes = log.nodes();
    let why = match fs::File::open(&path) {
        // The file may be intact.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => error.to_string(),
        _ if !is_plausible(&meta.cluster_id) => {
            format!("{:?} is not a valid cluster id", meta.cluster_id)
        }
        _ if !nodes.is_empty() && !nodes.contains(&meta.node_id) => {
            format!("the metadata has no node {}", meta.node_id)
        }
        _ => match owner(dir, log) {
            Some((owner, file)) if owner != meta.node_id => format!(
                "{file} shows that the directory belongs to node {owner}, not to node {}",
                meta.node_id
            ),
            _ => return Ok(()),
        },
    };
    Err(format!("cannot restore {}: {why}", path.display()))
}
