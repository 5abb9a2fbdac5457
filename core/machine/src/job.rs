//! Pure, CPU-bound work on owned inputs. `io` runs a job on a worker thread; the simulator
//! completes it after a random delay.

/// Work that would take too long to do inside a step.
pub trait Job: Send + 'static {
    /// The result of the job.
    type Product: Send + 'static;

    /// Runs the job. The result must depend only on `self`.
    fn run(self) -> Self::Product;

    /// The estimated running time, as the number of bytes that take as long to copy. The driver
    /// hands cheap jobs to a thread together. By default, a job runs on its own.
    fn cost(&self) -> usize {
        usize::MAX
    }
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
