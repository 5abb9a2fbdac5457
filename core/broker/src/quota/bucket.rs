//! Leaky buckets, and a table of them that forgets the empty ones.
//!
//! Kafka averages samples over a window, and delays by `(rate - quota) / quota * window`. A bucket
//! whose burst is `quota * window` gives the same delay. Unlike samples, it does not forget an
//! excess before the client has waited for it.

use std::collections::BTreeMap;

use ottla_machine::Time;

use crate::limits;

/// Absorbs rounding errors, so that a client that has waited for its delay is within its quota.
const TOLERANCE_MS: f64 = 1e-3;

/// The parameters of a bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    /// Units per second. It must be positive.
    pub rate: f64,
    /// The burst that causes no delay, in seconds at that rate.
    pub burst_s: f64,
    /// The excess beyond which usage is forgotten, in seconds at that rate.
    pub max_excess_s: f64,
}

/// The recent usage of one quota.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    level: f64,
    at: Time,
    policy: Policy,
}

impl Bucket {
    pub fn new(now: Time, policy: Policy) -> Bucket {
        Bucket {
            level: 0.0,
            at: now,
            policy,
        }
    }

    fn level_at(&self, now: Time) -> f64 {
        (self.level - self.policy.rate * now.since(self.at).as_secs_f64()).max(0.0)
    }

    /// Drains the bucket until `now`, and applies `policy` from then on.
    pub fn advance(&mut self, now: Time, policy: Policy) {
        // Usage that was within a higher quota must not become hours of delay under a lower one.
        self.level = self.level_at(now) * (policy.rate / self.policy.rate).min(1.0);
        (self.at, self.policy) = (now.max(self.at), policy);
    }

    /// The units that an empty bucket takes without a delay.
    pub fn burst(&self) -> f64 {
        self.policy.rate * self.policy.burst_s
    }

    /// Adds usage. A negative amount is a refund.
    pub fn add(&mut self, amount: f64) {
        let highest = self.burst() + self.policy.rate * self.policy.max_excess_s;
        self.level = (self.level + amount).clamp(0.0, highest);
    }

    /// The time until `amount` more units fit.
    pub fn delay_ms(&self, amount: f64) -> i32 {
        let excess = self.level + amount - self.burst();
        let delay_ms = excess / self.policy.rate * 1000.0 - TOLERANCE_MS;
        delay_ms.ceil().max(0.0) as i32
    }
}

/// Buckets by key.
#[derive(Clone, Debug)]
pub(super) struct Buckets<K> {
    all: BTreeMap<K, Bucket>,
    next_sweep: Time,
}

impl<K> Default for Buckets<K> {
    fn default() -> Buckets<K> {
        Buckets {
            all: BTreeMap::new(),
            next_sweep: Time::ZERO,
        }
    }
}

impl<K: Ord> Buckets<K> {
    /// Drops the empty buckets, if that is due. They are equivalent to new ones.
    pub fn sweep(&mut self, now: Time) {
        if self.next_sweep <= now {
            self.next_sweep = now.after_ms(limits::QUOTA_SWEEP_MS);
            self.all.retain(|_, bucket| bucket.level_at(now) > 0.0);
        }
    }

    /// Whether the key has a bucket, or the table has space for one.
    pub fn accepts(&self, key: &K) -> bool {
        self.all.len() < limits::QUOTA_BUCKETS || self.all.contains_key(key)
    }

    /// The key's bucket as of `now`. This creates it even if the table is full.
    pub fn open(&mut self, now: Time, key: K, policy: Policy) -> &mut Bucket {
        let bucket = self.all.entry(key).or_insert(Bucket::new(now, policy));
        bucket.advance(now, policy);
        bucket
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(rate: f64) -> Policy {
        Policy {
            rate,
            burst_s: 10.0,
            max_excess_s: 100.0,
        }
    }

    #[test]
    fn delay_is_the_excess_over_the_window() {
        let mut bucket = Bucket::new(Time::ZERO, policy(300.0));
        bucket.add(3_000.0);
        assert_eq!(bucket.delay_ms(0.0), 0);
        bucket.add(100.0);
        assert_eq!(bucket.delay_ms(0.0), 334);
        bucket.advance(Time::ZERO.after_ms(334), policy(300.0));
        assert_eq!(bucket.delay_ms(0.0), 0);
        bucket.add(1e12);
        assert_eq!(bucket.delay_ms(0.0), 100_000);
    }

    #[test]
    fn changed_quota_never_lengthens_a_delay() {
        let mut bucket = Bucket::new(Time::ZERO, policy(1e6));
        bucket.add(12e6);
        bucket.advance(Time::ZERO, policy(10.0));
        assert_eq!(bucket.delay_ms(0.0), 2_000);
        bucket.advance(Time::ZERO, policy(12.0));
        assert_eq!(bucket.delay_ms(0.0), 0);
    }
}
