//! Reads a log directory's entries and checkpoints at startup. Partition directories are remembered
//! until their replicas are opened. The metadata determines which of them are assigned.
//!
//! | reading | event | next |
//! |---|---|---|
//! | Listing | a full page | Listing |
//! | Listing | the last page | Loading the first checkpoint |
//! | Loading | read, or absent | Loading the next, or done |
//! | any | a fault | (the directory goes offline) |
//!
//! As in Kafka, `-delete` directories are removed (the topic's deletion is committed) and `-stray`
//! directories are left alone.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_log::checkpoint::parse_offsets;
use ottla_log::{Load, Loading};
use ottla_machine::{
    Dir, DirEntry, DiskOp, DiskOutput, Effects, Emit, Fault, Kind, Level, Name, Now,
};
use ottla_metadata::config::StaticConfig;
use ottla_protocol::Uuid;

use crate::block_reads::BlockReads;
use crate::checkpoints::{Checkpoints, FILES};
use crate::coordinators::Coordinators;
use crate::operations::OpKind;
use crate::room::Full;
use crate::{Shard, ShardReply, Stage, Start, Timer, limits, settings};

#[derive(Clone, Debug)]
enum Reading {
    Listing,
    Loading { file: usize, load: Load },
    Done,
}

/// One log directory.
#[derive(Clone, Debug)]
pub(crate) struct LogDir {
    /// Its name in effects.
    pub dir: Dir,
    /// Its id in the metadata.
    pub id: Uuid,
    /// The directory's name in the settings.
    pub name: Arc<str>,
    /// It is not used any more.
    pub offline: bool,
    /// `cordoned.log.dirs`: it gets no new partitions while another directory is available.
    pub cordoned: bool,
    /// Its checkpoints could not be written when the shard stopped.
    pub unsaved: bool,
    /// The save under way is the stop's own: one that had begun before may fail.
    pub saved_by_stop: bool,
    /// Its checkpoints.
    pub checkpoints: Checkpoints,
    /// Set while appends are rejected for lack of disk space.
    pub full: Option<Full>,
    /// How many replicas are in it.
    pub replicas: usize,
    /// Directories of topics deleted in an earlier life, still to be removed.
    deleted: VecDeque<Name>,
    /// How many of them are being removed.
    removing: usize,
    reading: Reading,
}

impl LogDir {
    fn new(dir: Dir, id: Uuid, name: Arc<str>) -> LogDir {
        LogDir {
            dir,
            id,
            name,
            offline: false,
            cordoned: false,
            unsaved: false,
            saved_by_stop: false,
            checkpoints: Checkpoints::default(),
            full: None,
            replicas: 0,
            deleted: VecDeque::new(),
            removing: 0,
            reading: Reading::Listing,
        }
    }

    /// A directory in it is to go.
    pub fn remove_later(&mut self, name: Name) {
        self.deleted.push_back(name);
    }

    /// Whether a save of the checkpoints may begin and has something to do.
    pub fn can_save(&self) -> bool {
        let resting = !self.offline && !self.unsaved && !self.checkpoints.is_saving();
        resting && self.is_read() && self.checkpoints.has_changed()
    }

    /// Whether nothing of it is being saved.
    pub fn is_saved(&self) -> bool {
        self.offline
            || self.unsaved
            || !(self.checkpoints.is_saving() || self.checkpoints.has_changed())
    }

    fn is_read(&self) -> bool {
        self.offline || matches!(self.reading, Reading::Done)
    }

    /// Panics when an invariant does not hold.
    pub fn check(&self) {
        self.checkpoints.check();
    }
}

/// What a directory's entry is to us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    Partition,
    Deleted,
    Future,
    Ignored,
    Unknown,
}

fn meaning(entry: &DirEntry) -> Meaning {
    match DirectoryName::of(entry.name.as_str()) {
        _ if entry.kind != Kind::Dir => Meaning::Ignored,
        DirectoryName::Stray | DirectoryName::Metadata => Meaning::Ignored,
        DirectoryName::Deleted => Meaning::Deleted,
        DirectoryName::Future => Meaning::Future,
        DirectoryName::Partition(..) => Meaning::Partition,
        DirectoryName::Unknown => Meaning::Unknown,
    }
}

/// The kind of a subdirectory, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryName<'a> {
    /// A partition's: topic and index.
    Partition(&'a str, u32),
    /// A deleted topic's: to be removed.
    Deleted,
    /// Put aside.
    Stray,
    /// A partition on its way to this log directory.
    Future,
    /// The metadata log's.
    Metadata,
    /// Of no form that Kafka gives; it does not start beside it.
    Unknown,
}

impl DirectoryName<'_> {
    /// Classifies a name.
    pub fn of(name: &str) -> DirectoryName<'_> {
        if name == METADATA {
            return DirectoryName::Metadata;
        }
        if name.ends_with("-stray") {
            return DirectoryName::Stray;
        }
        if name.ends_with("-future") {
            return DirectoryName::Future;
        }
        if let Some(front) = name.strip_suffix("-delete") {
            // `<topic>-<partition>.<hex>-delete`; anything else named so is nobody's business to remove.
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

impl Shard {
    /// Begins to read the log directories.
    pub(crate) fn begin(&mut self, now: Now, start: Start, fx: &mut Effects<Shard>) {
        assert!(self.stage == Stage::Idle, "a shard is started once");
        self.switch = fx.switch();
        self.stage = Stage::Reading;
        self.block_reads = BlockReads::new(self.switch);
        self.statics = settings::statics(&start.static_config);
        self.coordinators = Coordinators::new(&self.statics);
        for ((dir, id), name) in start.dirs.iter().zip(&start.dir_names) {
            self.dirs.push(LogDir::new(*dir, *id, Arc::clone(name)));
        }
        self.cordon(&self.statics.clone());
        let checkpoint = now.mono.after_ms(start.checkpoint_interval_ms);
        let retention = now.mono.after_ms(start.retention_check_interval_ms);
        self.schedule
            .timers
            .set(Timer::Checkpoint, Some(checkpoint));
        self.schedule.timers.set(Timer::Retention, Some(retention));
        if start.cleaner_enable {
            let cleaner = now.mono.after_ms(start.cleaner_backoff_ms);
            self.schedule.timers.set(Timer::Cleaner, Some(cleaner));
        }
        if start.clean {
            let rest = now.mono.after_ms(limits::REST_MS);
            self.opener.rest_until(rest);
            self.schedule.timers.set(Timer::Opening, Some(rest));
        }
        self.start = Some(start);
        for at in 0..self.dirs.len() {
            self.list(at, None, fx);
        }
        self.started(fx);
    }

    /// Some directories get no new partitions from now on.
    pub(crate) fn cordon(&mut self, running: &StaticConfig) {
        for dir in &mut self.dirs {
            dir.cordoned = running.cordons(&dir.name);
        }
    }

    fn list(&mut self, at: usize, after: Option<Name>, fx: &mut Effects<Shard>) {
        let list = DiskOp::List {
            dir: self.dirs[at].dir,
            after,
            most: limits::LIST_ENTRIES.of(self.switch) as u32,
        };
        let number = self.number();
        fx.disk(OpKind::DirectoryRead(at).owner().op(number), list);
    }

    /// A step of reading a log directory ended.
    pub(crate) fn on_dir_done(
        &mut self,
        _now: Now,
        at: usize,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let Some(dir) = self.dirs.get_mut(at).filter(|dir| !dir.offline) else {
            return;
        };
        match std::mem::replace(&mut dir.reading, Reading::Done) {
            Reading::Listing => match result {
                Ok(DiskOutput::Listed(entries)) => self.on_listed(at, &entries, fx),
                other => {
                    let why = format!("the log directory cannot be listed ({other:?})");
                    self.offline(at, why, fx);
                }
            },
            Reading::Loading { file, mut load } => match load.on_done(result, fx) {
                Loading::Pending => self.dirs[at].reading = Reading::Loading { file, load },
                loading => self.on_loaded(at, file, loading, fx),
            },
            Reading::Done => {}
        }
        self.started(fx);
    }

    fn on_listed(&mut self, at: usize, entries: &[DirEntry], fx: &mut Effects<Shard>) {
        for entry in entries {
            match meaning(entry) {
                Meaning::Partition => self.opener.found(entry.name.clone(), at),
                Meaning::Deleted => self.dirs[at].deleted.push_back(entry.name.clone()),
                Meaning::Future => self.relocations.found(at, entry.name.clone()),
                Meaning::Ignored => {}
                Meaning::Unknown => fx.note(
                    Level::Warn,
                    format!(
                        "the log directory holds a directory {} that is not a partition's: it is left alone, but Apache Kafka would not start with it",
                        entry.name
                    ),
                ),
            }
        }
        match entries.last() {
            Some(last) if entries.len() == limits::LIST_ENTRIES.of(self.switch) => {
                self.dirs[at].reading = Reading::Listing;
                self.list(at, Some(last.name.clone()), fx);
            }
            _ => self.load_checkpoint(at, 0, fx),
        }
    }

    fn load_checkpoint(&mut self, at: usize, file: usize, fx: &mut Effects<Shard>) {
        let Some(name) = FILES.get(file) else {
            return;
        };
        let number = self.counts.numbers + 1;
        self.counts.numbers += Load::SEQS;
        let name = Name::new(name).expect("a constant name is a name");
        let owner = OpKind::DirectoryRead(at).owner();
        let dir = self.dirs[at].dir;
        let limit = ottla_log::checkpoint::CHECKPOINT_BYTES;
        let load = Load::begin(owner, number, dir, name, limit, &mut self.names, fx);
        self.dirs[at].reading = Reading::Loading { file, load };
    }

    fn on_loaded(&mut self, at: usize, file: usize, loading: Loading, fx: &mut Effects<Shard>) {
        let offsets = match loading {
            Loading::Done(bytes) => parse_offsets(&bytes).map_err(|why| why.to_string()),
            Loading::Failed(Fault::Gone) => Ok(Default::default()),
            Loading::Failed(fault) => {
                let why = format!("{} cannot be read ({fault:?})", FILES[file]);
                return self.offline(at, why, fx);
            }
            Loading::TooLong(len) => Err(format!("it has {len} bytes")),
            Loading::Pending => return,
        };
        match offsets {
            Ok(offsets) => self.dirs[at].checkpoints.load(file, offsets),
            // Going on without it is safe for all but deleted records, going on with junk is not.
            Err(why) => fx.note(
                Level::Error,
                format!(
                    "{} is not a checkpoint ({why}): it is taken as absent, and written anew",
                    FILES[file]
                ),
            ),
        }
        self.load_checkpoint(at, file + 1, fx);
    }

    /// Tells `Started` once all directories are read.
    pub(crate) fn started(&mut self, fx: &mut Effects<Shard>) {
        if self.stage == Stage::Reading && self.dirs.iter().all(LogDir::is_read) {
            self.stage = Stage::Running;
            fx.reply(ShardReply::Started);
            for at in 0..self.dirs.len() {
                self.remove_deleted(at, fx);
            }
        }
    }

    pub(crate) fn remove_deleted(&mut self, at: usize, fx: &mut Effects<Shard>) {
        while self.stage == Stage::Running
            && !self.dirs[at].offline
            && self.dirs[at].removing < limits::REMOVING.of(self.switch)
            && let Some(name) = self.dirs[at].deleted.pop_front()
        {
            let dir = self.dirs[at].dir;
            self.dirs[at].removing += 1;
            let number = self.number();
            let remove = DiskOp::Remove { dir, name };
            fx.disk(OpKind::Removal(at).owner().op(number), remove);
        }
    }

    /// A deleted topic's directory is removed, or not.
    pub(crate) fn on_removed(
        &mut self,
        at: usize,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let Some(dir) = self.dirs.get_mut(at).filter(|dir| !dir.offline) else {
            return;
        };
        dir.removing -= 1;
        match result {
            Err(Fault::Broken) => {
                let why = "a deleted topic's directory cannot be removed".to_owned();
                self.offline(at, why, fx);
            }
            // Whatever else it was, the next start tries again.
            _ => self.remove_deleted(at, fx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(name: &str) -> Meaning {
        meaning(&DirEntry {
            name: Name::new(name).expect("a name"),
            kind: Kind::Dir,
            len: 0,
        })
    }

    #[test]
    fn only_deletions_of_kafkas_form_are_removed() {
        assert_eq!(dir("a-b-0"), Meaning::Partition);
        assert_eq!(dir("a.b-12"), Meaning::Partition);
        assert_eq!(dir("__cluster_metadata-0"), Meaning::Ignored);
        assert_eq!(dir("foo-1.0123abc-delete"), Meaning::Deleted);
        assert_eq!(dir("foo-1.0123abc-stray"), Meaning::Ignored);
        for unknown in [
            "foo-delete",
            "foo.x-delete",
            "lost+found",
            "-1",
            "ottla",
            "foo--",
        ] {
            assert_eq!(dir(unknown), Meaning::Unknown, "{unknown}");
        }
        let file = DirEntry {
            name: Name::new("t-0").expect("a name"),
            kind: Kind::File,
            len: 3,
        };
        assert_eq!(meaning(&file), Meaning::Ignored);
    }
}
