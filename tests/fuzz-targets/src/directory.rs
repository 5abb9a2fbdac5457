//! Fuzz target for a partition directory with one corrupt file. If the log opens, the target reads
//! all of it, appends to it and closes it.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use ottla_log::{
    Absent, Blocks, Dirty, Log, LogConfig, LogEvent, LogJob, LogPhase, LogProduct, Origin, Place,
    Start,
};
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Job, LeaderEpoch, Level, Name, Names, Now, Offset, Op, Owner, Part,
    Spend, Time, WallMs,
};
use ottla_media::Media;
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::{Disk, ROOT, Underway};

use crate::{Chooser, corrupted};

const DIR: &str = "t-0";

/// The files that an input can corrupt.
const FILES: [&str; 8] = [
    "00000000000000000000.log",
    "00000000000000000000.index",
    "00000000000000000000.timeindex",
    "00000000000000000000.txnindex",
    "00000000000000000012.log",
    "00000000000000000024.snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
];

#[derive(Default)]
struct Fx(Vec<(Op, DiskOp)>);

impl Emit for Fx {
    fn disk(&mut self, op: Op, what: DiskOp) {
        self.0.push((op, what));
    }

    fn note(&mut self, _: Level, _: String) {}

    fn spend(&mut self, _: Spend, _: usize) {}
}

const OURS: Owner = Owner {
    part: 3,
    slot: 0,
    generation: 0,
};

struct TestLog {
    disk: Disk,
    log: Log,
    fx: Fx,
    events: Vec<LogEvent>,
    in_flight: Underway,
    syncs: Vec<Offset>,
    blocks: Blocks,
}

const NOW: Now = Now::new(Time(1_000_000_000), WallMs(1_000_000));

impl TestLog {
    fn open(disk: Disk, start: Start) -> TestLog {
        let mut fx = Fx::default();
        let place = Place {
            owner: Owner {
                part: 2,
                slot: 7,
                generation: 1,
            },
            names: Names::new(2).range(),
            parent: ROOT,
            dir_name: Name::new(DIR).expect("the name is valid"),
            topic_id: [9; 16],
        };
        let config = Arc::new(LogConfig {
            segment_bytes: 1_000,
            index_interval_bytes: 100,
            ..LogConfig::default()
        });
        let log = Log::open(place, config, start, NOW, &mut fx);
        let mut test = TestLog {
            disk,
            log,
            fx,
            events: Vec::new(),
            in_flight: Underway::default(),
            syncs: Vec::new(),
            blocks: Blocks::new(1 << 20),
        };
        test.run();
        test
    }

    fn run(&mut self) {
        for _ in 0..10_000 {
            if let Some(Dirty { file, to }) = self.log.settle(NOW, &mut self.fx, &mut self.events) {
                let op = OURS.op(self.syncs.len() as u64);
                self.syncs.push(to);
                self.fx.disk(op, DiskOp::Sync(file));
            }
            self.log.check();
            for (op, what) in self.fx.0.drain(..) {
                self.in_flight.issue(op, what);
            }
            while !self.in_flight.is_empty() {
                let Some((op, result)) = self.in_flight.happen(&mut self.disk, None) else {
                    continue;
                };
                if op.owner == OURS {
                    result.expect("the disk has no faults");
                    self.log.on_durable(self.syncs[op.seq as usize]);
                } else {
                    let (fx, events) = (&mut self.fx, &mut self.events);
                    self.log.on_done(NOW, op.seq, result, fx, events);
                }
            }
            if self.fx.0.is_empty() && self.log.deadline() != Some(Time::ZERO) {
                return;
            }
        }
        panic!("the log never becomes idle");
    }

    /// Reads from the log start to the log end, or to the first corruption.
    fn read_all(&mut self) {
        let end = self.log.written();
        let mut at = self.log.start_offset();
        while at < end {
            let Some(next) = self.read(at, end) else {
                return;
            };
            assert!(next > at, "a read must make progress");
            at = next;
        }
    }

    fn read(&mut self, from: Offset, upto: Offset) -> Option<Offset> {
        for _ in 0..64 {
            match self.log.read(&self.blocks, from, upto, 1_000, true) {
                Ok(slice) => {
                    for part in &slice.parts.0 {
                        if let Part::File {
                            file,
                            position,
                            length,
                        } = part
                        {
                            let _ = self.disk.range(*file, *position, *length as usize);
                        }
                    }
                    return Some(slice.next);
                }
                Err(Absent::Block(key)) => {
                    let (file, at, len) = Blocks::want(key);
                    let read = self.disk.perform(DiskOp::Read { file, at, len });
                    let Ok(DiskOutput::Read(bytes)) = read else {
                        panic!("{read:?}");
                    };
                    self.blocks.put(key, bytes);
                }
                Err(Absent::Times(key)) => {
                    let (file, at, len) = Blocks::want(key);
                    let read = self.disk.perform(DiskOp::Read { file, at, len });
                    let Ok(DiskOutput::Read(bytes)) = read else {
                        panic!("{read:?}");
                    };
                    match LogJob::Times(bytes).run() {
                        LogProduct::Times(Ok(times)) => self.blocks.put(key, times),
                        _ => return None,
                    }
                }
                Err(Absent::Cold(base)) => {
                    self.log.warm(base, &mut self.fx);
                    self.run();
                    if matches!(self.log.phase(), LogPhase::Offline(_)) {
                        return None;
                    }
                }
                Err(_) => return None,
            }
        }
        panic!("the read keeps missing the cache");
    }
}

fn batch(sequence: i32) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        producer_id: 5,
        producer_epoch: 0,
        base_sequence: sequence,
        ..BuilderSettings::default()
    });
    let value = vec![sequence as u8; 100];
    for at in 0..3 {
        builder.append(990_000 + i64::from(sequence) + at, None, Some(&value), &[]);
    }
    builder.finish()
}

/// A cleanly closed log with two full segments and an empty one.
static STOPPED: LazyLock<Media> = LazyLock::new(|| {
    let mut test = TestLog::open(Disk::over(Media::new(1 << 30)), Start::Absent);
    for at in 0..8 {
        let origin = Origin::Client {
            transactional: false,
        };
        let epoch = LeaderEpoch(at / 3);
        let taken = test.log.append(NOW, batch(at * 3), epoch, origin);
        taken.expect("the append succeeds");
        test.run();
    }
    test.log.stop(NOW, &mut test.fx);
    test.run();
    assert_eq!(test.log.phase(), LogPhase::Closed, "{:?}", test.events);
    test.disk.killed().media
});

/// The first byte chooses the file, and the second how the log is opened. The rest replaces or
/// overwrites the file.
pub fn directory(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let name = FILES[usize::from(chooser.byte()) % FILES.len()];
    // The same byte also chooses how the file is corrupted.
    let how = chooser.0.first().copied().unwrap_or(0);
    let start = match how % 4 {
        0 => Start::Clean {
            log_start: Offset(0),
            end: Offset(0),
        },
        from => Start::Recover {
            from: Offset(i64::from(from) * 9 - 9),
            log_start: Offset(0),
            show: how & 4 != 0,
        },
    };
    let mut disk = Disk::over(STOPPED.clone());
    let path = format!("{DIR}/{name}");
    let file = corrupted(disk.bytes(&path).as_deref().unwrap_or_default(), chooser);
    disk.put(DIR, name, &file);
    let mut test = TestLog::open(disk, start);
    if test.log.phase() != LogPhase::Open {
        return;
    }
    test.read_all();
    if test.log.phase() != LogPhase::Open {
        return;
    }
    let origin = Origin::Client {
        transactional: false,
    };
    let _ = test.log.append(NOW, batch(100), LeaderEpoch(9), origin);
    test.run();
    test.log.retain(NOW, &mut test.fx, &mut test.events);
    test.run();
    if test.log.phase() == LogPhase::Open {
        test.log.stop(NOW, &mut test.fx);
        test.run();
    }
}
