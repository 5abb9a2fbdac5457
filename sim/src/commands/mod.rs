//! The work behind the commands of `ottla-sim`: searching seeds, shrinking scripts and reporting.

pub mod demonstration;
pub mod determinism;
pub mod failing;
pub mod mutation;
pub mod search;
pub mod shrink;
pub mod sites;
pub mod summary;

/// The memory of this process, on Linux.
pub fn resident_mib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
}
