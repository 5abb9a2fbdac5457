//! One partition's log: Kafka's segments, indexes, leader epochs and producer state. `FORMAT.md` beside this crate
//! says which bytes lie in which file, when they are synced, and what a crash leaves.
//!
//! | where | what |
//! |---|---|
//! | `log`, `offsets` | the state of an open log, how events reach its parts, and where it stands |
//! | `open` | from a directory to a log: recovery after a crash, repair of damage |
//! | `append` | validation of what clients send, the writer, new segments |
//! | `read` | records by offset and by time, the cache of recent batches |
//! | `segments`, `indexes` | the files of a log and what is known of them |
//! | `producer_state`, `leader_epochs` | who wrote what: duplicates, transactions, terms |
//! | `retention`, `compaction` | what goes, and what takes its place |
//! | `shutdown` | a clean stop, and the removal of a log |
//! | `disk`, `rewrites`, `checkpoint`, `files` | names, small files read and replaced whole, their formats |
//!
//! Inputs are calls of the owner and completions of its operations; effects go out through [`ottla_machine::Emit`], what the owner
//! must know through a list of [`LogEvent`]s.
//!
//! ```text
//! Opening --files read--> Open --stop, remove--> Closing --all let go--> Closed
//! Opening --what was durable is not as it was--> Damaged --remove--> Closing
//!    any of them, when the disk is not believed any more --> Offline
//! ```
//!
//! Invariants
//! - A1: assigned >= written >= flushed, written >= high watermark >= start.
//! - A2: at most one write is outstanding; what it writes lies behind everything written before, and room for it was
//!   set aside, unless the log insists ([`LogConfig::insists`]).
//! - A3: the segments' offsets rise; only the last one is written to.
//! - A4: no write is issued before the directory and `partition.metadata` are durable; nothing counts as flushed
//!   before the name of its file is durable.
#![forbid(unsafe_code)]

mod append;
pub mod checkpoint;
mod compaction;
mod config;
mod disk;
pub mod files;
mod indexes;
mod job;
mod leader_epochs;
pub mod limits;
mod log;
mod messages;
mod offsets;
mod open;
mod producer_state;
mod read;
mod retention;
mod rewrites;
mod segments;
mod shutdown;
mod transactions;

pub use compaction::filter::{Chunk, Deletions, Filtered, Filtering, Mapped, Mapping};
pub use config::LogConfig;
pub use disk::load::{Load, Loading};
pub use disk::rewrite::{Progress, Rewrite};
pub use job::{LogJob, LogProduct};
pub use log::Log;
pub use messages::{
    Appended, Dirty, Found, LogEvent, Origin, Phase, Place, Prepared, ProducerView, Ready, Refusal,
    RefusalKind, Slice, Start,
};
pub use open::repair::by_checksum;
pub use producer_state::ProducerEntry;
pub use read::blocks::{Absent, BlockKey, Blocks};
pub use segments::scan::{Scan, Scanned};
pub use transactions::{BeginTransaction, EndTransaction};
