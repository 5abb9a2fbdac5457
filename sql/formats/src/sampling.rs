//! Guesses the types of keys and values that have no schema.

use ottla_schema_client::Value;
use ottla_sql_dialect::SqlType;

/// An object with more distinct names is a map. At the top, further names are left out.
const MAX_FIELDS: usize = 100;
const MAX_COLUMNS: usize = 1000;
/// Deeper values are JSON text.
const MAX_DEPTH: usize = 16;

/// The narrowest type of the values so far.
#[derive(Clone, Debug, PartialEq)]
enum Guess {
    Null,
    Boolean,
    Integer,
    LargeInteger,
    Double,
    Array(Box<Guess>),
    Object(Vec<(String, Guess)>),
    /// Strings, or values of different types, which a string has as JSON.
    Text,
}

/// The fields of the samples in order of appearance, if at least half of them are JSON objects.
pub fn json_fields(samples: &[&[u8]]) -> Option<Vec<(String, SqlType)>> {
    let (mut guess, mut objects) = (Guess::Null, 0);
    for sample in samples {
        if let Ok(object @ Value::Object(_)) = Value::from_json(sample) {
            guess.widen(&object, 0);
            objects += 1;
        }
    }
    match guess {
        Guess::Object(fields) if samples.len() <= objects * 2 && !fields.is_empty() => {
            Some(typed(fields))
        }
        _ => None,
    }
}

/// The type in the format `KAFKA` that all samples have.
pub fn primitive_type(samples: &[&[u8]]) -> SqlType {
    let is_printable = |it: char| !it.is_control() || it.is_ascii_whitespace() || it == '\x1b';
    let is_text = |it: &&[u8]| str::from_utf8(it).is_ok_and(|it| it.chars().all(is_printable));
    let have_size = |size| samples.iter().all(|it| it.len() == size);
    match samples.iter().all(is_text) {
        true => SqlType::String,
        false if have_size(4) => SqlType::Int,
        false if have_size(8) => SqlType::BigInt,
        false => SqlType::Bytes,
    }
}

impl Guess {
    fn widen(&mut self, value: &Value, depth: usize) {
        let own = match value {
            Value::Null => return,
            _ if depth == MAX_DEPTH => Guess::Text,
            Value::Bool(_) => Guess::Boolean,
            Value::Int(it) if i64::try_from(*it).is_ok() => Guess::Integer,
            Value::Int(it) if it.unsigned_abs() < 10_u128.pow(38) => Guess::LargeInteger,
            Value::Int(_) | Value::Float(_) | Value::Number(_) => Guess::Double,
            Value::Array(_) => Guess::Array(Guess::Null.into()),
            Value::Object(_) => Guess::Object(Vec::new()),
            _ => Guess::Text,
        };
        self.merge(own);
        match (self, value) {
            (Guess::Array(element), Value::Array(items)) => {
                items.iter().for_each(|it| element.widen(it, depth + 1));
            }
            (Guess::Object(fields), Value::Object(members)) => {
                for (name, value) in members {
                    if let Some(field) = field(fields, name) {
                        field.widen(value, depth + 1);
                    }
                }
            }
            _ => {}
        }
    }

    fn merge(&mut self, other: Guess) {
        use Guess::{Double, Integer, LargeInteger};
        match (&mut *self, other) {
            (_, Guess::Null) | (Double | LargeInteger, Integer) | (Double, LargeInteger) => {}
            (Guess::Null, other)
            | (Integer, other @ (LargeInteger | Double))
            | (LargeInteger, other @ Double) => *self = other,
            (Guess::Array(element), Guess::Array(other)) => element.merge(*other),
            (Guess::Object(fields), Guess::Object(others)) => {
                for (name, other) in others {
                    if let Some(field) = field(fields, &name) {
                        field.merge(other);
                    }
                }
            }
            (own, other) if *own == other => {}
            _ => *self = Guess::Text,
        }
    }

    fn sql_type(self) -> SqlType {
        match self {
            Guess::Boolean => SqlType::Boolean,
            Guess::Integer => SqlType::BigInt,
            Guess::LargeInteger => SqlType::Decimal(38, 0),
            Guess::Double => SqlType::Double,
            Guess::Array(element) => SqlType::Array(element.sql_type().into()),
            Guess::Object(fields) if MAX_FIELDS < fields.len() => {
                let mut value = Guess::Null;
                fields.into_iter().for_each(|it| value.merge(it.1));
                SqlType::Map(SqlType::String.into(), value.sql_type().into())
            }
            Guess::Object(fields) if !fields.is_empty() => SqlType::Struct(typed(fields)),
            Guess::Null | Guess::Object(_) | Guess::Text => SqlType::String,
        }
    }
}

/// Finds or adds a field, unless the object has too many.
fn field<'a>(fields: &'a mut Vec<(String, Guess)>, name: &str) -> Option<&'a mut Guess> {
    let position = fields
        .iter()
        .position(|it| it.0 == name)
        .unwrap_or(fields.len());
    if position == fields.len() && position < MAX_COLUMNS {
        fields.push((name.to_owned(), Guess::Null));
    }
    fields.get_mut(position).map(|it| &mut it.1)
}

fn typed(fields: Vec<(String, Guess)>) -> Vec<(String, SqlType)> {
    let fields = fields.into_iter();
    fields.map(|(name, it)| (name, it.sql_type())).collect()
}
