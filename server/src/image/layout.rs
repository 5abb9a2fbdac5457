//! The file system of a container of Ottla's image.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_runtime::settings::Misuse;

/// A copy of the image's `ottla.toml`. Only the image has this file.
pub(crate) const DEFAULTS: &str = "/usr/share/ottla/image.toml";

/// Container engines and platforms mount these, and anything below them.
const OF_THE_PLATFORM: [&str; 18] = [
    "/dev",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/ssl",
    "/etc/timezone",
    "/proc",
    "/run",
    "/sbin/docker-init",
    "/sys",
    "/usr/local/bin",
    "/usr/sbin/docker-init",
    "/usr/share/zoneinfo",
    "/var/run",
    "/var/tmp",
];

/// The root of the image, and what the operator has mounted in it.
pub(crate) struct Layout {
    root: PathBuf,
    /// The mount points, under `root`.
    pub mounts: Vec<PathBuf>,
    /// Those of them that are a tmpfs or a ramfs.
    in_memory: Vec<PathBuf>,
}

/// Whether this process runs in the image.
pub(crate) fn is_image() -> bool {
    Path::new(DEFAULTS).exists()
}

impl Layout {
    /// Returns `None` outside of the image.
    pub fn detect() -> Result<Option<Layout>, Misuse> {
        if !is_image() {
            return Ok(None);
        }
        let table = fs::read("/proc/self/mountinfo").map_err(|why| {
            Misuse(format!(
                "cannot list the container's volumes in /proc/self/mountinfo: {why}: mount /proc"
            ))
        })?;
        Ok(Some(Layout::new(
            "/".into(),
            &String::from_utf8_lossy(&table),
        )))
    }

    /// `table` has the format of `/proc/self/mountinfo`.
    pub fn new(root: PathBuf, table: &str) -> Layout {
        let mut layout = Layout {
            root,
            mounts: Vec::new(),
            in_memory: Vec::new(),
        };
        for line in table.lines() {
            let Some(escaped) = line.split(' ').nth(4) else {
                continue;
            };
            let mut point = escaped.to_owned();
            for (code, text) in [
                ("\\040", " "),
                ("\\011", "\t"),
                ("\\012", "\n"),
                ("\\134", "\\"),
            ] {
                point = point.replace(code, text);
            }
            let is_below = |it: &&str| Path::new(&point).starts_with(it);
            if point != "/" && !OF_THE_PLATFORM.iter().any(is_below) {
                layout.mounts.push(layout.path(&point));
                if line.contains(" - tmpfs ") || line.contains(" - ramfs ") {
                    layout.in_memory.push(layout.path(&point));
                }
            }
        }
        layout
    }

    /// Whether the innermost mount that contains `dir` loses its files when the container stops.
    pub fn is_in_memory(&self, dir: &Path) -> bool {
        let containing = self.mounts.iter().filter(|it| dir.starts_with(it));
        let innermost = containing.max_by_key(|it| it.components().count());
        innermost.is_some_and(|it| self.in_memory.contains(it))
    }

    /// Places an absolute path under the root.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }
}
