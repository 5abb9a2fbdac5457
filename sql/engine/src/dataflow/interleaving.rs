//! The calls for a stream that several queries write, whose order depends on their speed.

use std::ops::Range;

use super::Dataflow;
use crate::error::Result;
use crate::input::{Input, PartitionId};

impl Dataflow {
    /// Whether `set_several_writers` has an effect for any source.
    pub fn can_interleave(&self) -> bool {
        self.merge.rules.iter().any(|it| it.can_interleave)
    }

    /// Reports that several queries write a source. If the order of its rows can change a result,
    /// the query merges the records that are pushed from now on by time, and `needs_horizon`.
    pub fn set_several_writers(&mut self, source: usize) {
        self.merge.set_several_writers(source);
    }

    /// Whether `push` needs `Input::writers` for a partition.
    pub fn interleaves(&self, id: PartitionId) -> bool {
        self.merge.interleaves(id)
    }

    /// Pushed records that did not fit in memory. The merge waits until it gets the first of them.
    pub fn wanted_again(&self) -> Option<(PartitionId, Range<i64>)> {
        self.merge.wanted_again()
    }

    /// Takes all records at the offsets `read`, which start where those of `wanted_again` do.
    pub fn push_again(&mut self, id: PartitionId, read: Range<i64>, input: &Input) -> Result<()> {
        self.merge.push_again(id, read, input)
    }
}
