//! Random operations with crashes: synced bytes survive, and a replay brings back nothing else.

use ottla_machine::{Dir, DiskOp, File, Mode, Rng};
use ottla_testdisk::ROOT;

use crate::rig::{Rig, contents, name, replay};

const PARTITIONS: u64 = 5;

/// A partition with one segment, and what its file must contain.
struct Log {
    partition: String,
    dir: Dir,
    file: File,
    written: Vec<u8>,
    /// The length that a completed sync covers.
    synced: usize,
    /// The syncs in flight, with the lengths that they cover.
    syncs: Vec<(u64, usize)>,
}

impl Log {
    fn open(rig: &mut Rig, partition: String) -> Log {
        let dir = rig.directory(&partition);
        let file = rig.segment(dir, "0.log", Mode::Create);
        let written = contents(&rig.disk.media, &format!("{partition}/0.log")).unwrap();
        rig.call(DiskOp::Sync(file)).unwrap();
        Log {
            partition,
            dir,
            file,
            synced: written.len(),
            written,
            syncs: Vec::new(),
        }
    }

    fn append(&mut self, rig: &mut Rig) {
        let data = vec![rig.rng.next_u64() as u8; 1 + rig.rng.below(900) as usize];
        rig.write(self.file, self.written.len(), &data);
        self.written.extend(data);
        let sync = rig.issue(DiskOp::Sync(self.file));
        self.syncs.push((sync, self.written.len()));
    }

    fn collect(&mut self, rig: &mut Rig) {
        for (sync, len) in std::mem::take(&mut self.syncs) {
            match rig.results.remove(&sync) {
                Some(result) => self.synced = result.map(|_| self.synced.max(len)).unwrap(),
                None => self.syncs.push((sync, len)),
            }
        }
    }

    /// Changes bytes that may be in the journal, in one of the ways that could conflict with it.
    fn rewrite(&mut self, rig: &mut Rig) {
        let (file, dir) = (self.file, self.dir);
        let len = rig.rng.below(self.written.len() as u64 + 1) as usize;
        let way = rig.rng.below(5);
        if way == 0 {
            rig.issue(DiskOp::Truncate {
                file,
                len: len as u64,
            });
            self.written.truncate(len);
        } else if way == 1 {
            self.written[len..].iter_mut().for_each(|it| *it = !*it);
            rig.write(file, len, &self.written[len..]);
        } else {
            let removal = match way {
                2 => DiskOp::Remove {
                    dir,
                    name: name("0.log"),
                },
                3 => DiskOp::Rename {
                    from: (dir, name("0.log")),
                    to: (dir, name("0.log.deleted")),
                },
                _ => DiskOp::Rename {
                    from: (ROOT, name(&self.partition)),
                    to: (ROOT, name(&format!("gone-{}", rig.rng.next_u64()))),
                },
            };
            rig.call(removal).unwrap();
            rig.call(DiskOp::Close(file)).unwrap();
            *self = Log::open(rig, self.partition.clone());
        }
        rig.call(DiskOp::Sync(self.file)).unwrap();
        (self.synced, self.syncs) = (self.written.len(), Vec::new());
    }
}

/// Crashes and replays, with more crashes during the replay.
fn restart(rig: Rig) -> Rig {
    let (mut disk, mut rng) = (rig.disk, rig.rng);
    loop {
        disk = match rng.below(3) {
            0 => disk.killed(),
            _ => disk.cut(&mut rng),
        };
        let steps = [rng.below(120), u64::MAX][rng.below(2) as usize];
        if replay(&mut disk, &mut rng, steps) {
            return Rig::new(disk, rng);
        }
    }
}

#[test]
fn synced_bytes_survive_any_crash() {
    let mut journaled = 0;
    for seed in 0..100 {
        let mut rig = Rig::empty(seed);
        let mut choices = Rng::new([9; 32]).child(seed);
        for _ in 0..3 {
            let open = |index| Log::open(&mut rig, format!("t-{index}"));
            let mut logs: Vec<Log> = (0..PARTITIONS).map(open).collect();
            for _ in 0..choices.below(150) {
                let log = &mut logs[choices.below(PARTITIONS) as usize];
                match choices.below(30) {
                    0 => log.rewrite(&mut rig),
                    1 => rig.now = rig.now.after_ms(choices.below(40_000) as i64),
                    2..8 => rig.run(),
                    8..14 => (0..choices.below(20)).for_each(|_| _ = rig.step()),
                    _ => log.append(&mut rig),
                }
            }
            logs.iter_mut().for_each(|log| log.collect(&mut rig));
            journaled += rig.journal.journaled_syncs();
            rig = restart(rig);
            for log in &logs {
                let found = contents(&rig.disk.media, &format!("{}/0.log", log.partition)).unwrap();
                let expected = &log.written[..log.synced];
                assert!(
                    found.starts_with(expected),
                    "seed {seed}: {}",
                    log.partition
                );
                assert!(
                    found.len() <= log.written.len(),
                    "seed {seed}: bytes return"
                );
            }
        }
    }
    assert!(journaled > 1000, "{journaled}");
}
