//! Packs the headers of a record into one value, which a query passes from its input to its output.
//!
//! Each name and each value has its length (4 bytes, big-endian, or -1 for null) and its bytes. An
//! outer join stores them in this form, so it must stay readable.

use std::sync::Arc;

use ottla_client::RecordHeader;
use ottla_schema_client::Part;

use crate::record::Record;

/// The offset and the packed headers of each record that has any to pass on.
pub fn pack_headers<'a>(records: impl IntoIterator<Item = Record<'a>>) -> Vec<(i64, Arc<[u8]>)> {
    // These name the schemas of the input, and would take precedence over those of the output.
    let schema_ids = [Part::Key, Part::Value].map(|it| it.header().as_bytes());
    let mut all = Vec::new();
    let mut packed = Vec::new();
    for record in records {
        packed.clear();
        for header in record.headers.iter() {
            if !schema_ids.contains(&header.key) {
                write(Some(header.key), &mut packed);
                write(header.value, &mut packed);
            }
        }
        if !packed.is_empty() {
            all.push((record.offset, packed[..].into()));
        }
    }
    all
}

/// The headers in a result of [`pack_headers`].
pub fn unpack_headers(mut packed: &[u8]) -> impl Iterator<Item = RecordHeader<'_>> {
    std::iter::from_fn(move || {
        let key = read(&mut packed)??;
        let value = read(&mut packed)?;
        Some(RecordHeader { key, value })
    })
}

fn write(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    let length = bytes.map_or(-1, |it| it.len() as i32);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(bytes.unwrap_or_default());
}

fn read<'a>(packed: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (length, rest) = packed.split_first_chunk()?;
    *packed = rest;
    match usize::try_from(i32::from_be_bytes(*length)) {
        Ok(length) => packed.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Headers;

    #[test]
    fn headers_keep_their_order_duplicates_and_nulls_but_not_schema_ids() {
        let header = |key: &'static [u8], value: Option<&'static [u8]>| RecordHeader { key, value };
        let all = [
            header(b"__value_schema_id", Some(b"id")),
            header(b"a", Some(b"1")),
            header(b"\xff", None),
            header(b"a", Some(b"")),
        ];
        let records = (0..).zip([0, 1, 4]).map(|(offset, count)| Record {
            offset,
            headers: Headers::Listed(&all[..count]),
            ..Record::default()
        });
        let [(2, packed)] = &pack_headers(records)[..] else {
            panic!("only the last record has headers to pass on");
        };
        assert_eq!(Vec::from_iter(unpack_headers(packed)), all[1..]);
        for length in 0..packed.len() {
            assert!(all[1..3].starts_with(&Vec::from_iter(unpack_headers(&packed[..length]))));
        }
    }
}
