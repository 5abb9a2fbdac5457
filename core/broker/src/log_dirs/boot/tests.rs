//! Boots on a simulated disk with power loss after every operation, failing operations and
//! malformed files.

use ottla_machine::{DiskOp, Emit, Level, Now, Op, Spend, Time, WallMs};
use ottla_media::Media;
use ottla_quorum::{QuorumState, Snapshot};
use ottla_testdisk::{Disk, EXPECTED, Files, ROOT, Underway, fates, recorded};

use super::*;

const ZERO: &str = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
const NOW: Now = Now::new(Time(1_000_000_000), WallMs(1_700_000_000_000));

#[derive(Default)]
struct Out(Vec<(Op, DiskOp)>);

impl Emit for Out {
    fn disk(&mut self, op: Op, what: DiskOp) {
        self.0.push((op, what));
    }

    fn note(&mut self, _: Level, _: String) {}

    fn spend(&mut self, _: Spend, _: usize) {}
}

fn rng(seed: u64) -> Rng {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes)
}

fn settings() -> BootSettings {
    BootSettings {
        needs_discovery: false,
        is_multi_node: false,
        node: NodeId(1),
        cluster_id: None,
        endpoint: Some(VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 9093,
        }),
        bootstrap_records: ottla_controller::feature_values(ottla_controller::FRESH_FEATURES),
    }
}

/// Boots, and reports every intermediate state of the disk.
fn boot(
    disk: &mut Disk,
    settings: BootSettings,
    seed: u64,
    mut show: impl FnMut(&Disk),
) -> BootProgress {
    let (mut fx, mut underway, mut rng) = (Out::default(), Underway::default(), rng(seed));
    let mut boot = Boot::begin(settings, ROOT, Vec::new(), rng.child(1), &mut fx);
    for _ in 0..1_000 {
        for (op, what) in fx.0.drain(..) {
            underway.issue(op, what);
        }
        let ended = underway.happen(disk, Some(&mut rng));
        show(disk);
        if let Some((op, result)) = ended {
            match boot.on_done(NOW, op.seq, result, &mut fx) {
                BootProgress::Pending => {}
                BootProgress::Discovering => {
                    let joins = Some("existing".to_owned());
                    assert_eq!(
                        boot.on_discovered(NOW, joins, &mut fx),
                        BootProgress::Pending
                    );
                }
                end => return end,
            }
        }
    }
    panic!("booting never ends");
}

fn ready(end: BootProgress) -> Booted {
    match end {
        BootProgress::Ready(booted) => booted,
        other => panic!("{other:?}"),
    }
}

fn refusal(end: BootProgress, words: &[&str]) {
    let BootProgress::Refused(why) = end else {
        panic!("{words:?}: {end:?}")
    };
    assert!(!why.contains('\n') && !why.ends_with('.'), "{why}");
    for word in words {
        assert!(why.contains(word), "{word}: {why}");
    }
}

fn empty() -> Disk {
    Disk::over(Media::new(1 << 30))
}

fn formatted() -> (Disk, Booted) {
    let mut disk = empty();
    let booted = ready(boot(&mut disk, settings(), 1, |_| {}));
    (again(&disk), booted)
}

/// Starts another process on the same disk.
fn again(disk: &Disk) -> Disk {
    let mut media = disk.media.clone();
    media.kill();
    Disk::over(media)
}

fn cut(media: &Media, subset: u64, rng: &mut Rng) -> Disk {
    let mut media = media.clone();
    media.power_cut(fates(subset, rng));
    Disk::over(media)
}

/// Checks that a directory with `meta.properties` is completely formatted.
fn judge(disk: &Disk) -> Option<MetaProperties> {
    let meta = MetaProperties::parse(&disk.bytes(META)?).expect("the file is intact");
    let snapshot = |path| {
        Snapshot::parse(
            &disk
                .bytes(path)
                .expect("the file is written before meta.properties"),
        )
        .expect("the file is intact")
    };
    let zero = snapshot(ZERO);
    assert_eq!(zero.voters.voters[0].directory_id, meta.directory_id);
    assert_eq!(zero.voters.voters[0].id, meta.node_id);
    assert_eq!(
        snapshot("bootstrap.checkpoint").values,
        settings().bootstrap_records
    );
    Some(meta)
}

#[test]
fn interrupted_format_is_repeated_or_already_complete() {
    let (mut complete, mut cuts) = (0, 0);
    for seed in 0..10 {
        let mut rng = rng(seed);
        let mut moments = Vec::new();
        let mut disk = empty();
        boot(&mut disk, settings(), seed, |disk| {
            moments.push(disk.media.clone())
        });
        for media in moments {
            for subset in 0..6 {
                let mut disk = cut(&media, subset, &mut rng);
                let before = judge(&disk);
                // The repeated format is interrupted too.
                let mut second = Vec::new();
                let booted = ready(boot(&mut disk, settings(), seed + 50, |disk| {
                    second.push(disk.media.clone());
                }));
                assert_eq!(judge(&disk).as_ref(), Some(&booted.meta));
                assert!(before.as_ref().is_none_or(|meta| *meta == booted.meta));
                assert_eq!(
                    booted.clean,
                    before.is_none(),
                    "an identity without a marker: not clean"
                );
                complete += usize::from(before.is_some());
                cuts += 1;
                let at = rng.below(second.len() as u64) as usize;
                let mut disk = cut(&second[at], subset, &mut rng);
                let before = judge(&disk);
                let booted = ready(boot(&mut disk, settings(), seed + 90, |_| {}));
                assert!(before.is_none_or(|meta| meta == booted.meta));
                assert_eq!(judge(&disk), Some(booted.meta));
            }
        }
    }
    assert!(
        complete > 50 && cuts - complete > 500,
        "{complete} of {cuts} were complete"
    );
}

#[test]
fn formatted_directory_is_durable() {
    for seed in 0..20 {
        let mut disk = empty();
        let booted = ready(boot(&mut disk, settings(), seed, |_| {}));
        assert_eq!((booted.clean, booted.stopped_epoch), (true, None));
        let mut left = cut(&disk.media, 0, &mut rng(seed));
        assert_eq!(judge(&left).as_ref(), Some(&booted.meta));
        let next = ready(boot(&mut left, settings(), seed + 1, |_| {}));
        assert_eq!((next.meta, next.clean), (booted.meta, false));
    }
}

#[test]
fn marker_removal_is_durable_before_boot_completes() {
    let (mut disk, _) = formatted();
    disk.put("", clean_shutdown::FILE, &clean_shutdown::print(77));
    for seed in 0..20 {
        let mut disk = disk.clone();
        let mut moments = Vec::new();
        let booted = ready(boot(&mut disk, settings(), seed, |disk| {
            moments.push(disk.media.clone())
        }));
        assert_eq!((booted.clean, booted.stopped_epoch), (true, Some(77)));
        let mut after = cut(&disk.media, 0, &mut rng(seed));
        assert!(
            after.bytes(clean_shutdown::FILE).is_none(),
            "the marker is durably removed"
        );
        assert!(
            !ready(boot(&mut after, settings(), seed, |_| {})).clean,
            "the marker is durably removed"
        );
        for media in moments {
            // The process is killed between the removal and its sync, so the removal is not durable
            // yet.
            let mut killed = Disk::over(media.clone());
            killed.media.kill();
            ready(boot(&mut killed, settings(), seed, |_| {}));
            let durable = killed.media.durable_image();
            assert!(
                durable.status(clean_shutdown::FILE).is_err(),
                "the marker is durably removed"
            );
            let mut left = cut(&media, seed % 3, &mut rng(seed));
            let there = left.bytes(clean_shutdown::FILE).is_some();
            assert_eq!(
                ready(boot(&mut left, settings(), seed, |_| {})).clean,
                there
            );
        }
    }
}

#[test]
fn durable_epoch_survives_a_crash() {
    let (mut disk, _) = formatted();
    disk.put(
        "",
        clean_shutdown::DURABLE_EPOCH_FILE,
        &clean_shutdown::print(77),
    );
    let mut crashed = disk.clone();
    let booted = ready(boot(&mut crashed, settings(), 1, |_| {}));
    assert_eq!((booted.clean, booted.stopped_epoch), (false, Some(77)));
    // A clean shutdown takes precedence, even if the next run ends before it registers.
    disk.put("", clean_shutdown::FILE, &clean_shutdown::print(78));
    let settings = BootSettings {
        is_multi_node: true,
        ..settings()
    };
    for clean in [true, false] {
        let booted = ready(boot(&mut disk, settings.clone(), 1, |_| {}));
        assert_eq!((booted.clean, booted.stopped_epoch), (clean, Some(78)));
        disk = again(&disk);
    }
}

#[test]
fn bootstrap_records_are_read_at_every_start() {
    let (disk, booted) = formatted();
    assert_eq!(booted.bootstrap, Ok(settings().bootstrap_records));
    let with_users = [
        settings().bootstrap_records,
        vec![Bytes::from_static(b"a user")],
    ]
    .concat();
    let snapshot = Snapshot {
        values: with_users.clone(),
        ..Snapshot::default()
    };
    let file = snapshot.print(ottla_machine::LeaderEpoch(0), 0, 0);
    let after = |change: &dyn Fn(&mut Disk)| {
        let mut disk = disk.clone();
        change(&mut disk);
        ready(boot(&mut disk, settings(), 1, |_| {})).bootstrap
    };
    assert_eq!(
        after(&|disk| disk.put("", BOOTSTRAP, &file)),
        Ok(with_users)
    );
    // Only an empty metadata log needs the file, so its corruption does not fail the boot.
    let damaged = after(&|disk| disk.put("", BOOTSTRAP, &file[..60]));
    assert!(damaged.unwrap_err().contains(BOOTSTRAP));
}

#[test]
fn malformed_marker_still_counts_as_clean_shutdown() {
    let (mut disk, _) = formatted();
    disk.put("", clean_shutdown::FILE, b"");
    let booted = ready(boot(&mut disk, settings(), 1, |_| {}));
    assert_eq!((booted.clean, booted.stopped_epoch), (true, None));
}

/// Checks that a rejected directory is left unchanged.
fn untouched(mut disk: Disk, settings: BootSettings, words: &[&str]) {
    let before = disk.clone();
    refusal(boot(&mut disk, settings, 1, |_| {}), words);
    assert_eq!(
        disk.names(""),
        before.names(""),
        "the directory is unchanged"
    );
    for name in disk.names("") {
        assert_eq!(
            disk.bytes(&name),
            before.bytes(&name),
            "{name} is unchanged"
        );
    }
}

#[test]
fn directory_with_foreign_files_is_never_formatted() {
    for name in [
        "thesis.txt",
        "t-0",
        ".kafka_cleanshutdown",
        "recovery-point-offset-checkpoint",
    ] {
        let mut disk = empty();
        disk.put("", name, b"words");
        untouched(disk.clone(), settings(), &[META, name, "empty one"]);
        // A foreign file is also found next to a partial format, and after many other entries.
        disk.put("", "bootstrap.checkpoint", b"");
        disk.put(
            "__cluster_metadata-0",
            "00000000000000000000-0000000000.checkpoint.tmp",
            b"",
        );
        (0..100).for_each(|n| disk.put("", &format!("z{n}"), b""));
        untouched(disk, settings(), &[META, "empty one"]);
    }
    for name in [
        "00000000000000000000.log",
        "quorum-state",
        "00000000000000000100-0000000001.checkpoint",
    ] {
        let mut disk = empty();
        disk.put("__cluster_metadata-0", name, b"");
        untouched(disk, settings(), &[META, METADATA_DIR, name, "repair"]);
    }
    // `meta.properties` was lost after the node had run.
    for which in EXPECTED {
        let mut disk = disk_of(&recorded(which));
        disk.media.unlink(META).expect("a file");
        untouched(disk, settings(), &[META, "restore"]);
    }
}

#[test]
fn directory_of_another_node_is_rejected() {
    let (disk, _) = formatted();
    let other = BootSettings {
        node: NodeId(2),
        ..settings()
    };
    untouched(disk, other, &[META, "node.id=1", "node.id=2", "same node"]);
}

#[test]
fn malformed_meta_properties_is_rejected() {
    let (disk, booted) = formatted();
    let text = String::from_utf8(booted.meta.print()).expect("text");
    for (bytes, word) in [
        (String::new(), "version"),
        (text.replace("version=1", "version=7"), "version 7"),
        (text.replace("node.id=1", "node.id=one"), "node.id"),
        (text.replace("node.id=1\n", ""), "node.id"),
        (text.replace("cluster.id", "cluster.name"), "cluster.id"),
        (
            text.replace("directory.id=", "directory.id=!"),
            "directory.id",
        ),
        ("x".repeat(70_000), META),
    ] {
        let mut disk = disk.clone();
        disk.put("", META, bytes.as_bytes());
        untouched(disk, settings(), &[META, word]);
    }
    let mut disk = disk;
    disk.put("", META, &[0xff; 10]);
    untouched(disk, settings(), &[META, "UTF-8"]);
}

#[test]
fn disk_failure_is_reported_and_the_next_boot_succeeds() {
    let (mut marked, _) = formatted();
    marked.put("", clean_shutdown::FILE, b"");
    for start in [empty(), marked] {
        let mut refused = 0;
        for fault in [Fault::Broken, Fault::Full, Fault::Busy] {
            for at in 0.. {
                let mut disk = start.clone();
                disk.fails = Some((at, fault));
                let end = boot(&mut disk, settings(), at, |_| {});
                if disk.fails.is_some() {
                    break;
                }
                refusal(end, &[]);
                refused += 1;
                let mut next = cut(&disk.media, at % 4, &mut rng(at));
                ready(boot(&mut next, settings(), at, |_| {}));
            }
        }
        assert!(refused >= 6, "{refused}");
    }
}

#[test]
fn transient_error_is_not_taken_for_a_missing_file() {
    let (crashed, _) = formatted();
    for (at, file) in [
        (1, super::last_run::FILE),
        (3, clean_shutdown::DURABLE_EPOCH_FILE),
        (4, RECOVERY_POINTS),
    ] {
        let mut disk = crashed.clone();
        disk.open_fails = Some((at, Fault::Busy));
        let end = boot(&mut disk, settings(), at, |_| {});
        refusal(end, &[file, "file descriptors"]);
    }
}

fn disk_of(files: &Files) -> Disk {
    let mut disk = empty();
    for (path, bytes) in files {
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        disk.put(dir, name, bytes);
    }
    disk
}

#[test]
fn kafkas_directories_boot() {
    for (which, clean, epoch) in [("clean", true, Some(13)), ("crashed", false, None)] {
        let files = recorded(which);
        let mut disk = disk_of(&files);
        let booted = ready(boot(&mut disk, settings(), 1, |_| {}));
        assert_eq!(
            (booted.clean, booted.stopped_epoch),
            (clean, epoch),
            "{which}"
        );
        assert_eq!(Ok(booted.meta), MetaProperties::parse(&files[META]));
        assert_eq!(
            disk.bytes(META).as_deref(),
            Some(&files[META][..]),
            "{which}"
        );
    }
}

#[test]
fn directory_with_only_lost_and_found_is_empty() {
    let mut disk = empty();
    disk.put("lost+found", "#12", b"recovered");
    ready(boot(&mut disk, settings(), 1, |_| {}));
    assert!(disk.bytes("lost+found/#12").is_some());
}

fn with_cluster_id(id: &str) -> BootSettings {
    BootSettings {
        cluster_id: Some(id.to_owned()),
        ..settings()
    }
}

#[test]
fn configured_cluster_id_applies_only_to_a_new_cluster() {
    // Common in compose files, and not the canonical form of any UUID.
    let id = "MkU3OEVBNTcwNTJENDM2Qk";
    let mut disk = empty();
    let booted = ready(boot(&mut disk, with_cluster_id(id), 1, |_| {}));
    assert_eq!(booted.meta.cluster_id, id);
    for other in ["another", "not valid"] {
        let next = ready(boot(&mut again(&disk), with_cluster_id(other), 2, |_| {}));
        assert_eq!(next.meta, booted.meta);
    }
}

#[test]
fn malformed_cluster_id_founds_nothing() {
    let mut disk = empty();
    let settings = with_cluster_id("$(kafka-storage random-uuid)");
    refusal(
        boot(&mut disk, settings, 1, |_| {}),
        &["CLUSTER_ID", "not a valid"],
    );
    assert!(disk.bytes(META).is_none());
}

#[test]
fn joined_directory_never_has_an_identity_without_catching_up() {
    let joins = BootSettings {
        needs_discovery: true,
        ..settings()
    };
    let mut moments = Vec::new();
    boot(&mut empty(), joins.clone(), 1, |disk| {
        moments.push(disk.media.clone())
    });
    for media in moments {
        for subset in 0..6 {
            let mut disk = cut(&media, subset, &mut rng(subset));
            let booted = ready(boot(&mut disk, joins.clone(), 2, |_| {}));
            assert_eq!(booted.meta.cluster_id, "existing");
            let state = disk
                .bytes("__cluster_metadata-0/quorum-state")
                .expect("written first");
            assert!(QuorumState::parse(&state).expect("complete").catching_up);
        }
    }
}
