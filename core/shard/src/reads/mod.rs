//! Reads that need a disk operation or a job before they have a result, and the memory that caches
//! recent batches. `partition::read` decides what a read returns.

pub(crate) mod block_reads;
pub(crate) mod extractions;
pub(crate) mod tail_budget;
pub(crate) mod verified_reads;
