//! The recording backend, beyond the conformance suite: existing files, and agreement with real
//! files.

use std::fs;

use ottla_conformance::{Disk, ROOT, open, sync, write};
use ottla_machine::{DiskOp, Mode};
use tempfile::TempDir;

use super::backends::{Arm, recording_in};

#[test]
fn existing_files_are_durable_and_synced_data_matches_real_files() {
    let dir = TempDir::new().expect("a directory");
    let path = dir.path().join("new");
    fs::write(dir.path().join("old"), b"was there").expect("written");
    let mut arm = Arm::over(recording_in(dir));
    let ops = vec![
        open(1, ROOT, "new", Mode::Create),
        write(1, 0, b"synced"),
        DiskOp::SyncDir(ROOT),
        write(1, 4, b"and longer"),
        sync(1),
    ];
    assert!(arm.each(ops).iter().all(Result::is_ok));
    assert_eq!(
        arm.after_power_loss("old").as_deref(),
        Some(&b"was there"[..])
    );
    assert_eq!(
        arm.after_power_loss("new").as_deref(),
        Some(&b"syncand longer"[..])
    );
    assert_eq!(fs::read(path).ok(), arm.after_power_loss("new"));
}
