//! The external inputs of transaction decisions, and their timer keys.

use std::sync::Arc;

use ottla_machine::{LeaderEpoch, Switch, Ticket};
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;
use ottla_metadata::levels::TRANSACTION_VERSION;

/// The external inputs of transaction decisions.
#[derive(Clone, Debug)]
pub struct TransactionView {
    /// The committed metadata.
    pub image: Arc<Image>,
    /// The node's settings.
    pub settings: Arc<TransactionCoordinatorConfig>,
    /// The leader epoch of the coordinator's partition.
    pub epoch: LeaderEpoch,
    /// The simulator's planted bug and limits.
    pub switch: Switch,
}

impl TransactionView {
    /// The cluster's `transaction.version`.
    pub fn transaction_version(&self) -> i16 {
        self.image.feature(TRANSACTION_VERSION)
    }
}

/// The node's transaction coordinator settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionCoordinatorConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiry_interval_ms: i64,
}

impl TransactionCoordinatorConfig {
    /// Reads the settings from the static configuration.
    pub fn new(statics: &StaticConfig) -> TransactionCoordinatorConfig {
        let max = i32::try_from(statics.integer("transaction.max.timeout.ms"));
        TransactionCoordinatorConfig {
            max_timeout_ms: max.unwrap_or(i32::MAX),
            id_expiration_ms: statics.integer("transactional.id.expiration.ms"),
            expiry_interval_ms: statics
                .integer("transaction.remove.expired.transaction.cleanup.interval.ms"),
        }
    }
}

/// The keys of transaction deadlines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The transaction timeout.
    Timeout(Arc<str>),
    /// Writes the completion once every partition has its marker.
    Completion(Arc<str>),
    /// Resumes requests that waited for a transaction to complete.
    Resume(Arc<str>),
    /// Times out requests that wait for a transaction to complete.
    MarkerWait(Arc<str>),
    /// The next check for unused ids.
    Expiry,
    /// Continues a long listing.
    List(Ticket),
}
