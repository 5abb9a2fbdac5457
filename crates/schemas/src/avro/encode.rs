//! Encodes a value in Avro's binary encoding.
//!
//! A union tries its plausible branches from the best to the worst, and rejects a value that two
//! named types accept equally well. The outcome for each part of the value is remembered,
//! so that nested unions take polynomial time.

use std::collections::BTreeMap;

use super::binary::{put_bytes, put_long};
use super::scalar;
use super::text::{listed, quoted};
use super::types::{Field, Id, Kind, Logical, Members, Record, Type};
use crate::budget::{Budget, VALUE_COST, check_depth};
use crate::error::Error;
use crate::options::{BytesText, Caveats};
use crate::path::Path;
use crate::value::Value;

/// Appends the encoding of a value. After an error, `out` has an incomplete one.
pub fn value(
    types: &[Type],
    id: Id,
    value: &Value,
    bytes: BytesText,
    out: &mut Vec<u8>,
) -> Result<Caveats, Error> {
    let mut budget = Budget::for_input(size(value));
    let path = Path::root(types[id].root_label());
    let mut encoder = Encoder::new(types, out, &mut budget);
    encoder.bytes = bytes;
    encoder.any(id, value, &path)?;
    Ok(encoder.caveats)
}

/// The encoding of the default of a field.
pub fn default(
    types: &[Type],
    field: &Field,
    path: &Path,
    budget: &mut Budget,
) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    Encoder::new(types, &mut out, budget).default(field, path)?;
    Ok(out)
}

/// The branch that a value of a union gets, or `None` if the value is taken for a wrapper.
pub fn branch(
    types: &[Type],
    branches: &[Id],
    value: &Value,
    budget: &mut Budget,
) -> Result<Option<Id>, Error> {
    let mut out = Vec::new();
    let choice = Encoder::new(types, &mut out, budget).union(branches, value, &Path::root(""))?;
    Ok(std::ptr::eq(choice.value, value).then_some(branches[choice.index]))
}

/// About the size of a value as JSON.
fn size(value: &Value) -> usize {
    8 + match value.unnamed() {
        Value::String(text) | Value::Decimal(text) | Value::Number(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(items) => items.iter().map(size).sum(),
        Value::Object(members) => members.iter().map(|it| it.0.len() + size(&it.1)).sum(),
        _ => 0,
    }
}

/// A branch of a union, and the value for it, which is without its wrapper.
#[derive(Clone, Copy)]
struct Choice<'a> {
    index: usize,
    value: &'a Value,
}

/// How well a branch suits a value, with the lowest as the best.
type Rank = (usize, usize, usize);

struct Encoder<'a> {
    types: &'a [Type],
    out: &'a mut Vec<u8>,
    budget: &'a mut Budget,
    bytes: BytesText,
    caveats: Caveats,
    /// Whether a union has rejected an ambiguous value. No other branch may then take it instead.
    is_ambiguous: bool,
    /// Whether the value is a default from the schema, which has its own JSON form.
    in_default: bool,
    /// The outcomes of unions with several plausible branches, by the addresses of the union and
    /// the value. Both are borrowed for as long as the encoder exists.
    outcomes: BTreeMap<(*const Id, *const Value), Result<Choice<'a>, Error>>,
}

impl<'a> Encoder<'a> {
    fn new(types: &'a [Type], out: &'a mut Vec<u8>, budget: &'a mut Budget) -> Encoder<'a> {
        Encoder {
            types,
            out,
            budget,
            bytes: BytesText::Readable,
            caveats: Caveats::default(),
            is_ambiguous: false,
            in_default: false,
            outcomes: BTreeMap::new(),
        }
    }

    fn any(&mut self, id: Id, value: &'a Value, path: &Path) -> Result<(), Error> {
        self.budget.spend(VALUE_COST, path)?;
        let of = &self.types[id];
        match (&of.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, path).map(drop),
            (Kind::Enum(_), Value::Named(..)) => match symbol(value) {
                Some(name) => self.scalar(of, &Value::String(name.into()), path),
                None => self.scalar(of, value.unnamed(), path),
            },
            (_, Value::Named(..)) => self.any(id, value.unnamed(), path),
            (Kind::Record(record), Value::Object(members)) => self.record(record, members, path),
            (Kind::Map(id), Value::Object(members)) => self.map(*id, members, path),
            (Kind::Array(id), Value::Array(items)) => self.array(*id, items, path),
            (Kind::Record(_) | Kind::Map(_), _) => Err(path.expected("an object", value)),
            (Kind::Array(_), _) => Err(path.expected("an array", value)),
            _ => self.scalar(of, value, path),
        }
    }

    fn scalar(&mut self, of: &Type, value: &Value, path: &Path) -> Result<(), Error> {
        let padding = match of.kind {
            Kind::Fixed(size) => size,
            _ => 0,
        };
        self.budget.spend(size(value) + padding, path)?;
        let encoded = match self.in_default {
            true => scalar::encode_default(of, value, self.out).map(|()| None),
            false => scalar::encode(of, value, self.bytes, self.out),
        };
        self.caveats
            .add(encoded.map_err(|it| path.error(it))?, path);
        Ok(())
    }

    fn array(&mut self, id: Id, items: &'a [Value], path: &Path) -> Result<(), Error> {
        check_depth(path)?;
        if !items.is_empty() {
            put_long(self.out, items.len() as i64);
        }
        for (index, item) in items.iter().enumerate() {
            self.any(id, item, &path.index(index))?;
        }
        self.out.push(0);
        Ok(())
    }

    fn map(&mut self, id: Id, entries: &'a Members, path: &Path) -> Result<(), Error> {
        check_depth(path)?;
        if !entries.is_empty() {
            put_long(self.out, entries.len() as i64);
        }
        for (key, value) in entries {
            self.budget.spend(key.len(), path)?;
            put_bytes(self.out, key.as_bytes());
            self.any(id, value, &path.field(key))?;
        }
        self.out.push(0);
        Ok(())
    }

    fn record(
        &mut self,
        record: &'a Record,
        members: &'a Members,
        path: &Path,
    ) -> Result<(), Error> {
        check_depth(path)?;
        self.budget
            .spend(members.len() + record.fields.len(), path)?;
        let mut values = vec![None; record.fields.len()];
        for (name, value) in members {
            match record.positions.get(name) {
                Some(&position) if values[position].is_none() => values[position] = Some(value),
                Some(_) => return Err(path.field(name).error("the field occurs twice")),
                None if self.in_default => {}
                None => {
                    let fields = listed(record.fields.iter().map(|it| &it.name));
                    let message = format!("the schema has no such field; its fields are {fields}");
                    return Err(path.field(name).error(message));
                }
            }
        }
        for (field, value) in record.fields.iter().zip(values) {
            let path = path.field(&field.name);
            match value {
                Some(value) => self.any(field.id, value, &path)?,
                None if self.is_implicitly_null(field) => {
                    self.any(field.id, &Value::Null, &path)?
                }
                None => self.default(field, &path)?,
            }
        }
        Ok(())
    }

    /// As in Confluent's Python serializer, a value may omit a nullable field that has no default.
    fn is_implicitly_null(&self, field: &Field) -> bool {
        let is_null = |it: &Id| matches!(self.types[*it].kind, Kind::Null);
        !self.in_default
            && field.default.is_none()
            && matches!(&self.types[field.id].kind, Kind::Union(it) if it.iter().any(is_null))
    }

    fn default(&mut self, field: &'a Field, path: &Path) -> Result<(), Error> {
        let Some(json) = &field.default else {
            return Err(path.error("the field is missing, and has no default"));
        };
        let was_in_default = std::mem::replace(&mut self.in_default, true);
        let encoded = self.any(field.id, json, path);
        self.in_default = was_in_default;
        encoded.map_err(|error| match was_in_default {
            true => error,
            false => Error::new(format!(
                "{error} (in the schema's default for a missing field)"
            )),
        })
    }

    fn union(
        &mut self,
        branches: &[Id],
        value: &'a Value,
        path: &Path,
    ) -> Result<Choice<'a>, Error> {
        if let Some(choice) = self.json_wrapper(branches, value, path)? {
            return self.choose(branches, choice, path);
        }
        let key = (branches.as_ptr(), std::ptr::from_ref(value));
        if let Some(outcome) = self.outcomes.get(&key).cloned() {
            return self.choose(branches, outcome?, path);
        }
        let choices = self.choices(branches, value, path)?;
        let outcome = match choices[..] {
            [] => Err(self.no_branch(branches, value, path)),
            [(_, only)] => self.choose(branches, only, path),
            _ => self.best(branches, &choices, path),
        };
        if choices.len() > 1 && matches!(value.unnamed(), Value::Object(_)) {
            self.outcomes.insert(key, outcome.clone());
        }
        outcome
    }

    fn is_avro_json(&self) -> bool {
        self.bytes == BytesText::Latin1 && !self.in_default
    }

    /// The branch that Java's `JsonDecoder` selects by the first member of an object. No other
    /// branch may take that object, even if this one rejects it.
    fn json_wrapper(
        &mut self,
        branches: &[Id],
        value: &'a Value,
        path: &Path,
    ) -> Result<Option<Choice<'a>>, Error> {
        let (Value::Object(members), true) = (value, self.is_avro_json()) else {
            return Ok(None);
        };
        let Some(((name, value), others)) = members.split_first() else {
            return Ok(None);
        };
        self.budget.spend(branches.len(), path)?;
        let is_named = |id: &Id| match &self.types[*id] {
            branch if matches!(branch.kind, Kind::Null) => name == "null",
            branch => wrapper_rank(branch, name) == Some(0),
        };
        match branches.iter().position(is_named) {
            None => Ok(None),
            Some(_) if name == "null" => Err(path.error("write the branch \"null\" as null")),
            Some(_) if !others.is_empty() => Err(path.error(format_args!(
                "the object names the branch {}, so it can have no other member",
                quoted(name)
            ))),
            Some(index) => Ok(Some(Choice { index, value })),
        }
    }

    /// Whether a string needs a wrapper to select this branch. Without one, it is not in Avro's
    /// JSON encoding, so it may as well be Base64.
    fn needs_wrapper(&self, branch: &Type, value: &Value) -> bool {
        self.is_avro_json()
            && matches!(value, Value::String(_))
            && matches!(branch.kind, Kind::Bytes | Kind::Fixed(_))
    }

    /// Encodes the first choice that accepts the value. The error is that of the best choice.
    fn best(
        &mut self,
        branches: &[Id],
        choices: &[(Rank, Choice<'a>)],
        path: &Path,
    ) -> Result<Choice<'a>, Error> {
        let (types, mut first_error) = (self.types, None);
        let of = |choice: Choice<'_>| &types[branches[choice.index]];
        for (position, &(rank, choice)) in choices.iter().enumerate() {
            let before = (self.out.len(), self.caveats.clone());
            if let Some(error) = self.attempt(branches, choice, path)? {
                first_error.get_or_insert(error);
                self.out.truncate(before.0);
                self.caveats = before.1;
                continue;
            }
            let is_rival = |other: Choice<'_>| {
                of(choice).name.is_some() && of(other).kind.is_like(&of(choice).kind)
            };
            let peers = choices[position + 1..].iter().take_while(|it| it.0 == rank);
            for &(_, rival) in peers.filter(|it| is_rival(it.1)) {
                let (end, caveats) = (self.out.len(), self.caveats.clone());
                if self.attempt(branches, rival, path)?.is_none() {
                    self.is_ambiguous = true;
                    return Err(ambiguous(of(choice), of(rival), path));
                }
                self.out.truncate(end);
                self.caveats = caveats;
            }
            return Ok(choice);
        }
        Err(first_error.expect("there is a choice"))
    }

    /// Returns why a choice does not accept the value. An error ends the search for a branch.
    fn attempt(
        &mut self,
        branches: &[Id],
        choice: Choice<'a>,
        path: &Path,
    ) -> Result<Option<Error>, Error> {
        match self.choose(branches, choice, path) {
            Ok(_) => Ok(None),
            Err(error) if self.is_ambiguous || self.budget.is_exhausted() => Err(error),
            Err(error) => {
                self.budget.spend(error.to_string().len(), path)?;
                Ok(Some(error))
            }
        }
    }

    fn choose(
        &mut self,
        branches: &[Id],
        choice: Choice<'a>,
        path: &Path,
    ) -> Result<Choice<'a>, Error> {
        put_long(self.out, choice.index as i64);
        self.any(branches[choice.index], choice.value, path)?;
        Ok(choice)
    }

    /// The plausible branches, the best first. A wrapper that names a branch precedes the others,
    /// and the name of a [`Value::Named`] excludes the others if any branch has it.
    fn choices(
        &mut self,
        branches: &[Id],
        value: &'a Value,
        path: &Path,
    ) -> Result<Vec<(Rank, Choice<'a>)>, Error> {
        let members = match value.unnamed() {
            Value::Object(members) => members.as_slice(),
            _ => &[],
        };
        self.budget
            .spend(branches.len() * (4 + members.len()), path)?;
        let (mut named, mut ranked) = (Vec::new(), Vec::new());
        for (index, &id) in branches.iter().enumerate() {
            let (branch, choice) = (&self.types[id], Choice { index, value });
            if self.in_default {
                ranked.push(((index, 0, 0), choice));
                continue;
            }
            if let [(name, value)] = members {
                let rank = wrapper_rank(branch, name);
                ranked.extend(rank.map(|it| ((0, it, 0), Choice { index, value })));
            }
            let rank = match (&branch.kind, symbol(value)) {
                (Kind::Enum(_), Some(_)) => Some((0, 0)),
                _ if self.needs_wrapper(branch, value) => None,
                _ => rank(branch, value.unnamed()),
            };
            ranked.extend(rank.map(|it| ((1, it.0, it.1), choice)));
            if let Value::Named(name, _) = value {
                // Several namespaces may have this simple name.
                let fit = rank.unwrap_or((usize::MAX, 0));
                named.extend(wrapper_rank(branch, name).map(|it| ((it, fit.0, fit.1), choice)));
            }
        }
        let mut choices = if named.is_empty() { ranked } else { named };
        choices.sort_by_key(|it| it.0);
        Ok(choices)
    }

    fn no_branch(&self, branches: &[Id], value: &Value, path: &Path) -> Error {
        let labels = listed(branches.iter().map(|it| self.types[*it].label()));
        let rounds =
            |number| (branches.iter()).any(|it| would_round(&self.types[*it].kind, number));
        let mut types = branches.iter().map(|it| &self.types[*it]);
        if let Some(branch) = types.find(|it| self.needs_wrapper(it, value)) {
            return path.error(format_args!(
                "name the branch, as in {{{:?}: ...}}, and write one character for each byte",
                branch.label()
            ));
        }
        match value.unnamed() {
            Value::Int(number) if rounds(*number) => path.error(format_args!(
                "the union ({labels}) would round the integer {number}: to allow that, write \
                 {number}.0"
            )),
            Value::Object(members) if members.len() == 1 => path.error(format_args!(
                "the union has no branch {}; its branches are {labels}",
                quoted(&members[0].0)
            )),
            _ => path.expected(&format!("one of the union's types ({labels})"), value),
        }
    }
}

fn ambiguous(first: &Type, second: &Type, path: &Path) -> Error {
    let (first, second) = (first.label(), second.label());
    path.error(format_args!(
        "the value fits both {first} and {second}: name its branch, as in {{{second:?}: ...}}"
    ))
}

/// The name of a named integer, such as Python's `IntEnum` inside the name of its class.
fn symbol(mut value: &Value) -> Option<&str> {
    while let Value::Named(name, inner) = value {
        if matches!(**inner, Value::Int(_)) {
            return Some(name);
        }
        value = inner;
    }
    None
}

/// How well the only member of an object names a branch: 0 for the full name, 1 for the simple one.
fn wrapper_rank(branch: &Type, key: &str) -> Option<usize> {
    let Some(name) = &branch.name else {
        return (key == branch.kind.name() && key != "null").then_some(0);
    };
    match key.rsplit_once('.') {
        Some(parts) => (parts == (&name.namespace, &name.simple)).then_some(0),
        None => (key == name.simple).then_some(usize::from(!name.namespace.is_empty())),
    }
}

/// How well a branch suits a value at first sight, with the lowest as the best. Objects prefer the
/// branch that leaves the fewest members unknown, and then the one that needs the fewest defaults.
fn rank(branch: &Type, value: &Value) -> Option<(usize, usize)> {
    use Logical as L;
    let is_decimal = matches!(branch.logical, Some(L::Decimal { .. } | L::BigDecimal));
    let rank = match (value, &branch.kind, branch.logical) {
        (Value::Object(members), Kind::Record(record), _) => {
            let is_known = |it: &&(String, Value)| record.positions.contains_key(&it.0);
            let known = members.iter().filter(is_known).count();
            return Some((
                members.len() - known,
                record.fields.len().saturating_sub(known),
            ));
        }
        (Value::Int(it), kind, _) if would_round(kind, *it) => return None,
        (Value::Object(_), Kind::Map(_), _) => usize::MAX,
        (Value::Object(members), _, Some(L::Duration)) if members.len() == 3 => 1,
        (Value::Null, Kind::Null, _)
        | (Value::Bool(_), Kind::Boolean, _)
        | (Value::Array(_), Kind::Array(_), _)
        | (Value::Int(_), Kind::Int | Kind::Long, None)
        | (Value::Float(_), Kind::Double, _)
        | (Value::String(_), Kind::String | Kind::Enum(_), _)
        | (Value::Bytes(_), Kind::Bytes | Kind::Fixed(_), None)
        | (Value::Date(_), _, Some(L::Date))
        | (Value::Uuid(_), _, Some(L::Uuid))
        | (Value::Time(_), Kind::Long, Some(L::Time(_)))
        | (Value::Timestamp(_), _, Some(L::Timestamp(_)))
        | (Value::LocalTimestamp(_), _, Some(L::LocalTimestamp(_))) => 0,
        (Value::Decimal(_) | Value::Number(_), ..) if is_decimal => 0,
        (Value::Int(_), Kind::Int | Kind::Long, _)
        | (Value::Float(_), Kind::Float, _)
        | (Value::String(_), _, Some(_))
        | (Value::Bytes(_), Kind::Bytes | Kind::Fixed(_), _)
        | (
            Value::Time(_) | Value::Timestamp(_) | Value::LocalTimestamp(_),
            Kind::Int | Kind::Long,
            Some(_),
        )
        | (Value::Uuid(_), Kind::String, _) => 1,
        (Value::Int(_) | Value::Decimal(_) | Value::Number(_), Kind::Double, _)
        | (Value::String(_), Kind::Bytes | Kind::Fixed(_), _) => 2,
        (Value::Int(_) | Value::Decimal(_) | Value::Number(_), Kind::Float, _) => 3,
        (Value::String(text), Kind::Float | Kind::Double, _) if is_special(text) => 1,
        (Value::Int(_) | Value::Float(_), ..) if is_decimal => 4,
        (Value::Float(_), Kind::Int | Kind::Long, _) => 5,
        _ => return None,
    };
    Some((0, rank))
}

/// An integer survives if it is a float's exact value, or the form in which a double prints.
fn would_round(kind: &Kind, number: i128) -> bool {
    let wide = number as f64;
    match kind {
        Kind::Float => number as f32 as i128 != number,
        Kind::Double => wide as i128 != number && wide.to_string() != number.to_string(),
        _ => false,
    }
}

fn is_special(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}
