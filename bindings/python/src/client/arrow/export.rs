//! Converts a batch to Arrow columns, one array for each run of a partition's records.

use ottla::client::{Batch, Entry, Slice};
use pyo3::prelude::*;
use pyo3::types::PyCapsule;

use super::ffi::{self, Array, Buffer, Schema};

/// A stream that converts the records as its consumer reads them.
pub fn export<'py>(py: Python<'py>, batch: &Batch) -> PyResult<Bound<'py, PyCapsule>> {
    let slices = batch.slices().to_vec();
    ffi::export(py, schema, slices.into_iter().map(|it| columns(&it)))
}

/// Strings, binaries and lists have 64-bit offsets, so that no fetch is too large for them.
fn schema() -> Schema {
    let field = |name, format| Schema::new(name, format, Vec::new());
    let header = vec![field(c"key", c"U"), field(c"value", c"Z")];
    let columns = vec![
        field(c"topic", c"U"),
        field(c"partition", c"i"),
        field(c"offset", c"l"),
        field(c"timestamp", c"tsm:UTC"),
        field(c"key", c"Z"),
        field(c"value", c"Z"),
        Schema::new(c"headers", c"+L", vec![Schema::new(c"item", c"+s", header)]),
    ];
    Schema::new(c"", c"+s", columns)
}

fn columns(slice: &Slice) -> Array {
    let (chunk, entries) = (slice.chunk(), slice.entries());
    let (id, count) = (chunk.partition(), entries.len());
    let numbers = |values| Array::new(count, 0, vec![Buffer::Absent, values], Vec::new());
    let int64 = |of: fn(&Entry) -> i64| numbers(Buffer::Int64(entries.iter().map(of).collect()));
    let columns = vec![
        binary(entries.iter().map(|_| Some(id.topic.as_bytes()))),
        numbers(Buffer::Int32(vec![id.partition; count])),
        int64(|it| it.offset),
        int64(|it| it.timestamp),
        binary(entries.iter().map(|it| chunk.bytes(it.key))),
        binary(entries.iter().map(|it| chunk.bytes(it.value))),
        headers(slice),
    ];
    Array::new(count, 0, vec![Buffer::Absent], columns)
}

fn headers(slice: &Slice) -> Array {
    let (mut all, mut offsets) = (Vec::new(), vec![0]);
    for entry in slice.entries() {
        if 0 < entry.header_count {
            all.extend(slice.chunk().headers(entry));
        }
        offsets.push(all.len() as i64);
    }
    // Arrow requires valid UTF-8, which the broker does not enforce.
    let names = all.iter().map(|it| String::from_utf8_lossy(it.key));
    let names: Vec<_> = names.collect();
    let fields = vec![
        binary(names.iter().map(|it| Some(it.as_bytes()))),
        binary(all.iter().map(|it| it.value)),
    ];
    let items = Array::new(all.len(), 0, vec![Buffer::Absent], fields);
    let buffers = vec![Buffer::Absent, Buffer::Int64(offsets)];
    Array::new(slice.entries().len(), 0, buffers, vec![items])
}

fn binary<'a>(values: impl ExactSizeIterator<Item = Option<&'a [u8]>> + Clone) -> Array {
    let (count, mut nulls) = (values.len(), 0);
    let mut validity = vec![0; count.div_ceil(8)];
    let mut offsets = Vec::with_capacity(count + 1);
    // One more byte makes the pointer of an empty buffer a real one.
    let mut data = Vec::with_capacity(1 + values.clone().flatten().map(<[u8]>::len).sum::<usize>());
    offsets.push(0);
    for (index, value) in values.enumerate() {
        validity[index / 8] |= u8::from(value.is_some()) << (index % 8);
        nulls += usize::from(value.is_none());
        data.extend_from_slice(value.unwrap_or_default());
        offsets.push(data.len() as i64);
    }
    let validity = match nulls {
        0 => Buffer::Absent,
        _ => Buffer::Bytes(validity),
    };
    let buffers = vec![validity, Buffer::Int64(offsets), Buffer::Bytes(data)];
    Array::new(count, nulls, buffers, Vec::new())
}
