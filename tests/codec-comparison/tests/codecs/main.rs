//! Checks that third-party codecs decode Ottla's bytes and encode them again unchanged, including
//! unknown tagged fields.
//!
//! Each test prints what it compared, and which messages the other codec lacks.

mod java;
mod kafka_protocol;
mod kafka_wire;

use ottla_codec_comparison::{MessageVersion, Sample};
use ottla_generator::{Message, workspace};
use std::collections::{BTreeMap, BTreeSet};

/// The known bugs of other codecs: one line each with the codec, message, version and evidence.
const DIFFERENCES: &str = "tests/codec-comparison/differences.txt";

/// The result of a round trip through another codec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoundTrip {
    /// The codec lacks the message or the version.
    Unknown,
    /// The codec encoded these bytes.
    Encoded(Vec<u8>),
    /// The codec failed to decode or encode.
    Failed(String),
}

/// The results for one codec.
#[derive(Default)]
pub struct Comparison {
    compared: BTreeSet<MessageVersion>,
    unknown: BTreeSet<MessageVersion>,
    values: usize,
    wrong: BTreeMap<MessageVersion, String>,
}

impl Comparison {
    /// Records the result for one sample.
    pub fn note(&mut self, message_version: &MessageVersion, bytes: &[u8], other: &RoundTrip) {
        match other {
            RoundTrip::Unknown => {
                self.unknown.insert(message_version.clone());
                return;
            }
            RoundTrip::Encoded(round_trip) if round_trip == bytes => {}
            wrong => {
                let example = format!("{wrong:02x?} of {bytes:02x?}");
                self.wrong.entry(message_version.clone()).or_insert(example);
            }
        }
        self.values += 1;
        self.compared.insert(message_version.clone());
    }

    /// Round-trips all samples through a codec.
    pub fn all(
        samples: &[Sample],
        mut other: impl FnMut(&MessageVersion, &[u8]) -> RoundTrip,
    ) -> Comparison {
        let mut comparison = Comparison::default();
        for Sample {
            message_version,
            plain,
            with_unknown_tags,
        } in samples
        {
            comparison.note(message_version, plain, &other(message_version, plain));
            comparison.note(
                message_version,
                with_unknown_tags,
                &other(message_version, with_unknown_tags),
            );
        }
        comparison
    }

    /// Prints a summary, and panics on any difference that is not listed. Returns the messages that
    /// the codec lacks.
    pub fn finish(self, codec: &str, specs: &[Message]) -> BTreeSet<MessageVersion> {
        let names = |places: &BTreeSet<MessageVersion>| {
            let names: BTreeSet<&str> = places
                .iter()
                .map(|message_version| message_version.name.as_str())
                .collect();
            names.len()
        };
        println!(
            "{codec}: {} of {} messages in {} of {} versions, {} values; it differs in {} versions",
            names(&self.compared),
            specs.len(),
            self.compared.len(),
            self.compared.union(&self.unknown).count(),
            self.values,
            self.wrong.len()
        );
        let words = |places: &mut dyn Iterator<Item = &MessageVersion>| -> String {
            let words: Vec<String> = places
                .map(|message_version| {
                    format!("{} {}", message_version.name, message_version.version)
                })
                .collect();
            words.join(", ")
        };
        println!("{codec} does not know {}", words(&mut self.unknown.iter()));
        if !self.wrong.is_empty() {
            println!("{codec} differs in {}", words(&mut self.wrong.keys()));
        }
        assert!(self.values > 0, "{codec}: nothing was compared");
        let known = known_differences(codec);
        let news = self
            .wrong
            .iter()
            .find(|(message_version, _)| !known.contains(message_version));
        assert_eq!(news, None, "{codec}");
        let gone: Vec<&MessageVersion> = known
            .iter()
            .filter(|message_version| !self.wrong.contains_key(message_version))
            .collect();
        assert!(gone.is_empty(), "{codec} no longer differs in {gone:?}");
        self.unknown
    }
}

/// The listed differences of a codec.
fn known_differences(codec: &str) -> BTreeSet<MessageVersion> {
    let text = std::fs::read_to_string(workspace().join(DIFFERENCES))
        .expect("differences.txt is readable");
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| line.strip_prefix(codec)?.strip_prefix(": "))
        .map(|line| {
            let mut words = line.split([' ', ',']);
            let name = words.next().expect("the line names a message").to_owned();
            let version = words.next().and_then(|word| word.parse().ok());
            MessageVersion {
                name,
                version: version.expect("the line has a version"),
            }
        })
        .collect()
}
