//! A Kafka client as a pure state machine: a producer, a consumer, a share consumer and admin
//! calls. It works with Kafka 3.0 and later.
//!
//! The application calls the methods of [`Producer`] and [`Consumer`] directly, between the turns of
//! the [`Client`]. Those methods never wait and need no clock. They only change state, which the
//! next turn acts on. Results that arrive later are returned as a [`Reply`].
//!
//! The crate `ottla-client` runs this machine on real sockets. The simulator runs it against
//! simulated brokers.
//!
//! Invariants:
//! - One result: every batch, commit and admin call gets exactly one reply.
//! - Stored once: an acknowledged record of an idempotent producer is stored once, in order.
//! - No gaps: a consumer returns every committed record after its position, in order.
//! - Finished records: an automatic commit never passes a record that the application still holds.
//! - Seen records: a share consumer accepts or rejects only records that it has returned.
//! - Bounded memory: unacknowledged and prefetched records each have a budget in bytes.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

pub mod admin;
mod backoff;
mod client;
mod cluster;
mod config;
mod consumer;
mod context;
mod error;
pub mod limits;
mod metrics;
mod offsets;
mod producer;
mod reply;
mod status;
mod tokens;
mod worklist;

pub use client::{Client, Product, Role, Work};
pub use config::{Config, SETTINGS, Security, Setting};
pub use consumer::{
    Acknowledgement, Batch, Chunk, CommitFailures, Consumer, ConsumerRecord, Dispatch, Entry, Iter,
    Job, LastFetch, Order, Polled, Processing, Rebalance, ShareConsumer, Slice, Span,
};
pub use error::{Error, ErrorKind, Outcome, Recovery};
pub use metrics::{Latency, Metrics, RequestMetrics};
pub use offsets::{GroupOffsets, Offset, OffsetCommit, Start, TopicPartition};
pub use ottla_protocol::ErrorCode;
pub use ottla_record::RecordHeader;
pub use producer::{Outgoing, Partitioner, Producer, Queued};
pub use reply::{Delivered, Reply, Stored, Ticket};
pub use status::{PartitionStatus, Status};
pub use tokens::Token;
