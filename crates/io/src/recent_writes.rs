//! Remembers which part of each file was just appended. Checking that all pages of a range are
//! cached takes three system calls, which cost more than sending a batch.

use std::time::{Duration, Instant};

use ottla_driver::Fd;

/// How long a write counts as recent. The kernel evicts older pages first.
const RECENT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    /// The start of the current turn.
    now: Option<Instant>,
    /// By descriptor slot: the position of a write, and when it stops being recent.
    marks: Vec<Option<(u64, Instant)>>,
}

impl RecentWrites {
    pub(crate) fn set_time(&mut self, now: Instant) {
        self.now = Some(now);
    }

    /// Records a write at position `at`.
    pub(crate) fn record(&mut self, file: Fd, at: u64) {
        if !self.covers(file, at) {
            let slot = file.0 as usize;
            self.marks.resize(self.marks.len().max(slot + 1), None);
            self.marks[slot] = self.now.map(|now| (at, now + RECENT));
        }
    }

    /// Forgets the previous file of a descriptor slot.
    pub(crate) fn forget(&mut self, file: Fd) {
        if let Some(mark) = self.marks.get_mut(file.0 as usize) {
            *mark = None;
        }
    }

    /// Whether the bytes from position `at` on are recent.
    pub(crate) fn covers(&self, file: Fd, at: u64) -> bool {
        let mark = self.marks.get(file.0 as usize).copied().flatten();
        mark.is_some_and(|(from, until)| from <= at && self.now < Some(until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_of_the_last_second_are_recent_although_writes_continue() {
        let (mut writes, file, start) = (RecentWrites::default(), Fd(3), Instant::now());
        for (ms, at) in [(0, 100), (900, 200)] {
            writes.set_time(start + Duration::from_millis(ms));
            writes.record(file, at);
        }
        let covered = |it: &RecentWrites| [99, 100, 300].map(|at| it.covers(file, at));
        assert_eq!(covered(&writes), [false, true, true]);
        writes.set_time(start + RECENT);
        writes.record(file, 300);
        assert_eq!(covered(&writes), [false, false, true]);
        writes.forget(file);
        assert_eq!(covered(&writes), [false; 3]);
    }
}
