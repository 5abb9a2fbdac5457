//! A listener that the simulator has bound.

use std::sync::Arc;

use super::Accept;

/// A bound listener.
pub struct Listener(Arc<dyn Accept>);

impl Listener {
    /// Wraps a simulator's listener.
    pub fn new(listener: impl Accept + 'static) -> Listener {
        Listener(Arc::new(listener))
    }

    pub(crate) fn into_std(self) -> Arc<dyn Accept> {
        self.0
    }
}
