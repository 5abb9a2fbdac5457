//! The buckets of users and client ids (KIP-13, KIP-55, KIP-124, KIP-599). Each lookup reads the
//! quota from the current image, so a change applies to the next request.
//!
//! When a table is full, new client ids share one bucket per user, and new users share one bucket.
//! Names that have a quota of their own always get their own bucket.

use std::borrow::Cow;

use ottla_machine::Time;
use ottla_metadata::config::StaticConfig;
use ottla_metadata::quota::{QuotaKey, QuotaLevel, Quotas};

use super::bucket::{Bucket, Buckets, Policy};
use crate::limits;
use crate::request::caller::Principal;

/// CPU nanoseconds per second in one percent of a thread.
const NS_PER_PERCENT: f64 = 1e7;

/// The client to which a request is charged.
#[derive(Clone, Debug)]
pub(crate) struct Payer<'a> {
    pub principal: &'a Principal,
    pub client_id: Cow<'a, str>,
}

/// A delay, with the quota that has caused it.
#[derive(Clone, Debug)]
pub(crate) struct Throttle {
    pub key: QuotaKey,
    pub delay_ms: i32,
    client_id: Box<str>,
    /// The value of the quota, if this node knows it.
    quota: Option<f64>,
}

impl Throttle {
    pub fn new(quotas: &Quotas, payer: &Payer<'_>, key: QuotaKey, delay_ms: i32) -> Throttle {
        let quota = quotas.for_client(payer.principal.parts().1, &payer.client_id, key);
        Throttle {
            key,
            delay_ms,
            client_id: (*payer.client_id).into(),
            quota: quota.map(|it| it.value),
        }
    }

    /// Whether the quota has since been raised or removed.
    pub fn is_lifted(&self, quotas: &Quotas, principal: &Principal) -> bool {
        let now = quotas.for_client(principal.parts().1, &self.client_id, self.key);
        (self.quota).is_some_and(|then| now.is_none_or(|now| then < now.value))
    }
}

/// A user or a client id as part of a bucket's key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Member<T> {
    /// The quota is shared by all names.
    All,
    One(T),
    /// The names for which the table had no space.
    Overflow,
}

type BucketKey = (QuotaKey, Member<Principal>, Member<Box<str>>);

/// The usage of all clients.
#[derive(Clone, Debug)]
pub(crate) struct ClientQuotas {
    /// The buckets of client ids that match a default. Clients can create these at will.
    by_client_id: Buckets<BucketKey>,
    by_user: Buckets<BucketKey>,
    window_s: f64,
    burst_s: f64,
    mutation_burst_s: f64,
}

/// A client's bucket for one quota. Amounts are bytes, CPU nanoseconds or partitions.
pub(crate) struct Account<'a> {
    bucket: &'a mut Bucket,
    max_delay_ms: i32,
}

impl Account<'_> {
    /// Adds usage, and returns the delay. A negative amount is a refund.
    pub fn charge(&mut self, amount: f64) -> i32 {
        self.bucket.add(amount);
        self.delay_ms(0.0)
    }

    /// The time until `amount` fits. More than the burst fits into an empty bucket, so that a large
    /// batch is not withheld forever.
    pub fn delay_ms(&self, amount: f64) -> i32 {
        let delay_ms = self.bucket.delay_ms(amount.min(self.burst()));
        delay_ms.min(self.max_delay_ms)
    }

    /// The amount that an idle client may use without a delay.
    pub fn burst(&self) -> f64 {
        self.bucket.burst()
    }
}

/// The length of one quota window and the burst, in seconds. Kafka measures a rate over all windows
/// but the current one.
pub(super) fn windows(statics: &StaticConfig) -> (f64, f64) {
    let window_s = statics.integer("quota.window.size.seconds") as f64;
    let full_windows = (statics.integer("quota.window.num") - 1).max(1);
    (window_s, window_s * full_windows as f64)
}

impl ClientQuotas {
    pub fn new(statics: &StaticConfig) -> ClientQuotas {
        let (window_s, burst_s) = windows(statics);
        ClientQuotas {
            by_client_id: Buckets::default(),
            by_user: Buckets::default(),
            window_s,
            burst_s,
            mutation_burst_s: statics.integer("controller.quota.window.num") as f64
                * statics.integer("controller.quota.window.size.seconds") as f64,
        }
    }

    /// The client's account, if it has this quota.
    pub fn account(
        &mut self,
        now: Time,
        quotas: &Quotas,
        payer: &Payer<'_>,
        key: QuotaKey,
    ) -> Option<Account<'_>> {
        let quota = quotas.for_client(payer.principal.parts().1, &payer.client_id, key)?;
        let (policy, max_delay_ms) = self.policy(key, quota.value);
        self.by_client_id.sweep(now);
        self.by_user.sweep(now);
        let user = match quota.user {
            QuotaLevel::Absent => Member::All,
            _ => Member::One(payer.principal.clone()),
        };
        let client_id = match quota.client_id {
            QuotaLevel::Absent => Member::All,
            QuotaLevel::Named => Member::One((*payer.client_id).into()),
            QuotaLevel::Default => Member::One(shortened(&payer.client_id).into()),
        };
        let mut name = (key, user, client_id);
        let is_chosen = quota.client_id == QuotaLevel::Default;
        let buckets = if is_chosen && self.by_client_id.accepts(&name) {
            &mut self.by_client_id
        } else {
            if is_chosen {
                name.2 = Member::Overflow;
            }
            if quota.user == QuotaLevel::Default && !self.by_user.accepts(&name) {
                name.1 = Member::Overflow;
            }
            &mut self.by_user
        };
        Some(Account {
            bucket: buckets.open(now, name, policy),
            max_delay_ms,
        })
    }

    /// The policy of a quota, and its longest delay.
    fn policy(&self, key: QuotaKey, value: f64) -> (Policy, i32) {
        let longest_s = limits::LONGEST_THROTTLE_S;
        let (rate, burst_s, max_excess_s, max_delay_s) = match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => {
                (value, self.burst_s, longest_s, longest_s)
            }
            // As in Kafka, a delay is at most one window, so that heartbeats still get through.
            QuotaKey::RequestPercentage => {
                let rate = value * NS_PER_PERCENT;
                (rate, self.burst_s, self.burst_s, self.window_s)
            }
            QuotaKey::ControllerMutationRate => {
                (value, self.mutation_burst_s, longest_s, longest_s)
            }
        };
        let policy = Policy {
            // Any positive double is a valid quota, and the arithmetic must stay finite.
            rate: rate.clamp(1e-9, 1e18),
            burst_s,
            max_excess_s,
            // A fetch waits before it is charged, and Kafka's mutation quota forgets nothing.
            forgets: key == QuotaKey::ProducerByteRate,
        };
        (policy, (max_delay_s * 1000.0) as i32)
    }

    /// Forgets all usage.
    pub fn clear(&mut self) {
        (self.by_client_id, self.by_user) = Default::default();
    }

    pub fn buckets(&self) -> usize {
        self.by_client_id.len() + self.by_user.len()
    }
}

fn shortened(client_id: &str) -> &str {
    let mut ends = client_id.char_indices().map(|(at, _)| at);
    let end = ends.find(|at| limits::QUOTA_CLIENT_ID_BYTES <= *at);
    &client_id[..end.unwrap_or(client_id.len())]
}
