//! Lowers the default sizes of the memory pools to fit the memory limit of the process's cgroup.

use std::fs;
use std::path::Path;

use ottla_broker::limits::HELD_BYTES;
use ottla_metadata::config::StaticConfig;

const REQUESTS: &str = "queued.max.request.bytes";
const REQUEST_SIZE: &str = "socket.request.max.bytes";

/// Each setting's default is at most the limit divided by this number. The pools then take about
/// half of the limit, which leaves the rest to partitions, connections and the page cache.
const DIVISORS: [(&str, u64); 5] = [
    (REQUESTS, 8),
    ("queued.max.response.bytes", 16),
    (REQUEST_SIZE, 16),
    ("log.cleaner.dedupe.buffer.size", 16),
    ("log.tail.cache.bytes", 32),
];

/// The smallest default. It fits a request with a few batches of the default maximum size.
const MIN_BYTES: u64 = 4 << 20;

/// The settings whose defaults are too large for a memory limit, with their new values.
pub(crate) fn defaults(statics: &StaticConfig, limit: u64) -> Vec<(&'static str, u64)> {
    let lowered = |(key, divisor)| {
        let default = match statics.integer(key) {
            ..=0 if key == REQUESTS => HELD_BYTES as u64,
            _ if statics.explicit(key).is_some() => return None,
            bytes => bytes.unsigned_abs(),
        };
        let share = MIN_BYTES.max(limit / divisor);
        (share < default).then_some((key, share))
    };
    DIVISORS.into_iter().filter_map(lowered).collect()
}

/// The startup line for the result of [`defaults`].
pub(crate) fn warning(limit: u64, lowered: &[(&str, u64)]) -> Option<String> {
    if lowered.is_empty() {
        return None;
    }
    let values: Vec<String> = lowered
        .iter()
        .map(|(key, bytes)| format!("{key}={bytes}"))
        .collect();
    let mut line = format!(
        "the memory limit of {} MiB lowers these defaults: {}",
        limit >> 20,
        values.join(", ")
    );
    if lowered.iter().any(|it| it.0 == REQUEST_SIZE) {
        line += &format!("; a request above {REQUEST_SIZE} closes its connection");
    }
    Some(line + "; to choose other sizes, set them or raise the limit")
}

/// The lowest memory limit of this process's cgroup and its visible ancestors, in bytes. `root` is
/// the root of the file system. A missing file means that the system has no such limit.
pub(crate) fn cgroup_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let of_group = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (mount, files): (_, &[&str]) = match controllers {
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            v1 if v1.split(',').any(|it| it == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // Without a cgroup namespace, a container finds its own group at the top of the mount.
        let dirs = Path::new(group)
            .ancestors()
            .map(|it| root.join(mount).join(it));
        let paths = dirs.flat_map(|dir| files.iter().map(move |file| dir.join(file)));
        // "max" means no limit.
        let read = |path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok();
        paths.filter_map(read).min()
    };
    groups.lines().filter_map(of_group).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_of(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().expect("a temporary directory");
        let files = files
            .iter()
            .map(|(path, text)| (format!("sys/fs/cgroup/{path}"), *text));
        for (path, text) in files.chain([("proc/self/cgroup".to_owned(), groups)]) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, format!("{text}\n")).expect("a file");
        }
        cgroup_limit(root.path())
    }

    #[test]
    fn lowest_limit_of_either_cgroup_version_applies() {
        assert_eq!(limit_of("0::/", &[("memory.max", "max")]), None);
        assert_eq!(limit_of("0::/", &[("memory.max", "7")]), Some(7));
        let nested = [("a/b/memory.max", "9"), ("a/memory.high", "8")];
        assert_eq!(limit_of("0::/a/b", &nested), Some(8));
        let v1 = "5:cpu:/x\n4:memory:/docker/1\n0::/";
        for dir in ["memory", "memory/docker/1"] {
            let file = format!("{dir}/memory.limit_in_bytes");
            assert_eq!(limit_of(v1, &[(&file, "6")]), Some(6));
        }
    }

    #[test]
    fn startup_line_names_the_lowered_defaults() {
        let line = |limit| warning(limit, &defaults(&StaticConfig::new(), limit));
        assert_eq!(line(4 << 30), None);
        let small = line(128 << 20).expect("a warning");
        assert!(small.contains("128 MiB"), "{small}");
        assert!(
            small.contains("socket.request.max.bytes=8388608"),
            "{small}"
        );
    }

    #[test]
    fn small_limit_lowers_only_defaults() {
        let mut statics = StaticConfig::new();
        assert_eq!(defaults(&statics, 4 << 30), []);
        assert_eq!(defaults(&statics, 512 << 20).len(), DIVISORS.len());
        statics.set(REQUESTS, "-1").expect("a number");
        assert_eq!(defaults(&statics, 2 << 30), [(REQUESTS, 256 << 20)]);
        statics.set(REQUESTS, "999999999").expect("a number");
        assert_eq!(defaults(&statics, 2 << 30), []);
    }
}
