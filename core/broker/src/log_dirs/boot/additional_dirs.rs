//! Checks the node's additional log directories in turn, after the first one is verified. An
//! unreadable directory is skipped, and the node continues without it. A directory with another
//! identity is an operator error and is rejected.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Identity | `meta.properties` exists | Marker |
//! | Identity | it is absent | CheckingEmpty (checks the other entries), then Formatting, then the next directory |
//! | Marker | absent | DurableEpoch, Syncing (the directory), then the next directory, unclean |
//! | Marker | read | Removing, Syncing, then the next directory, clean |
//!
//! The invariants of [`boot`](super) apply to each directory.

use ottla_log::{Load, Loading, Progress, Rewrite};
use ottla_machine::{Dir, DiskOp, DiskOutput, Emit, Fault, sometimes};
use ottla_protocol::Uuid;
use ottla_quorum::disk_error;

use super::{
    Boot, BootProgress, BootStage, Claim, LIST, LOST_AND_FOUND, META, MetaProperties, RESTORE_META,
    SMALL_FILE, clean_shutdown, format, name, owner, refused, too_busy_for,
};

/// The entries that an unformatted directory may contain.
const UNFORMATTED: [&str; 3] = [LOST_AND_FOUND, ".lock", "meta.properties.tmp"];

/// The state of an additional log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdditionalDir {
    /// The directory.
    pub dir: Dir,
    /// Its directory id, or the reason why it is unusable.
    pub id: Result<Uuid, String>,
    /// Whether it was shut down cleanly or is new.
    pub clean: bool,
}

/// The stage of checking one directory.
#[derive(Clone, Debug)]
pub(super) enum DirStage {
    Identity(Load),
    CheckingEmpty,
    Formatting(Uuid, Rewrite),
    Marker(Uuid, Load),
    DurableEpoch(Uuid, Load),
    Removing(Uuid),
    Syncing(Uuid, bool),
}

impl Boot {
    /// Starts checking the next directory, or finishes the boot.
    pub(super) fn next_other(&mut self, fx: &mut impl Emit) -> BootProgress {
        if self.others.is_empty() {
            let booted = self.booted.take();
            let mut booted = booted.expect("the first directory has been checked");
            booted.stopped_epoch = (self.claim.as_ref())
                .and_then(|it| it.agreed_epoch(&self.other_claims, booted.directories()));
            return BootProgress::Ready(booted);
        }
        let load = self.load_other(META, fx);
        self.set_dir_stage(DirStage::Identity(load))
    }

    pub(super) fn on_other(
        &mut self,
        stage: DirStage,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        let dir = self.other();
        match stage {
            DirStage::Identity(mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_dir_stage(DirStage::Identity(load)),
                Loading::Done(bytes) => self.on_other_identity(&bytes, fx),
                Loading::Failed(Fault::Gone) => {
                    let (after, most) = (None, LIST);
                    self.disk(fx, DiskOp::List { dir, after, most });
                    self.set_dir_stage(DirStage::CheckingEmpty)
                }
                other => self.skip_dir(
                    format!("cannot read {META}: {}", disk_error::of_load(&other)),
                    fx,
                ),
            },
            DirStage::CheckingEmpty => self.on_other_listed(result, fx),
            DirStage::Formatting(id, mut rewrite) => match rewrite.on_done(seq, result, fx) {
                Progress::Pending => self.set_dir_stage(DirStage::Formatting(id, rewrite)),
                Progress::Done => self.finish_dir(Ok(id), true, fx),
                Progress::Failed(fault) => self.skip_dir(format!("cannot format it: {fault}"), fx),
            },
            DirStage::Marker(id, mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_dir_stage(DirStage::Marker(id, load)),
                loaded => self.on_other_marker(id, loaded, fx),
            },
            DirStage::DurableEpoch(id, mut load) => match load.on_done(result, fx) {
                Loading::Pending => self.set_dir_stage(DirStage::DurableEpoch(id, load)),
                Loading::Failed(Fault::Busy) => too_busy_for(clean_shutdown::DURABLE_EPOCH_FILE),
                Loading::Done(bytes) => {
                    self.other_claims.push(Claim::parse(&bytes));
                    self.sync_other(id, false, fx)
                }
                Loading::Failed(_) | Loading::TooLong(_) => {
                    self.other_claims.push(None);
                    self.sync_other(id, false, fx)
                }
            },
            DirStage::Removing(_) | DirStage::Syncing(..) if result.is_err() => {
                let file = clean_shutdown::FILE;
                self.skip_dir(
                    format!("cannot remove {file}: {}", disk_error::of_result(&result)),
                    fx,
                )
            }
            DirStage::Removing(id) => self.sync_other(id, true, fx),
            DirStage::Syncing(id, clean) => self.finish_dir(Ok(id), clean, fx),
        }
    }

    fn on_other_marker(&mut self, id: Uuid, loaded: Loading, fx: &mut impl Emit) -> BootProgress {
        match loaded {
            Loading::Failed(Fault::Gone) => {
                let load = self.load_other(clean_shutdown::DURABLE_EPOCH_FILE, fx);
                self.set_dir_stage(DirStage::DurableEpoch(id, load))
            }
            Loading::Done(bytes) => {
                let claim = clean_shutdown::parse(&bytes).map(Claim::Stopped);
                self.other_claims.push(claim);
                self.remove_marker(self.other(), fx);
                self.set_dir_stage(DirStage::Removing(id))
            }
            other => {
                let file = clean_shutdown::FILE;
                self.skip_dir(
                    format!("cannot read {file}: {}", disk_error::of_load(&other)),
                    fx,
                )
            }
        }
    }

    /// Formats the directory unless it contains foreign files.
    fn on_other_listed(
        &mut self,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> BootProgress {
        match result {
            Ok(DiskOutput::Listed(entries)) => {
                let known = |name: &str| UNFORMATTED.contains(&name);
                let foreign = entries.iter().find(|entry| !known(entry.name.as_str()));
                match foreign {
                    Some(entry) => self.reject_other(&format!(
                        "it contains {:?} but no {META}: choose an empty one, or, if it was a log \
                         directory, {RESTORE_META}",
                        entry.name
                    )),
                    None => self.format_other(fx),
                }
            }
            other => self.skip_dir(
                format!("cannot list it: {}", disk_error::of_result(&other)),
                fx,
            ),
        }
    }

    fn on_other_identity(&mut self, bytes: &[u8], fx: &mut impl Emit) -> BootProgress {
        let meta = match MetaProperties::parse(bytes) {
            Ok(meta) => meta,
            Err(why) => return self.reject_other(&format!("{why}: {RESTORE_META}")),
        };
        let booted = self
            .booted
            .as_ref()
            .expect("the first directory has been checked");
        let first = &booted.meta;
        if meta.node_id != first.node_id || meta.cluster_id != first.cluster_id {
            return self.reject_other(&format!(
                "it belongs to node {} of cluster {}, not to node {} of cluster {}",
                meta.node_id, meta.cluster_id, first.node_id, first.cluster_id
            ));
        }
        if booted.directories().any(|id| id == meta.directory_id) {
            let why = format!(
                "its directory.id in {META} duplicates that of another log directory: remove the \
                 copy from log.dirs"
            );
            return self.reject_other(&why);
        }
        let load = self.load_other(clean_shutdown::FILE, fx);
        self.set_dir_stage(DirStage::Marker(meta.directory_id, load))
    }

    fn format_other(&mut self, fx: &mut impl Emit) -> BootProgress {
        sometimes!(fx, "an additional log directory was formatted");
        let id = format::random_id(&mut self.rng);
        let booted = self
            .booted
            .as_ref()
            .expect("the first directory has been checked");
        let meta = MetaProperties {
            directory_id: id,
            ..booted.meta.clone()
        };
        let (seq, dir, bytes) = (self.seqs(), self.other(), meta.print().into());
        let names = &mut self.names;
        let rewrite = Rewrite::begin(owner(), seq, dir, name(META), bytes, names, fx);
        self.set_dir_stage(DirStage::Formatting(id, rewrite))
    }

    fn sync_other(&mut self, id: Uuid, clean: bool, fx: &mut impl Emit) -> BootProgress {
        let dir = self.other();
        self.disk(fx, DiskOp::SyncDir(dir));
        self.set_dir_stage(DirStage::Syncing(id, clean))
    }

    fn load_other(&mut self, file: &str, fx: &mut impl Emit) -> Load {
        let (seq, dir) = (self.seqs(), self.other());
        let names = &mut self.names;
        Load::begin(owner(), seq, dir, name(file), SMALL_FILE, names, fx)
    }

    fn skip_dir(&mut self, why: String, fx: &mut impl Emit) -> BootProgress {
        sometimes!(fx, "a log directory could not be used at start");
        self.finish_dir(Err(why), true, fx)
    }

    fn finish_dir(
        &mut self,
        id: Result<Uuid, String>,
        clean: bool,
        fx: &mut impl Emit,
    ) -> BootProgress {
        let (dir, _) = self
            .others
            .pop_front()
            .expect("a directory is being checked");
        let booted = self
            .booted
            .as_mut()
            .expect("the first directory has been checked");
        booted.others.push(AdditionalDir { dir, id, clean });
        self.next_other(fx)
    }

    fn reject_other(&self, why: &str) -> BootProgress {
        let (_, name) = self.others.front().expect("a directory is being checked");
        refused(format!("log directory {name}: {why}"))
    }

    fn set_dir_stage(&mut self, stage: DirStage) -> BootProgress {
        self.set_stage(BootStage::Other(stage))
    }

    /// The directory that is being checked.
    fn other(&self) -> Dir {
        self.others.front().expect("a directory is being checked").0
    }
}
