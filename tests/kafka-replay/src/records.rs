//! Builds the record batches that scripts produce, and summarizes the fetched ones.

use crate::value::Value;
use ottla_record::{Batches, Builder, BuilderSettings};
use std::time::SystemTime;

/// The batch for `records(COUNT)`, or for `records(COUNT, PRODUCER_ID, EPOCH)` as the first batch
/// of a transaction.
pub fn batch(arguments: &[Value]) -> Option<Vec<u8>> {
    let plain = BuilderSettings::default();
    let (count, settings) = match *arguments {
        [Value::Number(count)] => (count, plain),
        [
            Value::Number(count),
            Value::Number(producer_id),
            Value::Number(epoch),
        ] => {
            let settings = BuilderSettings {
                producer_id,
                producer_epoch: epoch.try_into().ok()?,
                base_sequence: 0,
                transactional: true,
                ..plain
            };
            (count, settings)
        }
        _ => return None,
    };
    // Retention would delete records with a fixed timestamp.
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?.as_millis() as i64;
    let mut builder = Builder::new(settings);
    for _ in 0..count {
        builder.append(now, None, Some(b"value"), &[]);
    }
    (count > 0).then(|| builder.finish().to_vec())
}

/// The offset range of each batch.
pub fn summary(bytes: &[u8]) -> Value {
    let ranges = Batches::new(bytes).map(|batch| match batch {
        Ok(batch) => {
            let header = batch.header();
            format!("<offsets {}-{}>", header.base_offset, header.last_offset())
        }
        Err(why) => format!("<{why:?}>"),
    });
    Value::List(ranges.map(Value::Placeholder).collect())
}
