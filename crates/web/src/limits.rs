//! The bounds on what peers can make a server hold or do. `docs/http.md` and `docs/console.md` list
//! them.

use std::time::Duration;

/// The size of a request's line and headers. A URL can hold an offset for each partition.
pub const HEADER_BYTES: usize = 64 << 10;
/// The time for a TLS handshake, and for a request's body.
pub const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// A connection is closed after this long without a request or a part of a response.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The stack of a server's threads. Schemas are processed recursively.
pub const STACK_BYTES: usize = 8 << 20;

/// Open connections of one API. Further ones wait in the listener's backlog.
pub const API_CONNECTIONS: usize = 1024;
/// The bodies of all requests that one API is serving.
pub const BUFFERED_BYTES: usize = 128 << 20;
/// The responses that one API's peers have not read. Beyond this, it rejects requests.
pub const UNSENT_BYTES: usize = 256 << 20;
/// The parameters of a query string.
pub const PARAMETERS: usize = 256;
/// The time for a call to the cluster, and for a login.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The topics in one request for a caller's permissions.
pub const CHECKED_TOPICS: usize = 1_000;
/// The logged-in callers whose Kafka clients one API keeps.
pub const CALLERS: usize = 256;
/// A caller's clients are closed after this long without a request.
pub const CALLER_IDLE: Duration = Duration::from_secs(300);
/// How long a login is trusted before the cluster checks the credentials again.
pub const LOGIN_VALIDITY: Duration = Duration::from_secs(10);
/// How long a snapshot of the ACLs for hosts is used.
pub const HOST_ACLS_AGE: Duration = Duration::from_secs(1);
/// Failed logins of one user from one address within [`LOGIN_WINDOW`].
pub const LOGIN_FAILURES: usize = 10;
/// How long a failed login counts.
pub const LOGIN_WINDOW: Duration = Duration::from_secs(60);
/// Failed logins of all users from one address within [`LOGIN_WINDOW`].
pub const ADDRESS_LOGIN_FAILURES: usize = 200;
/// Failed logins from all addresses within [`LOGIN_WINDOW`].
pub const ALL_LOGIN_FAILURES: usize = 2_000;
