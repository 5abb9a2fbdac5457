//! The web console: pages that are rendered on the server, for any Kafka 3.0 or later.
//!
//! [`Listener::bind`] validates the settings, and [`Listener::serve`] starts a thread that runs all
//! connections and sessions. The console is an ordinary client with the user's own credentials, so
//! the brokers authorize everything that it does.
//!
//! | Purpose | Modules |
//! |---|---|
//! | HTTP and its guards | `server`, `router`, `fields`, `response`, `problem`, `limits` |
//! | Logins | `target`, `login`, `session`, `app`, `registry` |
//! | Samples of the cluster | `monitor`, `sample`, `history`, `series`, `trend`, `activity` |
//! | The client of a SQL worker | `sql_worker` |
//! | Markup | `visit`, `view`, `pages` |
//!
//! Invariants: GET changes nothing in the cluster. All markup comes from `maud` templates, which
//! escape every value. A browser never supplies an address or a client setting.
#![forbid(unsafe_code)]

mod activity;
mod app;
mod fields;
mod history;
mod limits;
mod login;
mod monitor;
mod pages;
mod problem;
mod registry;
mod response;
mod router;
mod sample;
mod series;
mod server;
mod session;
mod sql_worker;
mod target;
mod trend;
mod view;
mod visit;

pub use server::{Console, Listener};
pub use target::Target;
