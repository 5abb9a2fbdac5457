//! The hard state of consumer, share and streams groups.
//!
//! It is the last value of each record key, plus indexes derived from those values. Replay therefore
//! gives the same state in any order of keys, which is what compaction needs.

mod consumer;
mod index;
mod membership;
mod share;
mod streams;

pub use consumer::ConsumerGroup;
pub use index::MemberIndex;
pub use membership::{Membership, ModernGroup};
pub use share::ShareGroup;
pub use streams::StreamsGroup;
