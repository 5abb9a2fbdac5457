//! The part of a log that is in an object store (KIP-405): the formats of its objects, and the jobs
//! that produce and verify them. `docs/tiered-storage.md` specifies the formats.
//!
//! ```text
//! <cluster id>/<topic id>/<partition>/manifest
//! <cluster id>/<topic id>/<partition>/<base offset>-<leader epoch>-<random id>/index
//! <cluster id>/<topic id>/<partition>/<base offset>-<leader epoch>-<random id>/<number>.log
//! ```
//!
//! A remote segment is a sequence of chunks of complete batches. Each chunk is an object that is
//! written and read in one request. Only the manifest is ever replaced.

mod chunk;
mod index;
mod job;
mod scanner;

pub use chunk::Chunk;
pub use index::{ChunkEntry, SegmentIndex};
pub use job::{RemoteJob, RemoteProduct, record_times};
pub use ottla_formats::codec::BadObject;
pub use ottla_formats::manifest::{
    MIN_LEADER_EPOCH, Manifest, RemoteSegment, TopicDescription, manifest_key,
};
pub use scanner::{ScanOutput, Scanner};
