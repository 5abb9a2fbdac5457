//! Generates the samples for comparing Ottla's codec with others: every version of every message.
//!
//! The bytes come from the specs, without any codec code, and Ottla's codec must round-trip them.
//! The comparisons are this crate's tests.

#[path = "../../../core/protocol/tests/protocol/recode.rs"]
pub mod recode;

use ottla_generator::{Coverage, Message, Sampler, read_specs, workspace};
use recode::{Recoded, recode};

/// Enough samples to show every field in every form that its spec allows.
pub const SAMPLES: u64 = 40;

/// A message type and a version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageVersion {
    /// Kafka's name of the message.
    pub name: String,
    /// The version.
    pub version: i16,
}

/// One value of a message in a version.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Which message and version.
    pub message_version: MessageVersion,
    /// The encoded message.
    pub plain: Vec<u8>,
    /// The same message with an unknown tagged field in every flexible struct.
    pub with_unknown_tags: Vec<u8>,
}

/// The specs of every message.
pub fn specs() -> Vec<Message> {
    read_specs(&workspace()).expect("the specs are in the repository")
}

/// Generates samples of every message and version. Panics if they do not cover the specs.
pub fn samples(specs: &[Message]) -> Vec<Sample> {
    let (mut samples, mut coverage) = (Vec::new(), Coverage::default());
    for message in specs {
        for version in message.coded().first..=message.coded().last {
            for number in 0..SAMPLES {
                let message_version = MessageVersion {
                    name: message.name.clone(),
                    version,
                };
                let mut sampler = Sampler::new(message, version, &mut coverage);
                let with_unknown_tags = sampler.sample(number, true);
                let plain = ours(&message_version, &sampler.sample(number, false));
                samples.push(Sample {
                    message_version,
                    plain,
                    with_unknown_tags,
                });
            }
        }
    }
    let missing = coverage.missing(specs);
    assert!(missing.is_empty(), "no sample covers {missing:#?}");
    samples
}

/// Round-trips a sample through Ottla's codec, which must not change it.
fn ours(message_version: &MessageVersion, bytes: &[u8]) -> Vec<u8> {
    match recode(&message_version.name, message_version.version, bytes) {
        Recoded::Written(read, Ok(round_trip)) if read == bytes.len() && round_trip == bytes => {
            round_trip
        }
        other => panic!("{message_version:?}: {other:?} of {bytes:02x?}"),
    }
}
