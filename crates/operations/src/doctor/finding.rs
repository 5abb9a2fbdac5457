//! The results of a diagnosis, and the phrases that findings share.

use std::fmt::Display;

use ottla_client::{Error, ErrorCode};
use serde::Serialize;

/// How many items of a list a finding shows.
pub(super) const SHOWN: usize = 5;

/// The most topics in one command, which must stay short enough to read.
const TOPICS_PER_FIX: usize = 50;

/// The result of a diagnosis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The findings, the most severe first.
    pub findings: Vec<Finding>,
    /// The areas that could not be checked completely.
    pub not_checked: Vec<NotChecked>,
}

impl Report {
    /// Whether any finding is a warning or worse.
    pub fn has_problems(&self) -> bool {
        self.findings.iter().any(|it| it.severity != Severity::Info)
    }
}

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients fail now.
    Critical,
    /// Data or availability is at risk.
    Warning,
    /// A weakness that may be intended.
    Info,
}

impl Severity {
    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
            Severity::Info => "info",
        }
    }
}

/// Something that is wrong with a cluster. Its strings contain names from the cluster, unescaped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The kind of finding, such as `broker-down`. Scripts can rely on it.
    pub name: &'static str,
    /// How urgent it is.
    pub severity: Severity,
    /// One line that says what is wrong.
    pub title: String,
    /// The observations behind it.
    pub evidence: Vec<String>,
    /// What to do. Its last sentence introduces the fix.
    pub advice: String,
    /// The words after `ottla` of the command that fixes it, or that is the next step.
    pub fix: Option<Vec<String>>,
}

impl Finding {
    pub(super) fn new(severity: Severity, name: &'static str, title: String) -> Finding {
        Finding {
            name,
            severity,
            title,
            evidence: Vec::new(),
            advice: String::new(),
            fix: None,
        }
    }

    pub(super) fn because(mut self, evidence: impl Into<String>) -> Finding {
        self.evidence.push(evidence.into());
        self
    }

    /// Adds the first few of many observations.
    pub(super) fn because_of(mut self, all: impl IntoIterator<Item = String>) -> Finding {
        let mut all = all.into_iter();
        self.evidence.extend(all.by_ref().take(SHOWN));
        match all.count() {
            0 => self,
            more => self.because(format!("... and {more} more")),
        }
    }

    pub(super) fn advise(mut self, advice: impl Into<String>) -> Finding {
        self.advice = advice.into();
        self
    }

    /// Sets the command. `words` is split at spaces, so it must not contain names.
    pub(super) fn fix(mut self, words: &str) -> Finding {
        self.fix = Some(words.split(' ').map(String::from).collect());
        self
    }

    /// Adds an option that takes a name to the command.
    pub(super) fn option(mut self, option: &str, value: &str) -> Finding {
        let words = self.fix.get_or_insert_default();
        match value.starts_with('-') {
            true => words.push(format!("{option}={value}")),
            false => words.extend([option.into(), value.into()]),
        }
        self
    }

    /// Ends the command with names as its arguments.
    pub(super) fn arguments(mut self, names: &[&str]) -> Finding {
        let names = self.limited(names);
        let words = self.fix.get_or_insert_default();
        if names.iter().any(|it| it.starts_with('-')) {
            words.push("--".into());
        }
        words.extend(names.iter().map(|it| it.to_string()));
        self
    }

    /// Restricts the command to topics.
    pub(super) fn topics(mut self, topics: &[&str]) -> Finding {
        let topics = self.limited(topics).iter();
        topics.fold(self, |it, topic| it.option("--topic", topic))
    }

    fn limited<'a>(&mut self, topics: &'a [&'a str]) -> &'a [&'a str] {
        if TOPICS_PER_FIX < topics.len() {
            self.evidence.push(format!(
                "The command covers the first {TOPICS_PER_FIX} topics. Check again for the next."
            ));
        }
        &topics[..topics.len().min(TOPICS_PER_FIX)]
    }
}

/// An area of checks whose data is incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NotChecked {
    /// The area, such as `disks`.
    pub check: &'static str,
    /// The kind of obstacle.
    pub reason: Reason,
    /// The first error.
    pub message: String,
}

/// Why data is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Reason {
    /// The user lacks an ACL.
    Denied,
    /// The cluster lacks the API.
    Unsupported,
    /// A request failed.
    Failed,
}

impl NotChecked {
    pub(super) fn new(check: &'static str, error: &Error) -> NotChecked {
        let reason = match error {
            it if it.is_denial() => Reason::Denied,
            it if it.is(ErrorCode::UnsupportedVersion) => Reason::Unsupported,
            _ => Reason::Failed,
        };
        NotChecked {
            check,
            reason,
            message: error.to_string(),
        }
    }
}

/// Joins the first few items, and counts the others.
pub(super) fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let shown = items.by_ref().take(SHOWN).map(|it| it.to_string());
    let shown = shown.collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// `broker 1`, or `brokers 1, 2`.
pub(super) fn brokers(ids: &[i32]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("broker{plural} {}", listed(ids))
}

/// A count with its noun and a verb that agrees: `1 topic has`, `2 topics have`.
pub(super) fn subject(number: usize, noun: &str, singular: &str, plural: &str) -> String {
    let verb = if number == 1 { singular } else { plural };
    format!("{} {verb}", crate::units::count(number, noun))
}
