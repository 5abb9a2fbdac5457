//! Replaces `crates/io/src/event_thread.rs`: a network thread becomes a task of the simulated host.

use std::io;

use crate::network::spawn_local;

/// The task ends by itself, or with its host.
pub(crate) struct EventThread;

impl EventThread {
    pub(crate) fn start(
        _: String,
        future: impl Future<Output = ()> + 'static,
    ) -> io::Result<EventThread> {
        spawn_local(future);
        Ok(EventThread)
    }
}
