//! The state of a running console. Only its own thread uses it.

use std::net::IpAddr;
use std::sync::Arc;

use ottla_client::Runtime;
use ottla_web::{LoginLimiter, Site};
use tokio::sync::Semaphore;

use crate::limits;
use crate::problem::Problem;
use crate::session::{Session, Sessions};
use crate::sql_worker::SqlWorker;
use crate::target::Target;

pub struct App {
    pub site: Site,
    pub target: Target,
    pub sql: Option<SqlWorker>,
    /// The access token, unless users log in with SASL.
    pub token: Option<String>,
    /// The name of the session cookie. Cookies ignore ports, so each console needs its own.
    pub cookie: String,
    pub sessions: Sessions,
    pub logins: LoginLimiter,
    /// Permits for the searches and live tails of all sessions.
    pub scans: Arc<Semaphore>,
    /// Permits for the requests that can hold megabytes.
    pub record_requests: Arc<Semaphore>,
    /// Runs the Kafka clients of all sessions.
    pub clients: Runtime,
}

impl App {
    pub fn new(
        site: Site,
        target: Target,
        sql: Option<SqlWorker>,
        token: Option<String>,
        cookie: String,
        clients: Runtime,
    ) -> App {
        App {
            site,
            target,
            sql,
            token,
            cookie,
            sessions: Sessions::default(),
            logins: LoginLimiter::default(),
            scans: Arc::new(Semaphore::new(limits::SCANS)),
            record_requests: Arc::new(Semaphore::new(limits::RECORD_REQUESTS)),
            clients,
        }
    }

    /// Fails if the session's user would bypass an ACL for the host `peer`.
    pub async fn check_host(&self, peer: IpAddr, session: &Session) -> Result<(), Problem> {
        let Some(hosts) = &self.target.hosts else {
            return Ok(());
        };
        let checked = hosts.check(peer, &|name| session.may_be(name)).await;
        checked.map_err(|it| Problem::new(it.status(), format!("No access: {}.", it.message)))
    }
}
