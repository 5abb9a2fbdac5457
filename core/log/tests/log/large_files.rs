//! A log loads the files that a long history produces, whatever their size.

use ottla_log::checkpoint::print_epochs;
use ottla_log::{LogConfig, Start};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::crc32c;

use crate::harness::{World, empty, plain, put};

const END: i64 = 4_000_000;

/// Opens a log that ends at `END` and has this file.
fn opened_with(name: &str, bytes: &[u8]) -> World {
    let mut disk = empty();
    put(&mut disk, &format!("t-0/{:020}.log", 0), &plain(1, 1, 0));
    put(&mut disk, &format!("t-0/{END:020}.log"), &[]);
    put(&mut disk, &format!("t-0/{name}"), bytes);
    let (log_start, end) = (Offset(0), Offset(END));
    World::opened(
        disk,
        LogConfig::default(),
        Start::Clean { log_start, end },
        1,
    )
}

#[test]
fn snapshot_of_many_producers_is_loaded() {
    const BATCHES: i32 = 1_500_000;
    let mut body = BATCHES.to_be_bytes().to_vec();
    for offset in 0..BATCHES {
        body.extend_from_slice(&i64::from(offset / 5).to_be_bytes());
        body.extend_from_slice(&[0; 2]); // epoch
        body.extend_from_slice(&(offset % 5).to_be_bytes());
        body.extend_from_slice(&i64::from(offset).to_be_bytes());
        body.extend_from_slice(&[0; 12]); // offset delta and timestamp
        body.extend_from_slice(&[0xff; 12]); // no transaction
    }
    let snapshot = [&[0, 1][..], &crc32c(&body).to_be_bytes(), &body].concat();
    let world = opened_with(&format!("{END:020}.snapshot"), &snapshot);
    assert_eq!(world.log.producers(), 300_000, "{:?}", world.fx.notes);
}

#[test]
fn checkpoint_of_many_leader_epochs_is_loaded() {
    let entry = |epoch| (LeaderEpoch(epoch), Offset(epoch.into()));
    let epochs: Vec<_> = (0..100_000).map(entry).collect();
    let world = opened_with("leader-epoch-checkpoint", &print_epochs(&epochs));
    assert_eq!(world.log.epoch_at(Offset(77_777)), LeaderEpoch(77_777));
}
