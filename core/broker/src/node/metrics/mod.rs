//! Metrics that need the cluster's metadata. They are computed during a scrape and cost nothing
//! between scrapes. `docs/metrics.md` lists them.

pub(crate) mod cluster;
pub(crate) mod end_offsets;
pub(crate) mod lag;
pub(crate) mod partitions;
mod share_lag;
