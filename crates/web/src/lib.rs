//! The HTTP server that the console, the Schema Registry and the HTTP API share.
//!
//! Each [`Server`] has one thread, which runs its connections and its [`Handler`]. An [`Api`] is a
//! handler for JSON: it guards each request and logs its caller in, and then calls a [`Service`].
//!
//! | Purpose | Modules |
//! |---|---|
//! | Sockets, TLS and connection limits | `server`, `body`, `limits` |
//! | Guards against pages of other sites | `site` for pages, `guard` for APIs |
//! | JSON APIs | `api`, `request`, `upload`, `unsent`, `error` |
//! | Logins through Kafka's SASL | `logins`, `caller`, `credentials`, `throttle`, `permission`, `admission` |
//! | The way to a node's own registry, and from there to the audit log | `registry_access`, `audit` |
//!
//! Invariant: a caller reaches the cluster only through a listener, with their own credentials.
#![forbid(unsafe_code)]

mod admission;
mod api;
mod audit;
mod body;
mod caller;
mod credentials;
mod error;
mod guard;
pub mod limits;
mod logins;
mod permission;
mod registry_access;
mod request;
mod server;
mod site;
mod throttle;
mod unsent;
mod upload;

pub use admission::{Admission, HostCheck, may_name};
pub use api::{Api, BoundApi, Context, Log, Service};
pub use audit::Audit;
pub use body::{Body, Response, complete, streamed};
pub use caller::Caller;
pub use credentials::{Clients, Credentials, LoginFailure, OAUTH, PASSWORD_MECHANISMS};
pub use error::ApiError;
pub use logins::parse as parse_authorization;
pub use ottla_settings::local_node::RegistryOutcome;
pub use permission::{Permission, Permissions};
pub use registry_access::RegistryAccess;
pub use request::Request;
pub use server::{Handler, Server, Socket};
pub use site::Site;
pub use throttle::{LoginLimiter, Throttled};
pub use upload::Upload;
