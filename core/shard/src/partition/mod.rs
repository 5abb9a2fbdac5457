//! A replica's slot in the shard: its metadata, its lifecycle stage and its waiters. Slots are
//! reused, and a generation distinguishes their occupants.
//!
//! | stage | event | next |
//! |---|---|---|
//! | (free slot) | the image assigns the partition to this node | Named |
//! | Named | no other partition has the directory's name, on disk or in a checkpoint | Queued |
//! | Queued | its turn, there is a directory | Looking (checking the topic id) |
//! | Queued | its turn, there is none; or Looking has ended | Held (its log opens, then is open) |
//! | Queued | its turn, there is none, and it had records | Damaged |
//! | Looking | the directory cannot be trusted | Damaged |
//! | Held and opening | durable log data is corrupt | Refused |
//! | Refused, Damaged | other nodes have the partition, and this replica is in no ISR or ELR | Looking, then Named ([`lost`]) |
//! | Held, Refused | the topic is deleted | Held, leaving (its log removes itself), then (free slot) |
//! | Named, Queued, Damaged | the topic is deleted, no directory of its own | (free slot) |
//! | Queued, Looking, Held and opening | the topic is deleted | the same, leaving |
//!
//! - E1: a completion for an earlier generation of the slot is dropped.
//! - E2: partitions never share a directory name, unless all but one are Named.
//! - E3: a partition just looked up by id, or by slot and generation, is present in its slot.

pub(crate) mod append;
pub(crate) mod append_queue;
pub(crate) mod cut;
pub(crate) mod directory;
mod log_events;
mod lost;
pub(crate) mod open;
pub(crate) mod read;
pub(crate) mod sync;
pub(crate) mod transactions;
pub(crate) mod verification;
mod waiting;
pub(crate) mod watches;

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use ottla_log::LogPhase;
use ottla_machine::{Name, Names, Offset};

use ottla_replica::Replica;

use crate::PartitionId;
use crate::coordinator::Coordinator;
use crate::partition::append_queue::AppendQueue;
use crate::partition::cut::Reopening;
use crate::partition::directory::DirectoryCheck;
use crate::partition::sync::Unflushed;
use crate::partition::verification::Verifications;
use crate::partition::watches::Watches;
use crate::question::Asked;
use crate::settings::Settings;
use crate::traffic::Traffic;

/// How far a replica is opened.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// Its directory's name is not free yet.
    Named,
    /// It waits for its turn to open.
    Queued,
    /// Its directory is looked at.
    Looking(DirectoryCheck),
    /// It has a log, opening or open.
    Held(Box<Replica>),
    /// Its directory is not what it should be; it is left alone.
    Damaged,
    /// Its log is damaged where it had been durable; its files are left alone, but they are known to be its own.
    Refused(Box<Replica>),
}

/// What a question of this entry waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// For the log to open.
    Open,
    /// For everything below to be flushed.
    Flushed(Offset),
    /// For the segment with this base to be readable.
    Warm(Offset),
    /// For this save of the checkpoints.
    Saved(u64),
    /// For every copy that is in sync to begin here or later.
    Deleted(Offset),
}

/// One replica and whoever waits for it.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    /// Which partition.
    pub id: PartitionId,
    /// Its topic's name.
    pub topic: Arc<str>,
    /// Its log directory, by index.
    pub dir: usize,
    /// Its own directory in it.
    pub dir_name: Name,
    /// How far it is opened.
    pub stage: Stage,
    /// Names for its files; taken by its log when that opens.
    pub names: Names,
    /// The partition's metadata.
    pub metadata: Arc<ottla_metadata::Partition>,
    /// Its topic's settings.
    pub settings: Arc<Settings>,
    /// Appends in their order.
    pub appends: AppendQueue,
    /// Transactions that are about to begin here.
    pub verifications: Verifications,
    /// The data to sync.
    pub unflushed: Unflushed,
    /// Readers at the end.
    pub watches: Watches,
    /// Queries that wait for this replica.
    pub parked: Vec<(Wait, Asked)>,
    /// The topic is deleted; it is on its way out.
    pub leaving: bool,
    /// Its log is closed and opened again, with another end.
    pub reopening: Option<Reopening>,
    /// Where its log began before its leader deleted something, until that save is durable.
    pub start_before: Option<(u64, Offset)>,
    /// It was lost, and begins with nothing.
    pub anew: bool,
    /// It is about to open in another log directory: nothing is appended until then.
    pub relocating: bool,
    /// It is on the list of those that settle when the turn ends.
    pub dirty: bool,
    /// It is on the list of those that the next checkpoint looks at.
    pub offsets_changed: bool,
    /// It counts among those being opened.
    pub opening: bool,
    /// The bytes of cached recent batches, as last counted.
    pub cached: usize,
    /// When it was last appended to, by the count of appends.
    pub cached_at: u64,
    /// The same, when what it holds was counted.
    pub counted_at: u64,
    /// The corruption last reported to the operator.
    pub told: String,
    /// Whether a deadline of `flush.ms` runs.
    pub flush_timer: bool,
    /// Client traffic.
    pub traffic: Traffic,
    /// The coordinator whose log this is, while this node leads it.
    pub coordinator: Option<Box<Coordinator>>,
}

impl Partition {
    /// The replica, once there is a log.
    pub fn replica(&self) -> Option<&Replica> {
        match &self.stage {
            Stage::Held(replica) => Some(replica),
            _ => None,
        }
    }

    /// The replica, once there is a log.
    pub fn replica_mut(&mut self) -> Option<&mut Replica> {
        match &mut self.stage {
            Stage::Held(replica) => Some(replica),
            _ => None,
        }
    }

    /// The log's phase; `None` if there is no log yet.
    pub fn phase(&self) -> Option<LogPhase> {
        self.replica().map(|replica| replica.log().phase())
    }

    /// Caps flush waits at `from` after later records were rolled back.
    pub fn wait_no_further(&mut self, from: Offset) {
        for (wait, _) in &mut self.parked {
            if let Wait::Flushed(to) = wait {
                *to = from.min(*to);
            }
        }
    }

    /// Whether the log accepts appends and queries.
    pub fn is_open(&self) -> bool {
        let open = |replica: &Replica| replica.log().phase() == LogPhase::Open;
        !self.opening && !self.leaving && self.replica().is_some_and(open)
    }

    /// Whether the replica is unavailable until an operator inspects its files.
    pub fn is_damaged(&self) -> bool {
        matches!(self.stage, Stage::Damaged | Stage::Refused(_))
    }

    /// Marks the log as unusable.
    pub fn refuse(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Damaged) {
            Stage::Held(replica) => Stage::Refused(replica),
            other => other,
        };
    }

    /// Takes an unusable log back so that it can be removed.
    pub fn resume(&mut self) -> Option<&mut Replica> {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Damaged) {
            Stage::Refused(replica) => Stage::Held(replica),
            other => other,
        };
        self.replica_mut()
    }

    /// The key of its offsets in a checkpoint.
    pub fn key(&self) -> (String, i32) {
        (self.topic.to_string(), self.id.index)
    }
}

#[derive(Clone, Debug, Default)]
struct Slot {
    generation: u32,
    partition: Option<Box<Partition>>,
}

/// All replicas, by slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Partitions {
    slots: Vec<Slot>,
    free: Vec<u32>,
    len: usize,
}

/// For whoever has just found the partition, or marked it: it is there (E3).
impl Index<u32> for Partitions {
    type Output = Partition;

    fn index(&self, slot: u32) -> &Partition {
        self.get(slot).expect("E3: a slot that was found is taken")
    }
}

impl IndexMut<u32> for Partitions {
    fn index_mut(&mut self, slot: u32) -> &mut Partition {
        self.get_mut(slot)
            .expect("E3: a slot that was found is taken")
    }
}

impl Partitions {
    /// Gives a slot to a new entry.
    pub fn insert(&mut self, partition: Partition) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            (self.slots.len() - 1) as u32
        });
        self.slots[slot as usize].partition = Some(Box::new(partition));
        self.len += 1;
        slot
    }

    /// Frees a slot. Its next occupant gets a new generation (E1).
    pub fn remove(&mut self, slot: u32) -> Option<Box<Partition>> {
        let life = self.slots.get_mut(slot as usize)?;
        let partition = life.partition.take()?;
        life.generation = life.generation.wrapping_add(1);
        self.free.push(slot);
        self.len -= 1;
        Some(partition)
    }

    /// Moves the entry to a new generation, which drops the completions of the current one.
    pub fn renew(&mut self, slot: u32) {
        if let Some(life) = self.slots.get_mut(slot as usize) {
            life.generation = life.generation.wrapping_add(1);
        }
    }

    /// The entry in a slot.
    pub fn get(&self, slot: u32) -> Option<&Partition> {
        self.slots.get(slot as usize)?.partition.as_deref()
    }

    /// The entry in a slot.
    pub fn get_mut(&mut self, slot: u32) -> Option<&mut Partition> {
        self.slots.get_mut(slot as usize)?.partition.as_deref_mut()
    }

    /// The slot's generation.
    pub fn generation(&self, slot: u32) -> u32 {
        self.slots
            .get(slot as usize)
            .map_or(0, |life| life.generation)
    }

    /// Whether the slot is occupied in this generation.
    pub fn lives(&self, slot: u32, generation: u32) -> bool {
        (self.slots.get(slot as usize))
            .is_some_and(|life| life.generation == generation && life.partition.is_some())
    }

    /// The number of slots ever allocated.
    pub fn bound(&self) -> u32 {
        self.slots.len() as u32
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// All entries with their slots.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &Partition)> {
        let numbered = self.slots.iter().enumerate();
        numbered.filter_map(|(slot, life)| Some((slot as u32, life.partition.as_deref()?)))
    }
}
