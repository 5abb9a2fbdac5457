//! Shows a plan: its moves, and each broker's load before and after them.

use std::collections::{BTreeMap, BTreeSet};

use ottla_operations::moves::{BrokerState, Layout, Move, broker_list};
use ottla_operations::units::{bytes, count, duration};
use serde::Serialize;

use crate::context::Context;
use crate::error::Result;
use crate::output::Table;

/// The moves that the table for people lists.
const SHOWN_MOVES: usize = 20;

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    from: &'a [i32],
    to: &'a [i32],
    bytes_to_copy: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    log_dirs: &'a BTreeMap<i32, String>,
}

/// One row per move.
pub(super) fn moves_table<'a>(moves: impl IntoIterator<Item = &'a Move>) -> Table {
    let rows = moves.into_iter().map(|it| Row {
        topic: &it.id.topic,
        partition: it.id.partition,
        from: &it.from,
        to: &it.to,
        bytes_to_copy: it.bytes_to_copy(),
        log_dirs: &it.log_dirs,
    });
    let header = ["TOPIC", "PARTITION", "FROM", "TO", "COPY", "DIRECTORIES"];
    let table = Table::of(rows, header, |it| {
        let dirs = it.log_dirs.iter().map(|(id, path)| format!("{id}:{path}"));
        [
            it.topic.to_owned(),
            it.partition.to_string(),
            format!("[{}]", broker_list(it.from)),
            format!("[{}]", broker_list(it.to)),
            bytes(it.bytes_to_copy),
            Vec::from_iter(dirs).join(" "),
        ]
    });
    table.optional(&["DIRECTORIES"])
}

/// Prints the moves, the loads and a summary.
pub(super) fn show(cx: &Context, layout: &Layout, moves: &[Move], throttle: Option<u64>) -> Result {
    if cx.out.is_json() {
        return cx.out.table(&moves_table(moves));
    }
    if moves.is_empty() {
        return Ok(());
    }
    let mut largest: Vec<&Move> = moves.iter().collect();
    if SHOWN_MOVES < moves.len() {
        largest.sort_by_key(|it| std::cmp::Reverse(it.bytes_to_copy()));
        largest.truncate(SHOWN_MOVES);
    }
    cx.out.table(&moves_table(largest))?;
    if let more @ 1.. = moves.len().saturating_sub(SHOWN_MOVES) {
        cx.out
            .line(format!("... and {more} more; --json lists all"))?;
    }
    cx.out.section(&loads_table(layout, moves))?;
    cx.out.line("")?;
    cx.out.line(summary(moves, throttle))
}

fn loads_table(layout: &Layout, moves: &[Move]) -> Table {
    let (before, after) = (layout.loads(), layout.after(moves).loads());
    let change = |old: String, new: String| match old == new {
        true => old,
        false => format!("{old} -> {new}"),
    };
    let header = ["BROKER", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE"];
    let table = Table::of(layout.brokers.keys(), header, |id| {
        let (broker, old, new) = (&layout.brokers[id], before[id], after[id]);
        let state = match broker.state {
            BrokerState::Up => "",
            BrokerState::Cordoned => "cordoned",
            BrokerState::Down => "down",
        };
        [
            id.to_string(),
            broker.rack.clone().unwrap_or_default(),
            state.to_owned(),
            change(old.replicas.to_string(), new.replicas.to_string()),
            change(old.leaders.to_string(), new.leaders.to_string()),
            change(bytes(old.bytes), bytes(new.bytes)),
        ]
    });
    table.optional(&["RACK", "STATE"])
}

fn summary(moves: &[Move], throttle: Option<u64>) -> String {
    let mut incoming: BTreeMap<i32, u64> = BTreeMap::new();
    for it in moves {
        it.added()
            .for_each(|id| *incoming.entry(id).or_default() += it.bytes);
    }
    let (partitions, total) = (count(moves.len(), "partition"), incoming.values().sum());
    let summary = format!("The plan changes {partitions} and copies {}.", bytes(total));
    let most = incoming.into_values().max().unwrap_or(0);
    match throttle.filter(|rate| *rate <= most) {
        Some(rate) => {
            let ms = i64::try_from(most / rate)
                .unwrap_or(i64::MAX)
                .saturating_mul(1000);
            let (rate, time) = (bytes(rate), duration(ms));
            format!("{summary} At {rate}/s per broker, that takes at least {time}.")
        }
        None => summary,
    }
}

/// Warns about the brokers and partitions that the planner has to leave out.
pub(super) fn warn_about_exclusions(
    cx: &Context,
    layout: &Layout,
    drain: &BTreeSet<i32>,
) -> Result {
    for (id, broker) in layout.brokers.iter().filter(|it| !drain.contains(it.0)) {
        let (id, connection) = (id.to_string(), cx.connection()?);
        match broker.state {
            BrokerState::Up => {}
            BrokerState::Cordoned => cx.out.warn(format!(
                "broker {id} gets no replicas, because its log directories are cordoned or \
                 offline; to uncordon them: {}",
                connection.command([
                    "cluster",
                    "config",
                    "--broker",
                    &id,
                    "--unset",
                    "cordoned.log.dirs"
                ])
            )),
            BrokerState::Down => cx.out.warn(format!(
                "broker {id} is down, so its partitions are not balanced; if it is lost: {}",
                connection.command(["cluster", "decommission", &id])
            )),
        }
    }
    let offline = layout.partitions.values().filter(|it| it.isr.is_empty());
    if let offline @ 1.. = offline.count() {
        let partitions = count(offline, "partition");
        cx.out
            .warn(format!("the plan leaves out {partitions} without a leader"));
    }
    Ok(())
}
