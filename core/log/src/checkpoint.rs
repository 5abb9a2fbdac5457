//! Parses and prints Kafka's small text files: the offset checkpoints of a log directory,
//! `leader-epoch-checkpoint` and `partition.metadata`. This module does no I/O; [`crate::Load`]
//! reads the files and [`crate::Rewrite`] replaces them.
//!
//! Invariants:
//! - Round trip: parsing printed output returns the original value.
//! - Bounded allocation: a parser's allocations are at most proportional to the length of its
//!   input.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use ottla_machine::{LeaderEpoch, Offset};

/// A human-readable description of why a checkpoint file is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadCheckpoint(pub String);

impl fmt::Display for BadCheckpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BadCheckpoint {}

fn bad(what: impl Into<String>) -> BadCheckpoint {
    BadCheckpoint(what.into())
}

/// Offsets by topic name and partition index.
pub type Offsets = BTreeMap<(String, i32), i64>;

/// The limit for loading an offset checkpoint. There is none, because nothing limits the number of
/// partitions in a log directory.
pub const CHECKPOINT_BYTES: u64 = u64::MAX;

/// The name of the file that records the offset up to which each log is durable.
pub const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

/// Parses `recovery-point-offset-checkpoint`, `replication-offset-checkpoint`,
/// `log-start-offset-checkpoint` or `cleaner-offset-checkpoint`.
pub fn parse_offsets(bytes: &[u8]) -> Result<Offsets, BadCheckpoint> {
    let mut offsets = Offsets::new();
    for line in entries(bytes)? {
        let mut words = line.rsplitn(3, ' ');
        let offset = number(words.next())?;
        let index = number(words.next())?;
        let topic = words
            .next()
            .ok_or_else(|| bad(format!("line {line:?} does not have three fields")))?;
        offsets.insert((topic.to_owned(), index), offset);
    }
    Ok(offsets)
}

/// Serializes an offset checkpoint.
pub fn print_offsets(offsets: &Offsets) -> Vec<u8> {
    let mut out = format!("0\n{}\n", offsets.len());
    for ((topic, index), offset) in offsets {
        writeln!(out, "{topic} {index} {offset}").expect("writing to a String cannot fail");
    }
    out.into_bytes()
}

/// Parses `leader-epoch-checkpoint` into epochs and their start offsets, in file order.
pub fn parse_epochs(bytes: &[u8]) -> Result<Vec<(LeaderEpoch, Offset)>, BadCheckpoint> {
    let mut epochs = Vec::new();
    for line in entries(bytes)? {
        let (epoch, start) = line
            .split_once(' ')
            .ok_or_else(|| bad(format!("line {line:?} does not have two fields")))?;
        epochs.push((
            LeaderEpoch(number(Some(epoch))?),
            Offset(number(Some(start))?),
        ));
    }
    Ok(epochs)
}

/// Serializes `leader-epoch-checkpoint`.
pub fn print_epochs(epochs: &[(LeaderEpoch, Offset)]) -> Vec<u8> {
    let mut out = format!("0\n{}\n", epochs.len());
    for (epoch, start) in epochs {
        writeln!(out, "{epoch} {start}").expect("writing to a String cannot fail");
    }
    out.into_bytes()
}

/// Returns the lines after the version and the count, and checks that they match the count. An
/// empty file has no entries: Kafka creates empty checkpoints at startup and may be killed before
/// it writes to them.
fn entries(bytes: &[u8]) -> Result<Vec<&str>, BadCheckpoint> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let text = std::str::from_utf8(bytes).map_err(|_| bad("the file is not valid UTF-8"))?;
    let mut lines = text.lines();
    match lines.next() {
        Some("0") => {}
        other => return Err(unsupported_version(other)),
    }
    let count: usize = number(lines.next())?;
    let entries: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    if entries.len() == count {
        Ok(entries)
    } else {
        Err(bad(format!(
            "the header declares {count} entries, but the file has {}",
            entries.len()
        )))
    }
}

fn unsupported_version(version: Option<&str>) -> BadCheckpoint {
    bad(format!(
        "unsupported version {:?}, expected 0",
        version.unwrap_or_default()
    ))
}

fn number<N: std::str::FromStr>(word: Option<&str>) -> Result<N, BadCheckpoint> {
    word.and_then(|word| word.trim().parse().ok())
        .ok_or_else(|| bad(format!("invalid number {:?}", word.unwrap_or_default())))
}

/// Parses the topic ID from `partition.metadata`.
pub fn parse_partition_metadata(bytes: &[u8]) -> Result<[u8; 16], BadCheckpoint> {
    let text = std::str::from_utf8(bytes).map_err(|_| bad("the file is not valid UTF-8"))?;
    let mut version = None;
    let mut topic_id = None;
    for line in text.lines() {
        match line.split_once(':') {
            Some(("version", value)) => version = Some(value.trim()),
            Some(("topic_id", value)) => topic_id = Some(value.trim()),
            _ => return Err(bad(format!("unrecognized line {line:?}"))),
        }
    }
    if version != Some("0") {
        return Err(unsupported_version(version));
    }
    topic_id.and_then(parse_id).ok_or_else(|| {
        bad(format!(
            "invalid topic ID {:?}",
            topic_id.unwrap_or_default()
        ))
    })
}

/// Serializes `partition.metadata`.
pub fn print_partition_metadata(topic_id: &[u8; 16]) -> Vec<u8> {
    format!("version: 0\ntopic_id: {}", print_id(topic_id)).into_bytes()
}

/// URL-safe base64 without padding. Like Java's decoder, it ignores the last digit's unused bits.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// Formats an ID as Kafka does, in 22 characters.
fn print_id(id: &[u8; 16]) -> String {
    BASE64.encode(id)
}

fn parse_id(text: &str) -> Option<[u8; 16]> {
    BASE64.decode(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn ids_are_printed_as_kafka_prints_them() {
        let mut metadata_topic = [0; 16];
        metadata_topic[15] = 1;
        assert_eq!(print_id(&metadata_topic), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(parse_id("AAAAAAAAAAAAAAAAAAAAAQ"), Some(metadata_topic));
        assert_eq!(parse_id("AAAAAAAAAAAAAAAAAAAAA"), None);
        assert_eq!(parse_id("AAAAAAAAAAAAAAAAAAAAA+"), None);
    }

    #[test]
    fn malformed_files_are_rejected_and_empty_checkpoints_have_no_entries() {
        for junk in ["1\n0\n", "0\n2\na 0 1\n", "0\n1\na b c\n", "0\nx\n", "0"] {
            assert!(parse_offsets(junk.as_bytes()).is_err(), "{junk:?}");
        }
        assert_eq!(parse_epochs(b""), Ok(Vec::new()));
        assert_eq!(parse_offsets(b""), Ok(Offsets::new()));
        assert!(parse_epochs(b"0\n1\n5\n").is_err());
        assert!(parse_partition_metadata(b"").is_err());
        assert!(parse_partition_metadata(b"version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ").is_err());
    }

    proptest! {
        #[test]
        fn offsets_round_trip(offsets: BTreeMap<(u8, i32), i64>) {
            let offsets: Offsets = offsets.into_iter().map(|((t, i), o)| ((format!("t-{t}"), i), o)).collect();
            prop_assert_eq!(parse_offsets(&print_offsets(&offsets)), Ok(offsets));
        }

        #[test]
        fn epochs_round_trip(epochs: Vec<(i32, i64)>) {
            let epochs: Vec<_> = epochs.into_iter().map(|(e, o)| (LeaderEpoch(e), Offset(o))).collect();
            prop_assert_eq!(parse_epochs(&print_epochs(&epochs)), Ok(epochs));
        }

        #[test]
        fn topic_ids_round_trip(id: [u8; 16]) {
            prop_assert_eq!(parse_partition_metadata(&print_partition_metadata(&id)), Ok(id));
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes: Vec<u8>) {
            let _ = parse_offsets(&bytes);
            let _ = parse_epochs(&bytes);
            let _ = parse_partition_metadata(&bytes);
        }
    }
}
