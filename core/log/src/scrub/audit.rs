//! Checks that another replica has intact batches for all committed offsets of this log, which may
//! then be replaced with a copy of it.

use std::ops::Range;

use ottla_machine::Offset;

use crate::{Log, Verifier};

/// The progress of reading one replica.
#[derive(Clone, Debug)]
pub struct Audit {
    rest: Range<Offset>,
    allows_gaps: bool,
}

impl Log {
    /// Starts an audit of another replica.
    pub fn begin_audit(&self) -> Audit {
        Audit {
            rest: self.start..self.high_watermark,
            allows_gaps: self.config.compact,
        }
    }

    /// The offsets of the first local segment that has batches at or after `from`.
    pub fn segment_from(&self, from: Offset) -> Option<Range<Offset>> {
        let from = from.max(self.start);
        let base = self.segment_base(from).unwrap_or(from);
        let mut segments = self.segments.range(base.0..).map(|(_, it)| it);
        let segment = segments.find(|it| 0 < it.size && from < it.end)?;
        Some(Offset(segment.base)..segment.end)
    }
}

impl Audit {
    /// The offset to fetch, or `None` if the replica has passed.
    pub fn next_offset(&self) -> Option<Offset> {
        (!self.rest.is_empty()).then_some(self.rest.start)
    }

    /// The high watermark when the audit started.
    pub fn end(&self) -> Offset {
        self.rest.end
    }

    /// Checks the records of a response. Returns whether they continue the audit.
    pub fn accept(&mut self, records: &[u8]) -> bool {
        let before = self.rest.start;
        for header in Verifier::intact_prefix(records) {
            if self.rest.start.0 < header.base_offset && !self.allows_gaps {
                break;
            }
            self.rest.start = self.rest.start.max(Offset(header.next_offset()));
        }
        before < self.rest.start
    }
}
