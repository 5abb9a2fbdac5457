//! The encoding of rows in the state, which STATE.md specifies. It does not use Arrow's row format,
//! because that may change between releases. No encoded row is a prefix of another row of the same
//! types.

use datafusion::arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BooleanBufferBuilder, NullBufferBuilder, make_array,
};
use datafusion::arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use std::sync::Arc;

use crate::error::{Error, Result};

/// In the place of a function's state, it starts a reference to a set of distinct values. A value
/// starts with 0 or 1.
pub(crate) const SET_MARKER: u8 = 2;
/// The rest of that reference: the set's id and its size.
pub(crate) const SET_BYTES: usize = 16;

/// Describes how values of a type are encoded, or rejects the type.
pub(crate) fn signature(data_type: &DataType) -> Result<String> {
    Ok(match plain(data_type) {
        DataType::Null => "n".into(),
        DataType::Boolean => "b".into(),
        DataType::Utf8 | DataType::Binary => "s".into(),
        DataType::List(it) | DataType::Map(it, _) => format!("[{}]", signature(it.data_type())?),
        DataType::Struct(fields) => signatures(fields.iter().map(|it| it.data_type()))?,
        other => match other.primitive_width() {
            Some(width) if other.is_floating() => format!("f{width}"),
            Some(width) => format!("i{width}"),
            None => {
                return Err(Error::Unsupported(format!(
                    "a continuous query cannot store values of type {other}; cast them"
                )));
            }
        },
    })
}

/// Describes how rows of some types are encoded.
pub(crate) fn signatures<'a>(types: impl IntoIterator<Item = &'a DataType>) -> Result<String> {
    let parts: Result<Vec<String>> = types.into_iter().map(signature).collect();
    Ok(format!("({})", parts?.join(",")))
}

/// The type without Arrow's alternative layouts, which functions may return.
pub(crate) fn plain(data_type: &DataType) -> DataType {
    let field = |it: &FieldRef| Arc::new(Field::clone(it).with_data_type(plain(it.data_type())));
    match data_type {
        DataType::LargeUtf8 | DataType::Utf8View => DataType::Utf8,
        DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            DataType::Binary
        }
        DataType::List(it) | DataType::LargeList(it) | DataType::FixedSizeList(it, _) => {
            DataType::List(field(it))
        }
        DataType::Map(it, is_sorted) => DataType::Map(field(it), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(field).collect()),
        DataType::Dictionary(_, values) => plain(values),
        other => other.clone(),
    }
}

/// Casts an array, unless it has the type.
pub(crate) fn conform(array: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if array.data_type() == data_type {
        return Ok(array.clone());
    }
    Ok(cast(array, data_type)?)
}

/// Encodes single rows of some columns.
pub(crate) struct Encoder(Vec<View>);

impl Encoder {
    pub(crate) fn new<'a>(columns: impl IntoIterator<Item = &'a ArrayRef>) -> Result<Encoder> {
        let view = |it: &ArrayRef| Ok(View::new(&conform(it, &plain(it.data_type()))?));
        let views: Result<Vec<View>> = columns.into_iter().map(view).collect();
        views.map(Encoder)
    }

    pub(crate) fn write(&self, row: usize, out: &mut Vec<u8>) {
        for view in &self.0 {
            view.write(row, out);
        }
    }
}

/// The buffers of an array, so that encoding a value needs no downcast.
struct View {
    nulls: Option<NullBuffer>,
    values: Values,
}

enum Values {
    Bits(BooleanBuffer),
    Fixed(Buffer, usize),
    Bytes(Vec<i32>, Buffer),
    List(Vec<i32>, Box<View>),
    Struct(Vec<View>),
}

impl View {
    fn new(array: &ArrayRef) -> View {
        let data = array.to_data();
        let offsets = || data.buffer::<i32>(0)[..=data.len()].to_vec();
        let values = match array.data_type() {
            DataType::Null => Values::Struct(Vec::new()),
            DataType::Boolean => Values::Bits(array.as_boolean().values().clone()),
            DataType::Utf8 | DataType::Binary => {
                Values::Bytes(offsets(), data.buffers()[1].clone())
            }
            DataType::List(_) | DataType::Map(..) => {
                let items = make_array(data.child_data()[0].clone());
                Values::List(offsets(), Box::new(View::new(&items)))
            }
            DataType::Struct(_) => {
                Values::Struct(array.as_struct().columns().iter().map(View::new).collect())
            }
            other => {
                let width = other.primitive_width().expect("the type has a signature");
                Values::Fixed(data.buffers()[0].slice(data.offset() * width), width)
            }
        };
        let nulls = array.logical_nulls();
        View { nulls, values }
    }

    fn write(&self, row: usize, out: &mut Vec<u8>) {
        if self.nulls.as_ref().is_some_and(|it| it.is_null(row)) {
            return out.push(0);
        }
        out.push(1);
        let range = |offsets: &[i32]| offsets[row] as usize..offsets[row + 1] as usize;
        match &self.values {
            Values::Bits(bits) => out.push(bits.value(row).into()),
            Values::Fixed(bytes, width) => swap(&bytes[row * width..][..*width], out),
            Values::Bytes(offsets, bytes) => {
                write_length(range(offsets).len(), out);
                out.extend_from_slice(&bytes[range(offsets)]);
            }
            Values::List(offsets, items) => {
                write_length(range(offsets).len(), out);
                range(offsets).for_each(|item| items.write(item, out));
            }
            Values::Struct(fields) => fields.iter().for_each(|it| it.write(row, out)),
        }
    }
}

/// Appends a number, converted between big-endian and the machine's byte order.
fn swap(number: &[u8], out: &mut Vec<u8>) {
    if let Ok(number) = number.try_into() {
        out.extend_from_slice(&u64::from_ne_bytes(number).to_be_bytes());
    } else if cfg!(target_endian = "little") {
        out.extend(number.iter().rev());
    } else {
        out.extend_from_slice(number);
    }
}

pub(crate) fn write_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

/// The encoded keys of all rows of a batch.
#[derive(Clone, Default)]
pub(crate) struct Keys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    nulls: Option<NullBuffer>,
}

impl Keys {
    pub(crate) fn new(columns: &[ArrayRef], rows: usize) -> Result<Keys> {
        // Equal numbers need equal keys, but zero has two forms and NaN has many.
        let normal = |it: f64| if it.is_nan() { f64::NAN } else { it + 0.0 };
        let normalize = |column: &ArrayRef| match column.as_primitive_opt::<Float64Type>() {
            Some(floats) => Arc::new(floats.unary::<_, Float64Type>(normal)) as ArrayRef,
            None => column.clone(),
        };
        let encoder = Encoder::new(&columns.iter().map(normalize).collect::<Vec<_>>())?;
        let mut keys = Keys::default();
        for view in &encoder.0 {
            keys.nulls = NullBuffer::union(keys.nulls.as_ref(), view.nulls.as_ref());
        }
        for row in 0..rows {
            encoder.write(row, &mut keys.bytes);
            keys.ends.push(keys.bytes.len());
        }
        Ok(keys)
    }

    pub(crate) fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    pub(crate) fn key(&self, row: usize) -> &[u8] {
        let start = row.checked_sub(1).map_or(0, |it| self.ends[it]);
        &self.bytes[start..self.ends[row]]
    }

    /// Whether a column of the key is null.
    pub(crate) fn has_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|it| it.is_null(row))
    }
}

/// Collects encoded rows into columns.
pub(crate) struct Decoder(Vec<(Builder, DataType)>);

impl Decoder {
    pub(crate) fn new<'a>(types: impl IntoIterator<Item = &'a DataType>) -> Decoder {
        let builder = |it: &DataType| (Builder::new(plain(it)), it.clone());
        Decoder(types.into_iter().map(builder).collect())
    }

    /// Appends the row at the start of `bytes`, and returns the bytes after it.
    pub(crate) fn read<'a>(&mut self, mut bytes: &'a [u8]) -> Result<&'a [u8]> {
        for (builder, _) in &mut self.0 {
            builder.read(&mut bytes).ok_or_else(Error::corrupt)?;
        }
        Ok(bytes)
    }

    pub(crate) fn push_nulls(&mut self) {
        self.0.iter_mut().for_each(|it| it.0.push_null());
    }

    pub(crate) fn finish(self) -> Result<Vec<ArrayRef>> {
        let finish = |(builder, data_type): (Builder, DataType)| {
            conform(&make_array(builder.finish()?), &data_type)
        };
        self.0.into_iter().map(finish).collect()
    }
}

struct Builder {
    data_type: DataType,
    /// The size of a primitive value.
    width: Option<usize>,
    nulls: NullBufferBuilder,
    bytes: Vec<u8>,
    offsets: Vec<i32>,
    children: Vec<Builder>,
}

impl Builder {
    fn new(data_type: DataType) -> Builder {
        let child = |it: &FieldRef| Builder::new(it.data_type().clone());
        let (children, offsets) = match &data_type {
            DataType::List(it) | DataType::Map(it, _) => (vec![child(it)], vec![0]),
            DataType::Struct(fields) => (fields.iter().map(child).collect(), Vec::new()),
            DataType::Utf8 | DataType::Binary => (Vec::new(), vec![0]),
            _ => (Vec::new(), Vec::new()),
        };
        Builder {
            width: data_type.primitive_width(),
            data_type,
            nulls: NullBufferBuilder::new(0),
            bytes: Vec::new(),
            offsets,
            children,
        }
    }

    fn push_null(&mut self) {
        self.nulls.append_null();
        if let Some(&last) = self.offsets.last() {
            return self.offsets.push(last);
        }
        let width = self.width.unwrap_or(1);
        self.bytes.resize(self.bytes.len() + width, 0);
        self.children.iter_mut().for_each(Builder::push_null);
    }

    fn read(&mut self, input: &mut &[u8]) -> Option<()> {
        if *input.split_off_first()? == 0 {
            self.push_null();
            return Some(());
        }
        self.nulls.append_non_null();
        if let Some(width) = self.width {
            swap(input.split_off(..width)?, &mut self.bytes);
            return Some(());
        }
        match self.data_type {
            DataType::Boolean => self.bytes.push(*input.split_off_first()?),
            DataType::Utf8 | DataType::Binary => {
                let length = read_length(input)?;
                self.bytes.extend_from_slice(input.split_off(..length)?);
                self.offsets.push(self.bytes.len().try_into().ok()?);
            }
            DataType::List(_) | DataType::Map(..) => {
                let items = &mut self.children[0];
                for _ in 0..read_length(input)? {
                    items.read(input)?;
                }
                self.offsets.push(items.nulls.len().try_into().ok()?);
            }
            _ => self.children.iter_mut().try_for_each(|it| it.read(input))?,
        }
        Some(())
    }

    fn finish(mut self) -> Result<ArrayData> {
        let data = ArrayData::builder(self.data_type.clone()).len(self.nulls.len());
        let (offsets, bytes) = (Buffer::from_vec(self.offsets), Buffer::from_vec(self.bytes));
        let buffers = match self.data_type {
            DataType::Null => return Ok(data.build()?),
            DataType::Boolean => {
                let mut bits = BooleanBufferBuilder::new(bytes.len());
                bytes.iter().for_each(|it| bits.append(*it != 0));
                vec![bits.finish().into_inner()]
            }
            DataType::Utf8 | DataType::Binary => vec![offsets, bytes],
            DataType::List(_) | DataType::Map(..) => vec![offsets],
            DataType::Struct(_) => Vec::new(),
            _ => vec![bytes],
        };
        let children: Result<_> = self.children.into_iter().map(Builder::finish).collect();
        let data = data.nulls(self.nulls.finish()).child_data(children?);
        let data = data.buffers(buffers).align_buffers(true).build();
        data.map_err(|error| Error::State(format!("an entry is corrupt ({error})")))
    }
}

pub(crate) fn read_length(input: &mut &[u8]) -> Option<usize> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *input.split_off_first()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(length);
        }
    }
    None
}

/// Reads the big-endian integer at an index. The caller has validated the length.
pub(crate) fn read_i64(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(*bytes[at..].first_chunk().expect("the length is valid"))
}

pub(crate) fn write_i64(bytes: &mut [u8], at: usize, value: i64) {
    bytes[at..at + 8].copy_from_slice(&value.to_be_bytes());
}
