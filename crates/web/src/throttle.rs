//! The limit on failed logins, which slows down the guessing of passwords.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Instant;

use crate::limits;

/// Too many logins have failed recently.
#[derive(Clone, Copy, Debug)]
pub struct Throttled;

impl fmt::Display for Throttled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Too many logins have failed. Wait a minute and try again.")
    }
}

/// The recent logins that have failed or are in flight.
#[derive(Default)]
pub struct LoginLimiter(RefCell<VecDeque<(Instant, IpAddr, u64)>>, RandomState);

impl LoginLimiter {
    /// Counts an attempt as failed before it is checked, so that concurrent ones count too.
    pub fn begin(&self, now: Instant, peer: IpAddr, user: &str) -> Result<(), Throttled> {
        self.check(now, peer, user)?;
        let own = self.0.borrow().iter().filter(|it| it.1 == peer).count();
        let all = self.0.borrow().len();
        if limits::ADDRESS_LOGIN_FAILURES <= own || limits::ALL_LOGIN_FAILURES <= all {
            return Err(Throttled);
        }
        self.count(now, peer, user);
        Ok(())
    }

    /// Fails if this user has failed too often from this address.
    pub(crate) fn check(&self, now: Instant, peer: IpAddr, user: &str) -> Result<(), Throttled> {
        let (mut attempts, user) = (self.0.borrow_mut(), self.key(user));
        attempts.retain(|(at, ..)| now.duration_since(*at) < limits::LOGIN_WINDOW);
        let own = attempts.iter().filter(|it| it.1 == peer && it.2 == user);
        match own.count() < limits::LOGIN_FAILURES {
            true => Ok(()),
            false => Err(Throttled),
        }
    }

    /// Counts a failure.
    pub(crate) fn count(&self, now: Instant, peer: IpAddr, user: &str) {
        self.0.borrow_mut().push_back((now, peer, self.key(user)));
    }

    /// A name can be long, or a token. The Kafka client trims it.
    fn key(&self, user: &str) -> u64 {
        self.1.hash_one(user.trim())
    }

    /// Takes back the attempt that began at `began`. Earlier failures still count.
    pub fn forgive(&self, began: Instant, peer: IpAddr) {
        self.0
            .borrow_mut()
            .retain(|it| (it.0, it.1) != (began, peer));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn one_address_cannot_lock_out_the_others() {
        let (limiter, now) = (LoginLimiter::default(), Instant::now());
        let (peer, other) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        let users = 0..limits::ALL_LOGIN_FAILURES;
        let begun = users.filter(|it| limiter.begin(now, peer, &it.to_string()).is_ok());
        assert_eq!(begun.count(), limits::ADDRESS_LOGIN_FAILURES);
        assert!(limiter.begin(now, other, "a").is_ok());
    }

    #[test]
    fn failed_logins_block_their_address_for_a_while() {
        let (limiter, start) = (LoginLimiter::default(), Instant::now());
        let (peer, other) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        for attempt in 0..limits::LOGIN_FAILURES {
            let later = start + Duration::from_millis(attempt as u64 + 1);
            limiter.begin(later, peer, "a").unwrap();
            limiter.forgive(later, peer);
            limiter.begin(start, peer, "a").unwrap();
        }
        assert!(limiter.begin(start, peer, "a ").is_err());
        assert!(limiter.begin(start, peer, "b").is_ok());
        assert!(limiter.begin(start, other, "a").is_ok());
        assert!(
            limiter
                .begin(start + limits::LOGIN_WINDOW, peer, "a")
                .is_ok()
        );
    }
}
