//! Which syncs go through the journal, and what it leaves on the disk.

use bytes::Bytes;
use ottla_journal::format::DIRECTORY;
use ottla_journal::limits::{GENERATION_MS, PAUSE_MS, SEGMENT_BYTES, SWEEP_BYTES, SWEEP_MS};
use ottla_machine::{Dir, DiskOp, DiskOutput, Fault, File, Mode, Time};
use ottla_testdisk::Disk;

use crate::rig::{Rig, contents, replay};

const PARTITIONS: usize = 20;

struct Logs {
    rig: Rig,
    segments: Vec<(Dir, File)>,
    len: usize,
}

impl Logs {
    /// Partitions whose last round of writes is only in the journal.
    fn journaled() -> Logs {
        let mut rig = Rig::empty(0);
        let open = |index| {
            let dir = rig.directory(&format!("t-{index}"));
            (dir, rig.segment(dir, "0.log", Mode::Fresh))
        };
        let segments = (0..PARTITIONS).map(open).collect();
        let len = 0;
        let mut logs = Logs { rig, segments, len };
        // The first sync of a file is real, and the second round creates the journal.
        let syncs = [0; 3].map(|_| logs.round(100));
        assert_eq!(syncs, [PARTITIONS as u64, PARTITIONS as u64, 1]);
        logs
    }

    /// Appends to all partitions and syncs them. Returns the number of syncs that reached the disk.
    fn round(&mut self, len: usize) -> u64 {
        let before = self.rig.disk.syncs;
        assert_eq!(self.try_round(len), vec![Ok(DiskOutput::Done); PARTITIONS]);
        self.rig.disk.syncs - before
    }

    fn try_round(&mut self, len: usize) -> Vec<Result<DiskOutput, Fault>> {
        for (_, file) in &self.segments {
            self.rig.write(*file, self.len, &vec![7; len]);
        }
        self.len += len;
        self.rig.run();
        let sync = |(_, file): &(Dir, File)| self.rig.issue(DiskOp::Sync(*file));
        let syncs: Vec<u64> = self.segments.iter().map(sync).collect();
        self.rig.run();
        let result = |number| self.rig.results.remove(number).unwrap();
        syncs.iter().map(result).collect()
    }

    /// The number of segments that would be complete after a power loss, without a replay.
    fn durable(&self) -> usize {
        self.complete(&Disk::over(self.rig.disk.media.durable_image()))
    }

    fn replayed(&mut self) -> usize {
        let mut disk = Disk::over(self.rig.disk.media.durable_image());
        assert!(replay(&mut disk, &mut self.rig.rng, u64::MAX));
        self.complete(&disk)
    }

    fn complete(&self, disk: &Disk) -> usize {
        let found = |index| contents(&disk.media, &format!("t-{index}/0.log"));
        let all = (0..PARTITIONS).filter_map(found);
        all.filter(|it| *it == vec![7; self.len]).count()
    }
}

/// Issues a write of two slices to the first segment, and returns the buffer that they share.
fn write_slices(logs: &mut Logs) -> Bytes {
    let request = Bytes::from(vec![7; 1 << 20]);
    logs.rig.issue(DiskOp::Write {
        file: logs.segments[0].1,
        at: logs.len as u64,
        bytes: vec![request.slice(..16), request.slice(16..10_000)],
    });
    logs.rig.run();
    request
}

#[test]
fn retained_write_keeps_its_request_alive_only_until_its_commit() {
    let mut logs = Logs::journaled();
    let request = write_slices(&mut logs);
    assert!(!request.is_unique(), "it is not copied");
    logs.rig.call(DiskOp::Sync(logs.segments[0].1)).unwrap();
    assert!(request.is_unique());
}

#[test]
fn second_sweep_copies_a_retained_write() {
    let mut logs = Logs::journaled();
    let request = write_slices(&mut logs);
    for _ in 0..2 {
        logs.rig.now = logs.rig.now.after_ms(SWEEP_MS);
        logs.rig.run();
    }
    assert!(request.is_unique());
    logs.rig.call(DiskOp::Sync(logs.segments[0].1)).unwrap();
    logs.len += 10_000;
    assert_eq!((logs.durable(), logs.replayed()), (0, 1));
}

#[test]
fn large_writes_bring_the_sweeps_forward() {
    let mut logs = Logs::journaled();
    let (request, large) = (write_slices(&mut logs), vec![7; SWEEP_BYTES.most()]);
    for _ in 0..2 {
        logs.rig.write(logs.segments[1].1, logs.len, &large);
        logs.rig.run();
    }
    assert!(request.is_unique());
}

#[test]
fn slow_commit_does_not_send_small_writes_past_the_journal() {
    let mut logs = Logs::journaled();
    logs.rig.journal_ms = 100;
    assert_eq!([0; 5].map(|_| logs.round(32 << 10)), [1; 5]);
    assert_eq!(logs.replayed(), PARTITIONS);
}

#[test]
fn busy_segments_leave_the_journal_and_return_with_their_next_small_write() {
    let mut logs = Logs::journaled();
    assert_eq!(logs.round(SEGMENT_BYTES.most() + 1), PARTITIONS as u64);
    assert_eq!(logs.durable(), PARTITIONS);
    assert_eq!(logs.round(100), 1);
    assert_eq!(logs.replayed(), PARTITIONS);
}

#[test]
fn retirement_syncs_one_segment_at_a_time_unless_it_is_awaited() {
    for is_awaited in [false, true] {
        let mut logs = Logs::journaled();
        logs.rig.now = Time::ZERO.after_ms(GENERATION_MS.most() as i64);
        if is_awaited {
            logs.rig.issue(DiskOp::Close(logs.segments[0].1));
        }
        logs.rig.run();
        let expected = if is_awaited { PARTITIONS } else { 1 };
        assert_eq!(logs.rig.most_background_syncs(), expected);
        assert_eq!(logs.durable(), PARTITIONS);
    }
}

#[test]
fn one_sync_makes_all_segments_durable() {
    let mut logs = Logs::journaled();
    assert_eq!((logs.durable(), logs.replayed()), (0, PARTITIONS));
    assert_eq!(logs.complete(&logs.rig.disk), PARTITIONS);
}

#[test]
fn sync_of_writes_that_an_earlier_block_took_does_not_reach_the_segment() {
    let mut logs = Logs::journaled();
    let file = logs.segments[0].1;
    logs.rig.call(DiskOp::Sync(file)).unwrap();
    assert_eq!((logs.durable(), logs.replayed()), (0, PARTITIONS));
}

#[test]
fn single_partition_creates_no_journal() {
    let mut rig = Rig::empty(0);
    let dir = rig.directory("t-0");
    let file = rig.segment(dir, "0.log", Mode::Fresh);
    for at in 0..5 {
        rig.write(file, at, b"x");
        rig.call(DiskOp::Sync(file)).unwrap();
    }
    assert!(rig.disk.media.status(DIRECTORY).is_err());
}

#[test]
fn large_writes_are_synced_in_their_segments() {
    let mut logs = Logs::journaled();
    assert_eq!(logs.round(SEGMENT_BYTES.most() + 1), PARTITIONS as u64);
    assert_eq!(logs.durable(), PARTITIONS);
    assert_eq!(logs.round(100), 1);
}

#[test]
fn old_generation_is_retired_and_the_journal_becomes_idle() {
    let mut logs = Logs::journaled();
    logs.rig.now = Time::ZERO.after_ms(GENERATION_MS.most() as i64);
    logs.rig.run();
    assert_eq!(logs.durable(), PARTITIONS);
    assert_eq!(logs.rig.journal.deadline(), None);
}

#[test]
fn full_generation_is_followed_by_one_in_the_other_file() {
    let mut logs = Logs::journaled();
    for _ in 0..28 {
        logs.round(SEGMENT_BYTES.most());
    }
    let files = logs.rig.disk.media.list(DIRECTORY, None, 9).unwrap();
    assert!(files.iter().all(|(_, it)| it.len < 65 << 20), "{files:?}");
    assert_eq!(logs.replayed(), PARTITIONS);
    assert!(logs.rig.journal.journaled_syncs() > 28 * PARTITIONS as u64);
}

#[test]
fn shutdown_syncs_the_segments_and_removes_the_journal() {
    let mut logs = Logs::journaled();
    logs.rig.journal.stop();
    assert!(!logs.rig.journal.is_stopped());
    logs.rig.run();
    assert!(logs.rig.journal.is_stopped());
    assert_eq!(logs.durable(), PARTITIONS);
    assert!(logs.rig.disk.media.status(DIRECTORY).is_err());
}

#[test]
fn segment_is_durable_without_the_journal_before_its_log_rolls() {
    let mut logs = Logs::journaled();
    logs.rig.segment(logs.segments[0].0, "9.log", Mode::Fresh);
    assert_eq!(logs.durable(), 1);
    logs.round(100);
    assert_eq!(logs.durable(), 1);
}

#[test]
fn syncs_fall_back_to_the_segments_when_the_journal_is_full() {
    let mut logs = Logs::journaled();
    logs.rig.disk.write_fails = Some((PARTITIONS as u64, Fault::Full));
    logs.round(100);
    assert_eq!(logs.rig.disk.write_fails, None);
    assert_eq!(logs.durable(), PARTITIONS);
    assert_eq!(logs.round(100), PARTITIONS as u64);
}

#[test]
fn journal_gives_its_space_back_on_a_full_disk_and_returns_later() {
    let mut logs = Logs::journaled();
    logs.rig.disk.full = true;
    logs.round(SEGMENT_BYTES.most());
    assert_eq!(logs.durable(), PARTITIONS);
    assert!(logs.rig.disk.media.status(DIRECTORY).is_err());
    logs.rig.disk.full = false;
    logs.rig.now = logs.rig.now.after_ms(PAUSE_MS);
    assert_eq!([0; 2].map(|_| logs.round(100)), [PARTITIONS as u64, 1]);
}

#[test]
fn segment_closes_even_if_the_journal_cannot_be_overwritten() {
    let mut logs = Logs::journaled();
    logs.rig.disk.write_fails = Some((0, Fault::Full));
    logs.rig.call(DiskOp::Close(logs.segments[0].1)).unwrap();
    assert_eq!(logs.rig.disk.write_fails, None);
    assert_eq!(logs.durable(), PARTITIONS);
}

#[test]
fn failed_sync_of_the_journal_fails_its_waiters() {
    let mut logs = Logs::journaled();
    logs.rig.disk.sync_fails = Some((0, Fault::Broken));
    assert_eq!(logs.try_round(100), vec![Err(Fault::Broken); PARTITIONS]);
    assert!(logs.rig.failure.is_some());
}

#[test]
fn journal_stays_live_after_a_failed_sync_of_a_segment() {
    for is_retiring in [false, true] {
        let mut logs = Logs::journaled();
        let file = logs.segments[0].1;
        logs.rig.disk.sync_fails = Some((0, Fault::Broken));
        if !is_retiring {
            assert_eq!(logs.rig.call(DiskOp::SyncAside(file)), Err(Fault::Broken));
        }
        let truncated = logs.rig.call(DiskOp::Truncate { file, len: 0 });
        assert_eq!(truncated, Err(Fault::Broken));
        logs.rig.run();
        assert!(logs.rig.failure.is_some());
        assert_eq!(logs.replayed(), PARTITIONS);
    }
}

#[test]
fn replay_does_not_recreate_what_an_operator_has_removed() {
    let mut logs = Logs::journaled();
    let mut disk = Disk::over(logs.rig.disk.media.durable_image());
    disk.media.unlink("t-0/0.log").unwrap();
    disk.media.unlink("t-1/0.log").unwrap();
    disk.media.remove_dir("t-1").unwrap();
    assert!(replay(&mut disk, &mut logs.rig.rng, u64::MAX));
    assert_eq!(logs.complete(&disk), PARTITIONS - 2);
    assert!(disk.media.status("t-0/0.log").is_err() && disk.media.status("t-1").is_err());
}
