//! The sessions of logged-in users. They exist only in memory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_web::may_name;
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;

use crate::limits;
use crate::monitor::Monitor;
use crate::problem::Problem;

/// The error with which a broker rejects credentials.
pub const LOGIN_REJECTED: &str = "SASL_AUTHENTICATION_FAILED";

/// A secret of 192 random bits that is safe in URLs and cookies.
pub fn random_token() -> Result<String, Problem> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes)
        .map_err(|why| Problem::unavailable(format!("cannot generate a random token: {why}")))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

/// Compares secrets in constant time.
pub fn is_same_secret(left: &str, right: &str) -> bool {
    left.as_bytes().ct_eq(right.as_bytes()).into()
}

/// The result of an action, which the next page shows once.
pub struct Receipt {
    pub message: String,
    pub command: String,
}

/// One login of one browser.
pub struct Session {
    /// The value of the cookie.
    pub id: String,
    /// The secret that every form must contain.
    pub csrf: String,
    /// The SASL user name. It is empty after a login with a token.
    pub user: String,
    /// The cluster as this user may see it.
    pub monitor: Rc<Monitor>,
    pub receipt: Cell<Option<Receipt>>,
    /// Permits for searches and live tails. Closed when the session ends, which stops them.
    pub scans: Arc<Semaphore>,
    /// Permits for requests that produce or return a complete record.
    pub record_requests: Arc<Semaphore>,
    /// Identifies the sessions of one user: the name, or else the OAuth token.
    owner: String,
    started: Instant,
    last_used: Cell<Instant>,
}

impl Session {
    /// Whether the brokers can know this session's user by that name.
    pub fn may_be(&self, name: &str) -> bool {
        match (&*self.user, &*self.owner) {
            ("", "") => name == "ANONYMOUS",
            ("", token) => may_name(token, name),
            // The Kafka client trims the name.
            (user, _) => user.trim() == name,
        }
    }
}

/// All current sessions.
#[derive(Default)]
pub struct Sessions(RefCell<Vec<Rc<Session>>>);

impl Sessions {
    pub fn open(
        &self,
        user: &str,
        owner: &str,
        monitor: Rc<Monitor>,
    ) -> Result<Rc<Session>, Problem> {
        self.expire();
        let own = self.0.borrow().clone().into_iter();
        let own: Vec<_> = own.filter(|it| is_same_secret(&it.owner, owner)).collect();
        if own.len() >= limits::SESSIONS_PER_USER
            && let Some(oldest) = own.iter().min_by_key(|it| it.last_used.get())
        {
            self.close(oldest);
        }
        if self.0.borrow().len() >= limits::SESSIONS {
            return Err(Problem::unavailable(format!(
                "The console has reached its limit of {} sessions. Try again later.",
                limits::SESSIONS
            )));
        }
        let session = Rc::new(Session {
            id: random_token()?,
            csrf: random_token()?,
            user: user.to_owned(),
            monitor,
            receipt: Cell::new(None),
            scans: Arc::new(Semaphore::new(limits::SCANS_PER_SESSION)),
            record_requests: Arc::new(Semaphore::new(limits::RECORD_REQUESTS_PER_SESSION)),
            owner: owner.to_owned(),
            started: Instant::now(),
            last_used: Cell::new(Instant::now()),
        });
        self.0.borrow_mut().push(session.clone());
        Ok(session)
    }

    /// Finds the session with this cookie, and counts that as a use.
    pub fn find(&self, id: &str) -> Option<Rc<Session>> {
        self.expire();
        let sessions = self.0.borrow();
        let session = sessions.iter().find(|it| is_same_secret(&it.id, id))?;
        session.last_used.set(Instant::now());
        Some(session.clone())
    }

    pub fn any(&self) -> Option<Rc<Session>> {
        self.0.borrow().first().cloned()
    }

    pub fn close(&self, session: &Session) {
        self.close_if(|it| it.id == session.id);
    }

    pub fn expire(&self) {
        self.close_if(|it| {
            limits::SESSION_IDLE <= it.last_used.get().elapsed()
                || limits::SESSION_LIFETIME <= it.started.elapsed()
                || it.monitor.is_revoked()
                || (it.monitor.state().error.as_ref())
                    .is_some_and(|it| it.code() == Some(LOGIN_REJECTED))
        });
    }

    fn close_if(&self, ends: impl Fn(&Session) -> bool) {
        for session in self.0.borrow_mut().extract_if(.., |it| ends(it)) {
            session.scans.close();
            session.record_requests.close();
        }
    }
}
