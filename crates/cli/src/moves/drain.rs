//! `ottla cluster drain` and `undrain`: move leadership away from brokers, and back.

use clap::Args;
use ottla_client::Blocking;
use ottla_client::admin::ListTopics;
use ottla_operations::moves::{Handover, broker_list};
use ottla_operations::units::count;

use super::applying::{lock_journal, with_session};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::flags::Confirm;
use crate::output::{Table, cell, joined};

#[derive(Args, Debug)]
#[command(about = None, long_about = None)]
pub(crate) struct Arguments {
    /// The ids of the brokers
    #[arg(value_name = "BROKER", required = true, value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// Show the new leaders and replica orders without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// Starts the drain of the brokers, or ends it.
pub(super) fn run(arguments: &Arguments, is_drained: bool, cx: &Context) -> Result {
    let journal = lock_journal(cx)?;
    let mut drains = journal.drains()?;
    for &broker in &arguments.brokers {
        if drains.brokers.insert(broker, is_drained).is_none() {
            check_first_use(broker, is_drained, cx)?;
        }
    }
    let brokers = broker_list(&arguments.brokers);
    let verb = if is_drained { "drain" } else { "undrain" };
    let plan = with_session(cx, |it| it.plan_handovers(&mut drains))?;
    let action = format!("{verb} broker {brokers}");
    if !cx.confirm(Confirm::only(arguments.dry_run), &action, &table(&plan))? {
        return Ok(());
    }
    let again = "Run the same command again to continue.";
    let left = with_session(cx, |it| it.hand_over(&journal, &mut drains));
    let mut left = left.map_err(|it| it.hint(again))?;
    left.retain(|it| it.replicas.iter().any(|id| arguments.brokers.contains(id)));
    // The next run must not take one of our orders for an original one.
    await_orders(&plan, cx)?;
    if !left.is_empty() {
        cx.out.table(&table(&left))?;
        let why = format!("cannot {action} for {}", count(left.len(), "partition"));
        let hint =
            "All other partitions are done. Resolve the problems, and run the command again.";
        return Err(Error::failed(why).hint(hint));
    }
    let moved = plan.iter().filter(|it| it.leader != it.new_leader).count();
    let state = match is_drained {
        true => "is drained and leads no partition",
        false => "is not drained any more, and leads its partitions whenever it is in sync",
    };
    cx.out.result(
        &serde_json::json!({"brokers": arguments.brokers, "drained": is_drained, "moved": moved}),
        format!(
            "Moved {}. Broker {brokers} {state}.",
            count(moved, "leader")
        ),
    )
}

/// Checks a broker that this machine has never drained.
fn check_first_use(broker: i32, is_drained: bool, cx: &Context) -> Result {
    if !is_drained {
        let rebalance = cx.connection()?.command(["cluster", "rebalance"]);
        let why = format!("this machine has no record of a drain of broker {broker}");
        return Err(Error::failed(why).hint(format!(
            "Run the command where the broker was drained, or spread the leaders with: {rebalance}"
        )));
    }
    let topics = cx.run(ListTopics { internal: true })?;
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let running = cx.cluster()?.description.brokers.iter().map(|it| &it.id);
    let mut known = running.chain(partitions.flat_map(|it| &it.replicas));
    match known.any(|it| *it == broker) {
        true => Ok(()),
        false => Err(Error::failed(format!("the cluster has no broker {broker}"))
            .hint("`ottla cluster describe` lists the brokers.")),
    }
}

/// Waits briefly until no broker reports the earlier state of a changed partition.
fn await_orders(plan: &[Handover], cx: &Context) -> Result {
    cx.await_brokers(|admin| {
        let topics = admin.run(ListTopics { internal: true }).wait();
        topics.is_ok_and(|topics| {
            !plan.iter().filter(|it| it.is_due()).any(|old| {
                let topic = topics.binary_search_by(|it| it.name.as_str().cmp(&old.id.topic));
                let now = topic.map(|at| topics[at].partitions.get(old.id.partition as usize));
                now.ok().flatten().is_some_and(|it| {
                    it.replicas != old.new_replicas || it.leader != old.new_leader
                })
            })
        })
    })
}

fn table(handovers: &[Handover]) -> Table {
    let header = ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "PROBLEM"];
    let change = |old: String, new: String| match old == new {
        true => old,
        false => format!("{old} -> {new}"),
    };
    let table = Table::of(handovers, header, |it| {
        [
            it.id.topic.to_string(),
            it.id.partition.to_string(),
            change(cell(it.leader), cell(it.new_leader)),
            change(joined(&it.replicas), joined(&it.new_replicas)),
            cell(it.problem),
        ]
    });
    table.optional(&["PROBLEM"])
}
