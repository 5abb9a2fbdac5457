//! The load generator of `ottla bench`: producers and consumers on one topic of any Kafka cluster.
//! It is a crate of its own because the release profile does not optimize the commands.
//!
//! The caller provides the topic and the clients' settings. [`Run::connect`] starts the clients,
//! and [`Run::measure`] gives each a thread, reports [`Progress`] and returns a [`Summary`].
//!
//! Invariant: at a fixed rate, a latency starts when the record was due, even if its producer could
//! not send it then. A stall therefore counts for every record that it delays, which avoids
//! coordinated omission.
#![forbid(unsafe_code)]

mod monitor;
mod plan;
mod receiver;
mod report;
mod run;
mod sender;
mod shared;
mod stamp;
mod tally;
mod usage;

pub use plan::Plan;
pub use report::{Flow, Latency, Limit, Phase, Progress, Summary};
pub use run::Run;
pub use stamp::MIN_RECORD_BYTES;
pub use usage::Usage;
