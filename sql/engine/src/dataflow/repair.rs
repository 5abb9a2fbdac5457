//! Adapts the state of a dataflow whose input has lost records, or has got wider types.

use super::Dataflow;
use crate::audit::Audit;
use crate::conversion::Conversion;
use crate::error::Result;
use crate::input::PartitionId;
use crate::output::Output;

impl Dataflow {
    /// The conversion of this query's state for a replacement that differs only in wider types.
    pub fn conversion_to(&self, wider: &Dataflow) -> Option<Conversion> {
        if !self.fingerprint.differs_only_in_types(&wider.fingerprint) {
            return None;
        }
        let old = self.operators.forms();
        let new = wider.operators.forms();
        Conversion::between([&old, &new], [&self.layout, &wider.layout])
    }

    /// Sets the offset of a partition, between the restoration and the first `push`.
    pub fn seek(&mut self, id: PartitionId, offset: i64) {
        self.merge.seek(id, offset);
    }

    /// Discards the offsets of a source, between the restoration and the first `push`.
    pub fn forget_offsets(&mut self, source: usize) {
        self.merge.forget(source);
    }

    /// Starts to look for the deletions that the query has missed in a table. Returns `None` if the
    /// state does not have the table's keys as they are.
    pub fn audit(&self, source: usize) -> Option<Audit> {
        Some(Audit::new(source, self.key_places[source].clone()?))
    }

    /// Deletes some of the keys that an audit has found, as their tombstones would have. Returns
    /// `None` once it has deleted all.
    pub fn delete_missed(&mut self, audit: &mut Audit) -> Result<Option<Output>> {
        if audit.missed() == 0 {
            return Ok(None);
        }
        self.start();
        let index = audit.source;
        let time = self.merge.greatest_ms(index);
        // A step without rows, in which the watermark stays.
        let mut merged = self.merge.advance_watermark(i64::MIN)?;
        // Work that is left comes first, and belongs to the tick that reached the watermark.
        merged.watermarks.0[0] = i64::MIN;
        if !self.is_unfinished {
            merged.rows[index] =
                audit.take_deletions(&self.sources()[index], &merged.rows[index], time)?;
        }
        let mut output = Output::default();
        self.apply(merged, &mut output)?;
        Ok(Some(output))
    }
}
