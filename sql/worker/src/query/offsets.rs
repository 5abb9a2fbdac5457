//! Copies a query's committed input offsets to a consumer group, for tools that display lag.
//!
//! Recovery never starts from the copy. It only takes it as proof that the query has had state.

use std::convert::Infallible;
use std::time::Duration;

use ottla_client::admin::{AlterGroupOffsets, ListGroupOffsets, PartitionOffset};
use ottla_client::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::task::Task;
use crate::log;

const INTERVAL: Duration = Duration::from_secs(1);
/// An idle query repeats its offsets, so that they do not expire.
const RENEWAL: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) type Offsets = Vec<PartitionOffset>;

pub(super) async fn copy_continually(
    task: &Task,
    committed: &mut watch::Receiver<Offsets>,
) -> Infallible {
    let mut is_failing = false;
    loop {
        if !is_failing {
            let _is_renewal = timeout(RENEWAL, committed.changed()).await;
        }
        let offsets = committed.borrow_and_update().clone();
        let result = copy(task, offsets).await;
        if !is_failing {
            warn(task, &result);
        }
        is_failing = result.is_err();
        sleep(INTERVAL).await;
    }
}

pub(super) async fn copy_last(task: &Task, committed: &watch::Receiver<Offsets>) {
    let offsets = committed.borrow().clone();
    warn(task, &copy(task, offsets).await);
}

async fn copy(task: &Task, offsets: Offsets) -> Result<(), Error> {
    if offsets.is_empty() {
        return Ok(());
    }
    let group = task.worker.client_id_of(&task.query.id);
    let admin = task.worker.cluster.admin().with_timeout(TIMEOUT);
    admin.run(AlterGroupOffsets { group, offsets }).await
}

fn warn(task: &Task, result: &Result<(), Error>) {
    if let Err(error) = result {
        let name = &task.query.name;
        log::warn(format_args!(
            "tools will show a stale lag for query {name}: {error}"
        ));
    }
}

/// Whether any run of the query has copied its offsets.
pub(super) async fn exist(task: &Task) -> Result<bool, Error> {
    let list = ListGroupOffsets {
        group: task.worker.client_id_of(&task.query.id),
        require_stable: false,
    };
    match task.worker.cluster.admin().run(list).await {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(false),
        listed => Ok(!listed?.is_empty()),
    }
}
