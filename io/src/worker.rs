//! The worker thread for CPU-bound jobs, shared by all machines on a host. It starts with the first
//! job.

use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

pub(crate) type Task = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub(crate) struct Worker {
    name: String,
    running: Option<(Sender<Task>, JoinHandle<()>)>,
}

impl Worker {
    pub(crate) fn new(name: String) -> Worker {
        Worker {
            name,
            running: None,
        }
    }

    /// Submits a task. If the thread is unavailable, runs the task on the calling thread.
    pub(crate) fn submit(&mut self, task: Task) {
        if self.running.is_none() {
            let (sender, tasks) = channel::<Task>();
            let thread = thread::Builder::new()
                .name(self.name.clone())
                .spawn(move || tasks.into_iter().for_each(|task| task()));
            match thread {
                Ok(thread) => self.running = Some((sender, thread)),
                Err(_) => return task(),
            }
        }
        if let Some((sender, _)) = &self.running
            && let Err(back) = sender.send(task)
        {
            (back.0)();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.running.take() {
            drop(sender);
            // A job that panicked has already reported that to its machine.
            let _ = thread.join();
        }
    }
}
