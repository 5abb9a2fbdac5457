//! Extends the columns of a relation to hold the fields that a schema or a record has.
//!
//! A type only changes to one that holds all earlier values, so producers with old and new schemas
//! can alternate. It never changes to a string by itself, which one stray record could cause.

use std::fmt;

use ottla_sql_dialect::SqlType;

use crate::layout::{find_name, is_nested};
use crate::sampling::{MAX_COLUMNS, MAX_FIELDS};

/// The objects in which Debezium and Kafka Connect have a row, whose names are never data.
const ROWS: [&str; 5] = [
    "after",
    "before",
    "payload",
    "payload.after",
    "payload.before",
];

/// A field that the columns cannot follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    Type {
        path: String,
        column: SqlType,
        found: SqlType,
    },
    /// A table's key has a new field, with which the same bytes could decode to another key.
    Key(String),
    /// An object has too many fields with this one.
    Crowded(String),
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Conflict::Type {
                path,
                column,
                found,
            } => write!(
                f,
                "the field {path} has the type {found}, which its column of type {column} cannot hold"
            ),
            Conflict::Key(path) => write!(f, "the key has the new field {path}"),
            Conflict::Crowded(path) => write!(
                f,
                "{path} reaches the limit of {MAX_COLUMNS} fields in one object"
            ),
        }
    }
}

#[derive(Default)]
pub(crate) struct Growth {
    /// Whether the found types are guesses from values that the columns have accepted.
    pub is_guessed: bool,
    /// Whether the columns are a table's key.
    pub is_identity: bool,
    /// Whether a type may change in a way for which a table must rewrite its files.
    pub may_replace: bool,
    /// The dotted paths of the fields whose types a user has chosen.
    pub chosen: Vec<String>,
    pub conflicts: Vec<Conflict>,
}

/// The type that holds the values of two others, if Iceberg cannot promote the first to it.
fn replacement(known: &SqlType, found: &SqlType) -> Option<SqlType> {
    use SqlType::{BigInt, Date, Decimal, Double, Int, Timestamp};
    let whole_digits = |of: &SqlType| match of {
        Int => Some(10),
        BigInt => Some(19),
        Decimal(precision, scale) => precision.checked_sub(scale.unsigned_abs()),
        _ => None,
    };
    match (known, found) {
        (Int | BigInt, Double) | (Date, Timestamp) => Some(found.clone()),
        (_, Decimal(_, scale)) => {
            let precision = whole_digits(known)?.max(whole_digits(found)?) + scale.unsigned_abs();
            (precision <= 38).then_some(Decimal(precision, *scale))
        }
        _ => None,
    }
}

/// The type that some guessed values share.
fn common<'a>(mut types: impl Iterator<Item = &'a SqlType>) -> Option<SqlType> {
    let first = types.next()?.clone();
    types.try_fold(first, |common, next| match (&common, next) {
        (SqlType::BigInt, SqlType::Double) | (SqlType::Double, SqlType::BigInt) => {
            Some(SqlType::Double)
        }
        _ => (common == *next).then_some(common),
    })
}

impl Growth {
    /// Whether a user has chosen the type of a field, or of one that contains it.
    pub fn is_chosen(&self, path: &str) -> bool {
        let path = path.to_lowercase() + ".";
        self.chosen
            .iter()
            .any(|it| path.starts_with(&(it.to_lowercase() + ".")))
    }

    /// The type of an object whose names have turned out to be data. Each further field would add a
    /// schema to the table, so many values of one type suffice as a sign.
    fn as_map(&self, known: &[(String, SqlType)], found: &SqlType, path: &str) -> Option<SqlType> {
        if !self.is_guessed || !self.may_replace || ROWS.contains(&path) || self.is_chosen(path) {
            return None;
        }
        let mut types: Vec<&SqlType> = known.iter().map(|(_, it)| it).collect();
        let count = match found {
            SqlType::Struct(found) => {
                let is_new = |(name, _): &&(String, SqlType)| known.iter().all(|it| it.0 != *name);
                types.extend(found.iter().filter(is_new).map(|(_, it)| it));
                Some(types.len()).filter(|it| known.len() < *it)?
            }
            SqlType::Map(_, value) => {
                types.push(value);
                MAX_COLUMNS
            }
            _ => return None,
        };
        let value = match common(types.into_iter()) {
            Some(value) if MAX_FIELDS < count => value,
            _ if MAX_COLUMNS <= count => SqlType::String,
            _ => return None,
        };
        Some(SqlType::Map(SqlType::String.into(), value.into()))
    }

    pub fn fields(
        &mut self,
        known: &mut Vec<(String, SqlType)>,
        found: &[(String, SqlType)],
        prefix: &str,
    ) {
        for (name, found_type) in found {
            let path = format!("{prefix}{name}");
            // A field in another case fills the same column, unless both spellings occur together.
            let position = find_name(known.iter().map(|it| it.0.as_str()), name);
            let is_own = |known: &String| known == name || found.iter().all(|it| it.0 != *known);
            if let Some(position) = position.filter(|it| is_own(&known[*it].0)) {
                self.value(&mut known[position].1, found_type, &path);
            } else if self.is_identity && (!self.is_guessed || is_nested(found_type)) {
                self.conflicts.push(Conflict::Key(path));
            } else if MAX_COLUMNS <= known.len() + 1 {
                self.conflicts.push(Conflict::Crowded(path));
            } else {
                known.push((name.clone(), found_type.clone()));
            }
        }
    }

    pub fn value(&mut self, known: &mut SqlType, found: &SqlType, path: &str) {
        use SqlType::{Array, BigInt, Date, Decimal, Double, Int, Map, Struct, Timestamp};
        if let Struct(fields) = known
            && let Some(map) = self.as_map(fields, found, path)
        {
            *known = map;
            return;
        }
        match (&mut *known, found) {
            (Struct(known), Struct(found)) => self.fields(known, found, &format!("{path}.")),
            (Array(known), Array(found)) | (Map(_, known), Map(_, found)) => {
                self.value(known, found, path)
            }
            (Map(_, known), Struct(entries)) if self.is_guessed => {
                for (_, found) in entries {
                    self.value(known, found, path);
                }
            }
            (Struct(_), Map(..)) if self.is_guessed => {
                self.conflicts.push(Conflict::Crowded(path.to_owned()))
            }
            _ if self.is_guessed => {}
            (Int, BigInt) => *known = BigInt,
            (BigInt, Int) | (Double | Decimal(..), Int | BigInt) | (Timestamp, Date) => {}
            // A string takes any value as text. A record without fields has the type of a string.
            (SqlType::String, _) | (Struct(_), SqlType::String) => {}
            (Decimal(precision, scale), Decimal(found_precision, found_scale))
                if *found_scale <= *scale =>
            {
                let needed = found_precision + scale.abs_diff(*found_scale);
                *precision = needed.clamp(*precision, 38);
            }
            (column, found) if column == found => {}
            // The decoder reports each value that does not fit.
            _ if self.is_chosen(path) => {}
            (column, found)
                if self.may_replace
                    && let Some(wider) = replacement(column, found) =>
            {
                *column = wider
            }
            (column, found) => self.conflicts.push(Conflict::Type {
                path: path.to_owned(),
                column: column.clone(),
                found: found.clone(),
            }),
        }
    }
}
