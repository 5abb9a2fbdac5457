//! Raw settings, each with its source: a file, the environment, a flag or the embedding program.
//!
//! Every value records its source, so that an error can point to it. Flags take precedence over the
//! environment, then the file, then the defaults. Precedence also applies between synonyms, and to
//! settings that depend on an overridden one.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_metadata::config::{SHIPPED, Scope, displayed};
use ottla_settings::failure::Failure;

/// The keys of Ottla's own flags, as written in a file.
pub const OWN: [&str; 15] = [
    "data-dir",
    "listen",
    "advertise",
    "in-memory",
    "metrics",
    "console",
    "console-url",
    "console-keystore",
    "console-sql",
    "console-sql-truststore",
    "schema-registry",
    "schema-registry-client-config",
    "http",
    "http-plaintext",
    "log",
];

/// An invalid configuration: one error message per line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misuse(pub String);

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Misuse {}

impl From<Misuse> for Failure {
    fn from(misuse: Misuse) -> Failure {
        Failure::Misuse(misuse.0)
    }
}

/// The source of a value, from lowest to highest precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Ottla's default.
    Default,
    /// A file, at a line.
    File(Arc<str>, usize),
    /// An environment variable.
    Environment(String),
    /// A flag of the command line.
    Flag(&'static str),
    /// `--override`.
    Override,
    /// The program that embeds a broker.
    Program,
}

impl Source {
    fn rank(&self) -> u8 {
        match self {
            Source::Default => 0,
            Source::File(..) => 1,
            // `OTTLA_*` takes precedence over `KAFKA_*`.
            Source::Environment(name) if !name.starts_with("OTTLA_") => 2,
            Source::Environment(_) => 3,
            Source::Flag(_) | Source::Override | Source::Program => 4,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("the default"),
            Source::File(name, line) => write!(f, "{name} line {line}"),
            Source::Environment(name) => write!(f, "environment variable {name}"),
            Source::Flag(name) => f.write_str(name),
            Source::Override => f.write_str("--override"),
            Source::Program => f.write_str("set by the program"),
        }
    }
}

/// How the node is started, which determines the remedy that an error message suggests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asker {
    /// An operator with a command line.
    #[default]
    CommandLine,
    /// A program that embeds a broker.
    Program,
}

impl Asker {
    /// The suffix of a message that suggests another data directory.
    pub fn names_directory(self) -> &'static str {
        match self {
            Asker::CommandLine => " with --data-dir",
            Asker::Program => "",
        }
    }

    /// How to set a key to the empty string.
    pub fn empties(self, key: &str) -> String {
        match self {
            Asker::CommandLine => format!("--override {key}="),
            Asker::Program => format!("{key}=\"\" in the settings"),
        }
    }
}

/// A value and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The value.
    pub value: String,
    /// Where it was set.
    pub source: Source,
}

impl Setting {
    /// Whether its source takes precedence over the other's.
    pub fn wins_over(&self, other: &Setting) -> bool {
        self.source.rank() > other.source.rank()
    }

    /// `key=value (source)`, for messages. A secret value is hidden.
    pub fn said(&self, key: &str) -> String {
        let value = match OWN.contains(&key) {
            true => &self.value,
            false => displayed(Scope::Broker, key, &self.value),
        };
        format!("{key}={value} ({})", self.source)
    }

    /// An error about this setting.
    pub fn wrong(&self, key: &str, why: &str) -> Misuse {
        Misuse(format!("{}: {why}", self.said(key)))
    }
}

/// A key of the second list is dropped if one of the first has a source of higher precedence.
const OVERRULE: &[(&[&str], &[&str])] = &[
    (RETENTION, RETENTION),
    (ROLL, ROLL),
    (JITTER, JITTER),
    (NODE, NODE),
    (DIRECTORY, DIRECTORY),
    (DIRECTORY, &["metadata.log.dir"]),
    (&["listen", "listeners"], &["inter.broker.listener.name"]),
];
const RETENTION: &[&str] = &[
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];
const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
const NODE: &[&str] = &["node.id", "broker.id"];
const DIRECTORY: &[&str] = &["data-dir", "log.dirs", "log.dir"];

/// One value per key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    by_key: BTreeMap<String, Setting>,
    /// How the node is started.
    pub asker: Asker,
    /// The JAAS file, which Kafka takes from the system property `java.security.auth.login.config`.
    pub jaas_file: Option<PathBuf>,
    /// Warnings about input that sets no key.
    pub warnings: Vec<String>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.iter().map(|(key, setting)| setting.said(key));
        f.debug_list().entries(shown).finish()
    }
}

impl Settings {
    /// Ottla's defaults for a single node.
    pub fn shipped() -> Settings {
        let mut settings = Settings::default();
        for (key, value) in SHIPPED {
            settings.set(key, (*value).to_owned(), Source::Default);
        }
        settings
    }

    /// What is set for a key.
    pub fn find(&self, key: &str) -> Option<&Setting> {
        self.by_key.get(key)
    }

    /// The value set for a key.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.find(key).map(|setting| setting.value.as_str())
    }

    /// All that is set, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.by_key
            .iter()
            .map(|(key, setting)| (key.as_str(), setting))
    }

    /// The synonym whose source takes precedence. Setting both in one source is an error.
    pub fn stronger<'a>(
        &'a self,
        one: &'a str,
        other: &'a str,
    ) -> Result<Option<(&'a str, &'a Setting)>, Misuse> {
        let (a, b) = match (self.find(one), self.find(other)) {
            (Some(a), Some(b)) => (a, b),
            (Some(a), None) => return Ok(Some((one, a))),
            (None, b) => return Ok(b.map(|b| (other, b))),
        };
        match a.source.rank().cmp(&b.source.rank()) {
            std::cmp::Ordering::Greater => Ok(Some((one, a))),
            std::cmp::Ordering::Less => Ok(Some((other, b))),
            std::cmp::Ordering::Equal => Err(Misuse(format!(
                "{} and {} are mutually exclusive: remove one of them",
                a.said(one),
                b.said(other)
            ))),
        }
    }

    /// These settings without those that a synonym overrides.
    pub fn without_overruled(&self) -> Settings {
        let mut left = self.clone();
        for (deciding, dependent) in OVERRULE {
            let strongest = deciding
                .iter()
                .filter_map(|key| self.find(key))
                .map(|setting| setting.source.rank())
                .max();
            for key in *dependent {
                let weaker = |setting: &Setting| Some(setting.source.rank()) < strongest;
                if self.find(key).is_some_and(weaker) {
                    left.by_key.remove(*key);
                }
            }
        }
        left
    }

    /// Removes a key.
    pub fn unset(&mut self, key: &str) {
        self.by_key.remove(key);
    }

    /// Sets a key, replacing any earlier value.
    pub fn set(&mut self, key: &str, value: String, source: Source) {
        self.by_key
            .insert(key.to_owned(), Setting { value, source });
    }
}
