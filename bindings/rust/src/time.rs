//! Simulates the passage of time for stored data.

use std::thread;
use std::time::Duration;

use ottla_broker::{BrokerCommand, PartitionId};
use ottla_machine::Offset;

use crate::broker::Broker;
use crate::error::Error;
use crate::error::gone;
use crate::locked;
use ottla_runtime::node::NodeHandle;

/// So many looks in a row must find that nothing changes any more: retention closes a segment with one, and drops it with the next.
const LOOKS: usize = 3;

/// How long somebody waits for copies before looking again.
const PAUSE: Duration = Duration::from_millis(1);

/// Longer durations are clamped, so that adding one to the wall clock cannot overflow.
const MAX_ADVANCE_MS: u128 = 1 << 62;

impl Broker {
    /// Applies what idle time would cause: retention, transaction timeouts, and expiry of offsets,
    /// groups and transactional ids. Connections and group members stay, and the clock is unchanged
    /// afterwards. In a cluster, all nodes must be running and connected.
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
        let _alone = locked(&self.date);
        // Opens the logs that nobody has asked for since the start.
        self.topics()?;
        let ms = by.as_millis().min(MAX_ADVANCE_MS) as i64;
        let Some(network) = &self.network else {
            let node = self.members[0].running()?;
            node.set_ahead(ms);
            let done = keep_up(std::slice::from_ref(&node));
            node.set_ahead(0);
            return done.ok_or_else(gone);
        };
        if !self.is_whole() {
            let why = "advance needs every node: start those that are stopped, and call heal";
            return Err(Error::invalid(why));
        }
        let nodes = self.members.iter().map(|member| member.running());
        let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        let set = |ms: i64| {
            for member in &self.members {
                network.set_cut_from_clients(member.id(), ms != 0);
            }
            nodes.iter().for_each(|node| node.set_ahead_with_others(ms));
        };
        set(ms);
        let done = keep_up(&nodes);
        set(0);
        done.ok_or_else(gone)
    }
}

/// Lets the nodes do their upkeep until there is none left; `None` when one is gone.
fn keep_up(nodes: &[NodeHandle]) -> Option<()> {
    let mut last = Vec::new();
    let mut same = 0;
    while same < LOOKS {
        let mut logs = Vec::new();
        for node in nodes {
            node.command(BrokerCommand::Upkeep);
        }
        for node in nodes {
            logs.extend(node.inspect_quiet(look)?);
        }
        let copied = logs.iter().all(|log| log.copied);
        if !copied {
            thread::sleep(PAUSE);
        }
        same = if copied && logs == last { same + 1 } else { 0 };
        last = logs;
    }
    Some(())
}

/// A log as upkeep changes it.
#[derive(PartialEq, Eq)]
struct Seen {
    id: PartitionId,
    start: Offset,
    end: Offset,
    /// Not led here, or in-sync replicas have all of it.
    copied: bool,
}

fn look(broker: &ottla_broker::Broker) -> Vec<Seen> {
    let logs = broker.logs().map(|log| Seen {
        id: log.id,
        start: log.log_start,
        end: log.assigned,
        copied: log.leader_epoch.is_none() || log.high_watermark == log.assigned,
    });
    logs.collect()
}
