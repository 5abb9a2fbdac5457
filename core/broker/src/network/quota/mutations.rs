//! What one request has been charged against `controller_mutation_rate` (KIP-599).
//!
//! A topic is charged before the controller sees it, so that concurrent requests cannot all pass,
//! and is refunded if the controller rejects it. A topic may overdraw the bucket. Clients that know
//! THROTTLING_QUOTA_EXCEEDED get it while the bucket is overdrawn, and older ones are only delayed.

use std::collections::BTreeMap;

use ottla_controller::ApiError;
use ottla_protocol::{ApiKey, ErrorCode};

use super::clients::Account;

/// The charges of one request.
#[derive(Clone, Debug)]
pub(crate) struct Mutations {
    is_strict: bool,
    /// The partitions charged for each topic, or `None` if the topic was throttled.
    topics: BTreeMap<String, Option<usize>>,
}

impl Mutations {
    pub fn new(key: ApiKey, version: i16) -> Mutations {
        let first_strict = match key {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            _ => 0,
        };
        Mutations {
            is_strict: first_strict <= version,
            topics: BTreeMap::new(),
        }
    }

    /// The error of a throttled topic.
    pub fn error() -> ApiError {
        let why = "The throttling quota has been exceeded.";
        (ErrorCode::ThrottlingQuotaExceeded, why.to_owned())
    }

    /// Charges a topic, and returns whether the controller may see it. An invalid change has no
    /// partitions, and passes in order to get its own error.
    pub fn admit(&mut self, account: &mut Account<'_>, topic: &str, partitions: usize) -> bool {
        if partitions == 0 || partitions > ottla_controller::limits::PARTITIONS_PER_REQUEST {
            return true;
        }
        let charged = self.topics.entry(topic.to_owned()).or_insert_with(|| {
            if self.is_strict && account.delay_ms(0.0) > 0 {
                return None;
            }
            account.charge(partitions as f64);
            Some(partitions)
        });
        charged.is_some()
    }

    pub fn is_throttled(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(Option::is_none)
    }

    /// The topics that were not admitted.
    pub fn throttled(&self) -> impl Iterator<Item = &str> {
        let throttled = self.topics.iter().filter(|(_, it)| it.is_none());
        throttled.map(|(name, _)| &**name)
    }

    /// Refunds all topics but the `changed` ones, and returns the delay to report.
    pub fn finish<'a>(
        mut self,
        account: &mut Account<'_>,
        changed: impl Iterator<Item = &'a str>,
    ) -> i32 {
        let changed = changed.filter_map(|name| self.topics.remove(name).flatten());
        let has_changed = changed.count() > 0;
        let unused: usize = self.topics.values().flatten().sum();
        let delay_ms = account.charge(-(unused as f64));
        let is_delayed = match self.is_strict {
            true => self.throttled().next().is_some(),
            false => has_changed,
        };
        if is_delayed { delay_ms } else { 0 }
    }
}
