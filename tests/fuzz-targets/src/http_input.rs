//! Fuzzes the parsers of the HTTP API: streams of records, and cursors.

use bytes::Bytes;
use ottla_proxy::{Cursor, Splitter};

/// The objects of a stream do not depend on its parts, and a cursor survives a round trip.
pub(crate) fn text(bytes: &[u8]) {
    assert_eq!(split(bytes, 1), split(bytes, usize::MAX));
    if let Ok(cursor) = String::from_utf8_lossy(bytes).parse::<Cursor>() {
        assert_eq!(cursor.to_string().parse::<Cursor>(), Ok(cursor));
    }
}

/// The objects, and whether the stream is valid.
fn split(bytes: &[u8], part_bytes: usize) -> (Vec<Bytes>, bool) {
    let (mut splitter, mut objects) = (Splitter::new(100), Vec::new());
    for part in bytes.chunks(part_bytes) {
        splitter.push(part);
        loop {
            match splitter.pop() {
                Ok(Some(object)) => objects.push(object),
                Ok(None) => break,
                Err(_) => return (objects, false),
            }
        }
    }
    (objects, splitter.finish().is_ok())
}
