//! The state that the APIs share and that outlives a request. `request_context` holds it, and
//! `front` owns the context.

pub(crate) mod auto_creation;
pub(crate) mod calls;
pub(crate) mod cluster;
pub(crate) mod departures;
pub(crate) mod loggers;
pub(crate) mod partial_rejection;
pub(crate) mod producer_ids;
pub(crate) mod reconfiguration;
pub(crate) mod request_context;
pub(crate) mod store_checks;
