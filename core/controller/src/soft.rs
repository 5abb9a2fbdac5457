//! Controller state that is not in the log. It is discarded when the leader term ends.

use ottla_machine::Rng;

use crate::sessions::BrokerSessions;

/// A leader term's state that is not in the log.
#[derive(Clone, Debug)]
pub struct ControllerSoftState {
    pub(crate) rng: Rng,
    pub(crate) sessions: BrokerSessions,
    /// Whether the periodic leader elections have started.
    pub(crate) balances_leaders: bool,
}
