//! `ottla topic repair`: shows the holes of replicas, and gives up the records that none has.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use ottla_client::{Blocking, TopicPartition};
use ottla_operations::repair::{
    Acceptance, Condition, Loss, Offsets, Partition, Replica, ReplicaState, Survey, survey,
};
use ottla_operations::selection::Selection;
use ottla_operations::state_topics;
use ottla_operations::units::{count, duration, parse_duration};
use serde_json::{Value, json};

use crate::context::Context;
use crate::error::{Error, Result};
use crate::output::{Table, joined};

/// The pause between surveys doubles between these bounds.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla topic repair
  ottla topic repair orders -p 3 --accept-loss

A hole is a range of offsets that is corrupt or missing in a replica. The brokers fill holes from
other replicas by themselves. A hole in an old segment is listed once a read, the scrubber or
recovery has met it.

Without --accept-loss, nothing is changed. The exit code is 1 if a partition needs an operator.")]
pub(crate) struct Repair {
    /// The topic [default: all, including the internal ones]
    topic: Option<String>,
    /// Only these partitions
    #[arg(
        short,
        long,
        value_name = "N,..",
        value_delimiter = ',',
        requires = "topic"
    )]
    partition: Vec<i32>,
    /// Permanently give up the records that no reachable replica has, and keep all others
    #[arg(long, requires = "topic")]
    accept_loss: bool,
    /// How long to wait until the replicas have given them up
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    #[arg(requires = "accept_loss")]
    wait: Duration,
    /// `--accept-loss` is the confirmation, but scripts pass this to every destructive command.
    #[arg(short, long, hide = true)]
    yes: bool,
}

pub(crate) fn run(arguments: Repair, cx: &Context) -> Result {
    let selection = (arguments.topic.as_ref()).map(|it| Selection::new(it, arguments.partition));
    if arguments.accept_loss {
        cx.check_writable()?;
    }
    let mut found = survey(cx.admin()?, selection.as_ref()).wait()?;
    let (mut outcome, mut losses) = (Ok(()), BTreeMap::new());
    if arguments.accept_loss {
        let mut acceptance = Acceptance::default();
        let wait = arguments.wait;
        outcome = accept(&mut acceptance, &mut found, selection.as_ref(), wait, cx);
        // Also after a failure, because a second run would not know of these losses.
        losses = acceptance.losses(cx.admin()?, &found).wait();
    }
    for (id, partition) in &found {
        cx.out.object(&object(id, partition, losses.get(id)))?;
    }
    for (id, loss) in &losses {
        print_loss(id, loss, &found[id], cx)?;
    }
    print_state(&found, cx)?;
    outcome?;
    match found.values().any(|it| it.condition().needs_operator()) {
        true => Err(Error::silent()),
        false => Ok(()),
    }
}

/// Leaves the last survey in `found`.
fn accept(
    acceptance: &mut Acceptance,
    found: &mut Survey,
    selection: Option<&Selection>,
    wait: Duration,
    cx: &Context,
) -> Result {
    let (admin, interrupt) = (cx.admin()?, cx.interrupt());
    let (start, mut pause) = (Instant::now(), MIN_PAUSE);
    let bar = cx.out.progress("Partitions left to repair:", None);
    while !acceptance.step(admin, found).wait()? {
        let pending = acceptance.pending(found).count();
        bar.set_position(pending as u64);
        let unfinished = |why: &str| {
            let partitions = count(pending, "partition");
            Error::failed(format!("the repair of {partitions} {why}")).hint(
                "The brokers continue with the holes that they know. Check their logs, and run \
                 the command again.",
            )
        };
        if 0 < pending && wait <= start.elapsed() {
            let limit = duration(wait.as_millis() as i64);
            return Err(unfinished(&format!("has not finished within {limit}")));
        }
        if !interrupt.sleep(pause) {
            return Err(unfinished("was interrupted"));
        }
        pause = (pause * 2).min(MAX_PAUSE);
        *found = survey(admin, selection).wait()?;
    }
    Ok(())
}

fn object(id: &TopicPartition, partition: &Partition, loss: Option<&Loss>) -> Value {
    let replica = |it: &Replica| {
        json!({
            "broker": it.broker,
            "state": it.state(),
            "holes": it.holes,
            "error": it.error.as_ref().map(|it| it.message()),
        })
    };
    let loss = loss.cloned().unwrap_or_default();
    json!({
        "topic": &*id.topic,
        "partition": id.partition,
        "state": partition.condition(),
        "leader": partition.leader,
        "replicas": Vec::from_iter(partition.replicas.iter().map(replica)),
        "lost": partition.lost(),
        "given_up": loss.offsets,
        "stopped_waiting": loss.stopped_waiting,
    })
}

fn print_loss(id: &TopicPartition, loss: &Loss, partition: &Partition, cx: &Context) -> Result {
    if !loss.offsets.is_empty() {
        let offsets = offsets(&loss.offsets);
        cx.out.line(format!("{id}: gave up {offsets}."))?;
    } else if !loss.stopped_waiting && partition.condition() == Condition::Intact {
        cx.out.line(format!("{id}: repaired without a loss."))?;
    }
    if loss.stopped_waiting {
        cx.out.line(format!(
            "{id}: stopped waiting for {}, and gave up any later records that only exist there.",
            brokers(&silent(partition))
        ))?;
    }
    if let Some(error) = &loss.unverified {
        cx.out.warn(format!(
            "the loss of {id} is an estimate from its replicas' holes: {error}"
        ));
    }
    Ok(())
}

fn print_state(found: &Survey, cx: &Context) -> Result {
    warn_about_unchecked(found, cx);
    if cx.out.is_json() {
        return Ok(());
    }
    let in_condition = |wanted| found.values().filter(move |it| it.condition() == wanted);
    let is_shown =
        |it: &Partition| ![Condition::Intact, Condition::Unknown].contains(&it.condition());
    let shown = Vec::from_iter(found.iter().filter(|it| is_shown(it.1)));
    let rows = shown.iter().flat_map(|(id, partition)| {
        partition.replicas.iter().map(move |it| {
            let state = json!(it.state()).as_str().unwrap_or_default().to_owned();
            [
                id.to_string(),
                it.broker.to_string(),
                state,
                it.holes.to_string(),
            ]
        })
    });
    let header = ["PARTITION", "BROKER", "STATE", "HOLES"];
    cx.out.table(&Table::of(rows, header, Clone::clone))?;
    for (id, partition) in &shown {
        cx.out.line("")?;
        for line in advice(id, partition, cx)? {
            cx.out.line(line)?;
        }
    }
    let intact = in_condition(Condition::Intact).count();
    let unknown = in_condition(Condition::Unknown).count();
    if 0 < intact + unknown {
        cx.out.separate(shown.len())?;
    }
    if 0 < intact || found.is_empty() {
        let noun = if intact < found.len() {
            "other partition"
        } else {
            "partition"
        };
        cx.out
            .line(format!("No known holes in {}.", count(intact, noun)))?;
    }
    if 0 < unknown {
        let partitions = count(unknown, "partition");
        cx.out
            .line(format!("No replica of {partitions} could be checked."))?;
    }
    Ok(())
}

/// One warning for each broker and cause, because a stopped broker can have thousands of replicas.
fn warn_about_unchecked(found: &Survey, cx: &Context) {
    let mut unchecked = BTreeMap::new();
    for (id, partition) in found {
        for it in &partition.replicas {
            if let Some(error) = &it.error {
                let entry = unchecked.entry((it.broker, it.state()));
                entry.or_insert((id, error, 0)).2 += 1;
            }
        }
    }
    for ((broker, state), (first, error, total)) in unchecked {
        let why = match state {
            ReplicaState::Unsupported => {
                "it runs Kafka, or Ottla 0.3.0 or earlier, which do not support this command".into()
            }
            ReplicaState::Offline => {
                format!("{first} is offline; check the broker's log and disks")
            }
            _ => error.to_string(),
        };
        let replicas = count(total, "replica");
        cx.out.warn(format!(
            "did not check {replicas} on broker {broker}: {why}"
        ));
    }
}

/// What is wrong with a partition, and what to do next.
fn advice(id: &TopicPartition, partition: &Partition, cx: &Context) -> Result<Vec<String>> {
    let (connection, lost) = (cx.connection()?, partition.lost());
    let problem = match partition.condition() {
        Condition::NoLeader => {
            let doctor = connection.command(["doctor"]);
            return Ok(vec![format!(
                "{id} has no leader. To find out why: {doctor}"
            )]);
        }
        Condition::Waiting => {
            "the elected replica may have lost records, and waits for the other replicas".into()
        }
        Condition::Lost if lost.is_empty() => {
            "the attempts to fill the holes have failed; the brokers' logs have the cause".into()
        }
        Condition::Lost => String::new(),
        _ => {
            return Ok(vec![format!(
                "{id}: the brokers are repairing it. No action is needed."
            )]);
        }
    };
    let mut lines = Vec::from_iter((!problem.is_empty()).then(|| format!("{id}: {problem}.")));
    if !lost.is_empty() {
        lines.push(format!(
            "{id}: no responding replica has {} intact.",
            offsets(&lost)
        ));
    }
    let silent = silent(partition);
    if !silent.is_empty() {
        lines.push(format!(
            "  The records may be on {}. Bring those replicas online first: the repair is then \
             automatic.",
            brokers(&silent)
        ));
    }
    lines.extend(state_topics::warning(&id.topic).map(|it| format!("  Note that {it}.")));
    let index = id.partition.to_string();
    let mut words = vec!["topic", "repair", "--partition", &index, "--accept-loss"];
    match id.topic.starts_with('-') {
        true => words.extend(["--", &*id.topic]),
        false => words.insert(2, &id.topic),
    }
    lines.push("  To give up what no reachable replica has, and keep all other records:".into());
    lines.push(format!("    {}", connection.command(words)));
    Ok(lines)
}

fn silent(partition: &Partition) -> Vec<i32> {
    partition.brokers(&[ReplicaState::NoResponse, ReplicaState::Offline])
}

fn brokers(ids: &[i32]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("broker{plural} {}", joined(ids))
}

fn offsets(all: &Offsets) -> String {
    match all.count() {
        1 => format!("offset {all}"),
        total => format!("offsets {all} ({total} in total)"),
    }
}
