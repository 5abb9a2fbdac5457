//! The fuzz target for the share coordinator's log.

use ottla_coordinator::share::{Record, ShareStates};
use ottla_machine::{Entry, Offset, Replicated};

/// The input alternates keys and values, each with a one-byte length prefix. An empty value is a
/// tombstone.
pub fn log(mut bytes: &[u8]) {
    let mut next = || {
        let (len, rest) = bytes.split_first()?;
        let field;
        (field, bytes) = rest.split_at(rest.len().min((*len).into()));
        Some(field)
    };
    let mut states = ShareStates::new();
    for offset in 0.. {
        let (Some(key), Some(value)) = (next(), next()) else {
            return;
        };
        let Ok(record) = &Record::decode(key, Some(value).filter(|it| !it.is_empty())) else {
            continue;
        };
        let (key, value) = record.encode().expect("a decoded record encodes");
        assert_eq!(Record::decode(&key, value.as_deref()).as_ref(), Ok(record));
        let producer = None;
        states.replay(Offset(offset), Entry::Record { producer, record });
    }
}
