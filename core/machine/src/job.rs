//! Pure, CPU-bound work on owned inputs. `io` runs a job on a worker thread; the simulator
//! completes it after a random delay.

/// Work that would take too long to do inside a step.
pub trait Job: Send + 'static {
    /// The result of the job.
    type Product: Send + 'static;

    /// Runs the job. The result must depend only on `self`.
    fn run(self) -> Self::Product;
}

/// The job type of machines that offload no work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoJob {}

impl Job for NoJob {
    type Product = NoJob;

    fn run(self) -> NoJob {
        self
    }
}
