//! A query as its thread sees it, for all of its runs.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use ottla_sql_dialect::Query;
use tokio::sync::watch;

use crate::failure::{Failure, Result};
use crate::reports::SharedReport;
use crate::worker::Worker;

/// The supervisor's order to a query's thread. It only increases.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    Run,
    /// Commit, and end.
    Finish,
    /// End without a commit.
    Abort,
}

pub(super) struct Task {
    pub worker: Arc<Worker>,
    pub query: Query,
    pub report: SharedReport,
    pub order: watch::Receiver<Order>,
    /// The most input rows in a step. A run lowers it if a step has exceeded the memory limit.
    pub max_step_rows: AtomicUsize,
}

impl Task {
    pub fn state_topic(&self) -> String {
        self.worker.state_topic(&self.query.id)
    }

    pub async fn state_topic_id(&self) -> Result<String> {
        let topic = self.worker.cluster.describe(&self.state_topic()).await;
        let id = topic.map_err(Failure::transient)?.map(|it| it.id);
        id.ok_or_else(|| Failure::transient("the state topic does not exist"))
    }

    pub fn is_finishing(&self) -> bool {
        Order::Run < *self.order.borrow()
    }

    /// Runs `work`, unless the supervisor gives this order or a higher one first.
    pub async fn until<T>(&self, order: Order, work: impl Future<Output = T>) -> Option<T> {
        let mut orders = self.order.clone();
        tokio::select! {
            biased;
            _ = orders.wait_for(|it| order <= *it) => None,
            output = work => Some(output),
        }
    }
}
