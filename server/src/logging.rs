//! Writes `tracing` events to standard error. By default it logs warnings, errors and the audit
//! lines, which have the target `audit`. Clients see each target as a logger, and can change its
//! level while the node runs.

use std::io::IsTerminal;
use std::sync::{Arc, OnceLock};

use ottla_broker::{AUDIT_PREFIX, LogLevels, ROOT_LOGGER};
use ottla_machine::{Level, Note};
use ottla_runtime::settings::{Misuse, Setting};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};

use crate::log_writer::LogWriter;

/// The target of audit lines.
const AUDIT: &str = "audit";

static WRITER: OnceLock<Arc<LogWriter>> = OnceLock::new();
static FILTER: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Writes the queued lines when it is dropped, which must happen before the process exits.
pub(crate) struct DrainGuard;

impl Drop for DrainGuard {
    fn drop(&mut self) {
        if let Some(writer) = WRITER.get() {
            writer.drain();
        }
    }
}

/// Installs the process's logger. Call it once.
pub fn init(targets: Targets) {
    let (filter, handle) = reload::Layer::new(targets);
    FILTER.get_or_init(|| handle);
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(
            LogWriter::start(std::io::stderr())
                .map(|it| WRITER.get_or_init(|| it).clone())
                .map_or_else(|_| BoxMakeWriter::new(std::io::stderr), BoxMakeWriter::new),
        )
        .with_target(false)
        .with_ansi(std::io::stderr().is_terminal())
        // Internal errors would go to standard error too, which is what has just failed.
        .log_internal_errors(false)
        .with_filter(filter);
    tracing_subscriber::registry().with(lines).init();
}

/// The loggers and their levels at startup.
pub fn levels(targets: &Targets) -> LogLevels {
    let root = targets.default_level().unwrap_or(LevelFilter::OFF);
    let mut levels = LogLevels::from([(AUDIT.to_owned(), None)]);
    for (name, level) in targets.iter().chain([(ROOT_LOGGER, root)]) {
        levels.insert(name.to_owned(), Some(level.to_string().to_uppercase()));
    }
    levels
}

/// Applies the levels that a client has set.
pub fn set_levels(levels: &LogLevels) {
    let mut targets = Targets::new();
    for (name, level) in levels {
        // No line has Kafka's level FATAL.
        let level = level
            .as_ref()
            .map(|it| it.parse().unwrap_or(LevelFilter::OFF));
        targets = match level {
            None => targets,
            Some(level) if name == ROOT_LOGGER => targets.with_default(level),
            Some(level) => targets.with_target(name, level),
        };
    }
    match FILTER.get().map(|it| it.reload(targets.clone())) {
        Some(Err(why)) => tracing::error!("cannot change the log levels: {why}"),
        _ => tracing::info!("the log levels are now {targets}"),
    }
}

/// Parses `--log`. The default level is `warn`.
pub fn targets(configured: Option<&Setting>) -> Result<Targets, Misuse> {
    let Some(setting) = configured else {
        return Ok(with_audit(Targets::new().with_default(LevelFilter::WARN)));
    };
    let allowed =
        "expected off, error, warn, info, debug, trace, or a comma-separated list of TARGET=LEVEL";
    let is_level = |text: &str| {
        text.parse::<LevelFilter>().is_ok() && !text.bytes().all(|b| b.is_ascii_digit())
    };
    let parts = setting
        .value
        .split(',')
        .map(|part| part.rsplit_once('=').map_or(part, |(_, level)| level));
    if !parts.into_iter().all(is_level) {
        return Err(setting.wrong("log", allowed));
    }
    let parsed = setting.value.parse().map(with_audit);
    parsed.map_err(|_| setting.wrong("log", allowed))
}

/// Enables the audit lines, unless they have their own level or the general level is below `warn`.
fn with_audit(targets: Targets) -> Targets {
    let is_named = targets.iter().any(|(target, _)| target == AUDIT);
    match targets.default_level() {
        // `audit=off` alone must not silence everything else.
        None if is_named && targets.iter().count() == 1 => targets.with_default(LevelFilter::WARN),
        Some(LevelFilter::OFF | LevelFilter::ERROR) => targets,
        _ if is_named => targets,
        _ => targets.with_target(AUDIT, LevelFilter::INFO),
    }
}

/// Logs a line from the node.
pub fn note(note: Note) {
    let is_audit = note.text.starts_with(AUDIT_PREFIX);
    match note.level {
        Level::Info if is_audit => tracing::info!(target: AUDIT, "{}", note.text),
        Level::Warn if is_audit => tracing::warn!(target: AUDIT, "{}", note.text),
        Level::Debug => tracing::debug!("{}", note.text),
        Level::Info => tracing::info!("{}", note.text),
        Level::Warn => tracing::warn!("{}", note.text),
        Level::Error => tracing::error!("{}", note.text),
    }
}
