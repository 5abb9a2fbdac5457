//! Leaky buckets, and a table of them that forgets the empty ones.
//!
//! Kafka averages samples over a window, and delays by `(rate - quota) / quota * window`. A bucket
//! whose burst is `quota * window` gives the same delay.
//!
//! A producer is charged before it waits, so each new connection can add to an excess that nobody
//! waits for. Such a bucket therefore forgets usage that is older than the window, as Kafka does.
//! Unlike in Kafka, a connection that has waited for its delay does not find a new burst.

use std::collections::BTreeMap;

use ottla_machine::Time;

use crate::limits;

/// Absorbs rounding errors, so that a client that has waited for its delay is within its quota.
const TOLERANCE_MS: f64 = 1e-3;

/// The full samples in a window. Usage is forgotten at most one sample after the window has passed.
const SAMPLES: usize = 5;

/// The parameters of a bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    /// Units per second. It must be positive.
    pub rate: f64,
    /// The burst that causes no delay, in seconds at that rate.
    pub burst_s: f64,
    /// The excess beyond which usage is forgotten, in seconds at that rate.
    pub max_excess_s: f64,
    /// Whether usage is forgotten once it is older than `burst_s`.
    pub forgets: bool,
}

/// The usage that a bucket has not forgotten.
#[derive(Clone, Debug, Default)]
struct Window {
    /// The usage in each sample, newest first.
    samples: [f64; SAMPLES + 1],
    /// The number of the newest sample since the start of the clock.
    newest: u64,
    /// The highest level that one connection can have caused by itself. It drains like the bucket.
    single: f64,
}

impl Window {
    /// Returns the level of a bucket that has drained by `drained` to `level`, as of this sample.
    fn advance(&mut self, sample: u64, drained: f64, level: f64, burst: f64) -> f64 {
        let passed = sample.saturating_sub(self.newest).min(SAMPLES as u64 + 1) as usize;
        self.samples.rotate_right(passed);
        self.samples[..passed].fill(0.0);
        self.newest = self.newest.max(sample);
        self.single = (self.single - drained).max(0.0);
        // Busy connections keep the bucket a little above its burst, and must repay that excess.
        let recent: f64 = self.samples.iter().sum();
        let remembered = level.min(recent + recent.min(burst));
        remembered.max(self.single.min(burst))
    }
}

/// The recent usage of one quota.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    level: f64,
    at: Time,
    policy: Policy,
    window: Option<Box<Window>>,
}

impl Bucket {
    pub fn new(now: Time, policy: Policy) -> Bucket {
        Bucket {
            level: 0.0,
            at: now,
            policy,
            window: policy.forgets.then(Box::default),
        }
    }

    /// Drains the bucket until `now`, and applies `policy` from then on.
    pub fn advance(&mut self, now: Time, policy: Policy) {
        let drained = self.policy.rate * now.since(self.at).as_secs_f64();
        let (mut level, burst) = ((self.level - drained).max(0.0), self.burst());
        // Usage that was within a higher quota must not become hours of delay under a lower one.
        let scale = (policy.rate / self.policy.rate).min(1.0);
        if let Some(window) = &mut self.window {
            let sample = now.since(Time::ZERO).as_secs_f64() * SAMPLES as f64 / policy.burst_s;
            level = window.advance(sample as u64, drained, level, burst);
            window.single *= scale;
        }
        (self.level, self.at, self.policy) = (level * scale, now.max(self.at), policy);
    }

    /// The units that an empty bucket takes without a delay.
    pub fn burst(&self) -> f64 {
        self.policy.rate * self.policy.burst_s
    }

    /// Adds usage. A negative amount is a refund.
    pub fn add(&mut self, amount: f64) {
        let highest = self.burst() + self.policy.rate * self.policy.max_excess_s;
        let own = (self.level.min(self.burst()) + amount).min(highest);
        if let Some(window) = &mut self.window {
            window.samples[0] += amount;
            window.single = window.single.max(own);
        }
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
            self.all.retain(|_, bucket| {
                bucket.advance(now, bucket.policy);
                bucket.level > 0.0
            });
        }
    }

    /// Whether the key has a bucket, or the table has space for one.
    pub fn accepts(&self, key: &K) -> bool {
        self.all.len() < limits::QUOTA_BUCKETS || self.all.contains_key(key)
    }

    /// The key's bucket as of `now`. This creates it even if the table is full.
    pub fn open(&mut self, now: Time, key: K, policy: Policy) -> &mut Bucket {
        let bucket = (self.all.entry(key)).or_insert_with(|| Bucket::new(now, policy));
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
            forgets: false,
        }
    }

    fn of_producers() -> Policy {
        Policy {
            forgets: true,
            ..policy(1_000.0)
        }
    }

    #[test]
    fn excess_of_many_connections_is_forgotten_after_the_window() {
        let mut bucket = Bucket::new(Time::ZERO, of_producers());
        (0..20).for_each(|_| bucket.add(5_000.0));
        assert_eq!(bucket.delay_ms(0.0), 90_000);
        bucket.advance(Time::ZERO.after_ms(9_000), of_producers());
        assert_eq!(bucket.delay_ms(0.0), 81_000);
        bucket.advance(Time::ZERO.after_ms(12_000), of_producers());
        assert_eq!(bucket.delay_ms(7_000.0), 0);
    }

    #[test]
    fn connection_that_waits_for_its_delays_gains_nothing_from_forgetting() {
        let mut rng = ottla_machine::Rng::new([7; 32]);
        let policies = [of_producers(), policy(1_000.0)];
        let (mut buckets, mut now) = (policies.map(|it| Bucket::new(Time::ZERO, it)), Time::ZERO);
        for _ in 0..2_000 {
            let amount = (rng.next_u64() % (10 << (rng.next_u64() % 13))) as f64;
            for bucket in &mut buckets {
                bucket.advance(now, bucket.policy);
                bucket.add(amount);
            }
            let [forgetting, exact] = [0, 1].map(|at| buckets[at].delay_ms(0.0));
            assert!(forgetting.abs_diff(exact) <= 1, "{forgetting} and {exact}");
            let pause_ms = rng.next_u64() % (1 << (rng.next_u64() % 15));
            now = now.after_ms(i64::from(forgetting.max(exact)) + pause_ms as i64);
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
