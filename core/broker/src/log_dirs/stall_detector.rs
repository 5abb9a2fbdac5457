//! Detects log directories whose disk has stopped completing operations. The inputs are the node's
//! disk operations and their completions. The output is the set of stalled directories.
//!
//! A periodic check notes each directory's oldest operation and its *backlog*: the operations in
//! flight when it became the oldest. It may be queued behind those, but not behind later ones.
//!
//! | a directory is | a check finds | next |
//! |---|---|---|
//! | any | no operation | idle |
//! | any | another oldest operation, or a smaller backlog | waiting, from zero |
//! | waiting | no change for `log.dir.stall.timeout.ms` | stalled |
//!
//! - Slow disks: a long queue is no stall while it advances.
//! - Pauses: each check counts as one interval, however late it runs.
//! - Partial stalls: later writes to the page cache do not hide a sync that hangs.
//! - Background work: it can take long on a healthy disk, so neither it nor an operation that may
//!   be queued behind it counts.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{Dir, DiskOp, File, IdMap, Op, Time};

/// The least number of checks per timeout.
const CHECKS: i64 = 10;
/// The longest interval between checks, which bounds the time to notice a recovery.
const MAX_INTERVAL_MS: i64 = 1_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct StallDetector {
    timeout_ms: i64,
    /// Each operation's position in the order of issue, and its directory once a check has seen it.
    in_flight: IdMap<Op, (u64, Option<Dir>, OpClass)>,
    issued: u64,
    waits: BTreeMap<Dir, Wait>,
    check_at: Time,
}

/// How an operation relates to background work.
#[derive(Clone, Copy, Debug)]
enum OpClass {
    Background,
    /// It waits for background work only behind a truncation of its file.
    WriteOrSync(File),
    Truncation(File),
    Other,
}

/// The wait for a directory's oldest operation.
#[derive(Clone, Copy, Debug)]
struct Wait {
    oldest: u64,
    /// The position after the backlog.
    end: u64,
    backlog: usize,
    waited_ms: i64,
}

impl StallDetector {
    pub fn new(timeout_ms: i64) -> StallDetector {
        StallDetector {
            timeout_ms,
            ..StallDetector::default()
        }
    }

    pub fn timeout_ms(&self) -> i64 {
        self.timeout_ms
    }

    pub fn on_issued(&mut self, op: Op, what: &DiskOp) {
        let class = match what {
            DiskOp::Remove { .. } | DiskOp::SyncAside(_) | DiskOp::Close(_) => OpClass::Background,
            DiskOp::Write { file, .. } | DiskOp::Sync(file) => OpClass::WriteOrSync(*file),
            DiskOp::Truncate { file, .. } => OpClass::Truncation(*file),
            _ => OpClass::Other,
        };
        self.in_flight.insert(op, (self.issued, None, class));
        self.issued += 1;
    }

    pub fn on_done(&mut self, op: Op) {
        self.in_flight.remove(&op);
    }

    /// The time of the next check. An idle node needs none.
    pub fn deadline(&self) -> Option<Time> {
        let is_busy = !self.in_flight.is_empty();
        (is_busy || self.stalled().next().is_some()).then_some(self.check_at)
    }

    /// Runs a check. `dir_of` finds the directory of an operation.
    pub fn on_time(&mut self, now: Time, dir_of: impl Fn(Op) -> Option<Dir>) {
        let interval_ms = (self.timeout_ms / CHECKS).clamp(1, MAX_INTERVAL_MS);
        self.check_at = now.after_ms(interval_ms);
        for op in self.in_flight.keys_where(|(_, dir, _)| dir.is_none()) {
            if let Some((_, dir, _)) = self.in_flight.get_mut(&op) {
                *dir = dir_of(op);
            }
        }
        let before = std::mem::take(&mut self.waits);
        for (dir, positions) in self.foreground() {
            let oldest = *positions.iter().min().expect("no list is empty");
            let wait = before.get(&dir).filter(|it| it.oldest == oldest);
            let end = wait.map_or(self.issued, |it| it.end);
            let backlog = positions.iter().filter(|it| **it < end).count();
            let unchanged = wait.filter(|it| it.backlog == backlog);
            let waited_ms = unchanged.map_or(0, |it| it.waited_ms + interval_ms);
            self.waits.insert(
                dir,
                Wait {
                    oldest,
                    end,
                    backlog,
                    waited_ms,
                },
            );
        }
    }

    /// The positions of each directory's operations that background work cannot delay.
    fn foreground(&self) -> BTreeMap<Dir, Vec<u64>> {
        let mut in_order: Vec<_> = self.in_flight.sorted().map(|(_, it)| *it).collect();
        in_order.sort_unstable_by_key(|(position, ..)| *position);
        let (mut busy_dirs, mut delayed_files) = (BTreeSet::new(), BTreeSet::new());
        let mut by_dir: BTreeMap<Dir, Vec<u64>> = BTreeMap::new();
        for (position, dir, class) in in_order {
            // Work in an unknown directory may be in this one.
            let is_busy = busy_dirs.contains(&dir) || busy_dirs.contains(&None);
            match (class, dir) {
                (OpClass::Background, _) => _ = busy_dirs.insert(dir),
                (OpClass::Truncation(file), _) if is_busy => _ = delayed_files.insert(file),
                (OpClass::WriteOrSync(file), _) if delayed_files.contains(&file) => {}
                (OpClass::Other, _) if is_busy => {}
                (_, Some(dir)) => by_dir.entry(dir).or_default().push(position),
                (_, None) => {}
            }
        }
        by_dir
    }

    /// The directories that were stalled at the last check.
    pub fn stalled(&self) -> impl Iterator<Item = Dir> {
        let waits = self.waits.iter();
        waits
            .filter(|(_, it)| self.timeout_ms <= it.waited_ms)
            .map(|(dir, _)| *dir)
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::{Name, Owner};

    use super::*;

    const SYNC: DiskOp = DiskOp::Sync(File(1));

    fn op(dir: u32, seq: u64) -> Op {
        Owner {
            part: 1,
            slot: dir,
            generation: 0,
        }
        .op(seq)
    }

    /// Runs the next check `late_ms` after it is due, and returns the stalled directories.
    fn check(detector: &mut StallDetector, late_ms: i64) -> Vec<Dir> {
        let due = detector.deadline().expect("a check is scheduled");
        detector.on_time(due.after_ms(late_ms), |op| Some(Dir(op.owner.slot.into())));
        detector.stalled().collect()
    }

    #[test]
    fn hung_operation_stalls_its_directory_although_later_ones_complete() {
        let mut detector = StallDetector::new(10_000);
        detector.on_issued(op(1, 0), &SYNC);
        for seq in 1..=10 {
            assert_eq!(check(&mut detector, 0), []);
            for dir in [0, 1] {
                detector.on_done(op(dir, seq));
                detector.on_issued(op(dir, seq + 1), &SYNC);
            }
        }
        assert_eq!(check(&mut detector, 0), [Dir(1)]);
        for op in [op(1, 0), op(0, 11), op(1, 11)] {
            detector.on_done(op);
        }
        assert_eq!(check(&mut detector, 0), []);
        assert_eq!(detector.deadline(), None);
    }

    #[test]
    fn long_queue_that_advances_is_no_stall() {
        let mut detector = StallDetector::new(10_000);
        (0..20).for_each(|seq| detector.on_issued(op(0, seq), &SYNC));
        for seq in (0..20).rev() {
            (0..9).for_each(|_| assert_eq!(check(&mut detector, 0), []));
            detector.on_done(op(0, seq));
        }
    }

    #[test]
    fn long_removal_is_no_stall_and_hides_no_hung_sync() {
        let mut detector = StallDetector::new(10_000);
        let (dir, file, name) = (Dir(0), File(2), Name::new("t-0").expect("a name"));
        detector.on_issued(op(0, 0), &DiskOp::Remove { dir, name });
        detector.on_issued(op(0, 1), &DiskOp::Space(dir));
        detector.on_issued(op(0, 2), &DiskOp::Truncate { file, len: 1 });
        detector.on_issued(op(0, 3), &DiskOp::Sync(file));
        (0..50).for_each(|_| assert_eq!(check(&mut detector, 0), []));
        detector.on_issued(op(0, 4), &SYNC);
        (0..10).for_each(|_| assert_eq!(check(&mut detector, 0), []));
        assert_eq!(check(&mut detector, 0), [dir]);
    }

    #[test]
    fn pause_of_the_process_is_no_stall() {
        let mut detector = StallDetector::new(10_000);
        detector.on_issued(op(0, 0), &SYNC);
        for late_ms in [0, 3_600_000, 0] {
            assert_eq!(check(&mut detector, late_ms), []);
        }
    }
}
