//! Writes a log whose batches are known, and opens it as its owner would after a shutdown or a
//! crash.

use std::ops::Range;

use bytes::Bytes;
use ottla_log::inventory::Inventory;
use ottla_log::{EndTransaction, LogConfig, LogPhase, Origin, Peers, Start};
use ottla_machine::{LeaderEpoch, Offset, ProducerId};
use ottla_record::{Batches, Builder, BuilderSettings, Header};
use ottla_testdisk::Disk;

use crate::harness::{World, plain, put};

/// A batch as it was written.
#[derive(Clone, Debug)]
pub struct Stored {
    pub header: Header,
    pub bytes: Vec<u8>,
    /// The base offset of its segment, and its position there.
    pub segment: i64,
    pub position: usize,
}

impl Stored {
    pub fn offsets(&self) -> Range<i64> {
        self.header.base_offset..self.header.next_offset()
    }

    pub fn is_intact(&self, disk: &Disk) -> bool {
        let file = disk.bytes(&path(self.segment, "log")).unwrap_or_default();
        let rest = file.get(self.position..).unwrap_or_default();
        rest.starts_with(&self.bytes)
    }

    /// Flips bits of its byte `at`, if the file has that byte.
    pub fn flip(&self, disk: &mut Disk, at: usize, mask: u8) {
        edit(disk, self.segment, |file| {
            if let Some(byte) = file.get_mut(self.position + at) {
                *byte ^= mask;
            }
        });
    }

    /// Flips a bit that the CRC covers.
    pub fn corrupt(&self, disk: &mut Disk) {
        self.flip(disk, self.bytes.len() - 2, 1);
    }
}

pub fn path(base: i64, suffix: &str) -> String {
    format!("t-0/{base:020}.{suffix}")
}

/// Changes a segment durably, if it exists.
pub fn edit(disk: &mut Disk, base: i64, change: impl FnOnce(&mut Vec<u8>)) {
    if let Some(file) = disk.bytes(&path(base, "log")) {
        let mut file = file.to_vec();
        change(&mut file);
        put(disk, &path(base, "log"), &file);
    }
}

/// The offsets in the names of the log's files with this suffix.
pub fn named(disk: &Disk, suffix: &str) -> Vec<i64> {
    let names = disk.names("t-0");
    let parts = names.iter().filter_map(|it| it.split_once('.'));
    let offsets = parts.filter(|it| it.1 == suffix).map(|it| it.0.parse());
    offsets.map(|it| it.expect("digits")).collect()
}

/// The batches of an intact log.
pub fn stored(disk: &Disk) -> Vec<Stored> {
    let mut all = Vec::new();
    for segment in named(disk, "log") {
        let file = disk.bytes(&path(segment, "log")).expect("listed");
        let mut position = 0;
        for batch in Batches::new(&file).map(|it| it.expect("intact")) {
            all.push(Stored {
                header: *batch.header(),
                bytes: batch.bytes().to_vec(),
                segment,
                position,
            });
            position += batch.bytes().len();
        }
    }
    all
}

/// These batches in the form of [`World::served`].
pub fn contents<'a>(batches: impl IntoIterator<Item = &'a Stored>) -> Vec<(i64, Vec<u8>)> {
    let pair = |it: &Stored| (it.header.base_offset, it.bytes.clone());
    batches.into_iter().map(pair).collect()
}

/// These batches as a fetch response.
pub fn response(batches: &[Stored]) -> Bytes {
    batches.iter().flat_map(|it| it.bytes.clone()).collect()
}

/// The facts that the owner stores outside the partition directory.
#[derive(Clone, Debug)]
pub struct Checkpoints {
    pub config: LogConfig,
    pub is_clean: bool,
    pub recovery_point: Offset,
    pub log_start: Offset,
    pub inventory: Option<Inventory>,
    pub has_peers: bool,
}

impl Checkpoints {
    /// The checkpoints of a log without peers and without an inventory.
    pub fn of(world: &World) -> Checkpoints {
        Checkpoints {
            config: LogConfig::clone(&world.config),
            is_clean: world.log.phase() == LogPhase::Closed,
            recovery_point: world.log.recovery_point(),
            log_start: world.log.recorded_start(),
            inventory: None,
            has_peers: false,
        }
    }

    /// The checkpoints that the same owner would store now.
    pub fn updated(&self, world: &World) -> Checkpoints {
        Checkpoints {
            inventory: self.inventory.as_ref().map(|_| world.log.inventory()),
            has_peers: self.has_peers,
            ..Checkpoints::of(world)
        }
    }

    /// The offset below which they show that the log was durable.
    pub fn durable_end(&self) -> i64 {
        let listed = self.inventory.as_ref().map_or(0, |it| it.end.0);
        listed.max(self.recovery_point.0)
    }

    /// Starts opening the log.
    pub fn begin(&self, disk: Disk, seed: u64) -> World {
        let (end, log_start) = (self.recovery_point, self.log_start);
        let start = match self.is_clean {
            true => Start::Clean { log_start, end },
            false => Start::Recover {
                from: end,
                log_start,
                show: false,
            },
        };
        self.inform(World::over(disk, self.config.clone(), start, seed))
    }

    /// Starts opening the log for its truncation to `end`.
    pub fn begin_truncated(&self, disk: Disk, end: i64) -> World {
        let mut truncated = self.clone();
        if let Some(inventory) = &mut truncated.inventory {
            inventory.truncate(Offset(end));
        }
        let from = self.recovery_point.0.min(end);
        truncated.inform(World::cutting(disk, self.config.clone(), from, end, 2))
    }

    fn inform(&self, mut world: World) -> World {
        if let Some(inventory) = &self.inventory {
            world.log.check_against(inventory.clone());
        }
        if self.has_peers {
            world.log.rely_on(Peers {
                distrusts_final_gap: self.inventory.is_some(),
                has_recorded_start: true,
                leader_epoch: None,
            });
        }
        world
    }

    pub fn open(&self, disk: Disk, seed: u64) -> World {
        self.begin(disk, seed).until_open()
    }

    /// Stops a log cleanly, and opens it with updated checkpoints.
    pub fn restart(&self, mut world: World) -> World {
        world.stop();
        self.updated(&world).open(world.disk.killed(), 2)
    }
}

impl World {
    pub fn until_open(mut self) -> World {
        self.run();
        assert_eq!(self.log.phase(), LogPhase::Open, "{:?}", self.events);
        self.log.check_derived();
        self
    }

    /// Ends this many turns, with at most one completed operation each.
    pub fn advance(&mut self, turns: u64) {
        for _ in 0..turns {
            self.settle();
            self.perform();
        }
    }

    /// Appends one record to a producer's transaction.
    pub fn append_transactional(&mut self, producer_id: i64, sequence: i32, epoch: i32) {
        let mut builder = Builder::new(BuilderSettings {
            producer_id,
            producer_epoch: 0,
            base_sequence: sequence,
            transactional: true,
            ..BuilderSettings::default()
        });
        builder.append(999_000, Some(b"k"), Some(b"value"), &[]);
        let origin = Origin::Client {
            transactional: true,
        };
        let (log, epoch) = (&mut self.log, LeaderEpoch(epoch));
        let appended = log.append(self.now, builder.finish(), epoch, origin);
        appended.expect("the sequence number is valid");
    }

    pub fn append_marker(&mut self, producer_id: i64, commit: bool, epoch: i32) {
        let end = EndTransaction {
            producer_id: ProducerId(producer_id),
            producer_epoch: 0,
            commit,
            coordinator_epoch: 0,
            version: 1,
        };
        let appended = self.log.end_transaction(self.now, end, LeaderEpoch(epoch));
        appended.expect("the marker is valid");
    }
}

/// A crashed log with peers and an inventory, all of which was durable. It has a batch of two
/// records for each of these leader epochs, and four batches per segment.
pub fn regular(epochs: &[i32]) -> (Disk, Vec<Stored>, Checkpoints) {
    let batch = plain(2, 40, 999_000);
    let mut world = World::new(LogConfig {
        segment_bytes: 4 * batch.len() as u64,
        index_interval_bytes: 200,
        ..LogConfig::default()
    });
    for epoch in epochs {
        world.append(batch.clone(), *epoch).expect("appended");
    }
    crashed(world)
}

/// Flushes a log and kills its process. The checkpoints have peers and an inventory.
pub fn crashed(mut world: World) -> (Disk, Vec<Stored>, Checkpoints) {
    world.run();
    let checkpoints = Checkpoints {
        inventory: Some(world.log.inventory()),
        has_peers: true,
        ..Checkpoints::of(&world)
    };
    let disk = world.disk.killed();
    let batches = stored(&disk);
    (disk, batches, checkpoints)
}
