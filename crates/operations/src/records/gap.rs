//! A read that cannot continue where it is, because its next records no longer exist. Only the
//! reader may decide to go on without them, so a scan fails with the place at which it could.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use ottla_client::{Error, TopicPartition};

use super::cursor::Cursor;

/// The partitions that a message lists.
const LISTED: usize = 5;

/// Why a scan has failed.
#[derive(Clone, Debug)]
pub enum ScanError {
    /// A call to the cluster has failed.
    Client(Error),
    /// The next records do not exist.
    Gap(Gap),
}

/// Records that a scan has missed.
#[derive(Clone, Debug)]
pub struct Gap {
    /// What became of them.
    pub cause: GapCause,
    /// Continues the scan of a single topic with the records that exist.
    pub cursor: Cursor,
}

/// What became of the records that a scan has missed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// Retention or a trim has deleted these offsets.
    Deleted(BTreeMap<TopicPartition, Range<i64>>),
    /// Each log ends at the start of its range, and the reader is at the end.
    Truncated(BTreeMap<TopicPartition, Range<i64>>),
    /// Another topic has this name now.
    Recreated(String),
}

impl From<Error> for ScanError {
    fn from(error: Error) -> ScanError {
        ScanError::Client(error)
    }
}

impl fmt::Display for GapCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, ranges) = match self {
            GapCause::Deleted(ranges) => ("records were deleted before they were read", ranges),
            GapCause::Truncated(ranges) => ("the log has lost records that were read", ranges),
            GapCause::Recreated(topic) => {
                return write!(
                    f,
                    "topic {topic} was deleted and created again, and any unread records of the \
                     old one are lost"
                );
            }
        };
        f.write_str(what)?;
        for (at, (id, range)) in ranges.iter().take(LISTED).enumerate() {
            let separator = if at == 0 { ":" } else { "," };
            write!(
                f,
                "{separator} offsets {} to {} of {id}",
                range.start,
                range.end - 1
            )?;
        }
        match ranges.len().saturating_sub(LISTED) {
            0 => Ok(()),
            more => write!(f, ", and offsets of {more} more partitions"),
        }
    }
}

/// The offsets between each position and the start of its log, where that is later.
pub fn deleted(
    positions: &BTreeMap<TopicPartition, i64>,
    starts: &BTreeMap<TopicPartition, i64>,
) -> BTreeMap<TopicPartition, Range<i64>> {
    let ranges = positions
        .iter()
        .filter_map(|(id, at)| Some((id.clone(), *at..*starts.get(id)?)));
    ranges.filter(|(_, range)| !range.is_empty()).collect()
}
