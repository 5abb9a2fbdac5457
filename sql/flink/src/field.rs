//! A column of a Flink table, with the conversions between it and the column of a relation. They
//! are needed where Flink's formats represent a value in another way than ksqlDB's.

use ottla_sql_dialect::{Column, Format, Name, Result, SqlType};

use crate::syntax::{self, cast, type_name, untranslatable};

/// A physical column.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// The spelling in records. Flink matches it exactly.
    pub(crate) name: String,
    /// The type in the table's definition.
    pub(crate) type_name: String,
    sql_type: SqlType,
    encoding: Encoding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Plain,
    /// Nested fields have another spelling.
    Respelled,
    /// A date in days, or a timestamp in milliseconds.
    Number,
    /// A date or a timestamp in ISO 8601.
    Iso,
    /// A JSON value without an enclosing object, which Flink can only read as raw text.
    BareJson,
}

impl Field {
    /// `observed` is the field's name and type in sampled records.
    pub(crate) fn new(
        column: &Column,
        format: Format,
        is_wrapped: bool,
        observed: Option<&(String, SqlType)>,
    ) -> Result<Field> {
        let (name, sql_type) = (&column.name, &column.sql_type);
        let unsupported =
            |why: &str| Err(untranslatable(format!("the column {name}, because {why}")));
        let is_time = matches!(sql_type, SqlType::Date | SqlType::Timestamp);
        let is_bare = !is_wrapped && matches!(format, Format::Json | Format::Avro);
        let (encoding, stored) = match (format, sql_type) {
            (Format::JsonSchema | Format::Protobuf, _) => {
                return unsupported(&format!("Flink has no format for {format} with a registry"));
            }
            (Format::BareProtobuf, _) => {
                return unsupported("Flink needs a generated class for PROTOBUF_NOSR");
            }
            (Format::Json, SqlType::Boolean | SqlType::Int | SqlType::BigInt | SqlType::String)
                if is_bare =>
            {
                (Encoding::BareJson, SqlType::String)
            }
            _ if is_bare => {
                return unsupported(&format!("Flink's {format} needs an enclosing record"));
            }
            _ if contains(sql_type, &|it| *it == SqlType::Time) => {
                return unsupported("Flink's formats represent TIME in another way");
            }
            (Format::Json | Format::Delimited(_), _) if is_time => match (observed, sql_type) {
                (Some((_, SqlType::String)), _) => (Encoding::Iso, SqlType::String),
                (_, SqlType::Date) => (Encoding::Number, SqlType::Int),
                _ => (Encoding::Number, SqlType::BigInt),
            },
            (Format::Json, _)
                if contains(sql_type, &|it| {
                    matches!(it, SqlType::Date | SqlType::Timestamp)
                }) =>
            {
                return unsupported(
                    "Flink's JSON represents nested dates and timestamps in another way",
                );
            }
            _ if contains(
                sql_type,
                &|it| matches!(it, SqlType::Map(key, _) if **key != SqlType::String),
            ) =>
            {
                return unsupported("the maps of Flink's formats need STRING keys");
            }
            _ => match observed.map(|it| respell(sql_type, &it.1)) {
                Some(stored) if stored != *sql_type => (Encoding::Respelled, stored),
                _ => (Encoding::Plain, sql_type.clone()),
            },
        };
        Ok(Field {
            name: observed.map_or(name, |it| &it.0).clone(),
            // Avro's timestamps have milliseconds, and no other format stores this type.
            type_name: type_name(&stored).replace("TIMESTAMP(6)", "TIMESTAMP(3)"),
            sql_type: sql_type.clone(),
            encoding,
        })
    }

    pub(crate) fn definition(&self) -> String {
        format!("{} {}", syntax::name(&self.name), self.type_name)
    }

    pub(crate) fn is_bare_json(&self) -> bool {
        self.encoding == Encoding::BareJson
    }

    /// Converts the stored value to the relation's column.
    pub(crate) fn read(&self, stored: &str) -> String {
        match (self.encoding, &self.sql_type) {
            (Encoding::Plain, _) => stored.to_owned(),
            (Encoding::Number, SqlType::Date) => syntax::from_days(stored),
            (Encoding::Number, _) => syntax::from_millis(stored),
            (Encoding::Iso, SqlType::Timestamp) => syntax::from_iso(stored),
            (Encoding::BareJson, SqlType::String) => format!("JSON_UNQUOTE({stored})"),
            (_, sql_type) => cast(stored, sql_type),
        }
    }

    /// Converts a value of the relation's column to the stored one.
    pub(crate) fn write(&self, value: &str) -> String {
        match (self.encoding, &self.sql_type) {
            (Encoding::Number, SqlType::Date) => syntax::to_days(value),
            (Encoding::Number, _) => syntax::to_millis(value),
            (Encoding::BareJson, SqlType::String) => format!("JSON_QUOTE({value})"),
            (Encoding::BareJson, _) => format!("LOWER(CAST({value} AS STRING))"),
            (
                Encoding::Plain,
                SqlType::Boolean | SqlType::Int | SqlType::BigInt | SqlType::String,
            ) => value.to_owned(),
            _ => format!("CAST({value} AS {})", self.type_name),
        }
    }
}

fn contains(sql_type: &SqlType, test: &dyn Fn(&SqlType) -> bool) -> bool {
    test(sql_type)
        || match sql_type {
            SqlType::Array(inner) | SqlType::Map(_, inner) => contains(inner, test),
            SqlType::Struct(fields) => fields.iter().any(|it| contains(&it.1, test)),
            _ => false,
        }
}

/// Finds a field as decoding does: in any case, and an exact match first.
pub(crate) fn find<'a>(
    fields: &'a [(String, SqlType)],
    name: &str,
) -> Option<&'a (String, SqlType)> {
    Name::unquoted(name).find(fields, |it| &it.0)
}

/// Gives the nested fields of `declared` the spelling of `observed`.
fn respell(declared: &SqlType, observed: &SqlType) -> SqlType {
    match (declared, observed) {
        (SqlType::Array(declared), SqlType::Array(observed)) => {
            SqlType::Array(Box::new(respell(declared, observed)))
        }
        (SqlType::Map(key, declared), SqlType::Map(_, observed)) => {
            SqlType::Map(key.clone(), Box::new(respell(declared, observed)))
        }
        // Sampling cannot tell a map from a struct.
        (SqlType::Map(key, declared), SqlType::Struct(entries)) => {
            let value = entries
                .iter()
                .fold((**declared).clone(), |it, entry| respell(&it, &entry.1));
            SqlType::Map(key.clone(), Box::new(value))
        }
        (SqlType::Struct(declared), SqlType::Struct(observed)) => {
            let fields = declared.iter().map(|field| match find(observed, &field.0) {
                Some((name, observed)) => (name.clone(), respell(&field.1, observed)),
                None => field.clone(),
            });
            SqlType::Struct(fields.collect())
        }
        _ => declared.clone(),
    }
}
