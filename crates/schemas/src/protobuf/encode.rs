//! Encodes a [`Value`] as a message, following proto3's JSON mapping.
//!
//! The recursion follows the value, whose depth the caller has checked.

use std::collections::{HashMap, HashSet};

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::conflicts::{declared, is_proto3, value_by_name};
use super::field::Field;
use super::well_known::{NULL_VALUE, WellKnown, expand_decimal, packed_type};
use super::wire::{self, prefix_length, write_bytes, write_key, write_varint, zigzag};
use crate::error::Error;
use crate::options::{Caveat, Caveats};
use crate::path::Path;
use crate::value::Value;

type Outcome = Result<(), Error>;

/// What the encoder gathers while it encodes one record.
#[derive(Default)]
pub struct Context {
    /// The required fields of the messages so far, by name. Finding them scans all fields.
    required: HashMap<String, Vec<FieldDescriptor>>,
    pub caveats: Caveats,
}

pub fn message(
    descriptor: &MessageDescriptor,
    value: &Value,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Outcome {
    let mut expanded = expand_decimal(descriptor, value).map_err(|it| path.error(it))?;
    if let Some(special) = WellKnown::of(descriptor) {
        special.check_exact(value).map_err(|it| path.error(it))?;
        if let Some(holder) = special
            .holder(value)
            .and_then(|it| Field::by_name(descriptor, it))
        {
            return field(&holder, value, path, context, out);
        } else if special == WellKnown::Any && *value != Value::Object(Vec::new()) {
            return any(descriptor, value, path, context, out);
        }
        expanded = special.expand(value).map_err(|it| path.error(it))?;
    }
    match expanded.as_ref().unwrap_or(value) {
        Value::Object(members) => fields(descriptor, &mut members.iter(), path, context, out),
        _ => Err(path.expected("an object", value)),
    }
}

fn fields(
    descriptor: &MessageDescriptor,
    members: &mut dyn Iterator<Item = &(String, Value)>,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Outcome {
    let mut present = Vec::new();
    for (name, value) in members {
        let Some(field) = Field::by_name(descriptor, name) else {
            let problem = format!("{} has no such field", descriptor.full_name());
            return Err(path.field(name).error(problem));
        };
        if *value != Value::Null || holds_null(&field) {
            present.push((field, value));
        }
    }
    present.sort_by_key(|it| it.0.number());
    check_presence(descriptor, &present, path, context)?;
    for (it, value) in &present {
        field(it, value, path.field(it.name()), context, out)?;
    }
    Ok(())
}

fn holds_null(field: &Field) -> bool {
    !field.is_repeated()
        && match &field.kind {
            Kind::Message(it) => WellKnown::of(it) == Some(WellKnown::Json),
            Kind::Enum(it) => it.full_name() == NULL_VALUE,
            _ => false,
        }
}

/// `present` is sorted by number.
fn check_presence(
    descriptor: &MessageDescriptor,
    present: &[(Field, &Value)],
    path: Path<'_>,
    context: &mut Context,
) -> Outcome {
    if let Some(pair) = present
        .windows(2)
        .find(|it| it[0].0.number() == it[1].0.number())
    {
        return Err(path.field(pair[0].0.name()).error("the field is set twice"));
    }
    let oneofs = present
        .iter()
        .filter_map(|it| Some((it.0.oneof()?, it.0.name())));
    let mut oneofs: Vec<_> = oneofs.collect();
    oneofs.sort_by_key(|it| it.0);
    if let Some(pair) = oneofs.windows(2).find(|it| it[0].0 == it[1].0) {
        let (first, second) = (pair[0].1, pair[1].1);
        let problem = format!("{first} and {second} are in the same oneof: set only one of them");
        return Err(path.error(problem));
    }
    if !is_proto3(&descriptor.parent_file()) {
        let required = context.required.entry(descriptor.full_name().into());
        let find = || descriptor.fields().filter(|it| it.is_required()).collect();
        let is_missing = |field: &&FieldDescriptor| {
            let found = present.binary_search_by_key(&field.number(), |it| it.0.number());
            found.is_err()
        };
        if let Some(field) = required.or_insert_with(find).iter().find(is_missing) {
            let path = path.field(field.name());
            return Err(path.error("the required field is missing"));
        }
    }
    Ok(())
}

fn field(
    field: &Field,
    value: &Value,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Outcome {
    if let Some(entry) = field.map_entry() {
        return map(field.number(), &entry, value, path, context, out);
    } else if !field.is_repeated() {
        let start = out.len();
        let body = element(field, value, path, context, out)?;
        // The encoding of every default value, and of nothing else, is all zeros.
        if !field.has_presence() && out[body..].iter().all(|it| *it == 0) {
            out.truncate(start);
        }
        return Ok(());
    }
    let Value::Array(items) = value else {
        return Err(path.expected("an array", value));
    };
    if field.is_packed() && !items.is_empty() {
        write_key(field.number(), wire::DELIMITED, out);
        let start = out.len();
        for (index, item) in items.iter().enumerate() {
            let path = path.index(index);
            let caveat = scalar(&field.kind, item, out).map_err(|it| path.error(it))?;
            context.caveats.add(caveat, &path);
        }
        prefix_length(start, out);
    } else {
        for (index, item) in items.iter().enumerate() {
            element(field, item, path.index(index), context, out)?;
        }
    }
    Ok(())
}

fn map(
    number: u32,
    entry: &(Field, Field),
    value: &Value,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Outcome {
    let Value::Object(members) = value else {
        return Err(path.expected("an object", value));
    };
    let mut keys = HashSet::new();
    for (name, value) in members {
        let path = path.field(name);
        let key = match (&entry.0.kind, &**name) {
            (Kind::Bool, "true" | "false") => Value::Bool(name == "true"),
            _ => Value::String(name.clone()),
        };
        write_key(number, wire::DELIMITED, out);
        let start = out.len();
        element(&entry.0, &key, path, context, out)?;
        if !keys.insert(out[start..].to_vec()) {
            return Err(path.error("the map has this key twice"));
        }
        element(&entry.1, value, path, context, out)?;
        prefix_length(start, out);
    }
    Ok(())
}

/// Writes a key and one value, and returns the offset of the value.
fn element(
    field: &Field,
    value: &Value,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Result<usize, Error> {
    let wire_type = field.wire_type();
    write_key(field.number(), wire_type, out);
    let start = out.len();
    if let Kind::Message(descriptor) = &field.kind {
        message(descriptor, value, path, context, out)?;
        match wire_type {
            wire::GROUP => write_key(field.number(), wire::GROUP_END, out),
            _ => prefix_length(start, out),
        }
    } else {
        let caveat = scalar(&field.kind, value, out).map_err(|it| path.error(it))?;
        context.caveats.add(caveat, &path);
    }
    Ok(start)
}

fn any(
    descriptor: &MessageDescriptor,
    value: &Value,
    path: Path<'_>,
    context: &mut Context,
    out: &mut Vec<u8>,
) -> Outcome {
    let (Value::Object(members), Some(Value::String(url))) = (value, value.get("@type")) else {
        return Err(path.expected("an object with a type URL in \"@type\"", value));
    };
    write_key(1, wire::DELIMITED, out);
    write_bytes(url.as_bytes(), out);
    let key = out.len();
    write_key(2, wire::DELIMITED, out);
    let start = out.len();
    let inner = value.get("value").filter(|_| members.len() == 2);
    match (packed_type(descriptor, url), inner) {
        (Some(packed), _) if WellKnown::of(&packed).is_none() => {
            fields(
                &packed,
                &mut members.iter().filter(|it| it.0 != "@type"),
                path,
                context,
                out,
            )?;
        }
        (Some(packed), Some(inner)) => message(&packed, inner, path.field("value"), context, out)?,
        (Some(_), None) => return Err(path.error("expected only \"@type\" and \"value\"")),
        (None, Some(inner)) => {
            let bytes = inner
                .to_bytes()
                .map_err(|it| path.field("value").error(it))?;
            out.extend_from_slice(&bytes);
        }
        (None, None) => {
            return Err(path.error(format!(
                "the schema does not import the type {url:?}: put the encoded message into \
                 \"value\""
            )));
        }
    }
    if out.len() == start {
        out.truncate(key);
    } else {
        prefix_length(start, out);
    }
    Ok(())
}

/// Appends the encoding of a value, and returns the conversion that it needed.
fn scalar(kind: &Kind, value: &Value, out: &mut Vec<u8>) -> Result<Option<Caveat>, Error> {
    let mut caveat = None;
    match kind {
        Kind::Double | Kind::Float => {
            let (number, is_rounded) = float(value, *kind == Kind::Float)?;
            caveat = is_rounded.then_some(Caveat::Rounded);
            match kind {
                Kind::Float => out.extend((number as f32).to_le_bytes()),
                _ => out.extend(number.to_le_bytes()),
            }
        }
        Kind::Int32 => write_varint(integer::<i32>(kind, value)? as u64, out),
        Kind::Int64 => write_varint(integer::<i64>(kind, value)? as u64, out),
        Kind::Uint32 => write_varint(integer::<u32>(kind, value)?.into(), out),
        Kind::Uint64 => write_varint(integer(kind, value)?, out),
        Kind::Sint32 => write_varint(zigzag(integer::<i32>(kind, value)?.into()), out),
        Kind::Sint64 => write_varint(zigzag(integer(kind, value)?), out),
        Kind::Fixed32 => out.extend(integer::<u32>(kind, value)?.to_le_bytes()),
        Kind::Fixed64 => out.extend(integer::<u64>(kind, value)?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(integer::<i32>(kind, value)?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(integer::<i64>(kind, value)?.to_le_bytes()),
        Kind::Bool => match value {
            Value::Bool(it) => out.push(u8::from(*it)),
            _ => return Err(expected("a boolean", value)),
        },
        Kind::String => match (value, value.to_text()) {
            (Value::Bytes(_) | Value::Float(_), _) | (_, None) => {
                return Err(expected("a string", value));
            }
            (_, Some(text)) => write_bytes(text.as_bytes(), out),
        },
        Kind::Bytes => {
            caveat = matches!(value, Value::String(it) if !it.is_empty()).then_some(Caveat::Base64);
            write_bytes(&value.to_bytes()?, out);
        }
        Kind::Enum(descriptor) => write_varint(enum_number(descriptor, value)? as u64, out),
        Kind::Message(_) => unreachable!("a message is not a scalar"),
    }
    Ok(caveat)
}

fn expected(what: &str, value: &Value) -> Error {
    Error::new(format!("expected {what}, found {}", value.describe()))
}

fn float(value: &Value, is_narrow: bool) -> Result<(f64, bool), Error> {
    match value {
        Value::String(text) if text.parse().is_ok_and(f64::is_finite) => {
            Value::Number(text.clone()).to_binary_float(is_narrow)
        }
        _ => value.to_binary_float(is_narrow),
    }
}

fn integer<T: TryFrom<i128>>(kind: &Kind, value: &Value) -> Result<T, Error> {
    let wide = match value {
        Value::Int(it) => Some(*it),
        // A larger float may have been rounded.
        Value::Float(it) if it.fract() == 0.0 && it.abs() < (1u64 << 53) as f64 => {
            Some(*it as i128)
        }
        Value::String(text) | Value::Decimal(text) => text.parse().ok(),
        _ => None,
    };
    let narrow = wide.and_then(|it| T::try_from(it).ok());
    narrow.ok_or_else(|| expected(&format!("an integer in the range of {kind:?}"), value))
}

fn enum_number(descriptor: &EnumDescriptor, value: &Value) -> Result<i32, Error> {
    let open = is_proto3(&descriptor.parent_file());
    let number = match value {
        Value::Null if descriptor.full_name() == NULL_VALUE => Some(0),
        Value::String(name) => value_by_name(descriptor, name).map(|it| it.number()),
        Value::Int(number) => {
            let number = i32::try_from(*number).ok();
            number.filter(|it| open || descriptor.get_value(*it).is_some())
        }
        _ => None,
    };
    number.ok_or_else(|| {
        let mut names: Vec<_> = descriptor
            .values()
            .take(10)
            .map(|it| declared(it.name()).to_owned())
            .collect();
        names.extend((descriptor.values().len() > names.len()).then(|| "...".into()));
        let what = format!(
            "a value of {} ({})",
            descriptor.full_name(),
            names.join(", ")
        );
        expected(&what, value)
    })
}
