//! Reads the values of an Arrow array, which is downcast only once.

use std::ops::Range;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, StringArray, StringViewArray,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float64Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimeUnit, TimestampMicrosecondType,
};

/// An array, with its children.
pub struct View<'a> {
    nulls: Option<&'a NullBuffer>,
    values: Values<'a>,
}

enum Values<'a> {
    Boolean(&'a BooleanArray),
    Int(&'a [i32]),
    BigInt(&'a [i64]),
    Double(&'a [f64]),
    Decimal(&'a [i128], i8),
    String(&'a StringArray),
    StringView(&'a StringViewArray),
    Bytes(&'a BinaryArray),
    Date(&'a [i32]),
    Time(&'a [i64]),
    Timestamp(&'a [i64]),
    Array(&'a [i32], Box<View<'a>>),
    Map(&'a [i32], Box<[View<'a>; 2]>),
    Struct(Vec<Member<'a>>),
    Other(&'a dyn Array),
}

/// A column, or a field of a struct.
pub struct Member<'a> {
    pub name: &'a str,
    /// The name as a JSON string, followed by a colon.
    pub label: Vec<u8>,
    pub view: View<'a>,
}

/// One value of a [`View`].
#[derive(Clone)]
pub enum Cell<'a> {
    Null,
    Boolean(bool),
    Int(i32),
    BigInt(i64),
    Double(f64),
    /// The unscaled value and the scale.
    Decimal(i128, i8),
    String(&'a str),
    Bytes(&'a [u8]),
    /// Days since the epoch.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since the epoch.
    Timestamp(i64),
    /// These rows of the elements.
    Array(&'a View<'a>, Range<usize>),
    /// These rows of the keys and the values.
    Map(&'a [View<'a>; 2], Range<usize>),
    /// This row of the fields.
    Struct(&'a [Member<'a>], usize),
    /// This row of an array whose type no relation has. Only ad-hoc queries return one.
    Other(&'a dyn Array, usize),
}

impl<'a> View<'a> {
    pub fn new(array: &'a dyn Array) -> View<'a> {
        let values = match array.data_type() {
            DataType::Boolean => Values::Boolean(array.as_boolean()),
            DataType::Int32 => Values::Int(array.as_primitive::<Int32Type>().values()),
            DataType::Int64 => Values::BigInt(array.as_primitive::<Int64Type>().values()),
            DataType::Float64 => Values::Double(array.as_primitive::<Float64Type>().values()),
            DataType::Decimal128(_, scale) => {
                Values::Decimal(array.as_primitive::<Decimal128Type>().values(), *scale)
            }
            DataType::Utf8 => Values::String(array.as_string()),
            DataType::Utf8View => Values::StringView(array.as_string_view()),
            DataType::Binary => Values::Bytes(array.as_binary()),
            DataType::Date32 => Values::Date(array.as_primitive::<Date32Type>().values()),
            DataType::Time64(TimeUnit::Microsecond) => {
                Values::Time(array.as_primitive::<Time64MicrosecondType>().values())
            }
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                Values::Timestamp(array.as_primitive::<TimestampMicrosecondType>().values())
            }
            DataType::List(_) => {
                let list = array.as_list::<i32>();
                Values::Array(list.value_offsets(), View::new(list.values()).into())
            }
            DataType::Map(..) => {
                let map = array.as_map();
                let entries = [View::new(map.keys()), View::new(map.values())];
                Values::Map(map.value_offsets(), entries.into())
            }
            DataType::Struct(fields) => {
                let members = fields.iter().zip(array.as_struct().columns());
                Values::Struct(
                    members
                        .map(|(it, array)| Member::new(it.name(), array))
                        .collect(),
                )
            }
            _ => Values::Other(array),
        };
        let nulls = array.nulls().filter(|it| 0 < it.null_count());
        View { nulls, values }
    }

    #[inline(always)] // The caller's match on the cell then merges with this one.
    pub fn get(&self, row: usize) -> Cell<'_> {
        if self.nulls.is_some_and(|it| it.is_null(row)) {
            return Cell::Null;
        }
        let range = |offsets: &[i32]| offsets[row] as usize..offsets[row + 1] as usize;
        match &self.values {
            Values::Boolean(it) => Cell::Boolean(it.value(row)),
            Values::Int(it) => Cell::Int(it[row]),
            Values::BigInt(it) => Cell::BigInt(it[row]),
            Values::Double(it) => Cell::Double(it[row]),
            Values::Decimal(it, scale) => Cell::Decimal(it[row], *scale),
            Values::String(it) => Cell::String(it.value(row)),
            Values::StringView(it) => Cell::String(it.value(row)),
            Values::Bytes(it) => Cell::Bytes(it.value(row)),
            Values::Date(it) => Cell::Date(it[row]),
            Values::Time(it) => Cell::Time(it[row]),
            Values::Timestamp(it) => Cell::Timestamp(it[row]),
            Values::Array(offsets, elements) => Cell::Array(elements, range(offsets)),
            Values::Map(offsets, entries) => Cell::Map(entries, range(offsets)),
            Values::Struct(members) => Cell::Struct(members, row),
            Values::Other(array) => Cell::Other(*array, row),
        }
    }
}

impl<'a> Member<'a> {
    pub fn new(name: &'a str, array: &'a ArrayRef) -> Member<'a> {
        let label = format!("{}:", serde_json::Value::from(name)).into_bytes();
        let view = View::new(array);
        Member { name, label, view }
    }
}

impl Cell<'_> {
    /// Whether it contains a time that is not a multiple of a millisecond.
    pub fn has_microseconds(self) -> bool {
        let any = |view: &View<'_>, mut rows: Range<usize>| {
            rows.any(|row| view.get(row).has_microseconds())
        };
        match self {
            Cell::Time(us) | Cell::Timestamp(us) => us % 1000 != 0,
            Cell::Array(elements, rows) => any(elements, rows),
            Cell::Map(entries, rows) => entries.iter().any(|it| any(it, rows.clone())),
            Cell::Struct(members, row) => members.iter().any(|it| any(&it.view, row..row + 1)),
            _ => false,
        }
    }
}
