//! Packs a batch into one buffer, which `node/client/fetched.js` reads.
//!
//! The buffer starts with 32 bytes per record, in native byte order: the offset and the timestamp
//! as `f64`, then as `i32` the position of the key, the lengths of the key and the value, and the
//! header count. The value follows the key, and the headers follow the value. A header is a name
//! and a value, each after its length as a little-endian `i32`. A length of -1 means null.

use ottla::client::{Batch, Error};

const ENTRY_LEN: usize = 32;

pub(super) fn pack(batch: &Batch) -> Result<Vec<u8>, Error> {
    let entries = batch.slices().iter().flat_map(|slice| slice.entries());
    let data_len = entries.map(|it| it.key.len.max(0) as usize + it.value.len.max(0) as usize);
    let index_len = batch.len() * ENTRY_LEN;
    let mut packed = Vec::with_capacity(index_len + data_len.sum::<usize>());
    packed.resize(index_len, 0);
    let mut at = 0;
    for slice in batch.slices() {
        let chunk = slice.chunk();
        for entry in slice.entries() {
            let start = packed.len() as i32;
            let index = &mut packed[at..at + ENTRY_LEN];
            index[..8].copy_from_slice(&(entry.offset as f64).to_ne_bytes());
            index[8..16].copy_from_slice(&(entry.timestamp as f64).to_ne_bytes());
            index[16..20].copy_from_slice(&start.to_ne_bytes());
            index[20..24].copy_from_slice(&entry.key.len.to_ne_bytes());
            index[24..28].copy_from_slice(&entry.value.len.to_ne_bytes());
            index[28..].copy_from_slice(&entry.header_count.to_ne_bytes());
            at += ENTRY_LEN;
            packed.extend_from_slice(chunk.bytes(entry.key).unwrap_or_default());
            packed.extend_from_slice(chunk.bytes(entry.value).unwrap_or_default());
            if 0 < entry.header_count {
                for header in chunk.headers(entry) {
                    push_field(&mut packed, Some(header.key));
                    push_field(&mut packed, header.value);
                }
            }
        }
    }
    match i32::try_from(packed.len()) {
        Ok(_) => Ok(packed),
        Err(_) => Err(Error::invalid(
            "a batch is larger than 2 GiB: lower max.poll.records or buffer.memory",
        )),
    }
}

fn push_field(packed: &mut Vec<u8>, bytes: Option<&[u8]>) {
    let len = bytes.map_or(-1, |it| it.len() as i32);
    packed.extend_from_slice(&len.to_le_bytes());
    packed.extend_from_slice(bytes.unwrap_or_default());
}
