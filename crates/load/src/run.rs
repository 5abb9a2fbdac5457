//! Starts the clients of a run and their threads, and closes them.

use std::panic::resume_unwind;
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Duration;

use ottla_client::{Blocking, Builder, Consumer, Error, ErrorKind, Producer};

use crate::monitor::Monitor;
use crate::plan::Plan;
use crate::receiver::Receiver;
use crate::report::{Progress, Summary};
use crate::sender::Sender;
use crate::shared::Shared;

/// A partition's values repeat after this many bytes, so a batch of the default size cannot be
/// compressed.
const DISTINCT_BYTES: usize = 1 << 20;

/// A load test. Dropping it closes its clients without waiting for their records.
pub struct Run {
    plan: Plan,
    senders: Vec<Sender>,
    receivers: Vec<Receiver>,
}

impl Run {
    /// Starts the clients, and writes one record from each producer to each partition.
    pub async fn connect(
        plan: Plan,
        producer: impl Fn() -> Builder<Producer>,
        consumer: impl Fn() -> Builder<Consumer>,
    ) -> Result<Run, Error> {
        let mut run = Run {
            plan,
            senders: Vec::new(),
            receivers: Vec::new(),
        };
        let plan = &run.plan;
        let mut values = vec![0; DISTINCT_BYTES.next_multiple_of(plan.record_bytes)];
        let id = getrandom::fill(&mut values).and_then(|()| getrandom::u64());
        let id = id.map_err(|why| broken("generate random values", why))?;
        for index in 0..plan.producers {
            let sender = Sender::new(producer().build()?, index, id, values.clone(), plan);
            run.senders.push(sender);
        }
        for index in (0..plan.fan_out).flat_map(|_| 0..plan.consumers) {
            let receiver = Receiver::new(consumer().build()?, index, id, plan)?;
            run.receivers.push(receiver);
        }
        for sender in &run.senders {
            sender.prime(plan).await?;
        }
        for Sender { producer, .. } in &run.senders {
            producer.flush(producer.max_block()).await?;
        }
        for receiver in &run.receivers {
            receiver.consumer.ready(plan.stall_timeout).await?;
        }
        Ok(run)
    }

    /// Generates the load, and blocks until it has drained. It ends early once `is_interrupted`
    /// returns true, and returns `None` if that was before the measured time. It fails as soon as
    /// a record or a fetch fails.
    pub fn measure(
        mut self,
        is_interrupted: &dyn Fn() -> bool,
        on_progress: &mut dyn FnMut(&Progress),
    ) -> Result<Option<Summary>, Error> {
        let shared = &Shared::start(&self.plan);
        let mut monitor = Monitor::new(shared, is_interrupted, on_progress);
        let consumers: Vec<_> = (self.receivers.iter().map(|it| it.consumer.clone())).collect();
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for it in &mut self.receivers {
                threads.push(spawn(scope, "ottla-consumer", shared, || it.run(shared)));
            }
            for it in &mut self.senders {
                threads.push(spawn(scope, "ottla-producer", shared, || it.run(shared)));
            }
            monitor.watch();
            shared.end();
            let stopped: Vec<_> = consumers.iter().map(Consumer::stop).collect();
            for thread in threads {
                thread?.join().unwrap_or_else(|it| resume_unwind(it))?;
            }
            stopped.into_iter().collect::<Result<(), Error>>()
        })?;
        Ok(monitor.summary())
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        // These calls fail if records are outstanding, which the summary or an error has reported.
        for sender in &self.senders {
            let _reported = sender.producer.close(Duration::ZERO).wait();
        }
        for receiver in &self.receivers {
            let _reported = receiver.consumer.close(Duration::ZERO).wait();
        }
    }
}

/// Ends the run when its thread returns, panics or cannot be started.
struct EndOnDrop<'a>(&'a Shared<'a>);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

fn spawn<'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: &str,
    shared: &'scope Shared<'scope>,
    work: impl FnOnce() -> Result<(), Error> + Send + 'scope,
) -> Result<ScopedJoinHandle<'scope, Result<(), Error>>, Error> {
    let end = EndOnDrop(shared);
    let work = move || {
        let _end = end;
        work()
    };
    let thread = thread::Builder::new().name(name.to_owned());
    (thread.spawn_scoped(scope, work)).map_err(|why| broken("start a thread", why))
}

fn broken(what: &str, why: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Broken, format!("cannot {what}: {why}"))
}
