//! A replica's metrics and log messages. No decision about its records depends on them.

use ottla_machine::{Emit, Level};

use super::Partition;
use super::traffic::Traffic;
use crate::ShardEffects;
use crate::state::progress::Progress;

/// The observations of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Diagnostics {
    pub traffic: Traffic,
    pub progress: Progress,
    /// The problem last logged for it, so that retries do not repeat the message.
    last_report: String,
}

impl Diagnostics {
    /// Lets the last problem be logged again, because it has ended.
    pub fn forget_report(&mut self) {
        self.last_report.clear();
    }
}

impl Partition {
    /// Logs a problem, unless it is the one that was logged last.
    pub fn report_once(&mut self, level: Level, text: String, fx: &mut ShardEffects) {
        if self.diagnostics.last_report != text {
            self.diagnostics.last_report.clone_from(&text);
            fx.note(level, text);
        }
    }

    /// Logs corruption that a reader has met, once however often the reader retries.
    pub fn report_unreadable(&mut self, why: &str, fx: &mut ShardEffects) {
        let (level, remedy) = match self.is_replicated() {
            true => (Level::Warn, " until it is repaired"),
            false => (Level::Error, "; see ottla topic repair"),
        };
        let text = format!(
            "{}/{why}: consumers cannot read past this point{remedy}",
            self.dir_name
        );
        self.report_once(level, text, fx);
    }

    /// Logs why the replica is out of service.
    pub fn report_unusable(&self, why: &str, fx: &mut ShardEffects) {
        let (level, effect) = match self.is_replicated() {
            true => (
                Level::Warn,
                "a replica is unusable, and will be fetched again once another node leads its \
                 partition. You need to act only if no other replica is intact",
            ),
            false => (Level::Error, "a partition is offline and is not served"),
        };
        fx.note(level, format!("{effect}: {why}"));
    }
}
