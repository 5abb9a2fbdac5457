//! Kafka record batches (magic 2): zero-copy parsing, validation, building, offset assignment and
//! compression.
//!
//! The input comes from a peer or from disk and is never trusted. Functions have no side effects:
//! they take bytes and return a result or a `Malformed` error. A batch has the same layout on the
//! wire and on disk, with big-endian integers:
//!
//! ```text
//!  byte  0        8          12           16      17     21          23              27
//!        ├────────┼──────────┼────────────┼───────┼──────┼───────────┼───────────────┤
//!        │ base   │ batch    │ partition  │ magic │ crc  │ attri-    │ last offset   │
//!        │ offset │ length   │ leader     │ = 2   │ 32C  │ butes     │ delta         │
//!        │ i64    │ i32      │ epoch i32  │ i8    │ u32  │ i16       │ i32           │
//!        └────────┴──────────┴────────────┴───────┴──────┴───────────┴───────────────┘
//!  byte 27          35          43         51         53           57         61
//!        ├───────────┼───────────┼──────────┼──────────┼────────────┼──────────┼─────────────┄
//!        │ base      │ max       │ producer │ producer │ base       │ records  │ records     ┄
//!        │ timestamp │ timestamp │ id i64   │ epoch    │ sequence   │ count    │ (compressed ┄
//!        │ i64       │ i64       │          │ i16      │ i32        │ i32      │ together)   ┄
//!        └───────────┴───────────┴──────────┴──────────┴────────────┴──────────┴─────────────┄
//!
//!  attributes:  bits 0-2 codec · 3 log append time · 4 transactional · 5 control
//!               · 6 base timestamp is the delete horizon
//!
//!  record:  length · attributes i8 · timestamp delta · offset delta · key length, key
//!           · value length, value · header count · (key length, key, value length, value)*
//! ```
//!
//! The batch length counts the bytes from position 12. The CRC covers the bytes from position 21,
//! so a leader can set the base offset and leader epoch without recomputing it. Compression applies
//! only to the records. Within a record, every number except the attributes is a zigzag varint.
//!
//! Invariants:
//! - No panics: no input causes a panic or an out-of-bounds read.
//! - Bounded allocation: every allocation is bounded by the size of the input or by a limit from
//!   the caller.
//! - Exact size: `Batch::bytes` is exactly `Header::size` bytes long, and at least `HEADER_LEN`.
//! - Increasing offsets: a built batch has increasing offset deltas, and none exceeds its last
//!   offset delta.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod batch;
mod builder;
mod compression;
mod control;
pub mod copied;
mod crc;
mod cursor;
mod header;
mod malformed;
mod records;
mod rewrite;

pub use batch::{Batch, Batches, Stream, Survey};
pub use builder::{Builder, BuilderSettings};
pub use compression::{Compression, compress, decompress, is_portable};
pub use control::{
    ABORT, COMMIT, KRAFT_VERSION, KRAFT_VOTERS, LEADER_CHANGE, SNAPSHOT_FOOTER, SNAPSHOT_HEADER,
    control_batch, control_key, control_kind, end_transaction_epoch, end_transaction_value,
};
pub use crc::{crc32, crc32c};
pub use header::{
    HEADER_LEN, Header, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType, sequence_after,
};
pub use malformed::Malformed;
pub use records::{Headers, Record, RecordHeader, Records, RecordsIter};
pub use rewrite::{
    clear_broker_bits, recompress, restamp_append_time, set_max_timestamp, set_producer, stamp,
};
