//! Drives one log on the test disk. It performs and completes operations in random order, syncs
//! dirty files, and retries reads until they have a result.

use std::sync::Arc;

use bytes::Bytes;
use ottla_log::inventory::Inventory;
use ottla_log::{
    Absent, AppendRejection, Appended, BlockKey, Blocks, Dirty, Log, LogConfig, LogEvent, LogJob,
    LogPhase, LogProduct, Origin, Place, Start,
};
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Job, LeaderEpoch, Level, Mode, Name, Names, Now, Offset,
    Op, Owner, Part, Parts, Rng, Spend, Time, WallMs,
};
use ottla_media::Media;
use ottla_record::{Batch, Builder, BuilderSettings};
use ottla_testdisk::{Disk, ROOT, Underway};

/// The log's effects.
#[derive(Clone, Debug, Default)]
pub struct Fx {
    pub ops: Vec<(Op, DiskOp)>,
    pub notes: Vec<(Level, String)>,
    pub spent: usize,
}

impl Emit for Fx {
    fn disk(&mut self, op: Op, what: DiskOp) {
        self.ops.push((op, what));
    }

    fn note(&mut self, level: Level, text: String) {
        // Ignore the debug messages about each segment.
        if level > Level::Debug {
            self.notes.push((level, text));
        }
    }

    fn spend(&mut self, what: Spend, amount: usize) {
        if what == Spend::Bytes {
            self.spent += amount;
        }
    }
}

const OURS: Owner = Owner {
    part: 3,
    slot: 0,
    generation: 0,
};

pub struct World {
    pub disk: Disk,
    pub log: Log,
    pub fx: Fx,
    pub events: Vec<LogEvent>,
    pub now: Now,
    pub rng: Rng,
    pub config: Arc<LogConfig>,
    pub blocks: Blocks,
    /// Chooses the next operation at random. Without it, the oldest is next.
    pub shuffled: bool,
    /// The outstanding operations.
    underway: Underway,
    /// The outstanding syncs, each with the offset that it makes durable.
    syncs: Vec<(u64, Offset)>,
    next_sync: u64,
    /// Whether to sync dirty files.
    pub flushing: bool,
    /// The flushed offset at the time the disk failed, when the owner would take the directory
    /// offline.
    pub broken: Option<Offset>,
    /// The number of completed operations.
    pub performed: usize,
    /// All issued writes, as (file, position, bytes).
    pub writes: Vec<(File, u64, usize)>,
}

pub fn now_at(ms: i64) -> Now {
    Now::new(Time(ms as u64 * 1_000_000), WallMs(ms))
}

/// A disk with unlimited space.
pub fn empty() -> Disk {
    Disk::over(Media::new(1 << 40))
}

/// Creates a durable file.
pub fn put(disk: &mut Disk, path: &str, bytes: &[u8]) {
    let (dir, name) = path.rsplit_once('/').expect("directory/name");
    disk.put(dir, name, bytes);
}

/// Removes a file durably.
pub fn drop_file(disk: &mut Disk, path: &str) {
    let (dir, _) = path.rsplit_once('/').expect("directory/name");
    disk.media.unlink(path).expect("there");
    disk.media.sync_dir(dir).expect("a directory");
}

fn place(names: &mut Names) -> Place {
    Place {
        owner: Owner {
            part: 2,
            slot: 7,
            generation: 1,
        },
        names: names.range(),
        parent: ROOT,
        dir_name: Name::new("t-0").expect("a name"),
        topic_id: [9; 16],
    }
}

impl World {
    pub fn new(config: LogConfig) -> World {
        World::over(empty(), config, Start::Absent, 1)
    }

    pub fn over(disk: Disk, config: LogConfig, start: Start, seed: u64) -> World {
        World::named(disk, config, start, seed, "t-0")
    }

    pub fn named(disk: Disk, config: LogConfig, start: Start, seed: u64, dir: &str) -> World {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_be_bytes());
        let config = Arc::new(config);
        let mut fx = Fx::default();
        let now = now_at(1_000_000);
        let mut place = place(&mut Names::new(2));
        place.dir_name = Name::new(dir).expect("a name");
        let log = Log::open(place, config.clone(), start, now, &mut fx);
        World {
            disk,
            log,
            fx,
            events: Vec::new(),
            now,
            rng: Rng::new(bytes),
            config,
            blocks: Blocks::new(1 << 20),
            shuffled: seed > 1,
            underway: Underway::default(),
            syncs: Vec::new(),
            next_sync: 0,
            flushing: true,
            broken: None,
            performed: 0,
            writes: Vec::new(),
        }
    }

    /// Opens the log and runs until opening has finished.
    pub fn opened(disk: Disk, config: LogConfig, start: Start, seed: u64) -> World {
        let mut world = World::over(disk, config, start, seed);
        world.run();
        assert_eq!(
            world.log.phase(),
            LogPhase::Open,
            "{:?}",
            world.events.last()
        );
        assert!(world.events.contains(&LogEvent::Opened));
        world
    }

    /// Opens a log that Kafka has written.
    pub fn adopted(disk: Disk, config: LogConfig, start: Start, seed: u64) -> World {
        let mut world = World::over(disk, config, start, seed);
        world.log.check_against(Inventory::foreign());
        world.until_open()
    }

    /// Starts opening a log that is truncated to `end`.
    pub fn cutting(disk: Disk, config: LogConfig, from: i64, end: i64, seed: u64) -> World {
        let mut world = World::over(disk, config, Start::Absent, seed);
        let start = Start::Recover {
            from: Offset(from),
            log_start: Offset(0),
            show: false,
        };
        let (place, config) = (place(&mut Names::new(2)), world.config.clone());
        let end = Offset(end);
        world.log = Log::open_truncated(place, config, start, end, world.now, &mut world.fx);
        world
    }

    /// Opens a log that is truncated to `end`.
    pub fn cut(disk: Disk, config: LogConfig, from: i64, end: i64, seed: u64) -> World {
        let mut world = World::cutting(disk, config, from, end, seed);
        world.run();
        assert_eq!(
            world.log.phase(),
            LogPhase::Open,
            "{:?}",
            world.events.last()
        );
        world
    }

    /// Ends one turn.
    pub fn settle(&mut self) {
        self.fx.spent = 0;
        let dirty = self.log.settle(self.now, &mut self.fx, &mut self.events);
        if let Some(job) = self.log.take_work() {
            self.log.on_product(job.run(), &mut self.fx);
        }
        self.log.check();
        assert!(
            self.fx.spent <= (256 << 10) + (2 << 20),
            "a slice scanned {} bytes",
            self.fx.spent
        );
        if let Some(Dirty { file, to }) = dirty.filter(|_| self.flushing) {
            assert!(to <= self.log.written());
            self.syncs.push((self.next_sync, to));
            self.fx.disk(OURS.op(self.next_sync), DiskOp::Sync(file));
            self.next_sync += 1;
        }
    }

    /// Runs until an operation completes. Returns `false` if none is outstanding.
    pub fn perform(&mut self) -> bool {
        self.disk.media.set_clock(self.now.wall.0);
        for (op, what) in self.fx.ops.drain(..) {
            if let DiskOp::Write { file, at, bytes } = &what {
                let len = bytes.iter().map(Bytes::len).sum();
                self.writes.push((*file, *at, len));
            }
            self.underway.issue(op, what);
        }
        while !self.underway.is_empty() {
            let rng = self.shuffled.then_some(&mut self.rng);
            if let Some((op, result)) = self.underway.happen(&mut self.disk, rng) {
                self.performed += 1;
                self.done(op, result);
                return true;
            }
        }
        false
    }

    fn done(&mut self, op: Op, result: Result<DiskOutput, Fault>) {
        let flushed = self.log.flushed();
        if op.owner == OURS {
            let at = self.syncs.iter().position(|(seq, _)| *seq == op.seq);
            let (_, to) = self
                .syncs
                .remove(at.expect("a sync that the harness issued"));
            match result {
                Ok(_) if self.broken.is_none() => self.log.on_durable(to),
                Ok(_) => {}
                Err(_) => self.broken = self.broken.or(Some(flushed)),
            }
        } else {
            self.log
                .on_done(self.now, op.seq, result, &mut self.fx, &mut self.events);
        }
        if matches!(self.log.phase(), LogPhase::Offline(_)) {
            self.broken.get_or_insert(flushed);
        }
        self.log.check();
    }

    /// Runs until nothing is left to do.
    pub fn run(&mut self) {
        for _ in 0..1_000_000 {
            self.settle();
            let mut any = self.perform();
            if !self.shuffled {
                while self.perform() {
                    any = true;
                }
            }
            if !any && self.log.deadline() != Some(Time::ZERO) {
                return;
            }
        }
        panic!("the log never becomes idle");
    }

    pub fn append(&mut self, records: Bytes, epoch: i32) -> Result<Appended, AppendRejection> {
        let origin = Origin::Client {
            transactional: false,
        };
        self.log
            .append(self.now, records, LeaderEpoch(epoch), origin)
    }

    /// Shuts down cleanly and reopens the log.
    pub fn restarted(mut self) -> World {
        self.stop();
        let log_start = self.log.start_offset();
        let config = LogConfig::clone(&self.config);
        let seed = self.rng.next_u64() | 2;
        let mut world = World::over(
            self.disk.killed(),
            config,
            Start::Clean {
                log_start,
                end: Offset(0),
            },
            seed,
        );
        world.shuffled = self.shuffled;
        world.run();
        assert_eq!(world.log.phase(), LogPhase::Open, "{:?}", world.events);
        world
    }

    pub fn stop(&mut self) {
        self.log.stop(self.now, &mut self.fx);
        self.run();
        assert_eq!(self.log.phase(), LogPhase::Closed, "{:?}", self.events);
        assert_eq!(self.events.last(), Some(&LogEvent::Closed));
    }

    /// Retries a lookup until it has a result.
    pub fn ask<T>(
        &mut self,
        question: impl Fn(&Log, &Blocks) -> Result<T, Absent>,
    ) -> Result<T, Absent> {
        for _ in 0..64 {
            match question(&self.log, &self.blocks) {
                Err(Absent::Block(key)) => {
                    let bytes = self.fetch(key);
                    self.blocks.put(key, bytes);
                }
                Err(Absent::Times(key)) => {
                    let batch = self.fetch(key);
                    match LogJob::Times(batch).run() {
                        LogProduct::Times(Ok(times)) => self.blocks.put(key, times),
                        other => panic!("{other:?}"),
                    }
                }
                Err(Absent::Cold(base)) => {
                    self.log.warm(base, &mut self.fx);
                    self.run();
                    assert!(self.events.contains(&LogEvent::Warm(base)));
                }
                answer => return answer,
            }
        }
        panic!("the lookup never gets a result");
    }

    fn fetch(&mut self, key: BlockKey) -> Bytes {
        let (file, at, len) = Blocks::want(key);
        match self.disk.perform(DiskOp::Read { file, at, len }) {
            Ok(DiskOutput::Read(bytes)) => bytes,
            other => panic!("{other:?}"),
        }
    }

    pub fn read(&mut self, from: i64, upto: i64, max: usize) -> Result<(Vec<u8>, i64), Absent> {
        let slice =
            self.ask(|log, blocks| log.read(blocks, Offset(from), Offset(upto), max, true))?;
        Ok((self.bytes_of(&slice.parts), slice.next.0))
    }

    pub fn bytes_of(&mut self, parts: &Parts) -> Vec<u8> {
        let mut out = Vec::new();
        for part in &parts.0 {
            match part {
                Part::Bytes(bytes) => out.extend_from_slice(bytes),
                Part::File {
                    file,
                    position,
                    length,
                } => {
                    let range = self.disk.range(*file, *position, *length as usize);
                    assert_eq!(range.len(), *length as usize, "a valid range");
                    out.extend_from_slice(&range);
                }
            }
        }
        out
    }

    /// Reads all batches from the log start offset to the written offset.
    pub fn contents(&mut self) -> Vec<(i64, Vec<u8>)> {
        let end = self.log.written().0;
        let mut at = self.log.start_offset().0;
        let mut batches = Vec::new();
        while at < end {
            let (bytes, _) = self.read(at, end, 1).expect("readable");
            let batch = Batch::parse(&bytes).expect("a whole batch");
            assert_eq!(batch.bytes().len(), bytes.len(), "one batch at a time");
            assert!(batch.crc_is_right());
            at = batch.header().next_offset();
            batches.push((batch.header().base_offset, bytes));
        }
        batches
    }

    /// The start and end offset of each hole.
    pub fn holes(&self) -> Vec<(i64, i64)> {
        self.log.holes().map(|it| (it.start.0, it.end.0)).collect()
    }

    /// Like [`World::contents`], but skips the holes after checking that reads in them fail.
    pub fn served(&mut self) -> Vec<(i64, Vec<u8>)> {
        let end = self.log.written().0;
        let mut at = self.log.start_offset().0;
        let mut batches = Vec::new();
        while at < end {
            match self.read(at, end, 1) {
                Err(Absent::Corrupt(..)) if self.log.hole_at(Offset(at)).is_some() => at += 1,
                // A read in a gap continues in the next segment, which may start with a hole.
                Err(Absent::Corrupt(base, _)) if at < base.0 => at = base.0,
                Ok((bytes, next)) if at < next => {
                    assert_eq!(self.log.hole_at(Offset(at)), None, "offset {at} was served");
                    let batch = Batch::parse(&bytes).expect("a whole batch");
                    assert!(batch.crc_is_right(), "offset {at} is corrupt");
                    batches.push((batch.header().base_offset, bytes));
                    at = next;
                }
                // Only a gap precedes the log end offset.
                Ok(_) => break,
                Err(why) => panic!("offset {at} is neither served nor in a hole: {why:?}"),
            }
        }
        batches
    }

    /// Verifies every segment, as the scrubber does.
    pub fn scrub(&mut self) {
        let file = Names::new(3).file();
        let mut from = Offset(0);
        while let Some((segment, mut verification)) = self.log.verify_from(from) {
            let opened = self.disk.perform(DiskOp::Open {
                dir: segment.dir,
                name: segment.name(),
                file,
                mode: Mode::Read,
            });
            if opened.is_err() {
                verification.verifier.on_missing();
            }
            while let Some((at, len)) = verification.verifier.next_read() {
                let Ok(DiskOutput::Read(bytes)) = self.disk.perform(DiskOp::Read { file, at, len })
                else {
                    verification.verifier.on_unreadable();
                    continue;
                };
                match LogJob::Verify(Box::new(verification), bytes).run() {
                    LogProduct::Verified(next) => verification = *next,
                    other => panic!("{other:?}"),
                }
            }
            if opened.is_ok() {
                self.disk.perform(DiskOp::Close(file)).expect("open");
            }
            self.log.on_verified(&segment, verification, &mut self.fx);
            from = segment.base.plus(1);
        }
        self.run();
    }
}

/// The contents of the files in the `-stray` directories.
pub fn strays(disk: &Disk) -> Vec<Bytes> {
    let mut files = Vec::new();
    for dir in disk.names("").iter().filter(|it| it.ends_with("-stray")) {
        let paths = disk.names(dir).into_iter().map(|it| format!("{dir}/{it}"));
        files.extend(paths.filter_map(|path| disk.bytes(&path)));
    }
    files
}

/// A plain batch of `count` records with values of `len` bytes.
pub fn plain(count: usize, len: usize, timestamp: i64) -> Bytes {
    let mut builder = Builder::new(BuilderSettings::default());
    for i in 0..count {
        let value = vec![i as u8; len];
        builder.append(timestamp + i as i64, Some(b"k"), Some(&value), &[]);
    }
    builder.finish()
}

/// A batch of an idempotent producer.
pub fn idempotent(id: i64, epoch: i16, sequence: i32, count: usize) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        producer_id: id,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..BuilderSettings::default()
    });
    for i in 0..count {
        let (key, value) = (id.to_be_bytes(), sequence.to_be_bytes());
        builder.append(999_000 + i as i64, Some(&key), Some(&value), &[]);
    }
    builder.finish()
}
