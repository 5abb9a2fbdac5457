//! What CONTRACT.md says, the same on every arm. Of disks: a driver core over real files, recorded files, a pure disk, and a pure disk whose calls
//! are late, short, interrupted and out of order; and the whole driver over them. Of connections: the whole driver, over real sockets.

use ottla_conformance::{
    DISK_CHECKS, DriverDisk, FULL_DISK_CHECKS, NETWORK_CHECKS, OUTBOUND_CHECKS, POWER_LOSS_CHECKS,
    SMALL_DISK_BYTES, run_disk_checks, run_network_checks,
};

use super::arms::{self, Arm, Kind};
use super::wire::Wire;

const ROOM: u64 = 64 << 20;

/// A driver core over each of these, every second with one descriptor; on many seeds over those that are late.
fn cores(mut kinds: Vec<Kind>, capacity: u64) -> Vec<(String, Arm)> {
    kinds.extend((0..20).map(|seed| arms::late(capacity, seed)));
    let numbered = kinds.into_iter().enumerate();
    numbered
        .map(|(number, kind)| {
            let name = format!("{} {number}", kind.name);
            let few = number % 2 == 1;
            let arm = if few {
                Arm::with_one_descriptor(kind)
            } else {
                Arm::over(kind)
            };
            (name, arm)
        })
        .collect()
}

/// The whole driver over each kind of files.
fn wires() -> Vec<(String, Wire)> {
    let kinds = [
        arms::real(),
        arms::recording(),
        arms::memory(ROOM),
        arms::late(ROOM, 1),
    ];
    kinds
        .map(|kind| (kind.name.to_owned(), Wire::new(kind)))
        .into()
}

#[test]
fn every_arm_keeps_what_is_said_of_disks() {
    run_disk_checks(DISK_CHECKS, || {
        cores(
            vec![arms::recording(), arms::real(), arms::memory(ROOM)],
            ROOM,
        )
    });
}

#[test]
fn every_disk_that_can_be_full_refuses_and_heals() {
    run_disk_checks(FULL_DISK_CHECKS, || {
        cores(vec![arms::memory(SMALL_DISK_BYTES)], SMALL_DISK_BYTES)
    });
}

#[test]
fn every_disk_whose_power_can_be_cut_keeps_what_was_synced() {
    run_disk_checks(POWER_LOSS_CHECKS, || {
        cores(vec![arms::recording(), arms::memory(ROOM)], ROOM)
    });
}

#[test]
fn the_whole_driver_keeps_what_is_said_of_disks() {
    run_disk_checks(DISK_CHECKS, || {
        let wires = wires().into_iter();
        wires
            .map(|(name, wire)| (name, DriverDisk::new(wire)))
            .collect()
    });
}

#[test]
fn the_whole_driver_keeps_what_is_said_of_connections() {
    run_network_checks(NETWORK_CHECKS, wires);
}

#[test]
fn the_whole_driver_connects() {
    run_network_checks(OUTBOUND_CHECKS, wires);
}
