//! Simulates the passage of time for stored data.

use std::thread;
use std::time::Duration;

use ottla_broker::{BrokerCommand, PartitionId};
use ottla_machine::Offset;

use crate::broker::Broker;
use crate::error::Error;
use crate::error::stopped_error;
use crate::locked;
use ottla_runtime::node::NodeHandle;

/// The number of consecutive passes without a change. Retention rolls a segment in one pass and
/// deletes it in the next.
const STABLE_PASSES: usize = 3;

/// How long to wait for replication before the next pass.
const BACKOFF: Duration = Duration::from_millis(1);

/// Longer durations are clamped, so that adding one to the wall clock cannot overflow.
const MAX_ADVANCE_MS: u128 = 1 << 62;

impl Broker {
    /// Applies what idle time would cause: retention, transaction timeouts, and expiry of offsets,
    /// groups, transactional ids and share consumers' record locks. Connections and group members
    /// stay, and the clock is unchanged afterwards. In a cluster, all nodes must be running and
    /// connected.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let broker = ottla::Broker::new()?;
    /// broker.produce("orders", "a letter")?;
    /// broker.advance(Duration::from_secs(8 * 24 * 3600))?; // log.retention.hours is a week
    /// assert!(broker.records("orders")?.is_empty());
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn advance(&self, by: Duration) -> Result<(), Error> {
        self.check_open()?;
        let _alone = locked(&self.clock);
        // This opens the logs that have not been used since the start.
        self.topics()?;
        let ms = by.as_millis().min(MAX_ADVANCE_MS) as i64;
        let Some(network) = &self.network else {
            let node = self.members[0].running()?;
            node.set_ahead(ms);
            let done = run_upkeep(std::slice::from_ref(&node), ms);
            node.set_ahead(0);
            return done.ok_or_else(stopped_error);
        };
        if !self.is_fully_connected() {
            let why = "advance needs every node: start those that are stopped, and call heal";
            return Err(Error::invalid(why));
        }
        let nodes = self.members.iter().map(|member| member.running());
        let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        let cut_clients = |is_cut: bool| {
            for member in &self.members {
                network.set_cut_from_clients(member.id(), is_cut);
            }
        };
        cut_clients(true);
        nodes.iter().for_each(|node| node.set_ahead_with_others(ms));
        let done = run_upkeep(&nodes, ms);
        nodes.iter().for_each(|node| node.set_ahead_with_others(0));
        cut_clients(false);
        done.ok_or_else(stopped_error)
    }
}

/// Runs the nodes' periodic work until the logs stop changing. Returns `None` if a node has
/// stopped.
fn run_upkeep(nodes: &[NodeHandle], within_ms: i64) -> Option<()> {
    for node in nodes {
        node.command(BrokerCommand::ExpireRecordLocks { within_ms });
    }
    let mut last = Vec::new();
    let mut same = 0;
    while same < STABLE_PASSES {
        let mut logs = Vec::new();
        for node in nodes {
            node.command(BrokerCommand::Upkeep);
        }
        for node in nodes {
            logs.extend(node.inspect_quiet(log_offsets)?);
        }
        let replicated = logs.iter().all(|log| log.replicated);
        if !replicated {
            thread::sleep(BACKOFF);
        }
        same = if replicated && logs == last {
            same + 1
        } else {
            0
        };
        last = logs;
    }
    Some(())
}

/// The offsets of a log that periodic work can change.
#[derive(PartialEq, Eq)]
struct LogOffsets {
    id: PartitionId,
    start: Offset,
    end: Offset,
    /// Whether the ISR has all of the log, and knows its start. Always true on a follower.
    replicated: bool,
}

fn log_offsets(broker: &ottla_broker::Broker) -> Vec<LogOffsets> {
    let logs = broker.logs().map(|log| LogOffsets {
        id: log.id,
        start: log.log_start,
        end: log.assigned,
        replicated: log.leader_epoch.is_none()
            || (log.high_watermark == log.assigned
                && log.followers_start().is_none_or(|it| it >= log.log_start)),
    });
    logs.collect()
}
