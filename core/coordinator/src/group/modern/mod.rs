//! Decisions that consumer, share and streams groups have in common. Kafka calls them modern groups.

mod hashes;
mod members;

pub(super) use hashes::MetadataHashes;
pub(super) use members::*;
