//! Requests that change this node's keystores or truststores, while they wait for the owner to
//! load the new stores (KIP-226). The broker itself reads no key file.
//!
//! - Loaded before stored: such a request reaches the controller only after the owner has accepted
//!   it. A broker without TLS has no such owner, and checks nothing.

use std::collections::BTreeMap;

use ottla_metadata::config::StaticConfig;

use crate::request::pending_request::{ApiCall, ReplyTarget};

/// A change of stores that waits for [`crate::BrokerCommand::StoresChecked`].
#[derive(Clone, Debug)]
pub struct StoreCheck {
    /// Identifies the change in the owner's command.
    pub id: u64,
    /// The listeners whose stores the change names.
    pub listeners: Vec<String>,
    /// The node's settings as they would be after the change.
    pub settings: StaticConfig,
}

/// The waiting requests. Each connection has at most one, because its next request waits for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreChecks {
    pub is_enabled: bool,
    /// The request that the owner has just accepted, until it has started again.
    pub accepted: Option<ReplyTarget>,
    last_id: u64,
    waiting: BTreeMap<u64, (StoreCheck, ApiCall)>,
}

impl StoreChecks {
    pub fn add(&mut self, call: ApiCall, listeners: Vec<String>, settings: StaticConfig) {
        self.last_id += 1;
        let check = StoreCheck {
            id: self.last_id,
            listeners,
            settings,
        };
        self.waiting.insert(self.last_id, (check, call));
    }

    pub fn waiting(&self) -> impl Iterator<Item = &StoreCheck> {
        self.waiting.values().map(|(check, _)| check)
    }

    pub fn take(&mut self, id: u64) -> Option<ApiCall> {
        self.waiting.remove(&id).map(|(_, call)| call)
    }
}
