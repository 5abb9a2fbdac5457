//! Decoding and re-encoding a sample gives the same bytes, for every message and version.

use crate::recode::{Recoded, recode};
use crate::specs;
use ottla_generator::{Coverage, Sampler};
use ottla_protocol::DecodeError;

/// Enough samples to cover every variant of every field that the specs allow.
const SAMPLES: u64 = 40;

/// Calls `check` with each sample's name, version and number, and with its bytes both without and
/// with unknown tagged fields.
pub fn each(samples: u64, mut check: impl FnMut(&str, i16, u64, &[u8], &[u8])) -> Coverage {
    let mut coverage = Coverage::default();
    for message in &specs() {
        for version in message.coded().first..=message.coded().last {
            for number in 0..samples {
                let plain = Sampler::new(message, version, &mut coverage).sample(number, false);
                let strange = Sampler::new(message, version, &mut coverage).sample(number, true);
                check(&message.name, version, number, &plain, &strange);
            }
        }
    }
    coverage
}

fn written(name: &str, version: i16, bytes: &[u8]) -> Vec<u8> {
    match recode(name, version, bytes) {
        Recoded::Written(read, Ok(again)) => {
            assert_eq!(read, bytes.len(), "{name} {version}: bytes left over");
            again
        }
        other => panic!("{name} {version}: {other:?} of {bytes:02x?}"),
    }
}

#[test]
fn every_message_and_version_round_trips() {
    let mut count = 0;
    let coverage = each(SAMPLES, |name, version, number, plain, strange| {
        count += 1;
        assert_eq!(
            written(name, version, plain),
            plain,
            "{name} {version}, sample {number}"
        );
        assert_eq!(
            written(name, version, strange),
            plain,
            "{name} {version}, sample {number} with unknown tags"
        );
    });
    let messages = specs();
    let versions: usize = messages
        .iter()
        .map(|m| (m.coded().first..=m.coded().last).count())
        .sum();
    let missing = coverage.missing(&messages);
    println!(
        "{} messages, {versions} versions, {count} samples; {} ways that a field can be were seen, {} were not",
        messages.len(),
        coverage.len(),
        missing.len()
    );
    assert!(missing.is_empty(), "never seen: {missing:#?}");
}

#[test]
fn version_beyond_the_latest_is_rejected() {
    for message in &specs() {
        for version in [
            message.coded().first - 1,
            message.coded().last + 1,
            i16::MAX,
            i16::MIN,
        ] {
            let recoded = recode(&message.name, version, &[0; 64]);
            assert!(
                matches!(recoded, Recoded::Refused(DecodeError::Version { .. })),
                "{} {version}: {recoded:?}",
                message.name
            );
        }
    }
}
