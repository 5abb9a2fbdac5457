//! Directories in which this node must not lead. Each error message names the file and the remedy.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_media::Media;
use ottla_protocol::Uuid;
use ottla_quorum::{Identity, Snapshot, SnapshotId};
use ottla_record::{BuilderSettings, KRAFT_VOTERS, control_batch};
use ottla_testdisk::Disk;

use crate::world::{DIR, STATE, World, formatted, identity, path, value, voters, zero};

/// A directory that has been in use.
fn lived() -> Disk {
    let mut world = World::over(formatted(), identity()).up();
    for text in ["a", "b"] {
        world.append(&[value(text)], false);
        world.run();
    }
    world.stop();
    Disk::over(world.killed())
}

fn judge(media: Media, identity: Identity, words: &[&str]) {
    let before = Disk::over(media.clone()).names(DIR);
    let mut world = World::over(media, identity);
    world.run();
    let why = world.offline.clone().expect("it is refused");
    assert_eq!(world.leading, None, "{why}");
    assert!(!why.contains('\n') && !why.ends_with('.'), "{why}");
    for word in words {
        assert!(why.contains(word), "{word}: {why}");
    }
    let mut names = world.disk.names(DIR).into_iter();
    assert!(
        names.all(|name| before.contains(&name)),
        "nothing is added: {why}"
    );
}

#[test]
fn single_node_rejects_a_log_with_several_voters() {
    let mut disk = Disk::over(Media::new(1 << 30));
    disk.put(
        DIR,
        &SnapshotId::BOOTSTRAP.file_name(),
        &zero(voters(&[1, 2, 3])),
    );
    judge(
        disk.media,
        identity(),
        &[DIR, "3 voters", "controller.listener.names"],
    );
}

#[test]
fn voter_with_another_directory_or_node_id_is_rejected() {
    let directory = Identity {
        directory_id: Uuid([8; 16]),
        ..identity()
    };
    let node = Identity {
        node: ottla_machine::NodeId(2),
        ..identity()
    };
    for other in [directory, node] {
        judge(
            formatted(),
            other.clone(),
            &[DIR, "meta.properties", "restore"],
        );
        judge(lived().media, other, &[DIR, "meta.properties", "restore"]);
    }
}

#[test]
fn torn_snapshot_is_never_loaded() {
    let whole = Snapshot {
        voters: voters(&[1]),
        values: vec![value("a"), value("b")],
    };
    let id = SnapshotId {
        end: Offset(4),
        epoch: LeaderEpoch(1),
    };
    let bytes = whole.print(id.epoch, 1, 1);
    let disk = lived();
    for len in 0..bytes.len() {
        let mut disk = disk.clone();
        disk.put(DIR, &id.file_name(), &bytes[..len]);
        // The entire log exists.
        let world = World::over(disk.media.clone(), identity()).up();
        assert_eq!(world.snapshot, Some((SnapshotId::BOOTSTRAP, Vec::new())));
        // Nothing else lists the voters.
        disk.media
            .unlink(&path(SnapshotId::BOOTSTRAP))
            .expect("it is there");
        disk.put(DIR, &format!("{:020}.log", 0), &[]);
        judge(disk.media, identity(), &[DIR, "restore"]);
    }
    let mut refused = 0;
    for at in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 1;
        // A batch's offset and epoch are outside its checksum, and do not matter here.
        let parsed = Snapshot::parse(&damaged.into());
        assert!(
            parsed.is_err() || parsed.as_ref() == Ok(&whole),
            "byte {at}: {parsed:?}"
        );
        refused += u32::from(parsed.is_err());
    }
    assert!(refused as usize > bytes.len() / 2);
    let mut disk = disk;
    disk.put(DIR, &id.file_name(), &bytes);
    assert!(World::over(disk.media, identity()).up().snapshot.is_some());
}

#[test]
fn malformed_quorum_state_stops_the_start() {
    for bytes in [&b""[..], b"{", &[0; 512]] {
        let mut disk = lived();
        disk.put(DIR, "quorum-state", bytes);
        judge(
            disk.media.clone(),
            identity(),
            &["quorum-state", "`ottla log repair`"],
        );
        // The remedy in the message works.
        disk.media.unlink(STATE).expect("a file");
        let world = World::over(disk.media, identity()).up();
        assert_eq!(world.leading, Some(LeaderEpoch(2)));
    }
}

#[test]
fn malformed_voters_record_is_rejected() {
    let mut disk = lived();
    let log = format!("{:020}.log", 0);
    let mut bytes = disk.bytes(&format!("{DIR}/{log}")).expect("a log").to_vec();
    let settings = BuilderSettings {
        base_offset: 5,
        leader_epoch: 1,
        ..BuilderSettings::default()
    };
    bytes.extend_from_slice(&control_batch(settings, 1, &[(KRAFT_VOTERS, b"junk")]));
    disk.put(DIR, &log, &bytes);
    judge(disk.media, identity(), &[DIR, "corrupt batch", "restore"]);
}

#[test]
fn maximum_epoch_is_rejected() {
    let mut disk = lived();
    let text = disk.bytes(STATE).expect("written");
    let last =
        String::from_utf8_lossy(&text).replace("\"leaderEpoch\":1", "\"leaderEpoch\":2147483647");
    disk.put(DIR, "quorum-state", last.as_bytes());
    judge(disk.media, identity(), &["quorum-state", "restore"]);
}

#[test]
fn gap_between_snapshot_and_log_is_rejected() {
    let snapshot = Snapshot {
        voters: voters(&[1]),
        values: vec![value("a")],
    };
    let id = |end| SnapshotId {
        end: Offset(end),
        epoch: LeaderEpoch(1),
    };
    // The log ends before the snapshot.
    let mut disk = lived();
    disk.put(
        DIR,
        &id(9).file_name(),
        &snapshot.print(LeaderEpoch(1), 1, 1),
    );
    judge(
        disk.media,
        identity(),
        &[DIR, "offset 5", "at 9", "restore"],
    );
    // The log starts after it, or the snapshot is missing.
    let mut disk = lived();
    let log = format!("{DIR}/{:020}.log", 0);
    let bytes = disk.bytes(&log).expect("a log");
    let last = ottla_record::Batches::new(&bytes)
        .last()
        .expect("batches")
        .expect("a batch");
    let tail = last.bytes().to_vec();
    disk.media.unlink(&log).expect("a file");
    disk.put(DIR, &format!("{:020}.log", 4), &tail);
    judge(
        disk.media.clone(),
        identity(),
        &[DIR, "offset 4", "ends at 0", "restore"],
    );
    disk.put(
        DIR,
        &id(4).file_name(),
        &snapshot.print(LeaderEpoch(1), 1, 1),
    );
    World::over(disk.media, identity()).up();
}

#[test]
fn corrupt_batch_in_the_middle_is_never_skipped() {
    let disk = lived();
    let log = format!("{DIR}/{:020}.log", 0);
    let bytes = disk.bytes(&log).expect("a log");
    let whole = World::over(disk.media.clone(), identity()).up().committed;
    let mut damaged = bytes.to_vec();
    let second = whole[0].bytes.len();
    damaged[second + 65] ^= 1;
    let mut disk = disk;
    disk.put(DIR, &format!("{:020}.log", 0), &damaged);
    let mut world = World::over(disk.media, identity());
    world.run();
    // The records after the corruption are not reported as if nothing were missing.
    let known = world
        .committed
        .iter()
        .filter(|batch| whole.contains(batch))
        .count();
    assert!(known <= 1, "{:?}", world.committed);
}

#[test]
fn only_voter_that_has_lost_its_last_batch_does_not_start_after_a_crash() {
    let mut world = World::over(formatted(), identity()).up();
    world.append(&[value("a")], false);
    world.run();
    let last = world.committed.last().expect("a batch").bytes.len();
    let mut disk = Disk::over(world.killed());
    let name = format!("{:020}.log", 0);
    let log = format!("{DIR}/{name}");
    let intact = disk.bytes(&log).expect("a log");
    let start = intact.len() - last;
    let flipped = |at: usize| {
        let mut bytes = intact.to_vec();
        bytes[start + at] ^= 4;
        bytes
    };
    for bytes in [flipped(65), intact[..start].to_vec()] {
        disk.put(DIR, &name, &bytes);
        let mut world = World::over(disk.media.clone(), identity());
        world.run();
        assert!(
            world
                .offline
                .is_some_and(|why| why.contains("`ottla log repair`"))
        );
        assert_eq!(world.disk.bytes(&log), Some(bytes.into()));
    }
    // The CRC does not cover the base offset, and the known end shows the right one.
    disk.put(DIR, &name, &flipped(6));
    let world = World::over(disk.media.clone(), identity()).up();
    let repaired = world.disk.bytes(&log).expect("a log");
    assert!(repaired.starts_with(&intact));
}
