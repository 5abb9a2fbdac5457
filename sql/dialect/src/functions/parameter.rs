//! The parameters of scalar functions, and the conversions of arguments to them.

use datafusion::arrow::datatypes::DataType;

use crate::types::SqlType;

/// The values that a parameter accepts. Each one also accepts `NULL`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parameter {
    Text,
    /// A string with a syntax, such as a pattern. Planning validates a literal, so that a typo does
    /// not turn every row of a persistent query into a bad row.
    Syntax(fn(&str) -> Result<(), String>),
    /// A string, or an array of strings that stands for its elements.
    Texts,
    Bytes,
    Boolean,
    /// Any integer, as `BIGINT`.
    Integer,
    /// Any number, as `DOUBLE`.
    Double,
    /// `INT`, `BIGINT`, `DOUBLE` or `DECIMAL`.
    Number,
    Date,
    Time,
    Timestamp,
    Array,
    Map,
    Any,
}

impl Parameter {
    pub(super) fn name(self) -> &'static str {
        match self {
            Parameter::Text | Parameter::Texts | Parameter::Syntax(_) => "STRING",
            Parameter::Bytes => "BYTES",
            Parameter::Boolean => "BOOLEAN",
            Parameter::Integer => "BIGINT",
            Parameter::Double => "DOUBLE",
            Parameter::Number => "number",
            Parameter::Date => "DATE",
            Parameter::Time => "TIME",
            Parameter::Timestamp => "TIMESTAMP",
            Parameter::Array => "ARRAY",
            Parameter::Map => "MAP",
            Parameter::Any => "value",
        }
    }

    /// The type to which the argument is cast, or `None` if the parameter rejects it.
    pub(super) fn coerce(self, given: &DataType) -> Option<DataType> {
        use DataType as T;
        let is_time = matches!(given, T::Date32 | T::Timestamp(..)) || given.is_string();
        let (accepts, target) = match self {
            Parameter::Text | Parameter::Syntax(_) => (given.is_string(), T::Utf8),
            Parameter::Texts => match given {
                T::List(it) => (it.data_type().is_string(), T::new_list(T::Utf8, true)),
                _ => (given.is_string(), T::Utf8),
            },
            Parameter::Bytes => (given.is_binary(), T::Binary),
            Parameter::Boolean => (*given == T::Boolean, T::Boolean),
            Parameter::Integer => (given.is_integer(), T::Int64),
            Parameter::Double => (given.is_numeric(), T::Float64),
            Parameter::Number => match given {
                T::Int32 | T::Decimal128(..) => (true, given.clone()),
                _ if given.is_integer() => (true, T::Int64),
                _ => (given.is_numeric(), T::Float64),
            },
            Parameter::Date => (is_time, T::Date32),
            Parameter::Time => {
                let is_time = matches!(given, T::Time32(_) | T::Time64(_)) || given.is_string();
                (is_time, SqlType::Time.to_arrow())
            }
            Parameter::Timestamp => (is_time, SqlType::Timestamp.to_arrow()),
            Parameter::Array => (matches!(given, T::List(_)), given.clone()),
            Parameter::Map => (matches!(given, T::Map(..)), given.clone()),
            Parameter::Any => (true, given.clone()),
        };
        (accepts || given.is_null()).then_some(target)
    }
}

/// The name of a type in messages.
pub(super) fn type_name(data_type: &DataType) -> String {
    match SqlType::from_arrow(data_type) {
        Some(sql_type) if !data_type.is_null() => sql_type.to_string(),
        _ => data_type.to_string().to_uppercase(),
    }
}
