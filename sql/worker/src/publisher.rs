//! Copies the reports of this worker's queries to the status topic, outside of any transaction.
//! A failed write only waits for the next one, which delays the watermark of the output's readers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use ottla_client::{Error, Message, Producer};
use ottla_sql_query::{QueryState, QueryStatus};
use tokio::time::sleep;

use crate::log;
use crate::worker::Worker;

/// A change of the state, or of the offsets that a join waits for, appears within this time.
const TICK: Duration = Duration::from_millis(100);
/// Other changes wait for this long, because the lag changes all the time.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Publisher<'a> {
    worker: &'a Worker,
    producer: Producer,
    topic: String,
    published: RefCell<BTreeMap<String, (Instant, QueryStatus)>>,
}

impl<'a> Publisher<'a> {
    pub fn new(worker: &'a Worker) -> Result<Publisher<'a>, Error> {
        // A late status could replace that of the query's next owner.
        let producer = (worker.cluster.producer())
            .set("max.block.ms", TIMEOUT.as_millis())
            .set("delivery.timeout.ms", TIMEOUT.as_millis());
        Ok(Publisher {
            worker,
            producer: producer.build()?,
            topic: worker.cluster.service().status_topic(),
            published: RefCell::default(),
        })
    }

    pub async fn run(&self) -> Infallible {
        let mut is_failing = false;
        loop {
            sleep(TICK).await;
            let due = self.take_due();
            if due.is_empty() {
                continue;
            }
            let result = self.send(due).await;
            if let Err(error) = &result {
                self.published.borrow_mut().clear();
                if !is_failing {
                    log::warn(format_args!("cannot publish the queries' status: {error}"));
                }
                sleep(INTERVAL).await;
            }
            is_failing = result.is_err();
        }
    }

    fn take_due(&self) -> Vec<Message> {
        let (mut published, mut due) = (self.published.borrow_mut(), Vec::new());
        for (id, report) in self.worker.reports.all() {
            let status = report.status(&self.worker.name);
            let is_due = published.get(&id).is_none_or(|(at, last)| {
                let delay = match status == *last {
                    true => QueryStatus::HEARTBEAT,
                    false => INTERVAL,
                };
                let is_caught_up = |it: &QueryStatus| it.output_time.map(|it| it.is_caught_up);
                status.state != last.state
                    || (report.is_awaited && status.input_offsets != last.input_offsets)
                    || is_caught_up(&status) != is_caught_up(last)
                    || delay <= at.elapsed()
            });
            if is_due {
                due.push(status.to_message(&id));
                published.insert(id, (Instant::now(), status));
            }
        }
        due
    }

    /// Stops reporting on a query that another worker may own by now.
    pub fn forget(&self, id: &str) -> Option<QueryStatus> {
        self.published.borrow_mut().remove(id);
        let report = self.worker.reports.remove(id)?;
        Some(report.status(&self.worker.name))
    }

    /// Reports that no worker runs these queries. Call it before the group can reassign them.
    pub async fn release(&self, ids: &[String]) {
        let waiting = ids.iter().filter_map(|id| {
            let mut status = self.forget(id)?;
            (status.state, status.worker, status.lag) = (QueryState::Waiting, None, None);
            Some(status.to_message(id))
        });
        if let Err(error) = self.send(waiting.collect()).await {
            log::warn(format_args!("cannot publish the queries' status: {error}"));
        }
    }

    /// Removes the status of a dropped query.
    pub async fn delete(&self, id: &str) -> Result<(), Error> {
        self.send(vec![Message::tombstone(id.to_owned())]).await
    }

    async fn send(&self, messages: Vec<Message>) -> Result<(), Error> {
        for message in messages {
            self.producer.send(&self.topic, message).await?;
        }
        self.producer.flush(TIMEOUT).await
    }
}
