//! `ottla chaos` as a function. The engine runs on the caller's thread, and so does the callback.

use std::cell::Cell;
use std::ffi::{CString, c_char, c_void};
use std::mem::MaybeUninit;
use std::ptr;

use ottla_chaos::{Observer, run_json};
use serde_json::Value;

use crate::error::{OttlaError, call, text};
use crate::pointers::{Text, fill};

/// The result of a chaos test. The values are the exit codes of `ottla chaos`.
#[repr(C)]
#[derive(Clone, Copy)]
pub enum OttlaChaosVerdict {
    /// No run violated the expectations.
    Passed = 0,
    /// A run violated them.
    Violated = 1,
    /// The test could not decide, for example because the service never connected.
    Undecided = 2,
}

/// The report of a chaos test.
pub struct OttlaChaosReport {
    verdict: OttlaChaosVerdict,
    text: CString,
    json: CString,
}

impl OttlaChaosReport {
    fn parse(json: &str) -> OttlaChaosReport {
        let fields: Value = serde_json::from_str(json).expect("the engine returns JSON");
        let verdict = match fields["verdict"].as_str() {
            Some("passed") => OttlaChaosVerdict::Passed,
            Some("violated") => OttlaChaosVerdict::Violated,
            _ => OttlaChaosVerdict::Undecided,
        };
        OttlaChaosReport {
            verdict,
            text: text(fields["text"].as_str().expect("a report has a text")),
            json: text(json),
        }
    }
}

/// Watches a chaos test, on the thread that called `ottla_chaos`. It receives a line about each run
/// and each fault, which is valid until it returns. In between, it is called with a NULL line many
/// times a second. It returns `true` to continue, or `false` to cancel the test, and is then not
/// called again. It must not block or unwind.
pub type OttlaChaosProgress =
    Option<unsafe extern "C" fn(context: *mut c_void, line: *const c_char) -> bool>;

/// A progress callback with its context.
struct Watcher {
    callback: OttlaChaosProgress,
    context: *mut c_void,
    has_cancelled: Cell<bool>,
}

impl Watcher {
    fn notify(&self, line: *const c_char) {
        if let Some(callback) = self.callback
            && !self.has_cancelled.get()
        {
            // SAFETY: the C caller guarantees that the context is valid during `ottla_chaos`.
            let continues = unsafe { callback(self.context, line) };
            self.has_cancelled.set(!continues);
        }
    }
}

impl Observer for Watcher {
    fn progress(&self, line: &str) {
        let line = text(line);
        self.notify(line.as_ptr());
    }

    fn is_cancelled(&self) -> bool {
        // A minute can pass between two lines, so the callback also gets to cancel without one.
        self.notify(ptr::null());
        self.has_cancelled.get()
    }
}

/// Runs a service under faults, and checks it for lost and duplicated records, as `ottla chaos`
/// does. By default, this blocks for up to 15 minutes. It leaves no process behind. A violation
/// is not an error: check the report's verdict. A cancelled test is undecided.
///
/// `options`: a JSON object with `command`, `env` and the flags of `ottla chaos` in snake case, as
/// in `{"command": ["./billing"], "input": "orders", "output": ["invoices"]}`. `expect` is an array
/// too, and a duration is a string such as `"90s"`, or a number of seconds.
/// `progress`, `context`: an optional callback, and its first argument.
/// `report`: output. Free it with `ottla_chaos_report_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_chaos(
    options: Text,
    progress: OttlaChaosProgress,
    context: *mut c_void,
    report: Option<&mut MaybeUninit<Option<Box<OttlaChaosReport>>>>,
) -> Option<Box<OttlaError>> {
    let watcher = Watcher {
        callback: progress,
        context,
        has_cancelled: Cell::new(false),
    };
    call(|| {
        fill(report, "the output pointer for the report", || {
            // `env` may contain passwords.
            let options = options.read_secret("the JSON of the options")?;
            let json = run_json(options, &watcher).map_err(OttlaError::invalid)?;
            Ok(OttlaChaosReport::parse(&json))
        })
    })
}

/// Returns the verdict, or `OTTLA_CHAOS_VERDICT_UNDECIDED` for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_chaos_report_verdict(
    report: Option<&OttlaChaosReport>,
) -> OttlaChaosVerdict {
    report.map_or(OttlaChaosVerdict::Undecided, |report| report.verdict)
}

/// Returns the text that `ottla chaos` prints, or an empty string for NULL. The report owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_chaos_report_text(report: Option<&OttlaChaosReport>) -> *const c_char {
    report.map_or(c"".as_ptr(), |report| report.text.as_ptr())
}

/// Returns the report as a JSON object, or an empty string for NULL. The report owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_chaos_report_json(report: Option<&OttlaChaosReport>) -> *const c_char {
    report.map_or(c"".as_ptr(), |report| report.json.as_ptr())
}

/// Frees a report. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_chaos_report_free(report: Option<Box<OttlaChaosReport>>) {
    drop(report);
}
