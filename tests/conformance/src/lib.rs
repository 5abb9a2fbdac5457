//! The conformance suite for drivers, which perform a machine's effects on disks ([`DISK_CHECKS`])
//! and connections ([`NETWORK_CHECKS`]).
//!
//! A driver under test implements [`Disk`] or [`Network`]. A check panics if the driver violates
//! CONTRACT.md. A disk [`Check`] also returns its results, which must be equal on all drivers.
//!
//! `io` runs the suite on real, recorded and in-memory files and on TCP. The simulator runs it on
//! its hosts with many seeds. Behavior specific to one driver, such as how a crash tears writes, is
//! tested beside that driver.
//!
//! To add a check, write a function and list it in `disk.rs` or `network.rs`, then run the tests of
//! `io` and `sim`. Break a driver once to confirm that the check fails.
#![forbid(unsafe_code)]

mod disk;
pub mod echo;
mod harness;
mod network;
mod network_driver;
mod operations;

use ottla_machine::{Dir, DiskOp, DiskOutput, Fault};

pub use disk::{DISK_CHECKS, FULL_DISK_CHECKS, POWER_LOSS_CHECKS, SMALL_DISK_BYTES};
pub use network::{NETWORK_CHECKS, NetworkCheck, OUTBOUND_CHECKS, run_network_checks};
pub use network_driver::{DriverDisk, Network, Observation, PeerAction, TestEffect, TestEvent};
pub use operations::{
    DONE, bytes, list, make_dir, name, open, opened, read, remove, rename, sync, write,
};

/// The root directory.
pub const ROOT: Dir = Dir(0);

/// The result of a disk operation.
pub type DiskResult = Result<DiskOutput, Fault>;

/// A driver that performs operations on an initially empty directory.
pub trait Disk {
    /// Issues all operations before any completes, then waits for all of them. Returns the index
    /// and the result of each, in completion order.
    fn completions(&mut self, ops: Vec<DiskOp>) -> Vec<(usize, DiskResult)>;

    /// The contents of a file after a power loss that drops everything unsynced. Only
    /// [`POWER_LOSS_CHECKS`] call this.
    fn after_power_loss(&mut self, path: &str) -> Option<Vec<u8>>;

    /// Issues all operations concurrently, and returns one result for each in the order issued.
    fn all(&mut self, ops: Vec<DiskOp>) -> Vec<DiskResult> {
        let count = ops.len();
        let mut completions = self.completions(ops);
        completions.sort_by_key(|(number, _)| *number);
        let ids = completions.iter().map(|(number, _)| *number);
        assert!(
            ids.eq(0..count),
            "each operation must complete exactly once"
        );
        completions.into_iter().map(|(_, result)| result).collect()
    }

    /// Runs one operation.
    fn run(&mut self, op: DiskOp) -> DiskResult {
        self.all(vec![op]).remove(0)
    }

    /// Runs operations sequentially.
    fn each(&mut self, ops: Vec<DiskOp>) -> Vec<DiskResult> {
        ops.into_iter().map(|op| self.run(op)).collect()
    }
}

/// A named check that runs on an empty disk.
pub type Check = (&'static str, fn(&mut dyn Disk) -> Vec<DiskResult>);

/// Runs every check on a fresh disk of each driver, and asserts that their results are equal.
pub fn run_disk_checks<D: Disk>(checks: &[Check], drivers: impl Fn() -> Vec<(String, D)>) {
    for (check, act) in checks {
        let mut first: Option<(String, Vec<DiskResult>)> = None;
        for (driver, mut disk) in drivers() {
            let on = FailureContext {
                check,
                driver: &driver,
            };
            let results: Vec<_> = act(&mut disk).into_iter().map(without_times).collect();
            drop(on);
            match &first {
                Some((other, first)) => {
                    assert_eq!(first, &results, "{check}: {other} and {driver}")
                }
                None => first = Some((driver, results)),
            }
        }
        assert!(first.is_some(), "no driver ran {check}");
    }
}

/// Removes the modification times, which differ between two runs.
fn without_times(mut result: DiskResult) -> DiskResult {
    if let Ok(DiskOutput::Listed(entries)) = &mut result {
        entries.iter_mut().for_each(|it| it.modified = None);
    }
    result
}

/// Prints the names of the check and the driver if the check panics.
struct FailureContext<'a> {
    check: &'a str,
    driver: &'a str,
}

impl Drop for FailureContext<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("check \"{}\" failed on {}", self.check, self.driver);
        }
    }
}
