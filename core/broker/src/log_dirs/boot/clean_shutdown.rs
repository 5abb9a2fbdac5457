//! `.kafka_cleanshutdown`, written last in a clean shutdown. It asserts that every log ends where
//! its files indicate, and records the broker epoch. In doubt it is omitted: an unclean start costs
//! a scan, whereas a false marker loses data.

use serde::{Deserialize, Serialize};

/// The file's name.
pub const FILE: &str = ".kafka_cleanshutdown";

/// A file that extends this format and survives a crash. It asserts that everything acknowledged
/// under this broker epoch is durable.
pub const DURABLE_EPOCH_FILE: &str = ".ottla_kept_epoch";

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShutdownMarker {
    version: i32,
    broker_epoch: i64,
}

/// The broker epoch in the marker, or `None` if it is malformed. As in Kafka, the shutdown still
/// counts as clean then.
pub fn parse(bytes: &[u8]) -> Option<i64> {
    serde_json::from_slice::<ShutdownMarker>(bytes)
        .ok()
        .map(|marker| marker.broker_epoch)
}

/// The file's bytes.
pub fn print(broker_epoch: i64) -> Vec<u8> {
    serde_json::to_vec(&ShutdownMarker {
        version: 0,
        broker_epoch,
    })
    .expect("two numbers have a JSON form")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_marker_is_read_and_written() {
        let kafka = br#"{"version":0,"brokerEpoch":13}"#; // of the golden clean directory
        assert_eq!(parse(kafka), Some(13));
        assert_eq!(print(13), kafka);
        assert_eq!(parse(b"junk"), None);
    }
}
