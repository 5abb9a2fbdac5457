//! A network thread becomes a task of the simulated host.

use std::io;

use tokio::task::unconstrained;

use super::simulator;

/// The task ends by itself, or with its host.
pub(crate) struct EventThread;

impl EventThread {
    pub(crate) fn start(
        _name: String,
        future: impl Future<Output = ()> + 'static,
    ) -> io::Result<EventThread> {
        simulator().spawn(Box::pin(unconstrained(future)));
        Ok(EventThread)
    }
}
