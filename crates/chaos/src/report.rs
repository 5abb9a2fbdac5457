//! The result of a test, as data and as text.

use std::fmt;
use std::path::PathBuf;

use ottla_operations::shell::is_control;
use serde::Serialize;

/// Whether the expectations held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// No run violated them.
    Passed,
    /// A run did; see [`Report::violation`].
    Violated,
    /// The test could not judge, for the reason in [`Report::summary`].
    Undecided,
}

impl Verdict {
    /// The exit code of `ottla chaos`: 0, 1 or 2.
    pub fn exit_code(self) -> u8 {
        self as u8
    }
}

/// The way in which a run failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// An input has too few outputs.
    Lost,
    /// An input has too many.
    Duplicated,
    /// The outputs of a key are in another order than the inputs.
    Reordered,
    /// An input of an aborted transaction has an output.
    Aborted,
    /// The service made no progress after a fault had ended.
    Stuck,
    /// A field of an output differs from runs without faults.
    WrongValue,
    /// The command of `--check` failed.
    CheckFailed,
}

/// An input record that shows a violation.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Affected {
    /// Its id.
    pub id: String,
    /// Its position, such as `orders-1@40`.
    pub input: String,
    /// The positions of its outputs. A stored row is `stored`.
    pub outputs: Vec<String>,
    /// One sentence with all of that.
    pub description: String,
}

/// A failed run, with the smallest plan that was found for it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Violation {
    /// The way in which it failed.
    pub kind: Kind,
    /// The violation in one sentence.
    pub summary: String,
    /// Whether `--accept` names its fault, so that it does not fail the test.
    pub accepted: bool,
    /// The records that show it.
    pub records: Vec<Affected>,
    /// The faults of the plan, in words. It is empty if the service fails without any.
    pub faults: Vec<String>,
    /// How often that plan has run.
    pub attempts: usize,
    /// How many of those runs failed.
    pub failures: usize,
    /// The cause, if the service's requests show it.
    pub cause: Option<String>,
    /// The usual fix for that cause.
    pub fix: Option<String>,
    /// The plan file. The files are missing only if a warning says that they could not be written.
    pub plan: Option<PathBuf>,
    /// The HTML timeline.
    pub timeline: Option<PathBuf>,
    /// The service's standard output and error.
    pub log: Option<PathBuf>,
    /// The shell command that runs the plan again.
    pub repeat: Option<String>,
}

/// Risky behavior of the service, or a gap in the test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Warning {
    /// A stable name, such as `acks`.
    pub name: &'static str,
    /// The risk, and what to do.
    pub message: String,
}

impl Warning {
    pub(crate) fn new(name: &'static str, message: impl Into<String>) -> Warning {
        let message = message.into();
        Warning { name, message }
    }
}

/// The result of a test. `Display` gives the text that `ottla chaos` prints.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// Whether the expectations held.
    pub verdict: Verdict,
    /// The result in one sentence, or the reason for which the test could not judge.
    pub summary: String,
    /// The details, if the verdict is [`Verdict::Violated`].
    pub violation: Option<Violation>,
    /// That violation, the further ones of `--keep-going`, and the accepted ones.
    pub violations: Vec<Violation>,
    /// Risks that were seen, whatever the verdict is.
    pub warnings: Vec<Warning>,
    /// The number of runs.
    pub runs: usize,
    /// The number of faults that were injected.
    pub faults: usize,
    /// The duration of the test.
    pub seconds: f64,
    /// The seed of the random faults.
    pub seed: u32,
}

/// The text lists only this many records.
const RECORDS_SHOWN: usize = 3;

impl Report {
    /// Whether the verdict is [`Verdict::Passed`].
    pub fn passed(&self) -> bool {
        self.verdict == Verdict::Passed
    }

    /// One JSON object with all fields, and with the `Display` form as `text`.
    pub fn to_json(&self) -> String {
        #[derive(Serialize)]
        struct WithText<'a> {
            #[serde(flatten)]
            report: &'a Report,
            text: String,
        }
        let all = WithText {
            report: self,
            text: self.to_string(),
        };
        serde_json::to_string(&all).expect("the paths of a report are UTF-8")
    }

    fn lines(&self) -> Vec<String> {
        let label = match self.verdict {
            Verdict::Passed => "passed",
            Verdict::Violated => "FAILED",
            Verdict::Undecided => "cannot judge",
        };
        let summary = format!("{label}: {}", self.summary);
        let mut lines: Vec<String> = summary.lines().map(String::from).collect();
        for (index, violation) in self.violations.iter().enumerate() {
            if violation.accepted {
                lines.push(format!("accepted: {}", violation.summary));
            } else if 0 < index {
                lines.push(format!("{label}: {}", violation.summary));
            }
            lines.extend(violation.lines());
        }
        for warning in &self.warnings {
            lines.push(format!("warning ({}): {}", warning.name, warning.message));
        }
        lines
    }
}

impl Violation {
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut add = |label: &str, text: &str| lines.push(format!("  {label:<10}{text}"));
        for (index, record) in self.records.iter().take(RECORDS_SHOWN).enumerate() {
            add(
                if index == 0 { "records:" } else { "" },
                &record.description,
            );
        }
        if RECORDS_SHOWN < self.records.len() {
            add(
                "",
                &format!("and {} more", self.records.len() - RECORDS_SHOWN),
            );
        }
        if self.faults.is_empty() {
            add("faults:", "none");
        }
        for (index, fault) in self.faults.iter().enumerate() {
            add(if index == 0 { "faults:" } else { "" }, fault);
        }
        add(
            "",
            &format!("(failed in {} of {} runs)", self.failures, self.attempts),
        );
        let timeline = self.timeline.as_ref().map(|it| it.display().to_string());
        let log = self.log.as_ref().map(|it| it.display().to_string());
        for (label, text) in [
            ("cause:", &self.cause),
            ("fix:", &self.fix),
            ("timeline:", &timeline),
            ("log:", &log),
            ("repeat:", &self.repeat),
        ] {
            if let Some(text) = text {
                add(label, text);
            }
        }
        lines
    }
}

/// Escapes the characters with which ids and the service's log could control a terminal, or make
/// XML invalid.
pub(crate) fn printable(line: &str) -> String {
    let mut text = String::new();
    for c in line.chars() {
        match is_control(c) || matches!(c, '\u{fffe}' | '\u{ffff}') {
            true => text.extend(c.escape_default()),
            false => text.push(c),
        }
    }
    text
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, line) in self.lines().iter().enumerate() {
            if 0 < index {
                writeln!(f)?;
            }
            write!(f, "{}", printable(line))?;
        }
        Ok(())
    }
}
