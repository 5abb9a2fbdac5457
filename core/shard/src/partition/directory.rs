//! Checks a partition directory's `partition.metadata` before it is opened. As in Kafka, the
//! directory of an earlier topic with the same name is renamed to `<name>.<32 hex>-stray` and never
//! touched again.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Naming | the directory is named | Reading |
//! | Reading | this topic's id | (ours) |
//! | Reading | another topic's id | Renaming |
//! | Reading | there is no such file | Listing |
//! | Reading | invalid content, or this topic's id with one wrong character | (damaged) |
//! | Listing | no segment has data: the directory was being created | (ours) |
//! | Listing | a segment has data: the file was lost, so the topic is unknown | (damaged) |
//! | Renaming | done | Settling |
//! | Settling | durable | (absent: the name is free) |
//! | any | a fault | (failed) |
//!
//! - B1: a directory is renamed only if it certainly does not belong to this partition.

use ottla_log::checkpoint::parse_partition_metadata;
use ottla_log::files::aside_name;
use ottla_log::{Load, Loading};
use ottla_machine::{Dir, DiskOp, DiskOutput, Emit, Fault, Name, Names, Owner, plant, sometimes};

use crate::limits;

/// What was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Checked {
    /// Not finished.
    Going,
    /// It is this partition's.
    Ours,
    /// It was another's and is out of the way, under this name.
    Strayed(Name),
    /// It cannot be believed, and why.
    Damaged(String),
    /// The disk failed.
    Failed(Fault),
}

#[derive(Clone, Debug)]
enum Stage {
    Naming,
    Reading(Load),
    Listing,
    Renaming(Name),
    Settling(Name),
}

/// A look at a partition's directory.
#[derive(Clone, Debug)]
pub(crate) struct DirectoryCheck {
    owner: Owner,
    next_seq: u64,
    parent: Dir,
    name: Name,
    dir: Dir,
    topic_id: [u8; 16],
    stage: Stage,
}

impl DirectoryCheck {
    /// Begins.
    pub fn begin(
        owner: Owner,
        parent: Dir,
        name: Name,
        topic_id: [u8; 16],
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> DirectoryCheck {
        let dir = names.dir();
        let made = DiskOp::MakeDir {
            dir: parent,
            name: name.clone(),
            made: dir,
        };
        fx.disk(owner.op(0), made);
        DirectoryCheck {
            owner,
            next_seq: 1,
            parent,
            name,
            dir,
            topic_id,
            stage: Stage::Naming,
        }
    }

    /// It is known not to be used any more: it gets another name.
    pub fn set_aside(
        owner: Owner,
        parent: Dir,
        name: Name,
        id: [u8; 16],
        fx: &mut impl Emit,
    ) -> DirectoryCheck {
        let mut check = DirectoryCheck {
            owner,
            next_seq: 0,
            parent,
            name,
            dir: parent,
            topic_id: id,
            stage: Stage::Naming,
        };
        check.rename(fx);
        check
    }

    /// Takes the end of an operation in.
    pub fn on_done(
        &mut self,
        result: Result<DiskOutput, Fault>,
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> Checked {
        match (&mut self.stage, result) {
            (Stage::Reading(load), result) => {
                let loading = load.on_done(result, fx);
                self.on_loaded(loading, fx)
            }
            (_, Err(fault)) => Checked::Failed(fault),
            (Stage::Naming, Ok(_)) => {
                let name = Name::new("partition.metadata").expect("a constant name is a name");
                let first = self.next_seq;
                self.next_seq += Load::SEQS;
                let limit = limits::PARTITION_METADATA_BYTES;
                let load = Load::begin(self.owner, first, self.dir, name, limit, names, fx);
                self.stage = Stage::Reading(load);
                Checked::Going
            }
            (Stage::Listing, Ok(DiskOutput::Listed(entries))) => {
                if entries.iter().any(holds_records) {
                    return Checked::Damaged("it is missing, and there are records".to_owned());
                }
                match entries.last() {
                    Some(last) if entries.len() == limits::LIST_ENTRIES.of(fx.switch()) => {
                        self.list(Some(last.name.clone()), fx)
                    }
                    _ => Checked::Ours,
                }
            }
            (Stage::Renaming(away), Ok(_)) => {
                self.stage = Stage::Settling(away.clone());
                self.emit(DiskOp::SyncDir(self.parent), fx)
            }
            (Stage::Settling(away), Ok(_)) => Checked::Strayed(away.clone()),
            (Stage::Listing, Ok(_)) => Checked::Failed(Fault::Broken),
        }
    }

    fn on_loaded(&mut self, loading: Loading, fx: &mut impl Emit) -> Checked {
        match loading {
            Loading::Pending => Checked::Going,
            Loading::Done(bytes) => match parse_partition_metadata(&bytes) {
                Ok(id) if id == self.topic_id => Checked::Ours,
                Ok(id) if is_nearly(&id, &self.topic_id) => {
                    Checked::Damaged("a character of the topic's id is another".to_owned())
                }
                Ok(_) => {
                    plant!(fx, "deleted-topic-data-under-recreated-name" => return Checked::Ours);
                    self.make_way(fx)
                }
                Err(why) => Checked::Damaged(why.to_string()),
            },
            Loading::Failed(Fault::Gone) => {
                sometimes!(fx, "a directory was left half made");
                self.list(None, fx)
            }
            Loading::TooLong(len) => Checked::Damaged(format!("it has {len} bytes")),
            Loading::Failed(fault) => Checked::Failed(fault),
        }
    }

    fn list(&mut self, after: Option<Name>, fx: &mut impl Emit) -> Checked {
        let list = DiskOp::List {
            dir: self.dir,
            after,
            most: limits::LIST_ENTRIES.of(fx.switch()) as u32,
        };
        self.stage = Stage::Listing;
        self.emit(list, fx)
    }

    fn make_way(&mut self, fx: &mut impl Emit) -> Checked {
        sometimes!(fx, "the directory of an earlier topic was in the way");
        self.rename(fx)
    }

    fn rename(&mut self, fx: &mut impl Emit) -> Checked {
        // No two strays of one name share the id of the topic that took its place.
        let away = aside_name(&self.name, &self.topic_id, "stray");
        let rename = DiskOp::Rename {
            from: (self.parent, self.name.clone()),
            to: (self.parent, away.clone()),
        };
        self.stage = Stage::Renaming(away);
        self.emit(rename, fx)
    }

    fn emit(&mut self, what: DiskOp, fx: &mut impl Emit) -> Checked {
        fx.disk(self.owner.op(self.next_seq), what);
        self.next_seq += 1;
        Checked::Going
    }
}

/// Whether an id is another by no more bits than a character stands for. Ids are drawn: two topics' are not that much alike.
fn is_nearly(found: &[u8; 16], wanted: &[u8; 16]) -> bool {
    let other = u128::from_be_bytes(*found) ^ u128::from_be_bytes(*wanted);
    other.count_ones() <= 6
}

fn holds_records(entry: &ottla_machine::DirEntry) -> bool {
    entry.len > 0 && entry.name.as_str().ends_with(".log")
}
