//! The names of the topics that store the coordinators' state. Not an API.

pub(super) const GROUPS_TOPIC: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
pub(super) const SHARE_STATE_TOPIC: &str = "__share_group_state";
