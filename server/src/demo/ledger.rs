//! The orders that the cluster has acknowledged, and their comparison with what the topic has.

use std::collections::{HashMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use ottla::Position;

/// How many orders a check covers. They take about a tenth of what the topic retains.
const REMEMBERED: usize = 10_000;

/// The latest acknowledged orders. Each value is unique, because it contains the order's id.
#[derive(Clone, Default)]
pub struct Ledger {
    orders: VecDeque<(Position, Bytes)>,
    /// The number of all acknowledged orders.
    pub acknowledged: usize,
}

/// The result of a check.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    checked: usize,
    is_complete: bool,
    /// Orders before the log start offset.
    deleted: usize,
    /// The positions of the orders that should be in the topic, and are not.
    pub lost: Vec<Position>,
}

impl Ledger {
    pub fn add(&mut self, position: Position, value: Bytes) {
        if self.orders.len() == REMEMBERED {
            self.orders.pop_front();
        }
        self.orders.push_back((position, value));
        self.acknowledged += 1;
    }

    /// Returns the positions of the orders that `stored` does not have at the acknowledged
    /// position with the same bytes.
    pub fn missing<E>(
        &self,
        stored: impl Iterator<Item = Result<(Position, Bytes), E>>,
    ) -> Result<Vec<Position>, E> {
        let orders = self.orders.iter();
        let mut missing: HashMap<_, _> = orders.map(|(at, value)| (value.clone(), *at)).collect();
        for record in stored {
            let (found, value) = record?;
            // The acknowledgement of a retry may have no offset.
            let offset = -1;
            let is_same = |at: &Position| *at == found || *at == Position { offset, ..found };
            if missing.get(&value).is_some_and(is_same) {
                missing.remove(&value);
            }
        }
        let mut missing: Vec<Position> = missing.into_values().collect();
        missing.sort();
        Ok(missing)
    }

    /// Tells lost orders from deleted ones. `starts` has each partition's log start offset.
    pub fn verdict(&self, missing: Vec<Position>, starts: &[i64]) -> Verdict {
        let is_deleted = |at: &Position| {
            let start = starts.get(at.partition as usize);
            start.is_some_and(|start| at.offset.max(0) < *start)
        };
        let (deleted, lost): (Vec<_>, Vec<_>) = missing.into_iter().partition(is_deleted);
        Verdict {
            checked: self.orders.len(),
            is_complete: self.orders.len() == self.acknowledged,
            deleted: deleted.len(),
            lost,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = self.checked - self.deleted - self.lost.len();
        let latest = if self.is_complete { "" } else { "the latest " };
        let checked = self.checked;
        write!(
            f,
            "Read the topic again: found {found} of {latest}{checked} acknowledged orders."
        )?;
        if self.deleted > 0 {
            write!(f, "\nRetention or a trim has deleted {}.", self.deleted)?;
        }
        match self.lost.first() {
            None => write!(f, " None is lost."),
            Some(Position { partition, offset }) => write!(
                f,
                "\nLOST: {}, starting at offset {offset} of partition {partition}. Unless you have \
                 changed the topic's configs or files, this is a bug in Ottla: please report it.",
                self.lost.len()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(offset: i64, value: &str) -> (Position, Bytes) {
        let partition = 0;
        (Position { partition, offset }, value.to_owned().into())
    }

    fn check(acknowledged: &[(i64, &str)], stored: &[(i64, &str)], start: i64) -> String {
        let mut ledger = Ledger::default();
        for (position, value) in acknowledged.iter().map(|it| order(it.0, it.1)) {
            ledger.add(position, value);
        }
        let stored = stored.iter().map(|it| Ok::<_, ()>(order(it.0, it.1)));
        let missing = ledger.missing(stored).unwrap();
        ledger.verdict(missing, &[start]).to_string()
    }

    #[test]
    fn missing_changed_and_moved_orders_are_lost() {
        for stored in [
            &[(0, "a")][..],
            &[(0, "a"), (1, "x")],
            &[(0, "a"), (2, "b")],
        ] {
            let verdict = check(&[(0, "a"), (1, "b")], stored, 0);
            let expected = "found 1 of 2 acknowledged orders.\nLOST: 1, starting at offset 1 of";
            assert!(verdict.contains(expected), "{verdict}");
        }
    }

    #[test]
    fn other_records_and_unknown_offsets_are_accepted() {
        let verdict = check(&[(0, "a"), (-1, "b")], &[(0, "a"), (1, "x"), (2, "b")], 0);
        assert!(verdict.ends_with("found 2 of 2 acknowledged orders. None is lost."));
    }

    #[test]
    fn only_orders_before_the_log_start_count_as_deleted() {
        let verdict = check(&[(0, "a"), (1, "b"), (2, "c")], &[(2, "c")], 1);
        assert!(verdict.contains("has deleted 1.\nLOST: 1,"), "{verdict}");
    }

    #[test]
    fn ledger_forgets_the_oldest_orders() {
        let values: Vec<String> = (0..=REMEMBERED).map(|it| it.to_string()).collect();
        let orders: Vec<(i64, &str)> = (0..).zip(values.iter().map(String::as_str)).collect();
        let verdict = check(&orders, &orders[1..], 0);
        assert!(verdict.ends_with("10000 of the latest 10000 acknowledged orders. None is lost."));
    }
}
