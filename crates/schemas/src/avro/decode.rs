//! Decodes Avro's binary encoding, and resolves the writer's types to the reader's.
//!
//! Memory is allocated only for values that were decoded, never for a count in the input.

use std::collections::BTreeMap;

use super::binary::{self, Input, malformed};
use super::types::{Field, Id, Kind, Record, Type};
use super::{encode, scalar, text};
use crate::budget::{Budget, VALUE_COST, check_depth};
use crate::error::Error;
use crate::options::BranchNames;
use crate::path::Path;
use crate::value::Value;

pub struct Decoder<'a> {
    pub writer: &'a [Type],
    pub reader: &'a [Type],
    pub input: Input<'a>,
    pub budget: &'a mut Budget,
    pub names: BranchNames,
    /// Whether to wrap the value of a union unless its JSON form selects its own branch.
    pub lossless: bool,
}

impl<'a> Decoder<'a> {
    /// Decodes one value. Only zeros may follow it, which a writer leaves if it sends its whole
    /// buffer. Other bytes show that the record has another schema.
    pub fn all(mut self, writer: Id, reader: Id, path: &Path) -> Result<Value, Error> {
        let value = self.any(writer, reader, path)?;
        match self.input.0.len() {
            _ if self.input.0.iter().all(|it| *it == 0) => Ok(value),
            1 => Err(path.error(malformed("1 byte follows the value"))),
            count => Err(path.error(malformed(format_args!("{count} bytes follow the value")))),
        }
    }

    fn any(&mut self, writer_id: Id, reader_id: Id, path: &Path) -> Result<Value, Error> {
        let (writer, reader) = (&self.writer[writer_id], &self.reader[reader_id]);
        match (&writer.kind, &reader.kind) {
            (Kind::Union(branches), _) => self.union(branches, reader_id, path),
            (_, Kind::Union(branches)) => {
                let branch = self.branch(writer, branches, path)?;
                let value = self.any(writer_id, branch, path)?;
                self.named(branches, branch, value, path)
            }
            (Kind::Record(writer), Kind::Record(reader)) => self.record(writer, reader, path),
            (Kind::Array(writer), Kind::Array(reader)) => self.array(*writer, *reader, path),
            (Kind::Map(writer), Kind::Map(reader)) => self.map(*writer, *reader, path),
            _ => self.scalar(writer, reader, path),
        }
    }

    fn scalar(&mut self, writer: &Type, reader: &Type, path: &Path) -> Result<Value, Error> {
        if !reader.kind.is_like(&writer.kind) && !reader.kind.promotes(&writer.kind) {
            return Err(path.error(format_args!(
                "the reader's type, {reader}, cannot read the writer's type, {writer}"
            )));
        }
        let value = scalar::decode(writer, reader, &mut self.input);
        let value = value.map_err(|it| path.error(it))?;
        let size = match &value {
            Value::String(text) | Value::Decimal(text) => text.len(),
            _ => 0,
        };
        self.budget.spend(VALUE_COST + size, path)?;
        Ok(value)
    }

    fn union(&mut self, branches: &[Id], reader: Id, path: &Path) -> Result<Value, Error> {
        let branch = self.input.choice(branches, "union branch");
        let branch = *branch.map_err(|it| path.error(it))?;
        if !std::ptr::eq(self.writer, self.reader) {
            return self.any(branch, reader, path);
        }
        let value = self.any(branch, branch, path)?;
        if self.lossless && self.is_ambiguous(branches, branch, &value, path)? {
            return Ok(Value::Object(vec![(self.writer[branch].label(), value)]));
        }
        self.named(branches, branch, value, path)
    }

    /// Adds the name of the reader's branch, if the caller has asked for it.
    fn named(
        &mut self,
        branches: &[Id],
        branch: Id,
        value: Value,
        path: &Path,
    ) -> Result<Value, Error> {
        let (types, own) = (self.reader, &self.reader[branch]);
        let others = branches.iter().filter(|it| **it != branch);
        let mut others = others.map(|it| &types[*it].kind);
        let is_named = match (self.names, &own.kind) {
            (BranchNames::Never, _) | (_, Kind::Null) => false,
            (BranchNames::Always, _) => others.any(|it| !matches!(it, Kind::Null)),
            (BranchNames::Twins, Kind::Record(record)) => {
                self.budget.spend(branches.len(), path)?;
                let names = || record.positions.keys();
                others.any(|it| matches!(it, Kind::Record(it) if it.positions.keys().eq(names())))
            }
            (BranchNames::Twins, _) => false,
        };
        if !is_named {
            return Ok(value);
        }
        let label = own.label();
        self.budget.spend(VALUE_COST + label.len(), path)?;
        Ok(Value::Named(label, value.into()))
    }

    fn is_ambiguous(
        &mut self,
        branches: &[Id],
        branch: Id,
        value: &Value,
        path: &Path,
    ) -> Result<bool, Error> {
        let is_other = |it: &Id| *it != branch && !matches!(self.writer[*it].kind, Kind::Null);
        let is_like_wrapper = matches!(value, Value::Object(it) if it.len() == 1);
        if *value == Value::Null || !(is_like_wrapper || branches.iter().any(is_other)) {
            return Ok(false);
        }
        let label = self.writer[branch].label();
        let json = value.to_json();
        self.budget.spend(json.len() + label.len(), path)?;
        let Ok(plain) = Value::from_json(json.as_bytes()) else {
            return Ok(true);
        };
        match encode::branch(self.writer, branches, &plain, self.budget) {
            Err(error) if self.budget.is_exhausted() => Err(error),
            chosen => Ok(chosen != Ok(Some(branch))),
        }
    }

    /// The branch of the reader's union for a type of the writer.
    fn branch(&mut self, writer: &Type, branches: &[Id], path: &Path) -> Result<Id, Error> {
        let types = self.reader;
        let cost = branches.iter().map(|it| 1 + types[*it].aliases.len()).sum();
        self.budget.spend(cost, path)?;
        let distance = |id: &Id| types[*id].distance(writer).map(|it| (it, *id));
        let best = branches.iter().filter_map(distance).min_by_key(|it| it.0);
        best.map(|it| it.1).ok_or_else(|| {
            let labels = text::listed(branches.iter().map(|it| types[*it].label()));
            path.error(format_args!(
                "the reader's union ({labels}) has no branch for the writer's {writer}"
            ))
        })
    }

    fn enter(&mut self, path: &Path) -> Result<(), Error> {
        check_depth(path)?;
        self.budget.spend(VALUE_COST, path)
    }

    fn array(&mut self, writer: Id, reader: Id, path: &Path) -> Result<Value, Error> {
        self.enter(path)?;
        let mut items = Vec::new();
        while let count @ 1.. = self.input.block().map_err(|it| path.error(it))? {
            for _ in 0..count {
                items.push(self.any(writer, reader, &path.index(items.len()))?);
            }
        }
        Ok(Value::Array(items))
    }

    fn map(&mut self, writer: Id, reader: Id, path: &Path) -> Result<Value, Error> {
        self.enter(path)?;
        let mut entries = Vec::new();
        while let count @ 1.. = self.input.block().map_err(|it| path.error(it))? {
            for _ in 0..count {
                let key = self.input.bytes().and_then(binary::utf8);
                let key = key.map_err(|it| path.error(it))?;
                entries.push((key.into(), self.any(writer, reader, &path.field(key))?));
            }
        }
        Ok(Value::merged(entries))
    }

    fn record(&mut self, writer: &Record, reader: &Record, path: &Path) -> Result<Value, Error> {
        self.enter(path)?;
        let cost = |it: &Field| it.name.len() + it.aliases.len();
        self.budget
            .spend(reader.fields.iter().map(cost).sum(), path)?;
        if !std::ptr::eq(writer, reader) {
            return self.resolved_record(writer, reader, path);
        }
        let mut members = Vec::with_capacity(writer.fields.len());
        for field in &writer.fields {
            let value = self.any(field.id, field.id, &path.field(&field.name))?;
            members.push((field.name.clone(), value));
        }
        Ok(Value::Object(members))
    }

    fn resolved_record(
        &mut self,
        writer: &Record,
        reader: &Record,
        path: &Path,
    ) -> Result<Value, Error> {
        let mut targets = targets(writer, reader).into_iter().peekable();
        let mut values = vec![None; reader.fields.len()];
        for (position, source) in writer.fields.iter().enumerate() {
            let (start, mut is_read) = (self.input.0, false);
            while let Some((_, target)) = targets.next_if(|it| it.0 == position) {
                let field = &reader.fields[target];
                if is_read {
                    self.budget.spend(start.len() - self.input.0.len(), path)?;
                }
                (self.input.0, is_read) = (start, true);
                values[target] = Some(self.any(source.id, field.id, &path.field(&field.name))?);
            }
            if !is_read {
                self.skip(source.id, &path.field(&source.name))?;
            }
        }
        let mut members = Vec::with_capacity(values.len());
        for (field, value) in reader.fields.iter().zip(values) {
            let value = match value {
                Some(value) => value,
                None => self.default(field, &path.field(&field.name))?,
            };
            members.push((field.name.clone(), value));
        }
        Ok(Value::Object(members))
    }

    fn skip(&mut self, writer: Id, path: &Path) -> Result<(), Error> {
        let reader = std::mem::replace(&mut self.reader, self.writer);
        let skipped = self.any(writer, writer, path);
        self.reader = reader;
        skipped.map(drop)
    }

    fn default(&mut self, field: &Field, path: &Path) -> Result<Value, Error> {
        if field.default.is_none() {
            let problem = "the writer does not have this field, and the reader's has no default";
            return Err(path.error(problem));
        }
        let bytes = encode::default(self.reader, field, path, self.budget)?;
        let decoder = Decoder {
            writer: self.reader,
            reader: self.reader,
            input: Input(&bytes),
            budget: self.budget,
            names: self.names,
            lossless: false,
        };
        decoder.all(field.id, field.id, path)
    }
}

/// The positions of each writer's field and the reader's field that gets its value, in order.
///
/// As in Java, an alias takes a field away from the reader's field with the same name, which then
/// uses its default. Without a default, both get the value, because the schemas are compatible.
fn targets(writer: &Record, reader: &Record) -> Vec<(usize, usize)> {
    let mut renamed = BTreeMap::new();
    for (target, field) in reader.fields.iter().enumerate() {
        let sources = field
            .aliases
            .iter()
            .filter_map(|it| writer.positions.get(it));
        renamed.extend(sources.map(|it| (*it, target)));
    }
    let mut targets = Vec::new();
    for (target, field) in reader.fields.iter().enumerate() {
        let is_taken = |source: &usize| renamed.get(source).is_some_and(|it| *it != target);
        let mut sources = writer.sources(field);
        let source = sources.find(|it| field.default.is_none() || !is_taken(it));
        targets.extend(source.map(|it| (it, target)));
    }
    targets.sort_unstable();
    targets
}
