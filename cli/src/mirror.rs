//! `ottla mirror`: the flags and the output of [`Mirror`]. `docs/mirror.md` is the manual.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use ottla_client::Blocking;
use ottla_operations::mirror::{
    Action, Cutover, Event, Failure, GroupStatus, Mirror, Options, Pattern,
};
use ottla_operations::units::{bytes, count};

use crate::context::{Cluster, Context};
use crate::error::{Error, Result};
use crate::flags::parse_pair;
use crate::output::Table;
use crate::target::Target;

/// How often a log gets a line of progress. A change to or from no lag is reported sooner.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const SHORT_LOG_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("selection").required(true).multiple(true).args(["topics", "pattern"])))]
#[command(group(ArgGroup::new("destination").required(true).multiple(true)
    .args(["to", "to_profile", "to_command_config"])))]
#[command(
    after_help = "The connection flags select the source, which the mirror only reads.

Examples:
  ottla mirror orders payments -b old:9092 --to new:9092
  ottla mirror --pattern '.*' --profile old --to-profile new --cutover"
)]
pub(crate) struct Arguments {
    /// The topics to copy
    topics: Vec<String>,
    /// Also copy the topics whose whole name matches, including future ones
    #[arg(long, value_name = "REGEX")]
    pattern: Vec<Pattern>,
    /// Leave these topics out of --pattern
    #[arg(long, value_name = "REGEX", requires = "pattern")]
    exclude: Vec<Pattern>,
    /// The target's brokers
    #[arg(long, value_name = "HOST:PORT,..")]
    to: Option<String>,
    /// The target's profile
    #[arg(long, value_name = "NAME")]
    to_profile: Option<String>,
    /// The target's client.properties file
    #[arg(long, value_name = "FILE")]
    to_command_config: Option<PathBuf>,
    /// Copy the rest, compare both clusters, translate the final group offsets and exit
    #[arg(long)]
    cutover: bool,
    /// Show what would be copied, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Translate the offsets of these groups [default: all]
    #[arg(long, value_name = "REGEX")]
    groups: Vec<Pattern>,
    /// Leave these groups out
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Vec<Pattern>,
    /// The replication factor of new topics [default: the source's or 3, up to the broker count]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A config of new topics; repeatable
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,
    /// Compress the copied batches
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "lz4")]
    #[arg(value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: String,
    /// Distinguishes mirrors of different topics [default: the source's cluster id]
    #[arg(long)]
    name: Option<String>,
    /// Continue after the source has deleted records that were not copied
    #[arg(long)]
    skip_lost: bool,
    /// Copy this topic from its start, after it was deleted on the target
    #[arg(long, value_name = "TOPIC")]
    recopy: Vec<String>,
}

pub(crate) fn run(arguments: Arguments, cx: &Context) -> Result {
    let source = cx.cluster().map_err(|it| it.within("source"))?;
    let target = Target {
        bootstrap: arguments.to,
        profile: arguments.to_profile,
        command_config: arguments.to_command_config,
        settings: vec![format!("compression.type={}", arguments.compression)],
        timeout: cx.flags.timeout,
    };
    let resolved = target.resolve(&cx.out).map_err(|it| it.within("target"))?;
    if resolved.is_default {
        return Err(Error::usage(
            "the target has no bootstrap.servers: add --to HOST:PORT",
        ));
    }
    let target = Cluster::connect(&resolved).map_err(|it| it.within("target"))?;
    let options = Options {
        name: arguments.name,
        topics: arguments.topics,
        patterns: arguments.pattern,
        excluded: arguments.exclude,
        groups: arguments.groups,
        excluded_groups: arguments.exclude_groups,
        replication_factor: arguments.replication_factor,
        configs: arguments.config.into_iter().collect(),
        skip_lost: arguments.skip_lost,
        recopy: arguments.recopy,
    };
    let clients = |it: &Cluster| (it.connection.clone(), it.admin.clone());
    let mirror = Mirror::new(clients(source), clients(&target), options).wait()?;
    if arguments.dry_run {
        show_plan(&mirror, cx)?;
        cx.out.note(format!(
            "Dry run: this would copy from {source} to {target}."
        ));
        return Ok(());
    }
    target.check_writable()?;
    cx.out.note(format!("Mirroring from {source} to {target}."));
    let mut display = Display::new(cx);
    let observer = &mut |event| display.show(event);
    if !arguments.cutover {
        let failure = cx.interrupt().until(mirror.run(observer));
        return failure.map_or(Ok(()), |it| Err(it.into()));
    }
    let cutover = cx.interrupt().until(mirror.cut_over(observer));
    display.bar.finish_and_clear();
    report(
        &cutover.ok_or_else(|| Error::failed("interrupted: the cutover is incomplete"))??,
        cx,
    )
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        (failure.advice.iter()).fold(Error::failed(&failure), Error::hint)
    }
}

fn show_plan(mirror: &Mirror, cx: &Context) -> Result {
    let plans = mirror.plan().wait()?;
    plans
        .iter()
        .flat_map(|it| &it.warnings)
        .for_each(|it| cx.out.warn(it));
    let header = ["TOPIC", "TARGET", "PARTITIONS", "REPLICAS", "LAG"];
    let table = Table::of(plans, header, |it| {
        let action = match it.action {
            Action::Create => "create",
            Action::AddPartitions => "add partitions",
            Action::Keep => "exists",
        };
        let (partitions, factor) = (it.partitions.to_string(), it.replication_factor.to_string());
        [
            it.topic.clone(),
            action.into(),
            partitions,
            factor,
            it.lag.to_string(),
        ]
    });
    cx.out.list(&table, "No topic matches.")
}

fn report(cutover: &Cutover, cx: &Context) -> Result {
    let (records, topics) = (
        count(cutover.records, "record"),
        count(cutover.topics, "topic"),
    );
    cx.out
        .result(cutover, format!("Verified {records} in {topics}."))?;
    if 0 < cutover.expired {
        let expired = cutover.expired;
        cx.out.warn(format!(
            "the target's retention has already deleted {expired} of them"
        ));
    }
    let groups = Table::of(&cutover.groups, ["GROUP", "RESULT"], |it| {
        [it.group.clone(), it.status.describe().into()]
    });
    cx.out.section(&groups)?;
    let mut statuses = cutover.groups.iter().map(|it| it.status);
    match statuses.all(|it| matches!(it, GroupStatus::Exact | GroupStatus::Early)) {
        true => Ok(()),
        false => Err(
            Error::failed("the records are right, but some groups were not translated")
                .hint("If they have moved already, leave them out with --exclude-groups."),
        ),
    }
}

/// Shows progress as a status line on a terminal, and otherwise as occasional lines.
struct Display<'a> {
    cx: &'a Context,
    bar: ProgressBar,
    is_verifying: bool,
    /// The last line's time, record count and lag.
    logged: Option<(Instant, u64, u64)>,
}

impl<'a> Display<'a> {
    fn new(cx: &'a Context) -> Display<'a> {
        Display {
            cx,
            bar: cx.out.progress("Records copied:", None),
            is_verifying: false,
            logged: None,
        }
    }

    fn show(&mut self, event: Event) {
        let out = &self.cx.out;
        match event {
            Event::Note(text) => self.bar.suspend(|| out.note(text)),
            Event::Warning(text) => self.bar.suspend(|| out.warn(text)),
            Event::Copying {
                records,
                bytes: size,
                lag,
            } => {
                self.bar.set_position(records);
                self.bar
                    .set_message(format!("({}), lag {lag}", bytes(size)));
                self.log(records, size, lag);
            }
            Event::Verifying { done, total } => {
                if !std::mem::replace(&mut self.is_verifying, true) {
                    self.bar.finish_and_clear();
                    self.bar = out.progress("Comparing", Some(total));
                }
                self.bar.set_position(done);
            }
        }
    }

    fn log(&mut self, records: u64, size: u64, lag: u64) {
        let is_due = self.logged.is_none_or(|(time, old_records, old_lag)| {
            let interval = if (lag == 0) == (old_lag == 0) {
                LOG_INTERVAL
            } else {
                SHORT_LOG_INTERVAL
            };
            (old_records, old_lag) != (records, lag) && interval <= time.elapsed()
        });
        if !is_due {
            return;
        }
        self.logged = Some((Instant::now(), records, lag));
        let out = &self.cx.out;
        if out.is_json() {
            let object =
                serde_json::json!({"copied_records": records, "copied_bytes": size, "lag": lag});
            // The copy matters more than its progress.
            if let Err(error) = self.bar.suspend(|| out.object(&object)) {
                out.warn(error);
            }
        } else if self.bar.is_hidden() {
            out.note(format!(
                "Copied {} ({}); lag {lag}.",
                count(records, "record"),
                bytes(size)
            ));
        }
    }
}
