//! One-shot watches on a partition. A reader at the end of the log is notified once when more data
//! arrives or the partition's state changes.
//!
//! A watch fires at most once. The next read with the same key rearms it.

use std::collections::BTreeMap;

use ottla_machine::Offset;

use crate::{Isolation, WatchKey};

/// The armed watches of one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watches {
    /// The end offset that each reader has seen.
    armed: BTreeMap<WatchKey, (Isolation, Offset)>,
}

impl Watches {
    /// The reader has seen everything below `seen` and waits for more.
    pub fn arm(&mut self, key: WatchKey, isolation: Isolation, seen: Offset) {
        self.armed.insert(key, (isolation, seen));
    }

    /// Cancels a watch.
    pub fn disarm(&mut self, key: WatchKey) {
        self.armed.remove(&key);
    }

    /// Whether no watch is armed.
    pub fn is_empty(&self) -> bool {
        self.armed.is_empty()
    }

    /// Takes the watches that have more to see than when they were armed.
    pub fn take_fired(
        &mut self,
        high_watermark: Offset,
        last_stable_offset: Offset,
        written: Offset,
    ) -> Vec<WatchKey> {
        let more = |(isolation, seen): &(Isolation, Offset)| match isolation {
            Isolation::ReadUncommitted => high_watermark > *seen,
            Isolation::ReadCommitted => last_stable_offset > *seen,
            Isolation::Replica(_) => written > *seen,
        };
        let fired: Vec<WatchKey> = (self.armed.iter())
            .filter(|(_, armed)| more(armed))
            .map(|(key, _)| *key)
            .collect();
        for key in &fired {
            self.armed.remove(key);
        }
        fired
    }

    /// Takes the watches of followers.
    pub fn take_followers(&mut self) -> impl Iterator<Item = WatchKey> {
        let replicates = |_: &WatchKey, (isolation, _): &mut (Isolation, Offset)| {
            matches!(isolation, Isolation::Replica(_))
        };
        self.armed.extract_if(.., replicates).map(|(key, _)| key)
    }

    /// Takes all watches, after the partition's state has changed.
    pub fn take_all(&mut self) -> Vec<WatchKey> {
        std::mem::take(&mut self.armed).into_keys().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_fires_once_when_its_isolation_level_has_more_data() {
        let key = |slot| WatchKey {
            session: 1,
            generation: 1,
            slot,
        };
        let mut watches = Watches::default();
        watches.arm(key(1), Isolation::ReadUncommitted, Offset(5));
        watches.arm(key(2), Isolation::ReadCommitted, Offset(5));
        watches.arm(key(3), Isolation::ReadUncommitted, Offset(9));
        watches.arm(key(4), Isolation::ReadUncommitted, Offset(5));
        watches.disarm(key(4));
        assert_eq!(watches.take_fired(Offset(5), Offset(5), Offset(5)), []);
        assert_eq!(
            watches.take_fired(Offset(7), Offset(5), Offset(7)),
            [key(1)]
        );
        assert_eq!(watches.take_fired(Offset(7), Offset(5), Offset(7)), []);
        assert_eq!(
            watches.take_fired(Offset(7), Offset(6), Offset(7)),
            [key(2)]
        );
        assert_eq!(watches.take_all(), [key(3)]);
        assert!(watches.is_empty());
    }
}
