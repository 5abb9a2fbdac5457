//! Fuzz target for checkpoint files, `partition.metadata`, `quorum-state`, snapshots and inventories.

use bytes::Bytes;
use ottla_log::checkpoint::{
    parse_epochs, parse_offsets, parse_partition_metadata, print_epochs, print_offsets,
    print_partition_metadata,
};
use ottla_log::inventory::InventoryFile;
use ottla_quorum::{QuorumState, Snapshot};

use crate::Chooser;

/// The first byte chooses the file format, and the rest is the file.
pub fn files(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let which = match chooser.byte() {
        b'I' => return inventory(chooser.rest()),
        byte => byte % 5,
    };
    let bytes = chooser.rest();
    match which {
        0 => {
            if let Ok(offsets) = parse_offsets(bytes) {
                assert_eq!(parse_offsets(&print_offsets(&offsets)).ok(), Some(offsets));
            }
        }
        1 => {
            if let Ok(epochs) = parse_epochs(bytes) {
                assert_eq!(parse_epochs(&print_epochs(&epochs)).ok(), Some(epochs));
            }
        }
        2 => {
            if let Ok(id) = parse_partition_metadata(bytes) {
                let printed = print_partition_metadata(&id);
                assert_eq!(parse_partition_metadata(&printed).ok(), Some(id));
            }
        }
        3 => {
            if let Ok(state) = QuorumState::parse(bytes) {
                assert_eq!(QuorumState::parse(&state.print()), Ok(state));
            }
        }
        _ => {
            let _ = Snapshot::parse(&Bytes::copy_from_slice(bytes));
        }
    }
}

/// Adds the magic and the checksum, which a fuzzer would never guess.
fn inventory(body: &[u8]) {
    let with_crc = |bytes: &[u8]| [bytes, &ottla_record::crc32c(bytes).to_be_bytes()].concat();
    let section = with_crc(body);
    let header = InventoryFile::header((InventoryFile::header(0).len() + section.len()) as u64);
    let old = with_crc(&[b"OTI1", body].concat());
    for bytes in [old, [header, section].concat()] {
        if let Ok(file) = InventoryFile::parse(&bytes) {
            assert_eq!(InventoryFile::parse(&file.print()).ok(), Some(file));
        }
    }
}
