//! An hour of samples of one quantity, for a chart.
//!
//! The last five minutes keep every sample, and older ones are averaged over 30 seconds. A constant
//! run keeps only its ends, so idle topics cost almost no memory.

use std::collections::VecDeque;

/// How far a series reaches back.
pub const SPAN_MS: i64 = 3_600_000;
/// How far it keeps every sample.
pub const DETAILED_MS: i64 = 300_000;
const BUCKET_MS: i64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    pub at_ms: i64,
    pub value: f64,
}

#[derive(Clone, Debug, Default)]
pub struct Series {
    averaged: VecDeque<Point>,
    /// The number of samples in the last averaged point.
    weight: u32,
    recent: VecDeque<Point>,
}

impl Series {
    pub fn push(&mut self, at_ms: i64, value: f64) {
        let run = self.recent.iter().rev().take(2);
        if run.filter(|it| it.value == value).count() == 2 {
            self.recent.pop_back();
        }
        self.recent.push_back(Point { at_ms, value });
        while let Some(point) = self
            .recent
            .pop_front_if(|it| it.at_ms < at_ms - DETAILED_MS)
        {
            match self.averaged.back_mut() {
                Some(last) if point.at_ms < last.at_ms + BUCKET_MS => {
                    self.weight += 1;
                    last.value += (point.value - last.value) / f64::from(self.weight);
                }
                _ => {
                    self.weight = 1;
                    self.averaged.push_back(point);
                }
            }
        }
        while self
            .averaged
            .pop_front_if(|it| it.at_ms < at_ms - SPAN_MS)
            .is_some()
        {}
    }

    /// The points, oldest first.
    pub fn points(&self) -> impl DoubleEndedIterator<Item = Point> {
        self.averaged.iter().chain(&self.recent).copied()
    }

    pub fn last(&self) -> Option<f64> {
        self.recent.back().map(|it| it.value)
    }

    /// The value at a time between the first and the last point.
    pub fn at(&self, at_ms: i64) -> Option<f64> {
        let before = self.points().rfind(|it| it.at_ms <= at_ms)?;
        let after = self.points().find(|it| at_ms <= it.at_ms)?;
        let share = (at_ms - before.at_ms) as f64 / (after.at_ms - before.at_ms).max(1) as f64;
        Some(before.value + (after.value - before.value) * share)
    }

    /// The lowest point between two times, if the series covers them.
    pub fn minimum(&self, from_ms: i64, to_ms: i64) -> Option<Point> {
        let point = |at_ms| self.at(at_ms).map(|value| Point { at_ms, value });
        let ends = [point(from_ms)?, point(to_ms)?];
        let within = self
            .points()
            .filter(|it| (from_ms..to_ms).contains(&it.at_ms));
        within
            .chain(ends)
            .min_by(|a, b| a.value.total_cmp(&b.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded() {
        let (mut busy, mut idle) = (Series::default(), Series::default());
        for second in (0..10_000).step_by(2) {
            busy.push(second * 1000, second as f64);
            idle.push(second * 1000, 0.0);
        }
        assert!((250..270).contains(&busy.points().count()));
        assert!(idle.points().count() < 20);
        assert_eq!(busy.minimum(9_901_000, 9_950_000).unwrap().value, 9901.0);
        assert_eq!(idle.minimum(9_901_000, 9_950_000).unwrap().value, 0.0);
        assert_eq!((busy.at(9_997_000), busy.at(0)), (Some(9997.0), None));
    }
}
