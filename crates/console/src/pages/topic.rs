//! One topic: its throughput, partitions and consumers.

use maud::{Markup, html};
use ottla_client::TopicPartition;
use ottla_client::admin::{PartitionDescription, TopicDescription};
use ottla_operations::doctor::STANDBY_LATE_MS;
use ottla_operations::snapshot::{Offsets, Snapshot, Unsynced};
use ottla_operations::tiered::RemoteState;
use ottla_operations::units::duration;

use super::cells::{group_state, lag_text, latest, replication};
use super::topics::replication_factor;
use crate::fields::link;
use crate::limits::PAGE_ROWS;
use crate::problem::Problem;
use crate::response::Response;
use crate::sample::{Sample, Standby};
use crate::view::chart::chart;
use crate::view::format::{count, number, or_unknown, size};
use crate::view::layout::{Frame, live};
use crate::view::listing::{Column, Key, listing};
use crate::view::widgets::{Tone, badge, card, empty, group_link, notice, stat, table};
use crate::visit::Visit;

const TABS: [(&str, &str); 3] = [
    ("/topic", "Overview"),
    ("/topic/records", "Records"),
    ("/topic/settings", "Settings"),
];

const COLUMNS: [Column; 7] = [
    ("partition", "Partition"),
    ("leader", "Leader"),
    ("", "Replicas"),
    ("", "#Start offset"),
    ("end", "#End offset"),
    ("records", "#Records"),
    ("size", "#Size"),
];

/// The heading and the tabs that all pages of a topic share.
pub fn respond(visit: &Visit, name: &str, content: Markup) -> Result<Response, Problem> {
    let link = |path| link(path, &[("name", name)]);
    let buttons = html! {
        a.button href=(link("/topic/partitions")) { "Add partitions" }
        a.button href=(link("/topic/empty")) { "Empty" }
        a.button href=(link("/topic/delete")) { "Delete" }
        a.button.primary href=(link("/topic/produce")) { "Produce" }
    };
    let content = html! {
        nav.tabs aria-label="Topic" {
            @for (path, title) in TABS {
                a href=(link(path)) aria-current=[(visit.path == path).then_some("page")] { (title) }
            }
        }
        (content)
    };
    Frame::new(name)
        .under("Topics", "/topics")
        .buttons(buttons)
        .respond(visit, content)
}

pub fn find<'a>(sample: &'a Sample, name: &str) -> Result<&'a TopicDescription, Problem> {
    let missing = || {
        Problem::not_found(format!(
            "Topic {name} does not exist, or you may not describe it."
        ))
    };
    sample.snapshot.topics.get(name).ok_or_else(missing)
}

pub fn page(visit: &Visit, sample: &Sample) -> Result<Response, Problem> {
    let name = visit.fields.required("name")?;
    let (topic, state) = (find(sample, name)?, visit.monitor().state());
    let (totals, rate) = (&sample.topics[name], state.history.topics.get(name));
    let replicas = format!("on each of {}", count(replication_factor(topic), "replica"));
    let content = html! {
        @if let Some(reason) = sample.unsynced.get(name) { (unsynced(reason)) }
        @if let Some(it) = sample.standbys.get(name) { (standby(it)) }
        dl.stats {
            (stat("Partitions", number(totals.partitions), replication(totals)))
            (stat("Records", or_unknown(totals.records, number), (Tone::Neutral, "from start to end offset")))
            (stat("Size", or_unknown(totals.bytes, size), (Tone::Neutral, replicas)))
            (stat("Throughput", latest(rate), (Tone::Neutral, "records per second")))
            (remote(&sample.snapshot, name))
        }
        .columns {
            (card("Throughput", "records per second", chart(rate, "records/s", &state.activity.marks())))
            (card("Groups", "", groups(&sample.snapshot, name)))
        }
        (card("Partitions", "Struck-out replicas are not in sync", partitions(visit, &sample.snapshot, topic)))
    };
    respond(visit, name, live(content))
}

fn unsynced(reason: &Unsynced) -> Markup {
    let content = html! {
        "A power failure can lose this topic's latest records: "
        @match reason {
            Unsynced::Topic => { "it has " code { "flush.on.ack=false" } "." }
            Unsynced::Brokers(ids) => {
                "it has replicas on " (count(ids.len(), "broker")) " with " code { "log.flush.on.ack=false" } "."
            }
        }
    };
    notice(Tone::Warn, content)
}

/// What a promotion would lose.
fn standby(Standby { source, ages }: &Standby) -> Markup {
    let is_current = ages
        .iter()
        .all(|age| age.is_some_and(|it| it <= STANDBY_LATE_MS));
    let [records, groups] = ages.map(|age| age.map_or("unknown".to_owned(), duration));
    let content = html! {
        "This topic is a standby of " code { (source) } ", and rejects writes until "
        code { "ottla topic promote" } ". Lag: " (records) ". Age of the group offsets: " (groups) "."
    };
    notice(
        if is_current {
            Tone::Neutral
        } else {
            Tone::Warn
        },
        content,
    )
}

fn groups(snapshot: &Snapshot, topic: &str) -> Markup {
    let rows = snapshot.groups.iter().filter_map(|(id, group)| {
        let offsets = group.offsets.iter().filter(|it| it.topic == topic);
        let unread = group.uncommitted.iter().filter(|it| *it.0.topic == *topic);
        if offsets.clone().next().is_none() && unread.clone().next().is_none() {
            return None;
        }
        let lag = offsets.filter_map(|it| it.lag).reduce(i64::saturating_add);
        let most = unread.map(|it| *it.1).chain(lag).reduce(i64::saturating_add);
        Some(html! {
            tr { td.name { (group_link(id)) } td { (group_state(&group.description.state)) } td.number { (lag_text(lag, most)) } }
        })
    });
    let rows: Vec<Markup> = rows.take(PAGE_ROWS).collect();
    match rows.is_empty() {
        true => empty(
            "No groups",
            "A group appears here when it reads this topic.",
            "",
        ),
        false => table(
            "Groups",
            &["Group", "State", "#Lag"],
            html! { @for row in rows { (row) } },
        ),
    }
}

struct Row<'a> {
    partition: &'a PartitionDescription,
    offsets: Option<&'a Offsets>,
    bytes: Option<i64>,
}

fn partitions(visit: &Visit, snapshot: &Snapshot, topic: &TopicDescription) -> Markup {
    let sizes = snapshot.sizes();
    let rows = topic.partitions.iter().map(|partition| {
        let id = TopicPartition::new(topic.name.as_str(), partition.partition);
        Row {
            partition,
            offsets: snapshot.offsets.get(&id),
            bytes: sizes.get(&id).copied(),
        }
    });
    listing(visit, ("Partitions", &COLUMNS), rows.collect(), key, cells)
}

fn key<'a>(row: &'a Row<'_>, column: &str) -> Key<'a> {
    Key::Number(match column {
        "leader" => row.partition.leader.map(i64::from),
        "end" => row.offsets.map(|it| it.end),
        "records" => row.offsets.map(|it| it.end.saturating_sub(it.start)),
        "size" => row.bytes,
        _ => Some(row.partition.partition.into()),
    })
}

fn cells(
    Row {
        partition,
        offsets,
        bytes,
    }: &Row<'_>,
) -> Markup {
    html! {
        td { (partition.partition) }
        td { @if let Some(id) = partition.leader { "Broker " (id) } @else { (badge(Tone::Bad, "No leader")) } }
        td {
            @for id in &partition.replicas {
                @if partition.isr.contains(id) { span.chip.neutral { (id) } }
                @else { span.chip.bad { (id) span.unseen { " is not in sync" } } }
            }
        }
        td.number { (or_unknown(offsets.map(|it| it.start), number)) }
        td.number { (or_unknown(offsets.map(|it| it.end), number)) }
        td.number { (or_unknown(offsets.map(|it| it.end.saturating_sub(it.start)), number)) }
        td.number { (or_unknown(*bytes, size)) }
    }
}

/// The topic's size in the object store and its upload lag, if it is tiered.
fn remote(snapshot: &Snapshot, topic: &str) -> Markup {
    let [first, last] = [0, i32::MAX].map(|index| TopicPartition::new(topic, index));
    let partitions = snapshot.remote.range(first..=last).map(|(_, it)| *it);
    let Some(total) = RemoteState::total(partitions) else {
        return html! {};
    };
    let bytes = |bytes: Option<u64>| bytes.map_or("unknown".into(), |it| size(it as _));
    let pending = format!("{} not uploaded yet", bytes(total.pending_bytes));
    html! {
        (stat("Remote size", bytes(total.remote_bytes), (Tone::Neutral, "in the object store")))
        (stat("Upload lag", or_unknown(total.upload_lag_ms, duration), (Tone::Neutral, pending)))
    }
}
