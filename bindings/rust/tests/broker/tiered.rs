//! Tiered storage on the store in memory.

use std::path::Path;
use std::time::{Duration, Instant};

use ottla::Broker;

/// Waits until the segment that starts at offset 0 is deleted from the disk.
fn await_local_deletion(directory: &Path) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while first_segment_exists(directory) {
        assert!(Instant::now() < deadline, "the segment is still local");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn first_segment_exists(directory: &Path) -> bool {
    directory.join("t-0/00000000000000000000.log").exists()
}

#[test]
fn an_outage_delays_only_uploads() {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Broker::builder()
        .directory(&directory)
        .tiered_storage()
        .start()
        .expect("it starts");
    broker.store_outage().expect("it has a store");
    let configs = [
        ("remote.storage.enable", "true"),
        ("local.retention.bytes", "0"),
        ("remote.log.upload.max.wait.ms", "100"),
    ];
    broker
        .create_topic("t", 1, &configs)
        .expect("it is created");
    broker.produce("t", "kept").expect("it is stored");
    std::thread::sleep(Duration::from_millis(500));
    assert!(first_segment_exists(directory.path()));
    broker.heal().expect("it is healed");
    await_local_deletion(directory.path());
    broker.crash().expect("it crashes");
    broker.start().expect("it restarts");
    let records = broker.records("t").expect("they are read from the store");
    assert_eq!(records[0].value, Some("kept".into()));
}
