//! Runs statements on a cluster.
//!
//! A [`Session`] executes a user's statements and returns their output as [`Event`]s. The command
//! line and the HTTP server both use it. Workers also use the [`CatalogTopic`] with the
//! definitions, the [`Feed`] that reads a query's input, and the [`QueryStatus`] that they publish.

mod catalog_topic;
mod cluster;
mod error;
mod event;
mod feed;
mod limits;
mod memory;
mod reader;
mod resources;
mod service;
mod session;
mod status;
mod threads;

pub use catalog_topic::CatalogTopic;
pub use cluster::Cluster;
pub use error::{Error, ErrorKind, Result};
pub use event::Event;
pub use feed::{Feed, Pumped, StartAt};
pub use limits::Limits;
pub use memory::Reservation;
pub use resources::Resources;
pub use service::Service;
pub use session::{Events, Session};
pub use status::{QueryReport, QueryState, QueryStatus};
pub use threads::runtime;
