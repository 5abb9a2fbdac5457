//! Writes records to standard output, and knows when the command should stop.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ottla_client::ConsumerRecord;
use ottla_operations::records::{Codec, Template, write_json};
use ottla_schema_client::SchemaId;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::context::Context;
use crate::error::Result;
use crate::interrupt::Interrupt;

/// How long a consumer may be idle before the user learns why.
const PATIENCE: Duration = Duration::from_secs(2);
/// The interval between warnings about a broker that stays unreachable.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Printer<'a> {
    cx: &'a Context,
    template: Template,
    codec: Codec,
    is_terminal: bool,
    interrupt: Interrupt,
    has_no_reader: Arc<AtomicBool>,
    /// The number of records that `--count` still allows.
    pub(super) left: u64,
    /// Whether to mention `--registry` at the first value that seems to have a schema.
    pub(super) suggests_registry: bool,
    has_printed: bool,
    explains_at: Instant,
}

impl<'a> Printer<'a> {
    pub(super) fn new(
        cx: &'a Context,
        template: Template,
        codec: Codec,
        count: Option<u64>,
    ) -> Printer<'a> {
        Printer {
            cx,
            template,
            codec,
            is_terminal: cx.out.is_terminal(),
            interrupt: cx.interrupt(),
            has_no_reader: watch_reader(),
            left: count.unwrap_or(u64::MAX),
            suggests_registry: false,
            has_printed: false,
            explains_at: Instant::now() + PATIENCE,
        }
    }

    /// Whether to continue: there is no signal, the output is open and `--count` is not reached.
    pub(super) fn wants_more(&self) -> bool {
        let is_closed = self.cx.out.is_closed() || self.has_no_reader.load(Ordering::Relaxed);
        0 < self.left && !is_closed && !self.interrupt.is_set()
    }

    /// Writes and flushes records. Returns whether all of them have reached the output.
    pub(super) fn print(&mut self, records: &[ConsumerRecord]) -> Result<bool> {
        let mut text = Vec::new();
        for record in records {
            text.clear();
            if self.cx.out.is_json() {
                write_json(&self.codec.export(record), &mut text);
                text.push(b'\n');
            } else {
                let record = self.codec.decode(record);
                self.template.write(&record, self.is_terminal, &mut text);
            }
            self.cx.out.write(&text)?;
        }
        if !records.is_empty() {
            self.cx.out.flush()?;
            (self.has_printed, self.explains_at) = (true, Instant::now() + PATIENCE);
        }
        if self.suggests_registry && records.iter().any(seems_encoded) {
            self.suggests_registry = false;
            let note = "These values seem to have a schema. Add --registry URL to decode them.";
            self.cx.out.note(note);
        }
        for warning in self.codec.take_warnings() {
            self.cx.out.warn(warning);
        }
        self.left = self.left.saturating_sub(records.len() as u64);
        Ok(!self.cx.out.is_closed())
    }

    /// Explains a long silence. `obstacle` is the reason the consumer cannot read, if there is one.
    pub(super) fn explain_silence(
        &mut self,
        obstacle: impl FnOnce() -> Option<ottla_client::Error>,
    ) {
        if Instant::now() < self.explains_at {
            return;
        }
        self.explains_at = Instant::now() + PATIENCE;
        if let Some(error) = obstacle() {
            let cause = error.message().split_once(": ").map_or("", |it| it.1);
            self.cx.out.warn(format!("waiting: {cause}"));
            self.explains_at += WARNING_INTERVAL;
        } else if self.is_terminal && !std::mem::replace(&mut self.has_printed, true) {
            self.cx.out.note("Waiting for records. Ctrl-C stops.");
        }
    }
}

/// A small binary integer starts with zeros too, but would have the schema id 0.
fn seems_encoded(record: &ConsumerRecord) -> bool {
    let id = record.value().and_then(|it| SchemaId::of(it, None));
    matches!(id, Some(SchemaId::Id(1..0x100_0000)))
}

/// Notices that the reader of a pipe has exited, even if there is nothing to write. Without this,
/// `ottla consume | head -1` would wait for another record.
#[allow(
    deprecated,
    reason = "the descriptor has to stay open, and standard output does"
)]
fn watch_reader() -> Arc<AtomicBool> {
    let has_exited = Arc::new(AtomicBool::new(false));
    let shared = has_exited.clone();
    // This fails for a regular file, which has no reader. A write still detects a closed pipe.
    std::thread::spawn(move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()?;
        runtime.block_on(async {
            let stdout = AsyncFd::with_interest(io::stdout(), Interest::ERROR)?;
            let is_error = stdout.ready(Interest::ERROR).await?.ready().is_error();
            shared.store(is_error, Ordering::Relaxed);
            Ok(())
        })
    });
    has_exited
}
