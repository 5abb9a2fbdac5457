//! `.ottla_last_run`, from which a starting node learns how long it has been down. Modification times
//! alone would not do: an idle node writes nothing, and a backup may not preserve them.
//!
//! The file is one line with three integers: the time of the write, and the length and the end of
//! the gap that the node was holding back, or zeros. All are in milliseconds.

use ottla_machine::{DirEntry, Gap, WallMs};

/// The file's name, in the first log directory.
pub const FILE: &str = ".ottla_last_run";

/// The contents of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// A time at which the node ran.
    pub at: WallMs,
    /// The gap that did not count as age yet.
    pub gap: Gap,
}

impl LastRun {
    /// Serializes the file.
    pub fn print(self) -> String {
        format!("{} {} {}\n", self.at.0, self.gap.ms, self.gap.end.0)
    }

    /// Parses the file. Returns `None` if it is corrupt.
    pub fn parse(bytes: &[u8]) -> Option<LastRun> {
        let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let numbers: Option<Vec<i64>> = line.split(' ').map(|it| it.parse().ok()).collect();
        let [at, ms @ 0..=i64::MAX, end] = numbers?[..] else {
            return None;
        };
        let end = WallMs(end);
        Some(LastRun {
            at: WallMs(at),
            gap: Gap { ms, end },
        })
    }

    /// Stands in for the file in a log directory of Kafka or an earlier release.
    pub(super) fn estimate(entries: &[DirEntry]) -> Option<LastRun> {
        // This process has just created or opened the lock file.
        let files = entries.iter().filter(|it| it.name.as_str() != ".lock");
        let at = files.filter_map(|it| it.modified).max()?;
        Some(LastRun { at, gap: Gap::NONE })
    }
}
