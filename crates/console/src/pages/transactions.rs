//! The transactional ids, and aborting an open transaction.

use maud::{Markup, html};
use ottla_client::admin::{FenceProducer, TransactionDescription};
use ottla_operations::snapshot::Part;

use super::cells::gap;
use crate::fields::link;
use crate::problem::Problem;
use crate::response::Response;
use crate::sample::Sample;
use crate::view::action::Action;
use crate::view::format::{ago, number, or_unknown, printable, span};
use crate::view::layout::{Frame, live};
use crate::view::listing::{Column, Key, listing, matcher, search_box};
use crate::view::widgets::{Tone, badge, empty, notice};
use crate::visit::Visit;

const COLUMNS: [Column; 7] = [
    ("id", "Transactional id"),
    ("state", "State"),
    ("", "#Producer id / epoch"),
    ("start", "#Started"),
    ("", "#Timeout"),
    ("", "#Partitions"),
    ("", ""),
];

pub fn page(visit: &Visit, sample: &Sample) -> Result<Response, Problem> {
    let (snapshot, matches) = (&sample.snapshot, matcher(visit));
    let rows = snapshot
        .transactions
        .values()
        .filter(|it| matches(&it.transactional_id));
    let list = match snapshot.transactions.is_empty() {
        true => empty(
            "No transactions",
            "A producer appears here when it starts with a transactional.id.",
            "",
        ),
        false => listing(
            visit,
            ("Transactions", &COLUMNS),
            rows.collect(),
            key,
            |it| cells(visit, it),
        ),
    };
    let content = html! {
        (search_box(visit, "Search transactional ids", Markup::default()))
        (live(html! { (gap(snapshot, Part::Transactions, "Some transactions are missing.")) .card { (list) } }))
    };
    Frame::new("Transactions").respond(visit, content)
}

fn key<'a>(row: &'a &TransactionDescription, column: &str) -> Key<'a> {
    match column {
        "state" => Key::Text(&row.state),
        "start" => Key::Number(row.start_time_ms),
        _ => Key::Text(&row.transactional_id),
    }
}

fn cells(visit: &Visit, it: &TransactionDescription) -> Markup {
    let (id, is_open) = (&it.transactional_id, it.state == "Ongoing");
    html! {
        td.name { strong { (printable(id)) } }
        td { (badge(if is_open { Tone::Warn } else { Tone::Neutral }, &it.state)) }
        td.number { (it.producer_id) " / " (it.producer_epoch) }
        td.number { (or_unknown(it.start_time_ms, ago)) }
        td.number { (span(it.timeout_ms.into())) }
        td.number { (number(it.partitions.len())) }
        td.number {
            @if is_open && visit.can_change() { a.button.small href=(link("/transaction/abort", &[("id", id)])) { "Abort" } }
        }
    }
}

pub async fn abort(visit: &Visit, sample: &Sample) -> Result<Response, Problem> {
    let id = visit.fields.required("id")?;
    // Fencing an unknown id would create it.
    if !sample.snapshot.transactions.contains_key(id) {
        let why = format!(
            "Transactional id {} does not exist, or you may not describe it.",
            printable(id)
        );
        return Err(Problem::not_found(why));
    }
    let action = Action {
        title: "Abort transaction",
        parent: ("Transactions", "/transactions"),
        identity: &["id"],
        form: notice(
            Tone::Bad,
            html! {
                p { "This discards the records of the open transaction of " strong { (printable(id)) } ". Its producer is fenced, and must restart." }
            },
        ),
        command: visit.command_on(&["transaction", "abort"], id, &[]),
        is_destructive: true,
        ..Action::default()
    };
    let perform = async || {
        visit
            .monitor()
            .admin
            .run(FenceProducer {
                transactional_id: id.into(),
            })
            .await?;
        Ok(format!(
            "Fenced {} and aborted its transaction.",
            printable(id)
        ))
    };
    action.respond(visit, perform).await
}
