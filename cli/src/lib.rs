//! The commands of `ottla` that talk to a cluster.
#![forbid(unsafe_code)]
