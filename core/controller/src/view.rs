//! The external inputs of controller decisions (node, settings and time), and their timers.

use std::sync::Arc;

use ottla_machine::{NodeId, Now, Rng, Switch, Time};
use ottla_metadata::config::StaticConfig;

use crate::ElectionType;

/// The external inputs of controller decisions.
#[derive(Clone, Debug)]
pub struct ControllerView {
    /// The node it runs on.
    pub node: NodeId,
    /// Whether the node is also a broker in the same process. That broker is alive while the
    /// controller is, and its earlier incarnation cannot be, because the directory is locked.
    pub with_broker: bool,
    /// The node's settings.
    pub statics: Arc<StaticConfig>,
    /// Where ids and places are drawn from.
    pub rng: Rng,
    /// Which planted mistake is switched on.
    pub switch: Switch,
}

/// The keys of controller deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// A broker's session has expired.
    Session(NodeId),
    /// Partitions may want other leaders.
    Elect(ElectionType),
}

/// Deadlines to set or cancel.
pub(crate) type Deadlines = Vec<(Timer, Option<Time>)>;

/// When and where something is decided.
pub(crate) struct DecisionContext<'a> {
    pub(crate) now: Now,
    pub(crate) view: &'a ControllerView,
}

impl DecisionContext<'_> {
    /// Whether this is the broker of the controller's own process.
    pub(crate) fn is_own(&self, node: NodeId) -> bool {
        self.view.with_broker && node == self.view.node
    }
}
