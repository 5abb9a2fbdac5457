//! The types of columns. The catalog stores them, so their JSON form must not change.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields, TimeUnit};
use serde::{Deserialize, Serialize};

/// The type of a column. Every value may be null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SqlType {
    /// `BOOLEAN`.
    Boolean,
    /// `INT`: 32 bits.
    Int,
    /// `BIGINT`: 64 bits.
    BigInt,
    /// `DOUBLE`.
    Double,
    /// `DECIMAL(precision, scale)`, with at most 38 digits.
    Decimal(u8, i8),
    /// `STRING`.
    String,
    /// `BYTES`.
    Bytes,
    /// `DATE`.
    Date,
    /// `TIME`, in microseconds.
    Time,
    /// `TIMESTAMP`, in microseconds and UTC.
    Timestamp,
    /// `ARRAY<element>`.
    Array(Box<SqlType>),
    /// `MAP<key, value>`.
    Map(Box<SqlType>, Box<SqlType>),
    /// `STRUCT<name type, ...>`.
    Struct(Vec<(String, SqlType)>),
}

impl SqlType {
    /// The one Arrow type in which rows carry this type.
    pub fn to_arrow(&self) -> DataType {
        match self {
            SqlType::Boolean => DataType::Boolean,
            SqlType::Int => DataType::Int32,
            SqlType::BigInt => DataType::Int64,
            SqlType::Double => DataType::Float64,
            SqlType::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
            SqlType::String => DataType::Utf8,
            SqlType::Bytes => DataType::Binary,
            SqlType::Date => DataType::Date32,
            SqlType::Time => DataType::Time64(TimeUnit::Microsecond),
            SqlType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            SqlType::Array(element) => DataType::new_list(element.to_arrow(), true),
            SqlType::Map(key, value) => {
                let entry = Fields::from(vec![
                    Field::new("key", key.to_arrow(), false),
                    Field::new("value", value.to_arrow(), true),
                ]);
                let entries = Field::new("entries", DataType::Struct(entry), false);
                DataType::Map(Arc::new(entries), false)
            }
            SqlType::Struct(fields) => {
                let fields = fields.iter();
                let fields = fields.map(|(name, it)| Field::new(name, it.to_arrow(), true));
                DataType::Struct(fields.collect())
            }
        }
    }

    /// The type that holds the values of an Arrow type, if there is one. Unsigned 64-bit integers
    /// are counts and ranks, so they become `BIGINT`. The type of `NULL` becomes `STRING`.
    pub fn from_arrow(data_type: &DataType) -> Option<SqlType> {
        use DataType as Arrow;
        let of = |field: &Field| SqlType::from_arrow(field.data_type());
        Some(match data_type {
            Arrow::Boolean => SqlType::Boolean,
            Arrow::Int8 | Arrow::Int16 | Arrow::Int32 | Arrow::UInt8 | Arrow::UInt16 => {
                SqlType::Int
            }
            Arrow::Int64 | Arrow::UInt32 | Arrow::UInt64 => SqlType::BigInt,
            Arrow::Float16 | Arrow::Float32 | Arrow::Float64 => SqlType::Double,
            Arrow::Decimal32(precision, scale)
            | Arrow::Decimal64(precision, scale)
            | Arrow::Decimal128(precision, scale)
            | Arrow::Decimal256(precision, scale) => {
                SqlType::Decimal((*precision).min(38), (*scale).clamp(0, 38))
            }
            Arrow::Null | Arrow::Utf8 | Arrow::LargeUtf8 | Arrow::Utf8View => SqlType::String,
            Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView | Arrow::FixedSizeBinary(_) => {
                SqlType::Bytes
            }
            Arrow::Date32 | Arrow::Date64 => SqlType::Date,
            Arrow::Time32(_) | Arrow::Time64(_) => SqlType::Time,
            Arrow::Timestamp(..) => SqlType::Timestamp,
            Arrow::List(item) | Arrow::LargeList(item) | Arrow::FixedSizeList(item, _) => {
                SqlType::Array(Box::new(of(item)?))
            }
            Arrow::Map(entries, _) => match entries.data_type() {
                Arrow::Struct(entry) if entry.len() == 2 => {
                    SqlType::Map(Box::new(of(&entry[0])?), Box::new(of(&entry[1])?))
                }
                _ => return None,
            },
            Arrow::Struct(fields) => {
                let fields = fields.iter().map(|it| Some((it.name().clone(), of(it)?)));
                SqlType::Struct(fields.collect::<Option<_>>()?)
            }
            Arrow::Dictionary(_, value) => SqlType::from_arrow(value)?,
            _ => return None,
        })
    }
}

/// Prints the type as a declaration spells it.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SqlType::Boolean => f.write_str("BOOLEAN"),
            SqlType::Int => f.write_str("INT"),
            SqlType::BigInt => f.write_str("BIGINT"),
            SqlType::Double => f.write_str("DOUBLE"),
            SqlType::Decimal(precision, scale) => write!(f, "DECIMAL({precision}, {scale})"),
            SqlType::String => f.write_str("STRING"),
            SqlType::Bytes => f.write_str("BYTES"),
            SqlType::Date => f.write_str("DATE"),
            SqlType::Time => f.write_str("TIME"),
            SqlType::Timestamp => f.write_str("TIMESTAMP"),
            SqlType::Array(element) => write!(f, "ARRAY<{element}>"),
            SqlType::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            SqlType::Struct(fields) => {
                f.write_str("STRUCT<")?;
                for (index, (name, sql_type)) in fields.iter().enumerate() {
                    let separator = if index == 0 { "" } else { ", " };
                    write!(f, "{separator}{} {sql_type}", crate::name::quote(name))?;
                }
                f.write_str(">")
            }
        }
    }
}

/// Names an Arrow type for an error message.
pub(crate) fn describe(data_type: &DataType) -> String {
    match SqlType::from_arrow(data_type) {
        _ if data_type.is_null() => "NULL".to_owned(),
        Some(sql_type) => sql_type.to_string(),
        None => data_type.to_string(),
    }
}

/// Whether `INSERT`, or a call of a user-defined function, converts a value without a `CAST`.
pub(crate) fn is_assignable(found: &DataType, wanted: &SqlType) -> bool {
    use SqlType::{BigInt, Date, Decimal, Double, Int, Time, Timestamp};
    match (found, wanted) {
        (DataType::Null, _) => true,
        (DataType::List(item), SqlType::Array(wanted)) => is_assignable(item.data_type(), wanted),
        (DataType::Map(entries, _), SqlType::Map(key, value)) => {
            matches!(entries.data_type(), DataType::Struct(entry)
                if is_assignable(entry[0].data_type(), key)
                    && is_assignable(entry[1].data_type(), value))
        }
        (DataType::Struct(fields), SqlType::Struct(wanted)) => fields.iter().all(|field| {
            let mut wanted = wanted.iter();
            wanted.any(|(name, it)| name == field.name() && is_assignable(field.data_type(), it))
        }),
        _ => match (SqlType::from_arrow(found), wanted) {
            (Some(Int | BigInt), Int | BigInt | Double | Decimal(..))
            | (Some(Decimal(..)), Double)
            | (Some(SqlType::String), Date | Time | Timestamp) => true,
            (Some(Decimal(_, scale)), Decimal(_, wanted)) => scale <= *wanted,
            (found, _) => found.as_ref() == Some(wanted),
        },
    }
}
