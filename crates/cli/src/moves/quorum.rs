//! `ottla cluster quorum`: the voters and observers of the metadata log.

use clap::Subcommand;
use ottla_client::admin::{ControllerListener, DescribeQuorum, QuorumReplica};
use ottla_operations::moves::{Limits, leader_clock_ms};
use ottla_operations::units::duration;
use serde::Serialize;
use serde_json::json;

use super::applying::with_session;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::flags::Confirm;
use crate::output::Table;

/// A node that has not had the leader's whole log for this long is shown as lagging.
const LAGGING_MS: i64 = 5000;

#[derive(Debug, Default, Subcommand)]
pub(crate) enum Command {
    /// Show the voters and observers, and how far each is behind (the default)
    #[default]
    Status,
    /// Make a running controller a voter
    #[command(after_help = "Example:\n  ottla cluster quorum add 4 --endpoint kafka4:9093")]
    Add {
        /// The controller's node id
        node: i32,
        /// Its controller listener; repeatable [default name: that of the other voters]
        #[arg(long = "endpoint", value_name = "[NAME://]HOST:PORT", required = true)]
        #[arg(value_parser = parse_endpoint)]
        endpoints: Vec<ControllerListener>,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Remove a voter, if the others can work without it
    Remove {
        /// The voter's node id
        node: i32,
        /// Allow fewer than three working voters to remain
        #[arg(long)]
        reduce_durability: bool,
        #[command(flatten)]
        confirm: Confirm,
    },
}

fn parse_endpoint(text: &str) -> Result<ControllerListener, String> {
    let (name, address) = text.split_once("://").unwrap_or(("", text));
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    match (host.trim_matches(['[', ']']), port.parse()) {
        (host, Ok(port @ 1..)) if !host.is_empty() => Ok(ControllerListener {
            name: name.to_ascii_uppercase(),
            host: host.into(),
            port,
        }),
        _ => Err("expected HOST:PORT or NAME://HOST:PORT".into()),
    }
}

pub(super) fn run(command: Command, cx: &Context) -> Result {
    match command {
        Command::Status => status(cx),
        Command::Add {
            node,
            endpoints,
            confirm,
        } => {
            let addition = with_session(cx, |it| it.plan_addition(node, endpoints))?;
            if !cx.confirm(
                confirm,
                &format!("make node {node} a voter"),
                &Table::default(),
            )? {
                return Ok(());
            }
            cx.run(addition)?;
            let result = json!({"node": node, "voter": true});
            cx.out.result(&result, format!("Node {node} is a voter."))
        }
        Command::Remove {
            node,
            reduce_durability,
            confirm,
        } => {
            let limits = Limits {
                reduce_durability,
                ..Limits::default()
            };
            remove(node, limits, confirm, cx)
        }
    }
}

fn remove(node: i32, limits: Limits, confirm: Confirm, cx: &Context) -> Result {
    let nodes = [node].into();
    if with_session(cx, |it| it.plan_removal(&nodes, limits))?.is_empty() {
        let status = cx.connection()?.command(["cluster", "quorum"]);
        let error = Error::usage(format!("node {node} is not a voter"));
        return Err(error.hint(format!("To list the voters: {status}")));
    }
    if !cx.confirm(confirm, &format!("remove voter {node}"), &Table::default())? {
        return Ok(());
    }
    with_session(cx, |it| it.remove_voters(&nodes, limits))?;
    let result = json!({"node": node, "voter": false});
    cx.out
        .result(&result, format!("Node {node} is no longer a voter."))
}

#[derive(Serialize)]
struct Row<'a> {
    node: i32,
    role: &'static str,
    lagging: bool,
    /// The committed records that it does not have.
    lag: Option<i64>,
    last_fetch_age_ms: Option<i64>,
    directory_id: &'a Option<String>,
    listeners: &'a [ControllerListener],
}

impl Row<'_> {
    fn state(&self) -> &'static str {
        match (self.lagging, self.last_fetch_age_ms) {
            (true, Some(ms)) if LAGGING_MS < ms => "no contact",
            (true, _) => "lagging",
            (false, _) if self.lag == Some(0) => "caught up",
            (false, _) => "following",
        }
    }
}

fn status(cx: &Context) -> Result {
    let quorum = cx
        .run(DescribeQuorum {})
        .map_err(|why| match why.is_timeout {
            true => why.hint("A majority of the controllers may be down."),
            false => why,
        })?;
    let is_dynamic = with_session(cx, |it| it.has_dynamic_voters())?;
    let now = leader_clock_ms(&quorum);
    let age = |time: Option<i64>| Some(now? - time?);
    let role = |it: &QuorumReplica| match it.id == quorum.leader {
        true => "leader",
        false => "follower",
    };
    let voters = quorum.voters.iter().map(|it| (it, role(it)));
    let replicas = voters.chain(quorum.observers.iter().map(|it| (it, "observer")));
    let rows = replicas.map(|(it, role)| {
        let lag = it
            .log_end_offset
            .map(|end| (quorum.high_watermark - end).max(0));
        let is_behind = age(it.last_caught_up_ms).map_or(lag != Some(0), |ms| LAGGING_MS < ms);
        Row {
            node: it.id,
            role,
            lagging: role != "leader" && is_behind,
            lag,
            last_fetch_age_ms: age(it.last_fetch_ms).filter(|_| role != "leader"),
            directory_id: &it.directory_id,
            listeners: &it.listeners,
        }
    });
    let header = [
        "NODE",
        "ROLE",
        "STATE",
        "LAG",
        "LAST FETCH",
        "DIRECTORY",
        "ENDPOINT",
    ];
    let table = Table::of(rows, header, |it| {
        let listeners = it.listeners.iter();
        let endpoints = listeners.map(|it| format!("{}://{}:{}", it.name, it.host, it.port));
        let ago = it
            .last_fetch_age_ms
            .map(|ms| format!("{} ago", duration(ms)));
        [
            it.node.to_string(),
            it.role.to_owned(),
            it.state().to_owned(),
            it.lag.map(|it| it.to_string()).unwrap_or_default(),
            ago.unwrap_or_default(),
            it.directory_id.clone().unwrap_or_default(),
            Vec::from_iter(endpoints).join(","),
        ]
    });
    cx.out.fields(&[
        (
            "Voters",
            if is_dynamic { "dynamic" } else { "static" }.into(),
        ),
        ("Leader epoch", quorum.epoch.to_string()),
        ("High watermark", quorum.high_watermark.to_string()),
    ])?;
    cx.out.line("")?;
    cx.out.table(&table.optional(&["DIRECTORY", "ENDPOINT"]))
}
