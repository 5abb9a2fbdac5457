//! The controller by transcripts: requests in, records and answers out. Every step is replayed from nothing and compared, and
//! the invariants are checked after it.

mod brokers;
mod changes;
mod elections;
mod features;
mod golden;
mod internal_topics;
mod isr;
mod moves;
mod placement;
mod terms;
mod topics;
mod walk;
mod world;
