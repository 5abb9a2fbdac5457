//! The indexes of a segment: sparse offset and time indexes, and the index of aborted transactions.

mod offset;
mod time;
mod transaction;

pub(crate) use offset::{ENTRY as OFFSET_ENTRY, OffsetIndex};
pub(crate) use time::{TIME_ENTRY, TimeIndex};
pub(crate) use transaction::{Aborted, AbortedTransactions, ENTRY as ABORTED_ENTRY};
