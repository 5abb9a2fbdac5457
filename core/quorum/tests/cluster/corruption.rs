//! Corrupt and missing files of the metadata log, in a quorum of three.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_quorum::{PROMISE_FILE, PeerRequest, QuorumState, ReplicaKey};
use ottla_record::Batches;
use ottla_testdisk::Disk;

use crate::trio::{IDS, Trio, files};
use crate::voter::{DIR, Voter, vote};

fn read(disk: &Disk, name: &str) -> Bytes {
    disk.bytes(&format!("{DIR}/{name}")).expect("a file")
}

fn edit(disk: &mut Disk, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read(disk, name).to_vec();
    change(&mut bytes);
    disk.put(DIR, name, &bytes);
}

/// Flips a bit in place, so that an open file sees it.
fn flip(disk: &mut Disk, name: &str, at: u64) {
    let node = disk.media.status(&format!("{DIR}/{name}")).unwrap().node;
    disk.media.rot(node, at, at + 1, |_| 4).unwrap();
}

fn remove(disk: &mut Disk, name: &str) {
    disk.media.unlink(&format!("{DIR}/{name}")).unwrap();
    disk.media.sync_dir(DIR).unwrap();
}

fn segment(disk: &Disk, nth: usize) -> String {
    files(disk, ".log").swap_remove(nth)
}

fn last_segment(disk: &Disk) -> String {
    files(disk, ".log").pop().expect("a segment")
}

/// The position of the log's last batch.
fn last_batch(disk: &Disk) -> u64 {
    let bytes = read(disk, &last_segment(disk));
    let last = Batches::new(&bytes).flatten().last().expect("a batch");
    (bytes.len() - last.bytes().len()) as u64
}

fn flip_in_last_batch(disk: &mut Disk, at: u64) {
    flip(disk, &last_segment(disk), last_batch(disk) + at);
}

fn drop_last_batch(disk: &mut Disk) {
    let at = last_batch(disk) as usize;
    edit(disk, &last_segment(disk), |it| it.truncate(at));
}

type Fault = (&'static str, fn(&mut Disk));

/// Faults that cost a log its last record.
const FAULTS: [Fault; 11] = [
    ("flipped record", |disk| flip_in_last_batch(disk, 66)),
    ("flipped offset", |disk| flip_in_last_batch(disk, 6)),
    ("flipped epoch", |disk| flip_in_last_batch(disk, 15)),
    ("flipped old record", |disk| {
        flip(disk, &segment(disk, 0), 66);
    }),
    ("zeros", |disk| {
        edit(disk, &last_segment(disk), |it| it.fill(0));
    }),
    ("last byte missing", |disk| {
        edit(disk, &last_segment(disk), |it| it.truncate(it.len() - 1));
    }),
    ("last batch missing", drop_last_batch),
    ("first segment missing", |disk| {
        remove(disk, &segment(disk, 0));
    }),
    ("middle segment missing", |disk| {
        remove(disk, &segment(disk, 1));
    }),
    ("last segment missing", |disk| {
        remove(disk, &last_segment(disk));
    }),
    ("directory missing", |disk| disk.empty(DIR, true)),
];

/// The contents of the segments and snapshots.
fn contents(disk: &Disk) -> Vec<Bytes> {
    let names = [files(disk, ".log"), files(disk, ".checkpoint")].concat();
    names.iter().map(|name| read(disk, name)).collect()
}

/// A crashed quorum whose last record only the leader and one follower have. Returns those two,
/// and then the third voter. The follower has not stored that the record is committed.
fn crashed_with_stale_voter() -> (Trio, [i32; 3]) {
    let mut trio = Trio::new();
    let leader = trio.leader().unwrap();
    let follower = leader % 3 + 1;
    let stale = follower % 3 + 1;
    trio.crash(stale);
    trio.reaches(200, |_| false);
    trio.commit(2);
    trio.crash(follower);
    trio.crash(leader);
    let state = QuorumState::parse(&read(trio.disk(follower), QuorumState::FILE)).unwrap();
    assert_eq!(state.committed.0, trio.committed.len() as i64);
    (trio, [leader, follower, stale])
}

#[test]
fn corrupt_voter_waits_for_the_only_intact_replica() {
    for (name, fault) in FAULTS {
        let (mut trio, [intact, corrupt, stale]) = crashed_with_stale_voter();
        fault(trio.disk(corrupt));
        trio.start(corrupt);
        trio.start(stale);
        assert!(!trio.reaches(5_000, |it| it.leader().is_some()), "{name}");
        // The node remembers the loss.
        trio.crash(corrupt);
        trio.start(corrupt);
        assert!(!trio.reaches(5_000, |it| it.leader().is_some()), "{name}");
        trio.start(intact);
        assert!(trio.reaches(10_000, Trio::has_converged), "{name}");
        assert!(trio.node(corrupt).quorum.repairs() > 0, "{name}");
        trio.crash(intact);
        trio.commit(1);
    }
}

#[test]
fn corrupt_majority_is_repaired_from_the_intact_voter() {
    for (name, fault) in FAULTS {
        let mut trio = Trio::new();
        IDS.into_iter().for_each(|id| trio.crash(id));
        fault(trio.disk(1));
        fault(trio.disk(2));
        IDS.into_iter().for_each(|id| trio.start(id));
        assert!(trio.reaches(10_000, Trio::has_converged), "{name}");
    }
}

#[test]
fn corrupt_voter_and_one_intact_voter_elect_a_leader() {
    let (mut trio, [intact, corrupt, _]) = crashed_with_stale_voter();
    flip_in_last_batch(trio.disk(corrupt), 66);
    let name = last_segment(trio.disk(corrupt));
    let bytes = read(trio.disk(corrupt), &name);
    trio.start(corrupt);
    trio.start(intact);
    trio.run_until(Trio::has_converged);

    let disk = trio.disk(corrupt);
    let mut names = disk.names(DIR).into_iter();
    let aside = names.find(|it| it.starts_with("corrupt-")).unwrap();
    assert_eq!(read(disk, &format!("{aside}/{name}")), bytes);
}

#[test]
fn files_stay_unchanged_if_every_voter_is_corrupt() {
    for (name, fault) in FAULTS {
        let mut trio = Trio::new();
        IDS.into_iter().for_each(|id| trio.crash(id));
        IDS.into_iter().for_each(|id| fault(trio.disk(id)));
        let before = IDS.map(|id| contents(trio.disk(id)));
        IDS.into_iter().for_each(|id| trio.start(id));
        assert!(!trio.reaches(5_000, |it| it.leader().is_some()), "{name}");
        assert_eq!(IDS.map(|id| contents(trio.disk(id))), before, "{name}");
    }
}

#[test]
fn torn_tails_need_no_repair_and_no_third_voter() {
    let mut trio = Trio::new();
    IDS.into_iter().for_each(|id| trio.crash(id));
    for id in [1, 2] {
        let disk = trio.disk(id);
        edit(disk, &last_segment(disk), |it| it.extend([7; 90]));
        trio.start(id);
    }
    trio.run_until(Trio::has_converged);
    assert!(trio.up.values().all(|it| it.quorum.repairs() == 0));
}

#[test]
fn truncated_voter_may_lead_after_a_crash() {
    let mut trio = Trio::new();
    let deposed = trio.leader().unwrap();
    let others = [deposed % 3 + 1, (deposed + 1) % 3 + 1];
    others.into_iter().for_each(|id| trio.crash(id));
    let leader = trio.node(deposed);
    let values = vec![Bytes::from("never committed"); 5];
    leader.quorum.append(leader.now, &values, true).unwrap();
    leader.run();
    let end = leader.quorum.end_offset();
    trio.crash(deposed);
    others.into_iter().for_each(|id| trio.start(id));
    trio.run_until(Trio::has_converged);

    trio.start(deposed);
    trio.run_until(|it| it.up[&deposed].quorum.end_offset() < end);
    trio.crash(deposed);
    trio.start(deposed);
    assert!(!trio.node(deposed).quorum.has_lost_metadata());
}

#[test]
fn wrong_epoch_of_a_last_leader_change_is_repaired() {
    let mut trio = Trio::new();
    for _ in 0..4 {
        let leader = trio.leader().unwrap();
        trio.crash(leader);
        trio.start(leader);
        trio.run_until(Trio::has_converged);
        trio.reaches(200, |_| false);
    }
    trio.crash(1);
    let disk = trio.disk(1);
    let at = last_batch(disk) as usize + 15;
    edit(disk, &last_segment(disk), |it| it[at] -= 1);
    trio.start(1);
    trio.commit(1);
}

#[test]
fn unreadable_file_is_replaced() {
    for file in ["00000000000000000000.log", "leader-epoch-checkpoint"] {
        let mut trio = Trio::new();
        trio.crash(1);
        trio.start_with_unreadable(1, Some(file));
        trio.run_until(Trio::has_converged);
        assert_eq!(trio.node(1).quorum.repairs(), 1, "{file}");
    }
}

#[test]
fn lost_snapshots_are_fetched_again() {
    let faults: [fn(&mut Disk, &str); 2] = [remove, |disk, name| flip(disk, name, 66)];
    for fault in faults {
        let mut trio = Trio::new();
        for _ in 0..2 {
            IDS.into_iter().for_each(|id| trio.snapshot(id));
            trio.commit(5);
        }
        trio.crash(1);
        for name in files(trio.disk(1), ".checkpoint") {
            fault(trio.disk(1), &name);
        }
        trio.start(1);
        trio.run_until(Trio::has_converged);
    }
}

#[test]
fn voter_without_a_promise_assumes_that_it_has_lost_its_whole_epoch() {
    let (mut trio, [intact, corrupt, stale]) = crashed_with_stale_voter();
    let disk = trio.disk(corrupt);
    disk.put("", PROMISE_FILE, b"");
    flip(disk, &segment(disk, 0), 66);
    trio.start(corrupt);
    trio.start(stale);
    assert!(!trio.reaches(5_000, |it| it.leader().is_some()));
    trio.start(intact);
    trio.run_until(Trio::has_converged);
}

#[test]
fn promise_is_discarded_after_kafka_has_used_the_directory() {
    let mut trio = Trio::new();
    let deposed = trio.leader().unwrap();
    let others = [deposed % 3 + 1, (deposed + 1) % 3 + 1];
    others.into_iter().for_each(|id| trio.crash(id));
    let leader = trio.node(deposed);
    let values = [Bytes::from("never committed")];
    leader.quorum.append(leader.now, &values, true).unwrap();
    leader.run();
    trio.crash(deposed);
    let outdated = trio.disk(deposed).bytes(PROMISE_FILE).unwrap();
    others.into_iter().for_each(|id| trio.start(id));
    trio.commit(1);
    trio.start(deposed);
    trio.commit(3);
    trio.crash(deposed);

    let disk = trio.disk(deposed);
    disk.put("", PROMISE_FILE, &outdated);
    edit(disk, QuorumState::FILE, |file| {
        let mut state = QuorumState::parse(file).unwrap();
        state.committed.0 = 0;
        *file = state.print();
    });
    trio.start(deposed);
    assert!(!trio.node(deposed).quorum.has_lost_metadata());
    trio.commit(1);
    assert_eq!(trio.node(deposed).quorum.repairs(), 0);
}

#[test]
fn intact_voters_without_quorum_state_and_promise_elect_a_leader() {
    let mut trio = Trio::new();
    for id in IDS {
        trio.crash(id);
        remove(trio.disk(id), QuorumState::FILE);
        trio.disk(id).put("", PROMISE_FILE, b"");
    }
    IDS.into_iter().for_each(|id| trio.start(id));
    trio.run_until(Trio::has_converged);
}

#[test]
fn vote_survives_the_loss_of_quorum_state() {
    let faults: [fn(&mut Disk); 3] = [
        |disk| remove(disk, QuorumState::FILE),
        |disk| edit(disk, QuorumState::FILE, |it| it.fill(0)),
        |disk| disk.empty(DIR, true),
    ];
    for fault in faults {
        let mut voter = Voter::new();
        assert!(voter.grants(vote(2, 4, 5, false)));
        let mut disk = voter.disk.killed();
        fault(&mut disk);
        let mut voter = Voter::over(disk);
        voter.run();
        assert!(!voter.grants(vote(3, 4, 5, false)));
        assert!(voter.grants(vote(3, 5, 5, false)));
    }
}

#[test]
fn repaired_node_rejects_a_leader_that_lacks_committed_records() {
    let mut trio = Trio::new();
    trio.commit(10);
    trio.reaches(200, |_| false);
    trio.crash(1);
    let mut disk = trio.down.remove(&1).unwrap();
    let name = segment(&disk, 0);
    flip(&mut disk, &name, 66);
    let before = contents(&disk);

    let mut shorter = Trio::new();
    shorter.crash(1);
    shorter.commit(1);
    shorter.down.insert(1, disk);
    shorter.start(1);
    shorter.run_until(|it| it.offline.contains_key(&1));
    assert!(shorter.offline[&1].contains("does not continue"));
    assert_eq!(contents(shorter.disk(1)), before);
}

/// Restarts all nodes, so that their records are only on disk, and then wipes a follower's log.
/// Returns the leader.
fn with_empty_follower(trio: &mut Trio) -> i32 {
    IDS.into_iter().for_each(|id| trio.crash(id));
    trio.start(1);
    trio.start(2);
    trio.run_until(Trio::has_converged);
    trio.disk(3).empty(DIR, true);
    trio.leader().unwrap()
}

#[test]
fn leader_replaces_a_batch_that_it_cannot_serve() {
    // The offset, the epoch and a record.
    for position in [Some(6), Some(15), Some(66), None] {
        let mut trio = Trio::new();
        let leader = with_empty_follower(&mut trio);
        let name = segment(trio.disk(leader), 1);
        match position {
            Some(at) => flip(trio.disk(leader), &name, at),
            None => trio.node(leader).unreadable = Some(name.clone()),
        }
        trio.start(3);
        assert!(trio.reaches(5_000, Trio::has_converged), "{position:?}");
        trio.run_until(|it| !files(&it.up[&leader].disk, ".log").contains(&name));
        assert_eq!(trio.node(leader).quorum.repairs(), 1);
    }
}

#[test]
fn leader_replaces_a_snapshot_that_it_cannot_serve() {
    let mut trio = Trio::new();
    let leader = with_empty_follower(&mut trio);
    trio.snapshot(leader);
    let name = files(trio.disk(leader), ".checkpoint").pop().unwrap();
    flip(trio.disk(leader), &name, 66);
    let corrupt = read(trio.disk(leader), &name);
    trio.start(3);
    assert!(trio.reaches(5_000, Trio::has_converged));
    assert!(!trio.served_chunks.is_empty() && !trio.served_chunks.contains(&corrupt));
}

#[test]
fn running_voters_find_and_repair_corruption_even_if_all_have_it() {
    let faults: [fn(&mut Disk); 3] = [
        |disk| flip_in_last_batch(disk, 66),
        |disk| remove(disk, &segment(disk, 0)),
        |disk| remove(disk, &last_segment(disk)),
    ];
    for fault in faults {
        let mut trio = Trio::new();
        IDS.into_iter().for_each(|id| fault(trio.disk(id)));
        let is_repaired = |it: &Trio| it.up.values().all(|it| it.quorum.repairs() == 1);
        assert!(trio.reaches(70_000, is_repaired));
        IDS.into_iter().for_each(|id| trio.crash(id));
        IDS.into_iter().for_each(|id| trio.start(id));
        trio.run_until(Trio::has_converged);
        assert!(trio.up.values().all(|it| it.quorum.repairs() == 0));
    }
}

/// A deposed leader searches for the new one with the end offset of its own diverged log.
#[test]
fn anonymous_fetch_within_a_batch_is_no_corruption() {
    let mut trio = Trio::new();
    let values = ["a", "b", "c"].map(Bytes::from);
    let leader = trio.node(trio.leader().unwrap());
    let base = leader.quorum.member_log().unwrap().assigned();
    leader.quorum.append(leader.now, &values, true).unwrap();
    trio.committed.extend(values);
    trio.run_until(Trio::has_converged);

    let leader = with_empty_follower(&mut trio);
    let leader = trio.node(leader);
    let epoch = leader.quorum.epoch();
    let response = leader.call(PeerRequest::Fetch {
        replica: ReplicaKey::ANONYMOUS,
        epoch,
        offset: base.plus(1),
        last_fetched_epoch: epoch,
        high_watermark: None,
        max_wait_ms: 0,
        max_bytes: 1,
    });
    assert_eq!(response.error, ErrorCode::None);
}
