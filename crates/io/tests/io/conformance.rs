//! Checks CONTRACT.md on every backend. The disk rules run on a driver core, and on the whole
//! driver, over each file backend. The connection rules run on the whole driver over real sockets.

use ottla_conformance::{
    DISK_CHECKS, DriverDisk, FULL_DISK_CHECKS, NETWORK_CHECKS, OUTBOUND_CHECKS, POWER_LOSS_CHECKS,
    SMALL_DISK_BYTES, run_disk_checks, run_network_checks,
};
use ottla_io::Offload;
use rustls::version::{TLS12, TLS13};

use super::backends::{self, Arm, Kind, always};
use super::certificates::Keys;
use super::wire::Wire;

const ROOM: u64 = 64 << 20;

/// Connections move to the thread in the middle of their transfers.
const UNDER_LOAD: Offload = Offload {
    threads: 1,
    busy_bytes: 100_000,
};

/// A driver core over each backend, alternately with one descriptor. The late backend runs with
/// many seeds.
fn cores(mut kinds: Vec<Kind>, capacity: u64) -> Vec<(String, Arm)> {
    kinds.extend((0..20).map(|seed| backends::late(capacity, seed)));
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

/// The whole driver over each kind of files, without network or write threads.
fn wires() -> Vec<(String, Wire)> {
    let kinds = [
        backends::real(),
        backends::recording(),
        backends::memory(ROOM),
        backends::late(ROOM, 1),
    ];
    kinds.map(|kind| wire(kind, Offload::to(0))).into()
}

/// The whole driver with network and write threads.
fn threaded_wires() -> Vec<(String, Wire)> {
    vec![
        wire(backends::real_with(always(3)), always(3)),
        wire(backends::real_with(UNDER_LOAD), UNDER_LOAD),
        wire(backends::late(ROOM, 2), always(1)),
    ]
}

fn wire(kind: Kind, offload: Offload) -> (String, Wire) {
    let name = format!("{} {offload:?}", kind.name);
    (name, Wire::new(kind, offload, None))
}

/// The whole driver with TLS: version 1.3 on real files, and 1.2 on files in memory.
fn tls_wires(real: Offload, memory: Offload) -> Vec<(String, Wire)> {
    let wires = [
        (backends::real(), real, &TLS13),
        (backends::memory(ROOM), memory, &TLS12),
    ];
    let wires = wires.map(|(kind, offload, version)| {
        let name = format!("{} {offload:?} {version:?}", kind.name);
        (
            name,
            Wire::new(kind, offload, Some(Keys::matching(&[version]))),
        )
    });
    wires.into()
}

#[test]
fn every_backend_follows_the_disk_contract() {
    run_disk_checks(DISK_CHECKS, || {
        cores(
            vec![
                backends::recording(),
                backends::real(),
                backends::memory(ROOM),
                backends::real_with(always(3)),
                backends::real_with(Offload::to(1)),
            ],
            ROOM,
        )
    });
}

#[test]
fn full_disk_rejects_writes_and_recovers() {
    run_disk_checks(FULL_DISK_CHECKS, || {
        cores(vec![backends::memory(SMALL_DISK_BYTES)], SMALL_DISK_BYTES)
    });
}

#[test]
fn power_failure_preserves_synced_data() {
    run_disk_checks(POWER_LOSS_CHECKS, || {
        cores(vec![backends::recording(), backends::memory(ROOM)], ROOM)
    });
}

#[test]
fn whole_driver_follows_the_disk_contract() {
    run_disk_checks(DISK_CHECKS, || {
        let wires = wires().into_iter().chain(threaded_wires());
        wires
            .map(|(name, wire)| (name, DriverDisk::new(wire)))
            .collect()
    });
}

#[test]
fn whole_driver_follows_the_connection_contract() {
    run_network_checks(NETWORK_CHECKS, wires);
}

/// The pages of tmpfs cannot be evicted, so the driver must copy file ranges.
#[cfg(target_os = "linux")]
#[test]
fn driver_follows_the_connection_contract_on_tmpfs() {
    run_network_checks(NETWORK_CHECKS, || {
        let dir = tempfile::tempdir_in("/dev/shm").expect("a directory");
        vec![wire(backends::real_in(dir, Offload::to(0)), Offload::to(0))]
    });
}

#[test]
fn whole_driver_opens_outbound_connections() {
    run_network_checks(OUTBOUND_CHECKS, wires);
}

#[test]
fn threaded_driver_follows_the_connection_contract() {
    run_network_checks(NETWORK_CHECKS, threaded_wires);
}

#[test]
fn threaded_driver_opens_outbound_connections() {
    run_network_checks(OUTBOUND_CHECKS, threaded_wires);
}

#[test]
fn driver_follows_the_connection_contract_over_tls() {
    for checks in [NETWORK_CHECKS, OUTBOUND_CHECKS] {
        run_network_checks(checks, || tls_wires(Offload::to(0), Offload::to(0)));
    }
}

#[test]
fn threaded_driver_follows_the_connection_contract_over_tls() {
    for checks in [NETWORK_CHECKS, OUTBOUND_CHECKS] {
        run_network_checks(checks, || tls_wires(always(3), UNDER_LOAD));
    }
}
