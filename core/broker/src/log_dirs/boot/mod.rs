//! Checks the log directories at startup: their identity, whether they need formatting, and whether
//! the last shutdown was clean. The broker supplies completions of part [`BOOT`]. The result is
//! [`Booted`] or an error message.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Identity | `meta.properties` exists | LastRun (see `last_run`), without that file Dating (lists the directory), then Marker |
//! | Identity | it is absent | CheckingEmpty (checks the other entries), then Formatting, then Ready |
//! | CheckingEmpty | the cluster id must come from other nodes | Discovering (`cluster_discovery`), then Formatting |
//! | Marker | absent | Syncing (the directory), DurableEpoch, RecoveryPoint (of the metadata log), then Bootstrap, unclean |
//! | Marker | read | Removing, Syncing, then Bootstrap, clean |
//! | Bootstrap | read, or absent | Other (the additional directories, see `additional_dirs`), then Ready |
//!
//! - Identity last: `meta.properties` becomes durable last, so formatting is repeated after a
//!   crash.
//! - Marker removed first: the marker's removal is durable before any log opens, so a later crash
//!   counts as unclean.
//! - No foreign files: a directory that contains anything but a partial format is never formatted.

mod additional_dirs;
pub mod clean_shutdown;
pub(crate) mod cluster_discovery;
pub(crate) mod epoch_claim;
mod format;
pub(crate) mod initial_users;
pub(crate) mod last_run;
mod meta_properties;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_log::checkpoint::{CHECKPOINT_BYTES, Offsets, RECOVERY_POINTS, parse_offsets};
use ottla_log::{Load, Loading, Progress, Rewrite};
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, Name, Names, NodeId, Now, Offset, Owner, Rng, plant,
    sometimes,
};
use ottla_metadata::METADATA_TOPIC;
use ottla_protocol::Uuid;
use ottla_quorum::{Snapshot, VoterEndpoint, disk_error};

pub use additional_dirs::AdditionalDir;
use additional_dirs::DirStage;
use epoch_claim::Claim;
use format::FreshFile;
use last_run::LastRun;
pub use meta_properties::MetaProperties;

/// The part of the broker that boots.
pub const BOOT: u16 = 1;

const METADATA_DIR: &str = "__cluster_metadata-0";
const META: &str = "meta.properties";
/// The remedy for a missing or corrupt `meta.properties`.
const RESTORE_META: &str = "run `ottla log repair` on all log directories of this node to restore \
                            the file";
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The root of a new ext4 volume holds this directory.
const LOST_AND_FOUND: &str = "lost+found";
/// The entries that an unformatted directory may contain, including those of an interrupted format.
const PARTIAL_FORMAT: [&str; 6] = [
    LOST_AND_FOUND,
    ".lock",
    BOOTSTRAP,
    "bootstrap.checkpoint.tmp",
    "meta.properties.tmp",
    METADATA_DIR,
];
const LIST: u32 = 64;
/// Enough entries to find the checkpoints among the partitions of a large node.
const LIST_ALL: u32 = 1 << 16;
const SMALL_FILE: u32 = 64 << 10;
/// The size limit of the bootstrap file, which may contain many SCRAM credentials.
const BOOTSTRAP_BYTES: u32 = 16 << 20;
const SEQS: u64 = 16;

/// The settings for formatting a directory and for validating an existing one.
#[derive(Clone, Debug)]
pub struct BootSettings {
    /// This node.
    pub node: NodeId,
    /// `cluster.id`: the id of a cluster that this node founds. Without it the id is random.
    pub cluster_id: Option<String>,
    /// The controller's endpoint, if this node may found a cluster as its first voter. `None` in a
    /// static quorum.
    pub endpoint: Option<VoterEndpoint>,
    /// Whether an empty directory's cluster id must be requested from other nodes.
    pub needs_discovery: bool,
    /// Whether this is a multi-node cluster, whose controller needs to know what survived a crash.
    pub is_multi_node: bool,
    /// The first records of a new cluster: its feature levels and SCRAM users.
    pub bootstrap_records: Vec<Bytes>,
}

/// The state of the log directories after a successful boot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Booted {
    /// The identity of the metadata directory.
    pub meta: MetaProperties,
    /// Whether the last shutdown was clean, or the directory is new.
    pub clean: bool,
    /// The broker epoch of a clean shutdown. After a crash, the epoch under which everything
    /// acknowledged was durable. All directories must agree on it; see `epoch_claim`.
    pub stopped_epoch: Option<i64>,
    /// After an unclean shutdown, the metadata log's last recovery point.
    pub durable: Offset,
    /// The bootstrap records for an empty metadata log, or the reason why they cannot be read.
    pub bootstrap: Result<Vec<Bytes>, String>,
    /// When the node last ran, unless the directory is new.
    pub last_run: Option<LastRun>,
    /// The additional log directories.
    pub others: Vec<AdditionalDir>,
}

impl Booted {
    /// The ids of the usable log directories, starting with the metadata directory.
    pub fn directories(&self) -> impl Iterator<Item = Uuid> {
        let others = self.others.iter().filter_map(|other| other.id.clone().ok());
        std::iter::once(self.meta.directory_id).chain(others)
    }

    /// Whether all directories were shut down cleanly, so that their logs need no recovery.
    pub fn all_clean(&self) -> bool {
        self.clean && self.others.iter().all(|other| other.clean)
    }
}

/// The progress of a boot.
#[derive(Debug, PartialEq, Eq)]
pub enum BootProgress {
    /// More completions are needed.
    Pending,
    /// The boot has succeeded.
    Ready(Booted),
    /// The directory is empty, and other nodes may know its cluster. The caller queries them and
    /// continues with [`Boot::on_discovered`].
    Discovering,
    /// The directory is unusable, with an error message.
    Refused(String),
}

#[derive(Clone, Debug)]
enum BootStage {
    Identity(Load),
    CreatingMetadataDir,
    CheckingEmpty,
    CheckingMetadataDir,
    Discovering,
    Formatting(Rewrite),
    LastRun(Load),
    Dating,
    Marker(Load),
    Removing,
    Syncing {
        clean: bool,
    },
    DurableEpoch(Load),
    RecoveryPoint(Load),
    Bootstrap {
        load: Load,
        clean: bool,
        durable: Offset,
    },
    /// Checking the first of `others`.
    Other(DirStage),
    Ended,
}

/// The startup check of a node's log directories.
#[derive(Clone, Debug)]
pub struct Boot {
    settings: BootSettings,
    root: Dir,
    metadata_dir: Dir,
    names: Names,
    rng: Rng,
    next_seq: u64,
    stage: BootStage,
    meta: Option<MetaProperties>,
    /// The claim of the metadata directory.
    claim: Option<Claim>,
    /// The claims of the additional directories that are readable and not new.
    other_claims: Vec<Option<Claim>>,
    last_run: Option<LastRun>,
    fresh: VecDeque<FreshFile>,
    /// The additional directories that remain to be checked, with their display names.
    others: VecDeque<(Dir, String)>,
    /// The result so far, once the first directory is done.
    booted: Option<Booted>,
}

impl Boot {
    /// Starts checking `root`, which holds the metadata log, and then the other directories.
    pub fn begin(
        settings: BootSettings,
        root: Dir,
        others: Vec<(Dir, String)>,
        rng: Rng,
        fx: &mut impl Emit,
    ) -> Boot {
        let mut names = Names::new(BOOT);
        let metadata_dir = names.dir();
        let load = Load::begin(owner(), 0, root, name(META), SMALL_FILE, &mut names, fx);
        Boot {
            settings,
            root,
            metadata_dir,
            names,
            rng,
            next_seq: 0,
            stage: BootStage::Identity(load),
            meta: None,
            claim: None,
            other_claims: Vec::new(),
            last_run: None,
            fresh: VecDeque::new(),
            others: others.into(),
            booted: None,
        }
    }

    /// Handles a disk completion.
    pub fn on_done(
        &mut self,
        now: Now,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        match std::mem::replace(&mut self.stage, BootStage::Ended) {
            BootStage::Identity(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_stage(BootStage::Identity(load)),
                Loading::Done(bytes) => self.on_identity(&bytes, fx),
                Loading::Failed(Fault::Gone) => self.list(LIST, BootStage::CheckingEmpty, fx),
                other => refused(format!(
                    "cannot read {META}: {}; if it is corrupt, {RESTORE_META}",
                    disk_error::of_load(&other)
                )),
            },
            BootStage::CheckingEmpty => self.on_listed(result, fx),
            BootStage::CreatingMetadataDir => self.on_entered(result, fx),
            BootStage::CheckingMetadataDir => self.on_metadata_listed(now, result, fx),
            BootStage::Formatting(mut rewrite) => match rewrite.on_done(seq, result, fx) {
                Progress::Pending => self.set_stage(BootStage::Formatting(rewrite)),
                Progress::Done => self.format_next(fx),
                Progress::Failed(fault) => refused(format!("cannot format the directory: {fault}")),
            },
            BootStage::LastRun(load) => self.on_last_run(load, result, fx),
            BootStage::Dating => self.on_dated(result, fx),
            BootStage::Marker(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_stage(BootStage::Marker(load)),
                loaded => self.on_marker(loaded, fx),
            },
            BootStage::Removing | BootStage::Syncing { .. } if result.is_err() => refused(format!(
                "cannot remove {}: {}",
                clean_shutdown::FILE,
                disk_error::of_result(&result)
            )),
            BootStage::Removing => self.sync(true, fx),
            BootStage::Syncing { clean: true } => self.read_bootstrap(true, Offset(0), fx),
            BootStage::Syncing { clean: false } => self.read_durable_epoch(fx),
            BootStage::DurableEpoch(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_stage(BootStage::DurableEpoch(load)),
                Loading::Failed(Fault::Busy) => too_busy_for(clean_shutdown::DURABLE_EPOCH_FILE),
                loaded => self.on_durable_epoch(loaded, fx),
            },
            BootStage::RecoveryPoint(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_stage(BootStage::RecoveryPoint(load)),
                Loading::Failed(Fault::Busy) => too_busy_for(RECOVERY_POINTS),
                loaded => self.on_recovery_points(loaded, fx),
            },
            BootStage::Bootstrap {
                mut load,
                clean,
                durable,
            } => match load.on_done(result, fx) {
                Loading::Pending => self.set_stage(BootStage::Bootstrap {
                    load,
                    clean,
                    durable,
                }),
                loaded => self.ready(clean, durable, self.bootstrap(loaded), fx),
            },
            BootStage::Other(stage) => self.on_other(stage, seq, result, fx),
            BootStage::Discovering | BootStage::Ended => BootProgress::Pending,
        }
    }

    /// Without a readable file, the modification times take its place.
    fn on_last_run(
        &mut self,
        mut load: Load,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        match load.on_done(result, fx) {
            Loading::Pending => return self.set_stage(BootStage::LastRun(load)),
            Loading::Failed(Fault::Busy) => return too_busy_for(last_run::FILE),
            Loading::Done(bytes) => self.last_run = LastRun::parse(&bytes),
            Loading::Failed(_) | Loading::TooLong(_) => {}
        }
        match self.last_run {
            Some(_) => self.read_marker(fx),
            None => self.list(LIST_ALL, BootStage::Dating, fx),
        }
    }

    fn list(&mut self, most: u32, stage: BootStage, fx: &mut impl Emit) -> BootProgress {
        let (dir, after) = (self.root, None);
        self.disk(fx, DiskOp::List { dir, after, most });
        self.set_stage(stage)
    }

    fn on_dated(&mut self, result: Result<DiskOutput, Fault>, fx: &mut impl Emit) -> BootProgress {
        let Ok(DiskOutput::Listed(entries)) = result else {
            return cannot_list(&result);
        };
        self.last_run = LastRun::estimate(&entries);
        self.read_marker(fx)
    }

    fn read_marker(&mut self, fx: &mut impl Emit) -> BootProgress {
        let load = self.load(clean_shutdown::FILE, SMALL_FILE, fx);
        self.set_stage(BootStage::Marker(load))
    }

    fn on_marker(&mut self, loaded: Loading, fx: &mut impl Emit) -> BootProgress {
        match loaded {
            Loading::Failed(Fault::Gone) => {
                sometimes!(fx, "the last stop was not clean");
                self.sync(false, fx)
            }
            Loading::Done(bytes) => {
                self.claim = clean_shutdown::parse(&bytes).map(Claim::Stopped);
                plant!(fx, "clean-marker-deleted-too-late" => return self.read_bootstrap(true, Offset(0), fx));
                self.remove_marker(self.root, fx);
                self.set_stage(BootStage::Removing)
            }
            other => refused(format!(
                "cannot read {}: {}",
                clean_shutdown::FILE,
                disk_error::of_load(&other)
            )),
        }
    }

    fn remove_marker(&mut self, dir: Dir, fx: &mut impl Emit) {
        let marker = name(clean_shutdown::FILE);
        let removal = match self.settings.is_multi_node {
            // If this run ends before it registers, it has acknowledged nothing, so the epoch stays
            // valid.
            true => DiskOp::Rename {
                from: (dir, marker),
                to: (dir, name(clean_shutdown::DURABLE_EPOCH_FILE)),
            },
            false => DiskOp::Remove { dir, name: marker },
        };
        self.disk(fx, removal);
    }

    fn read_durable_epoch(&mut self, fx: &mut impl Emit) -> BootProgress {
        let load = self.load(clean_shutdown::DURABLE_EPOCH_FILE, SMALL_FILE, fx);
        self.set_stage(BootStage::DurableEpoch(load))
    }

    /// Without a readable epoch, the controller assumes that the crash lost data.
    fn on_durable_epoch(&mut self, loaded: Loading, fx: &mut impl Emit) -> BootProgress {
        if let Loading::Done(bytes) = loaded {
            self.claim = Claim::parse(&bytes);
        }
        let load = self.load(RECOVERY_POINTS, CHECKPOINT_BYTES, fx);
        self.set_stage(BootStage::RecoveryPoint(load))
    }

    /// An unreadable checkpoint only means that no offset is known to be durable.
    fn on_recovery_points(&mut self, loaded: Loading, fx: &mut impl Emit) -> BootProgress {
        let points = match loaded {
            Loading::Done(bytes) => parse_offsets(&bytes).unwrap_or_default(),
            _ => Offsets::default(),
        };
        let point = points.get(&(METADATA_TOPIC.to_owned(), 0));
        let durable = Offset(point.copied().unwrap_or(0));
        sometimes!(fx, "metadata was known to be durable", if durable > Offset(0));
        self.read_bootstrap(false, durable, fx)
    }

    fn load(&mut self, file: &str, most: impl Into<u64>, fx: &mut impl Emit) -> Load {
        let (seq, names) = (self.seqs(), &mut self.names);
        Load::begin(owner(), seq, self.root, name(file), most, names, fx)
    }

    fn read_bootstrap(&mut self, clean: bool, durable: Offset, fx: &mut impl Emit) -> BootProgress {
        let load = self.load(BOOTSTRAP, BOOTSTRAP_BYTES, fx);
        self.set_stage(BootStage::Bootstrap {
            load,
            clean,
            durable,
        })
    }

    /// The users and feature levels that `kafka-storage format` stored, or Ottla's defaults if the
    /// file is missing.
    fn bootstrap(&self, loaded: Loading) -> Result<Vec<Bytes>, String> {
        match loaded {
            Loading::Done(bytes) => match Snapshot::parse(&bytes) {
                Ok(snapshot) => Ok(snapshot.values),
                Err(why) => Err(format!("{BOOTSTRAP} {why}")),
            },
            Loading::Failed(Fault::Gone) => Ok(self.settings.bootstrap_records.clone()),
            other => Err(format!(
                "cannot read {BOOTSTRAP}: {}",
                disk_error::of_load(&other)
            )),
        }
    }

    fn on_identity(&mut self, bytes: &[u8], fx: &mut impl Emit) -> BootProgress {
        match MetaProperties::parse(bytes) {
            Ok(meta) if meta.node_id != self.settings.node => refused(format!(
                "{META} has node.id={}, but the configuration has node.id={}: use the directory \
                 and the configuration of the same node",
                meta.node_id, self.settings.node
            )),
            Ok(meta) => {
                self.meta = Some(meta);
                let load = self.load(last_run::FILE, SMALL_FILE, fx);
                self.set_stage(BootStage::LastRun(load))
            }
            Err(why) => refused(format!("{why}: {RESTORE_META}")),
        }
    }

    /// Checks that the log directory contains at most a partial format.
    fn on_listed(&mut self, result: Result<DiskOutput, Fault>, fx: &mut impl Emit) -> BootProgress {
        let Ok(DiskOutput::Listed(entries)) = result else {
            return cannot_list(&result);
        };
        if let Some(entry) = entries
            .iter()
            .find(|entry| !PARTIAL_FORMAT.contains(&entry.name.as_str()))
        {
            return refused(format!(
                "the directory contains {:?} but no {META}, so it is not a data directory: choose \
                 an empty one, or, if it was one, {RESTORE_META}",
                entry.name
            ));
        }
        self.disk(
            fx,
            DiskOp::MakeDir {
                dir: self.root,
                name: name(METADATA_DIR),
                made: self.metadata_dir,
            },
        );
        self.set_stage(BootStage::CreatingMetadataDir)
    }

    fn on_entered(
        &mut self,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        if let Err(fault) = result {
            return refused(format!("cannot create {METADATA_DIR}: {fault}"));
        }
        self.disk(
            fx,
            DiskOp::List {
                dir: self.metadata_dir,
                after: None,
                most: LIST,
            },
        );
        self.set_stage(BootStage::CheckingMetadataDir)
    }

    /// Checks the same for the metadata log's directory.
    fn on_metadata_listed(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        let Ok(DiskOutput::Listed(entries)) = result else {
            return refused(format!(
                "cannot list {METADATA_DIR}: {}",
                disk_error::of_result(&result)
            ));
        };
        if let Some(entry) = entries.iter().find(|entry| !format::is_leftover(entry)) {
            return refused(format!(
                "the directory has no {META}, but {METADATA_DIR} contains {:?}: {RESTORE_META}",
                entry.name
            ));
        }
        sometimes!(fx, "a partly formatted directory was formatted again", if !entries.is_empty());
        if let Some(Err(why)) = self
            .settings
            .cluster_id
            .as_deref()
            .map(format::check_cluster_id)
        {
            return refused(why);
        }
        if self.settings.needs_discovery {
            self.stage = BootStage::Discovering;
            return BootProgress::Discovering;
        }
        self.format(now, None, fx)
    }

    /// Formats the directory for the cluster that discovery has found, or founds a new one if
    /// `cluster_id` is `None`.
    pub fn on_discovered(
        &mut self,
        now: Now,
        cluster_id: Option<String>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        assert!(
            matches!(self.stage, BootStage::Discovering),
            "the boot is waiting for cluster discovery"
        );
        self.format(now, cluster_id, fx)
    }

    fn format(&mut self, now: Now, joins: Option<String>, fx: &mut impl Emit) -> BootProgress {
        let random = format::random_id(&mut self.rng);
        let own = self
            .settings
            .cluster_id
            .clone()
            .unwrap_or_else(|| random.to_string());
        let endpoint = self.settings.endpoint.clone().filter(|_| joins.is_none());
        let meta = MetaProperties {
            cluster_id: joins.unwrap_or(own),
            node_id: self.settings.node,
            directory_id: format::random_id(&mut self.rng),
        };
        // Only a node that founds a cluster as its sole voter knows that it has lost nothing.
        let catching_up = self.settings.needs_discovery && endpoint.is_none();
        let records = self.settings.bootstrap_records.clone();
        self.fresh = format::fresh_files(&meta, endpoint, catching_up, records, now.wall.0).into();
        self.meta = Some(meta);
        self.format_next(fx)
    }

    fn format_next(&mut self, fx: &mut impl Emit) -> BootProgress {
        let Some(file) = self.fresh.pop_front() else {
            let records = self.settings.bootstrap_records.clone();
            return self.ready(true, Offset(0), Ok(records), fx);
        };
        let dir = if file.in_metadata_dir {
            self.metadata_dir
        } else {
            self.root
        };
        let seq = self.seqs();
        let rewrite = Rewrite::begin(
            owner(),
            seq,
            dir,
            name(&file.name),
            file.bytes,
            &mut self.names,
            fx,
        );
        self.set_stage(BootStage::Formatting(rewrite))
    }

    /// Syncs the directory, even without a marker: an earlier run may have removed it and been
    /// killed before its sync.
    fn sync(&mut self, clean: bool, fx: &mut impl Emit) -> BootProgress {
        self.disk(fx, DiskOp::SyncDir(self.root));
        self.set_stage(BootStage::Syncing { clean })
    }

    fn ready(
        &mut self,
        clean: bool,
        durable: Offset,
        bootstrap: Result<Vec<Bytes>, String>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        let meta = self
            .meta
            .clone()
            .expect("a directory is ready when its identity is known");
        self.booted = Some(Booted {
            meta,
            clean,
            stopped_epoch: None,
            durable,
            bootstrap,
            last_run: self.last_run,
            others: Vec::new(),
        });
        self.next_other(fx)
    }

    fn set_stage(&mut self, stage: BootStage) -> BootProgress {
        self.stage = stage;
        BootProgress::Pending
    }

    fn seqs(&mut self) -> u64 {
        self.next_seq += SEQS;
        self.next_seq
    }

    fn disk(&mut self, fx: &mut impl Emit, what: DiskOp) {
        let seq = self.seqs();
        fx.disk(owner().op(seq), what);
    }
}

fn owner() -> Owner {
    Owner {
        part: BOOT,
        slot: 0,
        generation: 0,
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("the broker's file names are valid")
}

/// Fails the start, because the file may be intact and a later start can read it.
fn too_busy_for(file: &str) -> BootProgress {
    refused(format!("cannot read {file}: {}", Fault::Busy))
}

fn cannot_list(result: &Result<DiskOutput, Fault>) -> BootProgress {
    let why = disk_error::of_result(result);
    refused(format!("cannot list the directory: {why}"))
}

fn refused(why: String) -> BootProgress {
    BootProgress::Refused(why)
}
