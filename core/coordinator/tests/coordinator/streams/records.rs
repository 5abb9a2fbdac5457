//! The record format of streams groups.

use ottla_coordinator::Record;

const OF_KAFKA: &str = include_str!("../../../../../tests/vectors/kafka-4.4.0/streams-records.txt");

fn bytes(hex: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

#[test]
fn kafkas_records_encode_to_the_same_bytes() {
    for line in OF_KAFKA.lines() {
        let (key, value) = line.split_once(' ').unwrap();
        let (key, value) = (bytes(key), bytes(value));
        let record = Record::decode(&key, Some(&value)).unwrap();
        assert_eq!(
            record.encode().unwrap(),
            (key.into(), Some(value.into())),
            "{record:?}"
        );
    }
}
