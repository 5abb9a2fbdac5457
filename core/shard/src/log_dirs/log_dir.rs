//! The log directories and their state. At startup, each one's entries and checkpoints are read.
//! The metadata determines which of its partition directories are assigned.
//!
//! | reading | event | next |
//! |---|---|---|
//! | Listing | a full page | Listing |
//! | Listing | the last page | Replaying if there is a journal, or else Loading the first checkpoint |
//! | Replaying | the segments are restored | Loading the first checkpoint |
//! | Loading | read, or absent | Loading the next, or done |
//! | done | all are done, and its inventory only looks current | RemovingInventory, SyncingRemoval, done |
//! | any | a fault | (the directory goes offline) |
//!
//! As in Kafka, `-delete` directories are removed (the topic's deletion is committed). `-stray`
//! directories stay until their records are no longer needed (`repair::strays`).

use std::collections::{BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ottla_journal::{Replay, ReplayProgress};
use ottla_log::checkpoint::CHECKPOINT_BYTES;
use ottla_log::{Load, Loading};
use ottla_machine::{Dir, DirEntry, DiskOp, DiskOutput, Emit, Fault, Kind, Level, Name, Time};
use ottla_metadata::config::StaticConfig;
use ottla_protocol::Uuid;

use super::checkpoints::{Checkpoints, FILES, INVENTORY, PURGING, SaveScope, file_name};
use crate::state::operations::{OpKind, Operations};
use crate::{ShardEffects, Start, limits};

/// The appends that a full disk has rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FullDisk {
    pub last_rejection: Time,
    /// In bytes.
    pub largest_batch: u64,
}

/// A directory that startup has found in a log directory.
pub(crate) enum FoundDirectory {
    Partition(Name),
    /// The target of an unfinished move.
    Future(Name),
    /// A directory that was set aside.
    Stray(Name),
}

#[derive(Clone, Debug)]
enum ReadStage {
    /// Holds the subdirectories so far.
    Listing(BTreeSet<Name>),
    Replaying(Replay),
    Loading {
        file: usize,
        load: Load,
    },
    Done,
    RemovingInventory,
    SyncingRemoval,
}

/// The save of a directory's checkpoints at shutdown. An earlier one may fail without harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FinalSave {
    NotStarted,
    Started,
    Failed,
}

/// One log directory.
#[derive(Clone, Debug)]
pub(crate) struct LogDir {
    /// Its handle in effects.
    pub dir: Dir,
    /// Its id in the metadata.
    pub id: Uuid,
    /// The directory's name in the settings.
    pub name: Arc<str>,
    /// Whether it has failed. No further operation is emitted for it.
    pub offline: bool,
    /// Whether its disk has stopped completing operations. It may recover.
    pub stalled: bool,
    /// `cordoned.log.dirs`: it gets no new partitions while another directory is available.
    pub cordoned: bool,
    pub final_save: FinalSave,
    /// The scope of the current or last save.
    pub saving: SaveScope,
    /// The save that became due during the current one.
    pub next_save: Option<SaveScope>,
    /// Its checkpoints.
    pub checkpoints: Checkpoints,
    /// Set while appends are rejected for lack of disk space.
    pub full: Option<FullDisk>,
    /// The number of replicas in it.
    pub replicas: usize,
    /// The directories that wait to be removed.
    deleted: VecDeque<Name>,
    /// The number of removals in flight.
    removing: usize,
    reading: ReadStage,
}

impl LogDir {
    fn new(dir: Dir, id: Uuid, name: Arc<str>) -> LogDir {
        LogDir {
            dir,
            id,
            name,
            offline: false,
            stalled: false,
            cordoned: false,
            final_save: FinalSave::NotStarted,
            saving: SaveScope::All,
            next_save: None,
            checkpoints: Checkpoints::default(),
            full: None,
            replicas: 0,
            deleted: VecDeque::new(),
            removing: 0,
            reading: ReadStage::Listing(BTreeSet::new()),
        }
    }

    /// Whether its checkpoints have changed, and a save can start.
    pub fn can_save(&self) -> bool {
        let idle = !self.offline && !self.has_failed_final_save() && !self.checkpoints.is_saving();
        idle && self.is_read() && self.checkpoints.has_changed()
    }

    pub fn has_failed_final_save(&self) -> bool {
        self.final_save == FinalSave::Failed
    }

    /// Whether it has nothing left to save.
    pub fn is_saved(&self) -> bool {
        self.offline
            || self.has_failed_final_save()
            || !(self.checkpoints.is_saving() || self.checkpoints.has_changed())
    }

    /// Loads a checkpoint that has been read. Fails with the reason to take the directory offline.
    fn on_checkpoint_read(
        &mut self,
        file: usize,
        loading: Loading,
        fx: &mut ShardEffects,
    ) -> Result<(), String> {
        let loaded = match loading {
            Loading::Pending => unreachable!("the load has ended"),
            Loading::Done(bytes) => self.checkpoints.load(file, &bytes),
            Loading::TooLong(len) => Err(format!("it has {len} bytes")),
            Loading::Failed(Fault::Gone) => {
                self.checkpoints.on_absent(file);
                Ok(())
            }
            // The other files have everything that the logs need.
            Loading::Failed(fault @ Fault::Broken) if file == INVENTORY => Err(fault.to_string()),
            Loading::Failed(fault) => return Err(format!("cannot read {}: {fault}", FILES[file])),
        };
        // Without the file, deleted records may return. Using garbage would be worse.
        if let Err(why) = loaded {
            self.checkpoints.on_ignored(file);
            let text = format!(
                "{} in log directory {} is corrupt ({why}); it is ignored and will be rewritten",
                FILES[file], self.name
            );
            fx.note(Level::Error, text);
        }
        Ok(())
    }

    fn is_read(&self) -> bool {
        self.offline || matches!(self.reading, ReadStage::Done)
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        self.checkpoints.check();
    }
}

/// The treatment of a log directory's entry at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryKind {
    Partition,
    Deleted,
    Future,
    Stray,
    Ignored,
    Unknown,
}

fn entry_kind(entry: &DirEntry) -> EntryKind {
    match DirectoryName::of(entry.name.as_str()) {
        _ if entry.kind != Kind::Dir => EntryKind::Ignored,
        DirectoryName::Metadata | DirectoryName::Journal => EntryKind::Ignored,
        DirectoryName::Stray => EntryKind::Stray,
        DirectoryName::Deleted => EntryKind::Deleted,
        DirectoryName::Future => EntryKind::Future,
        DirectoryName::Partition(..) => EntryKind::Partition,
        DirectoryName::Unknown => EntryKind::Unknown,
    }
}

/// The kind of a subdirectory, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryName<'a> {
    /// A partition's directory, with its topic and index.
    Partition(&'a str, u32),
    /// A deleted topic's directory, which is to be removed.
    Deleted,
    /// A directory that was set aside.
    Stray,
    /// The target of a move to this log directory.
    Future,
    /// The metadata log's directory.
    Metadata,
    /// The journal's directory.
    Journal,
    /// A name that Kafka does not use. Kafka does not start with such a directory.
    Unknown,
}

impl DirectoryName<'_> {
    /// Classifies a name.
    pub fn of(name: &str) -> DirectoryName<'_> {
        if name == METADATA {
            return DirectoryName::Metadata;
        }
        if name == ottla_journal::format::DIRECTORY {
            return DirectoryName::Journal;
        }
        if name.ends_with("-stray") {
            return DirectoryName::Stray;
        }
        if name.ends_with("-future") {
            return DirectoryName::Future;
        }
        if let Some(front) = name.strip_suffix("-delete") {
            // Only `<topic>-<partition>.<hex>-delete` may be removed.
            let partition = front.rsplit_once('.').map(|(partition, _)| partition);
            return match partition.and_then(index) {
                Some(_) => DirectoryName::Deleted,
                None => DirectoryName::Unknown,
            };
        }
        match index(name) {
            Some((topic, index)) => DirectoryName::Partition(topic, index),
            None => DirectoryName::Unknown,
        }
    }
}

fn index(partition: &str) -> Option<(&str, u32)> {
    let (topic, index) = partition.rsplit_once('-')?;
    Some((topic, index.parse().ok().filter(|_| !topic.is_empty())?))
}

const METADATA: &str = "__cluster_metadata-0";

/// All log directories, by index, and the state that concerns all of them.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts of the startup, the settings and the registration"
)]
pub(crate) struct LogDirs {
    dirs: Vec<LogDir>,
    /// Whether the previous run ended without a clean shutdown.
    was_unclean: bool,
    /// Whether a configured log directory was unusable at startup.
    has_missing: bool,
    /// Whether this node's registration lists its directories, so that replicas can be assigned to
    /// them. It does not before `metadata.version` 3.7-IV2.
    pub are_registered: bool,
    due_save: Option<SaveScope>,
    /// Whether tiered storage is enabled.
    has_store: bool,
    /// Directories are removed only between startup and shutdown.
    removes: bool,
}

impl Deref for LogDirs {
    type Target = [LogDir];

    fn deref(&self) -> &[LogDir] {
        &self.dirs
    }
}

impl DerefMut for LogDirs {
    fn deref_mut(&mut self) -> &mut [LogDir] {
        &mut self.dirs
    }
}

impl LogDirs {
    /// Starts reading the log directories.
    pub fn start(
        &mut self,
        start: &Start,
        statics: &StaticConfig,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        (self.was_unclean, self.has_missing) = (!start.clean, !start.has_all_dirs);
        self.has_store = statics.is("remote.log.storage.system.enable");
        for (at, ((dir, id), name)) in start.dirs.iter().zip(&start.dir_names).enumerate() {
            self.dirs.push(LogDir::new(*dir, *id, Arc::clone(name)));
            self.list(at, None, operations, fx);
        }
        self.reconfigure(statics);
    }

    /// Applies `cordoned.log.dirs`.
    pub fn reconfigure(&mut self, config: &StaticConfig) {
        for dir in &mut self.dirs {
            dir.cordoned = config.cordons(&dir.name);
        }
    }

    /// Whether the previous run shut down cleanly, so that its logs need no recovery.
    pub fn was_clean(&self) -> bool {
        !self.was_unclean
    }

    /// Whether a log directory is offline, or was missing at startup.
    pub fn has_failed(&self) -> bool {
        self.has_missing || self.iter().any(|dir| dir.offline)
    }

    pub fn set_stalled(&mut self, handle: Dir, stalled: bool) {
        if let Some(at) = self.index_of(handle) {
            self[at].stalled = stalled;
        }
    }

    pub fn has_full(&self) -> bool {
        self.iter().any(|dir| dir.full.is_some())
    }

    pub fn are_read(&self) -> bool {
        self.iter().all(LogDir::is_read)
    }

    pub fn can_save(&self) -> bool {
        self.iter().any(LogDir::can_save)
    }

    pub fn index_of(&self, handle: Dir) -> Option<usize> {
        self.iter().position(|dir| dir.dir == handle)
    }

    pub fn index_of_id(&self, id: Uuid) -> Option<usize> {
        self.iter().position(|dir| dir.id == id)
    }

    /// The log directory for a new replica. Full, stalled, cordoned and offline ones come last.
    pub fn least_loaded(&self) -> Option<usize> {
        let online = self.iter().enumerate().filter(|(_, dir)| !dir.offline);
        let best = online
            .min_by_key(|(_, dir)| (dir.cordoned, dir.stalled, dir.full.is_some(), dir.replicas));
        best.map(|(at, _)| at).or((!self.is_empty()).then_some(0))
    }

    /// Requests the periodic checkpoint, which also reserves missing spare space.
    pub fn on_checkpoint_timer(&mut self) {
        for dir in &mut self.dirs {
            dir.checkpoints.retry_reservation();
        }
        self.request_checkpoint();
    }

    /// Requests a checkpoint in the next settle.
    pub fn request_checkpoint(&mut self) {
        self.request_save(SaveScope::All);
    }

    /// Requests a save. It covers the offsets that are recorded, but not always those that are queued.
    pub fn request_save(&mut self, scope: SaveScope) {
        self.due_save = self.due_save.max(Some(scope));
    }

    pub fn due_save(&self) -> Option<SaveScope> {
        self.due_save
    }

    pub fn take_due_save(&mut self) -> Option<SaveScope> {
        self.due_save.take()
    }

    /// Removes the other inventories if the first one is outdated, once all log directories are
    /// read. They would look current again as soon as this process has replaced the first.
    ///
    /// The first log directory has the metadata log, so any checkpoint of another broker changes
    /// its recovery points.
    pub fn remove_outdated_inventories(
        &mut self,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        if self
            .first()
            .is_some_and(|it| it.checkpoints.has_current_inventory())
        {
            return;
        }
        for (at, dir) in self.dirs.iter_mut().enumerate() {
            if !dir.checkpoints.has_current_inventory() {
                continue;
            }
            dir.checkpoints.distrust_inventory();
            if !dir.offline {
                dir.reading = ReadStage::RemovingInventory;
                let remove = DiskOp::Remove {
                    dir: dir.dir,
                    name: file_name(INVENTORY),
                };
                operations.disk(OpKind::DirectoryRead(at), remove, fx);
            }
        }
    }

    pub fn apply_inventories(&mut self) {
        for dir in &mut self.dirs {
            dir.checkpoints.apply_inventory();
        }
    }

    fn list(
        &mut self,
        at: usize,
        after: Option<Name>,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        let (dir, most) = (self[at].dir, limits::LIST_ENTRIES.of(fx.switch()) as u32);
        operations.disk(
            OpKind::DirectoryRead(at),
            DiskOp::List { dir, after, most },
            fx,
        );
    }

    /// Handles one step of reading a log directory. Returns the directories that it has found, or
    /// the reason to take the log directory offline.
    pub fn on_read(
        &mut self,
        (at, seq): (usize, u64),
        result: Result<DiskOutput, Fault>,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> Result<Vec<FoundDirectory>, String> {
        match std::mem::replace(&mut self[at].reading, ReadStage::Done) {
            _ if self[at].offline => {}
            ReadStage::Listing(listed) => {
                return match result {
                    Ok(DiskOutput::Listed(entries)) => {
                        Ok(self.on_listed(at, listed, &entries, operations, fx))
                    }
                    Ok(other) => Err(format!("cannot list the directory: unexpected {other:?}")),
                    Err(fault) => Err(format!("cannot list the directory: {fault}")),
                };
            }
            ReadStage::Replaying(mut replay) => match replay.on_done(seq, result, fx) {
                ReplayProgress::Pending => self[at].reading = ReadStage::Replaying(replay),
                ReplayProgress::Done(bytes) => self.on_replayed(at, bytes, operations, fx),
                ReplayProgress::Failed(why) => return Err(why),
            },
            ReadStage::Loading { file, mut load } => {
                match load.on_done(result, fx) {
                    Loading::Pending => {
                        self[at].reading = ReadStage::Loading { file, load };
                        return Ok(Vec::new());
                    }
                    loading => self[at].on_checkpoint_read(file, loading, fx)?,
                }
                self.load_checkpoint(at, file + 1, operations, fx);
            }
            ReadStage::RemovingInventory if result.is_ok() => {
                self[at].reading = ReadStage::SyncingRemoval;
                operations.disk(OpKind::DirectoryRead(at), DiskOp::SyncDir(self[at].dir), fx);
            }
            ReadStage::RemovingInventory | ReadStage::SyncingRemoval => {
                // After a lack of resources, the next save replaces the file.
                if let Err(fault @ (Fault::Broken | Fault::Gone)) = result {
                    return Err(format!("cannot remove {}: {fault}", file_name(INVENTORY)));
                }
            }
            ReadStage::Done => {}
        }
        Ok(Vec::new())
    }

    fn on_listed(
        &mut self,
        at: usize,
        mut listed: BTreeSet<Name>,
        entries: &[DirEntry],
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> Vec<FoundDirectory> {
        let mut found = Vec::new();
        for entry in entries {
            let name = entry.name.clone();
            self[at].checkpoints.on_listed(&name);
            match entry_kind(entry) {
                EntryKind::Partition => found.push(FoundDirectory::Partition(name)),
                EntryKind::Future => found.push(FoundDirectory::Future(name)),
                EntryKind::Stray => found.push(FoundDirectory::Stray(name)),
                EntryKind::Deleted => self[at].deleted.push_back(name),
                EntryKind::Ignored => {}
                EntryKind::Unknown => {
                    let text = format!(
                        "ignoring directory {name} in log directory {}: its name is not of the \
                         form topic-partition. Apache Kafka would not start with it",
                        self[at].name
                    );
                    fx.note(Level::Warn, text);
                }
            }
        }
        let directories = entries.iter().filter(|entry| entry.kind == Kind::Dir);
        listed.extend(directories.map(|entry| entry.name.clone()));
        let is_journal = |name: &Name| DirectoryName::of(name.as_str()) == DirectoryName::Journal;
        match entries.last() {
            Some(last) if entries.len() == limits::LIST_ENTRIES.of(fx.switch()) => {
                self[at].reading = ReadStage::Listing(listed);
                self.list(at, Some(last.name.clone()), operations, fx);
            }
            _ if listed.iter().any(is_journal) => {
                let (owner, names) = (OpKind::DirectoryRead(at).owner(), operations.names.range());
                let replay =
                    Replay::begin(owner, names, self[at].dir, listed, self.was_clean(), fx);
                self[at].reading = ReadStage::Replaying(replay);
            }
            _ => self.load_checkpoint(at, 0, operations, fx),
        }
        found
    }

    fn on_replayed(
        &mut self,
        at: usize,
        bytes: u64,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        if bytes > 0 {
            let dir = &self[at].name;
            let text = format!("replayed {bytes} bytes from the journal of log directory {dir}");
            fx.note(Level::Info, text);
        }
        self.load_checkpoint(at, 0, operations, fx);
    }

    fn load_checkpoint(
        &mut self,
        at: usize,
        file: usize,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        let file = file + usize::from(file == PURGING && !self.has_store);
        if file == FILES.len() {
            return;
        }
        let name = file_name(file);
        let (owner, number) = (
            OpKind::DirectoryRead(at).owner(),
            operations.reserve(Load::SEQS),
        );
        let load = Load::begin(
            owner,
            number,
            self[at].dir,
            name,
            CHECKPOINT_BYTES,
            &mut operations.names,
            fx,
        );
        self[at].reading = ReadStage::Loading { file, load };
    }

    /// Starts removing the `-delete` directories that startup has found.
    pub fn start_removals(&mut self, operations: &mut Operations, fx: &mut ShardEffects) {
        self.removes = true;
        for at in 0..self.len() {
            self.remove_some(at, operations, fx);
        }
    }

    pub fn stop_removals(&mut self) {
        self.removes = false;
    }

    /// Removes a directory of log directory `at` in the background.
    pub fn remove_directory(
        &mut self,
        at: usize,
        name: Name,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        self[at].deleted.push_back(name);
        self.remove_some(at, operations, fx);
    }

    /// Handles a completed removal. Fails with the reason to take the log directory offline.
    pub fn on_removed(
        &mut self,
        at: usize,
        result: &Result<DiskOutput, Fault>,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> Result<(), String> {
        self[at].removing -= 1;
        if matches!(result, Err(Fault::Broken)) {
            return Err("cannot remove the directory of a deleted topic".to_owned());
        }
        // After any other fault, the next start tries again.
        self.remove_some(at, operations, fx);
        Ok(())
    }

    fn remove_some(&mut self, at: usize, operations: &mut Operations, fx: &mut ShardEffects) {
        let dir = &mut self.dirs[at];
        while self.removes
            && !dir.offline
            && dir.removing < limits::REMOVING.of(fx.switch())
            && let Some(name) = dir.deleted.pop_front()
        {
            dir.removing += 1;
            operations.disk(
                OpKind::Removal(at),
                DiskOp::Remove { dir: dir.dir, name },
                fx,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(name: &str) -> EntryKind {
        entry_kind(&DirEntry {
            modified: None,
            name: Name::new(name).expect("a name"),
            kind: Kind::Dir,
            len: 0,
        })
    }

    #[test]
    fn only_delete_directories_in_kafkas_format_are_removed() {
        assert_eq!(dir("a-b-0"), EntryKind::Partition);
        assert_eq!(dir("a.b-12"), EntryKind::Partition);
        assert_eq!(dir("__cluster_metadata-0"), EntryKind::Ignored);
        assert_eq!(dir("foo-1.0123abc-delete"), EntryKind::Deleted);
        assert_eq!(dir("foo-1.0123abc-stray"), EntryKind::Stray);
        for unknown in [
            "foo-delete",
            "foo.x-delete",
            "lost+found",
            "-1",
            "ottla",
            "foo--",
        ] {
            assert_eq!(dir(unknown), EntryKind::Unknown, "{unknown}");
        }
        let file = DirEntry {
            modified: None,
            name: Name::new("t-0").expect("a name"),
            kind: Kind::File,
            len: 3,
        };
        assert_eq!(entry_kind(&file), EntryKind::Ignored);
    }
}
