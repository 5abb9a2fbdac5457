//! `ottla bench`: provides the topic for a run of `ottla-load`, and prints the results.
//!
//! Invariants:
//! - The command deletes only a topic that it has created, under a new name.
//! - It writes to another topic only if the user has named it and has confirmed.

use std::time::Duration;

use clap::{Args, value_parser};
use ottla_client::admin::{CreateTopic, DeleteTopic, DescribeTopic};
use ottla_client::{Blocking, ErrorCode, Outcome};
use ottla_load::{Flow, Limit, MIN_RECORD_BYTES, Phase, Plan, Progress, Run, Summary};
use ottla_operations::state_topics;
use ottla_operations::units::{self, count, now_ms, parse_bytes, parse_duration};

use crate::configs;
use crate::context::Context;
use crate::error::{Error, Failures, Result};
use crate::flags::{Confirm, parse_pair};
use crate::interrupt::Interrupt;
use crate::output::{Output, Table, cell};

/// Each client takes up to three threads.
const MAX_CLIENTS: i64 = 1000;
const MAX_RECORD_BYTES: u64 = 64 << 20;
/// This limit and the next keep the arithmetic of the schedule within 64 bits.
const MAX_RATE: u64 = 1_000_000_000;
const MAX_DURATION: Duration = Duration::from_secs(30 * 86_400);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla bench
  ottla bench --producers 8 --consumers 2 -p 100 -r 3 --duration 2m
  ottla bench --rate 50000 --record-size 200 -X linger.ms=1 --json

The command creates a topic, and deletes it at the end. Ctrl-C ends the run early.")]
pub(crate) struct Arguments {
    /// The number of producers; each has its own connections
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=MAX_CLIENTS))]
    producers: u16,
    /// The number of consumers that share the partitions; may be 0
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(0..=MAX_CLIENTS))]
    consumers: u16,
    /// Read every record N times, as N groups of --consumers would
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=MAX_CLIENTS))]
    fan_out: u16,
    /// Records per second, of all producers together [default: full speed]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=MAX_RATE))]
    rate: Option<u64>,
    /// The size of each value
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = parse_record_size)]
    record_size: usize,
    /// Send 16 KiB to each partition in turn, as for records without keys, instead of one record
    #[arg(long)]
    sticky: bool,
    /// The measured time
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_measured_time)]
    duration: Duration,
    /// The time under load before the measured time
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_time)]
    warm_up: Duration,
    /// The number of partitions of the new topic
    #[arg(short, long, value_name = "N", default_value_t = 6)]
    #[arg(value_parser = value_parser!(i32).range(1..))]
    partitions: i32,
    /// The number of replicas of the new topic [default: the cluster's]
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A config of the new topic; repeatable
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,
    /// Do not delete the new topic
    #[arg(long)]
    keep: bool,
    /// Write to this existing topic instead, after confirmation. The records stay in it
    #[arg(long, conflicts_with_all = ["partitions", "replication_factor", "config", "keep"])]
    topic: Option<String>,
    #[command(flatten)]
    confirm: Confirm,
}

fn parse_record_size(text: &str) -> Result<usize, String> {
    match parse_bytes(text)? {
        size if (MIN_RECORD_BYTES as u64..=MAX_RECORD_BYTES).contains(&size) => Ok(size as usize),
        _ => Err(format!("expected a size from {MIN_RECORD_BYTES} to 64MiB")),
    }
}

fn parse_time(text: &str) -> Result<Duration, String> {
    let time = Some(parse_duration(text)?).filter(|it| *it <= MAX_DURATION);
    time.ok_or_else(|| "expected at most 30d".into())
}

fn parse_measured_time(text: &str) -> Result<Duration, String> {
    let time = Some(parse_time(text)?).filter(|it| 1 <= it.as_millis());
    time.ok_or_else(|| "expected at least 1ms".into())
}

pub(crate) fn run(arguments: Arguments, cx: &Context) -> Result {
    let (topic, partitions) = match &arguments.topic {
        Some(topic) => (topic.clone(), existing_partitions(topic, cx)?),
        None => {
            let topic = format!("ottla-bench-{}-{}", now_ms(), std::process::id());
            (topic, arguments.partitions as usize)
        }
    };
    let plan = plan(&arguments, &topic, partitions, cx)?;
    let is_existing = arguments.topic.is_some();
    let kind = if is_existing { "existing" } else { "new" };
    let action = format!("write random records to the {kind} topic {topic}");
    if is_existing {
        cx.out.warn(
            "the topic's consumers will read the random records, and retention.bytes may delete \
             its older ones",
        );
    }
    let confirm = arguments.confirm.ask_if(is_existing);
    if !cx.confirm(confirm, &action, &Table::default())? {
        return Ok(());
    }
    let interrupt = cx.interrupt();
    if is_existing {
        return measure(plan, &interrupt, cx);
    }
    create(&arguments, &topic, cx)?;
    let measured = measure(plan, &interrupt, cx);
    let mut failures = Failures::default();
    if !arguments.keep {
        failures.check(delete(&topic, cx));
    }
    measured.and(failures.finish())
}

fn existing_partitions(topic: &str, cx: &Context) -> Result<usize> {
    let call = DescribeTopic {
        topic: topic.to_owned(),
    };
    let description = match cx.admin()?.run(call).wait() {
        Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
            return Err(Error::from(error).hint("Without --topic, the command creates its own."));
        }
        result => result?,
    };
    if description.internal || state_topics::warning(topic).is_some() {
        return Err(Error::usage(format!(
            "topic {topic} stores internal state, which random records would corrupt: choose \
             another topic"
        )));
    }
    Ok(description.partitions.len())
}

fn plan(arguments: &Arguments, topic: &str, partitions: usize, cx: &Context) -> Result<Plan> {
    let (consumers, fan_out) = (arguments.consumers.into(), arguments.fan_out.into());
    if partitions < consumers {
        return Err(Error::usage(format!(
            "{consumers} consumers cannot share {}: lower --consumers, or use --fan-out",
            count(partitions, "partition")
        )));
    }
    if (MAX_CLIENTS as usize) < consumers * fan_out {
        let why = format!("--consumers times --fan-out must be at most {MAX_CLIENTS}");
        return Err(Error::usage(why));
    }
    Ok(Plan {
        topic: topic.to_owned(),
        partitions,
        producers: arguments.producers.into(),
        consumers,
        fan_out,
        record_bytes: arguments.record_size,
        rate: arguments.rate,
        is_sticky: arguments.sticky,
        warm_up: arguments.warm_up,
        duration: arguments.duration,
        stall_timeout: cx.resolved()?.timeout.unwrap_or(DEFAULT_TIMEOUT),
    })
}

fn create(arguments: &Arguments, topic: &str, cx: &Context) -> Result {
    let call = CreateTopic {
        replication_factor: arguments.replication_factor,
        configs: configs::unique(arguments.config.clone())?,
        ..CreateTopic::new(topic, arguments.partitions)
    };
    match cx.admin()?.run(call).wait() {
        Ok(()) => cx.out.note(format!("Created topic {topic}.")),
        Err(error) if error.outcome() == Outcome::Unknown => {
            return Err(Error::from(error).hint(how_to_delete(topic, cx)?));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn delete(topic: &str, cx: &Context) -> Result {
    let hint = how_to_delete(topic, cx)?;
    let call = DeleteTopic {
        topic: topic.to_owned(),
    };
    cx.run(call).map_err(|error| error.hint(hint))?;
    cx.out.note(format!("Deleted topic {topic}."));
    Ok(())
}

fn how_to_delete(topic: &str, cx: &Context) -> Result<String> {
    let command = cx.connection()?.command(["topic", "delete", topic]);
    Ok(format!("To delete the topic: {command}"))
}

fn measure(plan: Plan, interrupt: &Interrupt, cx: &Context) -> Result {
    let (connection, timeout) = (cx.connection()?, plan.stall_timeout);
    let too_early = || Error::failed("interrupted before the measured time: there are no results");
    let run = Run::connect(plan, || connection.producer(), || connection.consumer());
    let run = interrupt.until(run).ok_or_else(too_early)??;
    let mut printed = Ok(());
    let summary = run.measure(
        &|| interrupt.is_set() || cx.out.is_closed(),
        &mut |progress| printed = printed.clone().and(print_progress(progress, &cx.out)),
    );
    let summary = summary.map_err(|why| Error::failed(why.message()).caused_by(&why))?;
    if cx.out.is_closed() {
        return Ok(());
    }
    let summary = printed.and(summary.ok_or_else(too_early))?;
    print_summary(&summary, &cx.out)?;
    check(&summary, timeout, &cx.out)
}

fn print_progress(progress: &Progress, out: &Output) -> Result {
    if out.is_json() {
        return out.object(progress);
    }
    let phase = match progress.phase {
        Phase::WarmUp => "warm-up",
        Phase::Measuring => "measuring",
        Phase::Draining => "draining",
    };
    let flow = |name: &str, it: Flow| {
        let (records, megabytes) = (it.records_per_second, it.mb_per_second);
        let p99 = it.latency_ms.map(|it| format!(", p99 {:.1} ms", it.p99));
        format!("  {name} {records:.0}/s, {megabytes:.1} MB/s{}", cell(p99))
    };
    out.note(format!(
        "{:4.0}s {phase:9}{}{}",
        progress.seconds,
        flow("produced", progress.produced),
        cell(progress.consumed.map(|it| flow("consumed", it)))
    ));
    Ok(())
}

fn print_summary(summary: &Summary, out: &Output) -> Result {
    out.object(summary)?;
    let limit = match summary.limit {
        Limit::Rate => "--rate",
        Limit::Generator => "the generator",
        Limit::Cluster => "the brokers or the network",
        Limit::Unknown => "",
    };
    let generator = summary.generator.map(|it| {
        let (used, cpus, busiest) = (it.cpus_used, it.cpus, it.busiest_thread * 100.0);
        format!("{used:.2} of {cpus} CPUs; its busiest thread was {busiest:.0}% busy")
    });
    let batch = summary.records_per_batch.map(|it| format!("{it:.1}"));
    out.fields(&[
        ("Measured time", format!("{:.1}s", summary.seconds)),
        ("Records per batch", cell(batch)),
        ("Generator", cell(generator)),
        ("Limited by", limit.to_owned()),
    ])?;
    let consumed = summary.consumed.map(|it| ("End to end", it));
    let flows = std::iter::once(("Acknowledged", summary.produced)).chain(consumed);
    let header = [
        "",
        "RECORDS/S",
        "MB/S",
        "P50 MS",
        "P90 MS",
        "P99 MS",
        "P99.9 MS",
        "MAX MS",
    ];
    out.section(&Table::of(flows, header, |(name, it)| {
        let latencies = (it.latency_ms).map(|it| [it.p50, it.p90, it.p99, it.p999, it.max]);
        std::array::from_fn(|column| match column {
            0 => (*name).to_owned(),
            1 => format!("{:.0}", it.records_per_second),
            2 => format!("{:.1}", it.mb_per_second),
            _ => cell(latencies.map(|it| format!("{:.1}", it[column - 3]))),
        })
    }))
}

/// Warns about results that could mislead, and fails if records went missing.
fn check(summary: &Summary, timeout: Duration, out: &Output) -> Result {
    if summary.generator.is_some_and(|it| it.is_saturated()) {
        out.warn(
            "the generator was short of CPU time, so the cluster may be faster than this: add \
             --producers or --consumers if CPUs are free, or else use more machines",
        );
    }
    if 0 < summary.unsent {
        out.warn(format!(
            "the producers fell behind --rate by {}, so the latencies are lower bounds",
            count(summary.unsent, "record")
        ));
    }
    if 0 < summary.out_of_sequence {
        return Err(Error::failed(format!(
            "the consumers found {} in the sequence: records were lost, duplicated or reordered",
            count(summary.out_of_sequence, "break")
        ))
        .hint("This can happen with acks=1, without idempotence, or in an unclean election."));
    }
    let (unacknowledged, unconsumed) = (summary.unacknowledged, summary.unconsumed);
    let missing = format!(
        "the latencies omit {unacknowledged} unacknowledged and {unconsumed} unconsumed records"
    );
    match unacknowledged + unconsumed {
        0 => {}
        _ if summary.interrupted => out.warn(missing),
        _ => {
            let timeout = units::duration(timeout.as_millis() as i64);
            let why = format!("no record has arrived for {timeout} (--timeout), so {missing}");
            return Err(Error::failed(why).hint("Check the cluster with `ottla doctor`."));
        }
    }
    Ok(())
}
