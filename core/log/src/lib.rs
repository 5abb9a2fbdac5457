//! The log of one partition: segments, indexes, leader epochs and producer state, in Kafka's
//! on-disk format. This crate's `FORMAT.md` describes the files, when they are synced, and what a
//! crash can leave behind.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `log`, `offsets` | The state of a log, event dispatch, and its offsets |
//! | `open` | Opening a directory, and crash recovery |
//! | `verifier`, `header_repair` | Deciding which batches are intact, and restoring their headers |
//! | `doubts`, `filler` | What a log with holes cannot tell, and what replaces records that are given up |
//! | `chain` | Telling a lost segment from a gap |
//! | `inventory` | A description of the durable data, with which opening detects losses |
//! | `append` | Validating produced batches, writing them, and rolling segments |
//! | `read` | Lookups by offset and by time, and the cache of recent batches |
//! | `segments`, `indexes` | Segment files and their metadata |
//! | `producer_state`, `leader_epochs` | Duplicate detection, transactions, and leader epochs |
//! | `retention`, `compaction` | Deleting and compacting old segments |
//! | `erased` | How far compaction has removed tombstones, and whether a replica may have missed one |
//! | `scrub` | Verifying the segments of an open log, and filling their holes |
//! | `tiered`, `remote` | Records in an object store, and the formats of its objects |
//! | `shutdown` | Clean shutdown, and deleting a log |
//! | `disk`, `rewrites`, `checkpoint`, `files` | File names, and small files and their formats |
//!
//! The inputs of a log are calls from its owner and the completions of its disk operations. It
//! emits effects through [`ottla_machine::Emit`] and notifies its owner through a list of
//! [`LogEvent`]s.
//!
//! ```text
//! Opening --files read--> Open --stop, remove--> Closing --files released--> Closed
//! Opening, Open --the files cannot be used--> Corrupt --remove--> Closing
//! any phase --disk failure--> Offline
//! ```
//!
//! Invariants:
//! - Ordered offsets: `assigned >= written >= flushed`, and `written >= high watermark >= start`.
//! - Single write: at most one write is outstanding, and it starts after all earlier writes. Its
//!   space was preallocated, unless [`LogConfig::writes_without_preallocation`] is set.
//! - Ordered segments: segment offsets are increasing, and only the last segment is written to.
//! - Durable names: no write is issued until the directory and `partition.metadata` are durable.
//!   Data does not count as flushed until its file's directory entry is durable.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod append;
mod chain;
mod check;
pub mod checkpoint;
mod compaction;
mod config;
mod disk;
mod doubts;
mod erased;
pub mod files;
mod filler;
mod header_repair;
mod indexes;
pub mod inventory;
mod job;
mod leader_epochs;
pub mod limits;
mod log;
mod messages;
mod offsets;
mod open;
mod producer_state;
mod read;
pub mod remote;
mod retention;
mod rewrites;
mod scrub;
mod segments;
mod shutdown;
mod tiered;
mod transactions;
mod verifier;

pub use chain::Chain;
pub use compaction::ALL_DIRTY;
pub use compaction::filter::{Chunk, Deletions, Filtered, Filtering, Mapped, Mapping};
pub use config::LogConfig;
pub use disk::load::{Load, Loading};
pub use disk::rewrite::{Progress, Rewrite};
pub use erased::{Continuity, Supplier};
pub use filler::filler;
pub use header_repair::repair_header;
pub use job::{LogJob, LogProduct};
pub use log::Log;
pub use messages::{
    AppendRejection, Appended, Dirty, Extent, Found, LogEvent, LogPhase, Origin, Place, Prepared,
    ProducerView, Ready, RejectionKind, Slice, Start,
};
pub use open::Peers;
pub use open::remote_state::RemoteState;
pub use producer_state::ProducerEntry;
pub use read::batch_range::{BatchRange, RangeRead};
pub use read::blocks::{Absent, BlockKey, Blocks};
pub use read::extract::{Extracted, ExtractedRecord, Selection};
pub use scrub::{
    Audit, CrossingScan, Ending, Fill, FillPart, LossPlan, OpenTransaction, Patched, ScanProgress,
    SegmentFile, UnknownOutcome, Unusable, Verification, Verified,
};
pub use segments::scan::{Scan, Scanned};
pub use transactions::{BeginTransaction, EndTransaction, UncommittedMarkers};
pub use verifier::{CorruptRange, Expectations, IntactBatch, Verifier};
