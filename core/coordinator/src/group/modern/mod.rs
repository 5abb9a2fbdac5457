//! Decisions that consumer, share and streams groups have in common. Kafka calls them modern groups.

mod hashes;
mod members;
mod receipts;

pub(super) use hashes::MetadataHashes;
pub(super) use members::*;
pub(super) use receipts::Receipts;
