//! The JSON in which values cross to and from `node/client/schema-values.js`. One string is faster
//! than a Node-API call for each field.
//!
//! A string that starts with U+0000 is tagged. Its second character gives the type of the rest:
//!
//! | Tag | JavaScript | Text |
//! |---|---|---|
//! | `s` | a string that starts with U+0000 itself | the string |
//! | `i` | a bigint | decimal digits |
//! | `f` | a number that JSON would change | the number |
//! | `b` | bytes | Base64 |
//! | `t` | a `Date` | milliseconds since the epoch |
//! | `n` | a JSON number that a JavaScript number would round | the number |
//! | `u` | none: it starts the array `[name, value]` | the name of a class or of a union's branch |

use ottla::schemas::{Error, ErrorKind, Result, Value};

const MAX_SAFE_INTEGER: u128 = (1 << 53) - 1;
const NANOS_PER_MS: i128 = 1_000_000;
/// The range of a `Date`.
const MAX_DATE_MS: u128 = 8_640_000_000_000_000;

/// Only Avro has a use for names.
pub fn parse(json: &str, is_avro: bool) -> Result<Value> {
    let mut value = Value::from_json(json.as_bytes()).map_err(invalid)?;
    untag(&mut value, is_avro)?;
    Ok(value)
}

fn untag(value: &mut Value, is_avro: bool) -> Result<()> {
    let (tag, text) = match value {
        Value::Array(items) => {
            let [Value::String(name), inner] = &mut items[..] else {
                return items.iter_mut().try_for_each(|it| untag(it, is_avro));
            };
            let Some(name) = name.strip_prefix("\0u").map(String::from) else {
                return items.iter_mut().try_for_each(|it| untag(it, is_avro));
            };
            untag(inner, is_avro)?;
            let inner = std::mem::replace(inner, Value::Null);
            *value = if is_avro {
                Value::Named(name, inner.into())
            } else {
                inner
            };
            return Ok(());
        }
        Value::Object(members) => {
            return members
                .iter_mut()
                .try_for_each(|it| untag(&mut it.1, is_avro));
        }
        Value::String(text) => match text.split_at_checked(2) {
            Some(parts) if text.starts_with('\0') => parts,
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };
    *value = match tag {
        "\0i" => Value::Int(
            text.parse()
                .map_err(|_| invalid("a bigint has over 128 bits: pass a string"))?,
        ),
        "\0f" => Value::Float(text.parse().map_err(invalid)?),
        "\0n" => Value::Number(text.into()),
        "\0b" => Value::Bytes(
            Value::String(text.into())
                .to_bytes()
                .map_err(invalid)?
                .into_owned(),
        ),
        "\0t" => Value::Timestamp(i128::from(text.parse::<i64>().map_err(invalid)?) * NANOS_PER_MS),
        _ => Value::String(text.into()),
    };
    Ok(())
}

/// Without `has_dates`, timestamps are RFC 3339 strings.
pub fn print(mut value: Value, has_dates: bool) -> String {
    tag(&mut value, has_dates);
    value.to_json()
}

fn tag(value: &mut Value, has_dates: bool) {
    let tagged = match &mut *value {
        Value::Array(items) => return items.iter_mut().for_each(|it| tag(it, has_dates)),
        Value::Object(members) => {
            return members.iter_mut().for_each(|it| tag(&mut it.1, has_dates));
        }
        Value::Named(name, inner) => {
            let mut inner = std::mem::replace(&mut **inner, Value::Null);
            tag(&mut inner, has_dates);
            *value = Value::Array(vec![Value::String(format!("\0u{name}")), inner]);
            return;
        }
        Value::Number(text) => format!("\0n{text}"),
        Value::String(text) if text.starts_with('\0') => format!("\0s{text}"),
        Value::Int(number) if MAX_SAFE_INTEGER < number.unsigned_abs() => format!("\0i{number}"),
        Value::Float(number) if !number.is_finite() => {
            format!("\0f{}", value.to_text().unwrap_or_default())
        }
        Value::Bytes(_) => format!("\0b{}", value.to_text().unwrap_or_default()),
        Value::Timestamp(nanos) if has_dates => match nanos.div_euclid(NANOS_PER_MS) {
            ms if ms.unsigned_abs() <= MAX_DATE_MS => format!("\0t{ms}"),
            _ => return,
        },
        _ => return,
    };
    *value = Value::String(tagged);
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Data,
        format!("cannot serialize the value: {why}"),
    )
}
