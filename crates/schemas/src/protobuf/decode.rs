//! Decodes a message into a [`Value`], following proto3's JSON mapping.
//!
//! As in every Protobuf runtime, unknown fields are skipped, the last occurrence of a scalar or of
//! a oneof wins, and the occurrences of a message are merged.

use std::collections::HashMap;

use prost_reflect::{EnumDescriptor, Kind, MessageDescriptor};

use super::conflicts::declared;
use super::field::Field;
use super::well_known::{NULL_VALUE, WellKnown, packed_type};
use super::wire::{self, Record, read_fixed, read_key, read_record, read_varint, unzigzag};
use crate::budget::{Budget, VALUE_COST};
use crate::error::Error;
use crate::limits::{PROTOBUF_DEFAULT_BYTES, VALUE_DEPTH};
use crate::path::Path;
use crate::value::Value;

type Members = Vec<(String, Value)>;

pub fn decode(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<Value, Error> {
    let mut decoder = Decoder::new(bytes, PROTOBUF_DEFAULT_BYTES);
    let path = Path::root(descriptor.name());
    let value = decoder.message(descriptor, &[bytes], path)?;
    value.check_depth().map(|()| value)
}

/// Checks that `bytes` are an encoded message of this type.
pub fn validate(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<(), Error> {
    let mut decoder = Decoder::new(bytes, 0);
    let path = Path::root(descriptor.name());
    decoder.message(descriptor, &[bytes], path).map(drop)
}

/// Whether `bytes` are an encoded message of this type, without a field that it does not declare.
pub fn fits(descriptor: &MessageDescriptor, bytes: &[u8]) -> bool {
    let is_declared = |it: &Record<'_>| Field::by_number(descriptor, it.number).is_some();
    let records = records(descriptor, &[bytes], Path::root(descriptor.name()));
    records.is_ok_and(|it| it.iter().all(is_declared)) && validate(descriptor, bytes).is_ok()
}

struct Decoder {
    /// The remaining memory for the fields that the input has.
    budget: Budget,
    /// The remaining memory for the defaults of absent fields. Two bytes of input can stand for a
    /// message with thousands of them.
    default_bytes: usize,
    /// The nesting of messages.
    levels: usize,
    /// For the enums so far that may have aliases, the position of each number's first name.
    first_names: HashMap<String, HashMap<i32, usize>>,
}

impl Decoder {
    fn new(input: &[u8], default_bytes: usize) -> Decoder {
        Decoder {
            budget: Budget::for_input(input.len()),
            default_bytes,
            levels: 0,
            first_names: HashMap::new(),
        }
    }

    fn counted(&mut self, value: Value, path: Path<'_>) -> Result<Value, Error> {
        self.budget.spend(VALUE_COST + text_bytes(&value), &path)?;
        Ok(value)
    }

    /// `chunks` are the occurrences of the message.
    fn message(
        &mut self,
        descriptor: &MessageDescriptor,
        chunks: &[&[u8]],
        path: Path<'_>,
    ) -> Result<Value, Error> {
        if self.levels == VALUE_DEPTH {
            let limit = format!("the nesting exceeds the limit of {VALUE_DEPTH} levels");
            return Err(path.error(limit));
        }
        self.levels += 1;
        let special = WellKnown::of(descriptor);
        let records = records(descriptor, chunks, path)?;
        let members = self.members(descriptor, &records, special.is_some(), path)?;
        let value = match special {
            None => Value::Object(members),
            Some(WellKnown::Any) => self.any(descriptor, members, path)?,
            Some(special) => special.collapse(members),
        };
        self.levels -= 1;
        Ok(value)
    }

    fn members(
        &mut self,
        descriptor: &MessageDescriptor,
        records: &[Record<'_>],
        special: bool,
        path: Path<'_>,
    ) -> Result<Members, Error> {
        let mut members = Vec::new();
        let mut fields = descriptor.fields().peekable();
        let groups = records.chunk_by(|a, b| a.number == b.number);
        for group in groups.map(Some).chain([None]) {
            let number = group.map_or(u32::MAX, |it| it[0].number);
            while (special || self.default_bytes > 0)
                && let Some(absent) = fields.next_if(|it| it.number() <= number)
            {
                if absent.number() < number {
                    let absent = Field::from(absent);
                    let mut cost = size_of::<(String, Value)>() + absent.name().len();
                    if !absent.has_presence() {
                        let (name, value) = (absent.name().to_owned(), self.absent(&absent));
                        cost += text_bytes(&value);
                        members.push((name, value));
                    }
                    self.default_bytes = self.default_bytes.saturating_sub(cost);
                }
            }
            if let Some(group) = group
                && let Some(field) = Field::by_number(descriptor, number)
            {
                self.budget.spend(field.name().len(), &path)?;
                let value = self.field(&field, group, path.field(field.name()))?;
                members.push((field.name().to_owned(), value));
            }
        }
        Ok(members)
    }

    fn field(
        &mut self,
        field: &Field,
        records: &[Record<'_>],
        path: Path<'_>,
    ) -> Result<Value, Error> {
        if let Some(entry) = field.map_entry() {
            return self.map(field, &entry, records, path);
        } else if !field.is_repeated() {
            return self.element(field, records, path);
        }
        let mut items = Vec::new();
        for record in records {
            if record.wire_type == wire::DELIMITED && field.is_packable() {
                let mut input = record.bytes;
                while !input.is_empty() {
                    let item = self.scalar(&field.kind, &mut input);
                    let path = path.index(items.len());
                    items.push(self.counted(item.map_err(|it| path.error(it))?, path)?);
                }
            } else {
                items.push(self.element(field, &[*record], path.index(items.len()))?);
            }
        }
        Ok(Value::Array(items))
    }

    fn map(
        &mut self,
        field: &Field,
        (key, value): &(Field, Field),
        entries: &[Record<'_>],
        path: Path<'_>,
    ) -> Result<Value, Error> {
        check_wire_type(field, entries, path)?;
        let (mut members, mut positions) = (Members::new(), HashMap::new());
        for entry in entries {
            let (mut input, mut keys, mut values) = (entry.bytes, Vec::new(), Vec::new());
            while !input.is_empty() {
                let record = read_record(&mut input).map_err(|it| path.error(it))?;
                match record.number {
                    1 => keys.push(record),
                    2 => values.push(record),
                    _ => {}
                }
            }
            let name = match self.element(key, &keys, path)? {
                Value::String(name) => name,
                other => other.to_json(),
            };
            let value = self.element(value, &values, path.field(&name))?;
            let position = *positions.entry(name.clone()).or_insert(members.len());
            match members.get_mut(position) {
                Some(member) => member.1 = value,
                None => members.push((name, value)),
            }
        }
        Ok(Value::Object(members))
    }

    /// One value from all of its occurrences. Only the parts of a map entry can have none.
    fn element(
        &mut self,
        field: &Field,
        records: &[Record<'_>],
        path: Path<'_>,
    ) -> Result<Value, Error> {
        check_wire_type(field, records, path)?;
        let value = match (&field.kind, records) {
            (Kind::Message(descriptor), [record]) => {
                self.message(descriptor, &[record.bytes], path)
            }
            (Kind::Message(descriptor), _) => self.message(
                descriptor,
                &Vec::from_iter(records.iter().map(|it| it.bytes)),
                path,
            ),
            (kind, [.., last]) => self
                .scalar(kind, &mut { last.bytes })
                .map_err(|it| path.error(it)),
            (_, []) => Ok(self.absent(field)),
        };
        self.counted(value?, path)
    }

    fn any(
        &mut self,
        descriptor: &MessageDescriptor,
        members: Members,
        path: Path<'_>,
    ) -> Result<Value, Error> {
        let [(_, Value::String(url)), (_, Value::Bytes(bytes))] = &members[..] else {
            unreachable!("the built-in Any has a URL and a value");
        };
        if url.is_empty() && bytes.is_empty() {
            return Ok(Value::Object(Vec::new()));
        }
        let mut out = vec![("@type".to_owned(), Value::String(url.clone()))];
        match packed_type(descriptor, url) {
            None => out.push(("value".into(), Value::Bytes(bytes.clone()))),
            Some(packed) => match self.message(&packed, &[bytes], path)? {
                Value::Object(fields) if WellKnown::of(&packed).is_none() => out.extend(fields),
                special => out.push(("value".into(), special)),
            },
        }
        Ok(Value::Object(out))
    }

    fn absent(&mut self, field: &Field) -> Value {
        match &field.kind {
            _ if field.map_entry().is_some() => Value::Object(Vec::new()),
            _ if field.is_repeated() => Value::Array(Vec::new()),
            Kind::String => Value::String(String::new()),
            Kind::Bytes => Value::Bytes(Vec::new()),
            kind => self
                .scalar(kind, &mut &[0; 8][..])
                .expect("zeros encode every numeric type"),
        }
    }

    fn scalar(&mut self, kind: &Kind, input: &mut &[u8]) -> Result<Value, &'static str> {
        Ok(match kind {
            Kind::Double => Value::Float(f64::from_le_bytes(read_fixed(input)?)),
            Kind::Float => Value::from_narrow(f32::from_le_bytes(read_fixed(input)?)),
            Kind::Int32 => Value::Int((read_varint(input)? as i32).into()),
            Kind::Int64 => Value::Int((read_varint(input)? as i64).into()),
            Kind::Uint32 => Value::Int((read_varint(input)? as u32).into()),
            Kind::Uint64 => Value::Int(read_varint(input)?.into()),
            Kind::Sint32 => Value::Int(unzigzag((read_varint(input)? as u32).into()).into()),
            Kind::Sint64 => Value::Int(unzigzag(read_varint(input)?).into()),
            Kind::Fixed32 => Value::Int(u32::from_le_bytes(read_fixed(input)?).into()),
            Kind::Fixed64 => Value::Int(u64::from_le_bytes(read_fixed(input)?).into()),
            Kind::Sfixed32 => Value::Int(i32::from_le_bytes(read_fixed(input)?).into()),
            Kind::Sfixed64 => Value::Int(i64::from_le_bytes(read_fixed(input)?).into()),
            Kind::Bool => Value::Bool(read_varint(input)? != 0),
            Kind::String => {
                let text = str::from_utf8(input).map_err(|_| "the string is not valid UTF-8")?;
                Value::String(text.into())
            }
            Kind::Bytes => Value::Bytes(input.to_vec()),
            Kind::Enum(descriptor) => self.symbol(descriptor, read_varint(input)? as i32),
            Kind::Message(_) => unreachable!("a message is not a scalar"),
        })
    }

    fn symbol(&mut self, descriptor: &EnumDescriptor, number: i32) -> Value {
        let proto = descriptor.enum_descriptor_proto();
        match descriptor.get_value(number) {
            Some(_) if descriptor.full_name() == NULL_VALUE => Value::Null,
            // Among aliases, the first one is the canonical name.
            Some(_) if proto.options.is_some() => {
                let values = proto.value.iter().enumerate().rev();
                let positions = || values.map(|(index, it)| (it.number(), index)).collect();
                let entry = self.first_names.entry(descriptor.full_name().into());
                let first = entry.or_insert_with(positions)[&number];
                Value::String(declared(proto.value[first].name()).into())
            }
            Some(value) => Value::String(declared(value.name()).into()),
            None => Value::Int(number.into()),
        }
    }
}

fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    }
}

/// The fields of a message, sorted by number, without the overwritten members of oneofs.
fn records<'a>(
    descriptor: &MessageDescriptor,
    chunks: &[&'a [u8]],
    path: Path<'_>,
) -> Result<Vec<Record<'a>>, Error> {
    let mut records = Vec::new();
    for mut input in chunks.iter().copied() {
        while !input.is_empty() {
            let mut start = input;
            records.push(read_record(&mut input).map_err(|problem| {
                match read_key(&mut start)
                    .ok()
                    .and_then(|it| Field::by_number(descriptor, it.0))
                {
                    Some(field) => path.field(field.name()).error(problem),
                    None => path.error(problem),
                }
            })?);
        }
    }
    if descriptor.oneofs().len() > 0 {
        // For each oneof, the number of its last member. Zero once another member has been seen.
        let mut winners = HashMap::new();
        records.reverse();
        records.retain(|record| {
            let field = descriptor.get_field(record.number);
            let Some(oneof) = field.and_then(|it| it.field_descriptor_proto().oneof_index) else {
                return true;
            };
            let winner = winners.entry(oneof).or_insert(record.number);
            if *winner != record.number {
                *winner = 0;
            }
            *winner != 0
        });
        records.reverse();
    }
    records.sort_by_key(|it| it.number);
    Ok(records)
}

fn check_wire_type(field: &Field, records: &[Record<'_>], path: Path<'_>) -> Result<(), Error> {
    let expected = field.wire_type();
    match records.iter().find(|it| it.wire_type != expected) {
        None => Ok(()),
        Some(record) => Err(path.error(format!(
            "expected wire type {expected} for {:?}, found {}: the data has a different schema",
            field.kind, record.wire_type
        ))),
    }
}
