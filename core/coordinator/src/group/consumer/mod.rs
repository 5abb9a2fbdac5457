//! Consumer groups (KIP-848). Ottla does not serve the protocol: it describes the groups that Kafka
//! left in the log, and removes their members after one session timeout.

mod describe;
mod sessions;

pub(super) use describe::{describe, state_of};
pub(super) use sessions::{remove_members, start_sessions};
