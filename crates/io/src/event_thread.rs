//! A thread that runs one future on a runtime of its own. `simulated/event_thread.rs` replaces it
//! with a task in a network simulator.

use std::io;
use std::sync::mpsc::sync_channel;
use std::thread::{self, JoinHandle};

use tokio::runtime::Builder;
use tokio::task::unconstrained;

/// Dropping it waits until the future has completed and has been dropped.
#[derive(Debug)]
pub(crate) struct EventThread(Option<JoinHandle<()>>);

impl EventThread {
    /// Starts the thread, which inherits the caller's signal mask. The runtime polls its sockets
    /// between any two polls of the future.
    pub(crate) fn start(
        name: String,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<EventThread> {
        let (started, result) = sync_channel(1);
        let thread = thread::Builder::new().name(name).spawn(move || {
            // The caller waits for either message.
            match Builder::new_current_thread().enable_io().build() {
                Ok(runtime) => {
                    let _ = started.send(Ok(()));
                    runtime.block_on(unconstrained(future));
                }
                Err(error) => {
                    let _ = started.send(Err(error));
                }
            }
        })?;
        let thread = EventThread(Some(thread));
        result.recv().map_err(io::Error::other)??;
        Ok(thread)
    }
}

impl Drop for EventThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            // The future reports its own panics.
            let _ = thread.join();
        }
    }
}
