//! Runs ad-hoc and push queries on a cluster.
