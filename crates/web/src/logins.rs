//! Turns an `Authorization` header into a [`Caller`], and keeps the recent callers.
//!
//! Invariant: a user who is throttled at an address gets the same response for every password, so
//! the cache cannot be used to test guesses.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ottla_client::Runtime;
use ottla_operations::connection::Connection;
use ottla_settings::routes::ClientRoute;
use subtle::ConstantTimeEq;

use crate::caller::{Caller, UNAUTHENTICATED};
use crate::credentials::{Clients, Credentials, OAUTH, PASSWORD_MECHANISMS};
use crate::error::ApiError;
use crate::limits;
use crate::throttle::LoginLimiter;

/// The callers of one API.
pub(crate) struct Logins {
    connection: Connection,
    /// The listener's SASL mechanisms. Without any, all requests share one caller.
    mechanisms: Vec<String>,
    plain_users: Vec<String>,
    runtime: Runtime,
    /// Each caller with their secret, including those whose first login is in flight.
    callers: RefCell<Vec<(String, Rc<Caller>)>>,
    limiter: LoginLimiter,
}

impl Logins {
    pub fn new(connection: Connection, route: &ClientRoute, runtime: Runtime) -> Logins {
        Logins {
            connection,
            mechanisms: route.mechanisms.clone(),
            plain_users: route.plain_users.clone(),
            runtime,
            callers: RefCell::default(),
            limiter: LoginLimiter::default(),
        }
    }

    /// Logs in the sender of a request with this `Authorization` header.
    pub async fn caller(&self, peer: IpAddr, header: &str) -> Result<Rc<Caller>, ApiError> {
        if self.mechanisms.is_empty() {
            return self.find("", "").map_or_else(|| self.add("", ""), Ok);
        }
        let (user, secret) = parse(header).ok_or_else(|| self.advice())?;
        // One expired token must not lock out the other tokens from the same address.
        let name = if user.is_empty() { &secret } else { &user };
        let now = Instant::now();
        self.limiter.check(now, peer, name)?;
        let known = self.find(&user, &secret);
        let is_new = known.is_none();
        if is_new && let Err(throttled) = self.limiter.begin(now, peer, name) {
            // The response shows that this is not the cached password, so it counts as a guess.
            if self.callers.borrow().iter().any(|it| it.1.user() == name) {
                self.limiter.count(now, peer, name);
            }
            return Err(throttled.into());
        }
        let caller = known.map_or_else(|| self.add(&user, &secret), Ok)?;
        let result = caller.verify().await;
        let is_rejected = result.as_ref().is_err_and(|it| it.code == UNAUTHENTICATED);
        if is_new && !is_rejected {
            self.limiter.forgive(now, peer);
        }
        if is_rejected || (is_new && result.is_err()) {
            let mut callers = self.callers.borrow_mut();
            callers.retain(|it| !Rc::ptr_eq(&it.1, &caller));
        } else if is_new {
            self.evict();
        }
        result.map(|()| caller)
    }

    /// Closes the clients of idle callers, and of the least recent ones beyond the limit. A request
    /// in flight keeps its caller.
    pub fn evict(&self) {
        let mut callers = self.callers.borrow_mut();
        callers.retain(|it| it.1.last_used.get().elapsed() < limits::CALLER_IDLE);
        callers.sort_by_key(|it| std::cmp::Reverse(it.1.last_used.get()));
        callers.truncate(limits::CALLERS);
    }

    fn find(&self, user: &str, secret: &str) -> Option<Rc<Caller>> {
        let callers = self.callers.borrow();
        let is_same = |other: &str| bool::from(other.as_bytes().ct_eq(secret.as_bytes()));
        let (_, caller) = (callers.iter()).find(|it| it.1.user() == user && is_same(&it.0))?;
        caller.last_used.set(Instant::now());
        Some(caller.clone())
    }

    fn add(&self, user: &str, secret: &str) -> Result<Rc<Caller>, ApiError> {
        let suitable: &[&str] = match user.is_empty() {
            true => &[OAUTH],
            // Each mechanism that fails is a failed login in the audit log.
            false if self.plain_users.iter().any(|it| it == user) => {
                &["PLAIN", PASSWORD_MECHANISMS[0], PASSWORD_MECHANISMS[1]]
            }
            false => &PASSWORD_MECHANISMS,
        };
        let offered = suitable.iter().filter(|it| self.offers(it));
        let with = |mechanism| Credentials {
            mechanism,
            user,
            secret,
        };
        let credentials: Vec<_> = match self.mechanisms.is_empty() {
            true => vec![None],
            false => offered.map(|it| Some(with(it))).collect(),
        };
        if credentials.is_empty() {
            return Err(self.advice());
        }
        let clients = credentials.into_iter();
        let clients = clients.map(|it| Clients::new(self.connection.clone(), it, &self.runtime));
        let clients = clients.collect::<Result<_, _>>();
        let clients = clients.map_err(|why| ApiError::new(500, why.to_string()))?;
        let user = (!self.mechanisms.is_empty()).then_some(user);
        let caller = Rc::new(Caller::new(user, clients));
        (self.callers.borrow_mut()).push((secret.to_owned(), caller.clone()));
        Ok(caller)
    }

    fn offers(&self, mechanism: &str) -> bool {
        self.mechanisms.iter().any(|it| it == mechanism)
    }

    /// The error for a request without usable credentials.
    fn advice(&self) -> ApiError {
        let basic = PASSWORD_MECHANISMS.iter().any(|it| self.offers(it));
        let basic = basic.then_some("your Kafka user name and password with Basic authentication");
        let bearer = self.offers(OAUTH).then_some("an OAuth token as Bearer");
        let ways: Vec<&str> = basic.into_iter().chain(bearer).collect();
        let why = format!("this request needs a login: send {}", ways.join(", or "));
        ApiError::new(UNAUTHENTICATED, why)
    }
}

/// The user and the secret in an `Authorization` header. A token has an empty user.
pub fn parse(header: &str) -> Option<(String, String)> {
    let (scheme, value) = header.trim().split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((String::new(), value.trim().to_owned()));
    }
    let decoded = STANDARD_NO_PAD
        .decode(value.trim().trim_end_matches('='))
        .ok()?;
    let (user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    // The Kafka client trims the name, so all these spellings are one user.
    let user = user.trim();
    let is_valid = scheme.eq_ignore_ascii_case("basic") && !user.is_empty() && !password.is_empty();
    is_valid.then(|| (user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn basic_and_bearer_headers_parse() {
        let pair = |user: &str, secret: &str| Some((user.to_owned(), secret.to_owned()));
        assert_eq!(parse("Basic YTpiOmM="), pair("a", "b:c"));
        assert_eq!(parse("basic  YTpiOmM"), pair("a", "b:c"));
        assert_eq!(parse("Basic IGEgOiBi"), pair("a", " b"));
        assert_eq!(parse("Bearer x.y.z"), pair("", "x.y.z"));
        for header in [
            "",
            "Bearer ",
            "Basic !",
            "Basic OmI=",
            "Basic YTo=",
            "Digest YTpi",
        ] {
            assert_eq!(parse(header), None, "{header}");
        }
    }
}
