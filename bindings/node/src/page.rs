//! Packs a page of records into one buffer, which `node/records.js` unpacks into views.
//!
//! A native `Buffer` for each key and value would cost about a kilobyte of bookkeeping. A record is
//! its offset and timestamp (f64), state (u8), key, value, header count (i32), and each header's name
//! and value. Byte strings have an i32 length, which is -1 for null. Numbers are little-endian.

use ottla::{Record, RecordState};

/// Encodes the records of one partition.
pub fn pack(records: &[Record]) -> Vec<u8> {
    let mut page = Vec::new();
    for record in records {
        page.extend((record.offset as f64).to_le_bytes());
        page.extend((record.timestamp as f64).to_le_bytes());
        page.push(match record.state {
            RecordState::Committed => 0,
            RecordState::Aborted => 1,
            RecordState::Ongoing => 2,
        });
        put(&mut page, record.key.as_deref());
        put(&mut page, record.value.as_deref());
        page.extend((record.headers.len() as i32).to_le_bytes());
        for (name, value) in &record.headers {
            put(&mut page, Some(name.as_bytes()));
            put(&mut page, value.as_deref());
        }
    }
    page.shrink_to_fit();
    page
}

fn put(page: &mut Vec<u8>, bytes: Option<&[u8]>) {
    page.extend(bytes.map_or(-1, |it| it.len() as i32).to_le_bytes());
    page.extend_from_slice(bytes.unwrap_or_default());
}
