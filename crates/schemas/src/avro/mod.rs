//! Avro: parsing, canonical text, compatibility and the binary encoding.
//!
//! Apache Avro's Java library is the reference, because Confluent's registry uses it.
//! `tests/e2e/schemas/test_schemas_avro.py` compares this module with it.

mod binary;
mod compatibility;
mod decode;
mod encode;
mod fields;
mod logical;
mod names;
mod parse;
mod print;
mod sample;
mod scalar;
#[cfg(test)]
mod tests;
mod text;
mod types;

use crate::budget::Budget;
use crate::defects::Defects;
use crate::error::{Error, Incompatibility};
use crate::field::Field;
use crate::options::{BranchNames, BytesText, Caveats};
use crate::path::Path;
use crate::reference::Dependency;
use crate::value::Value;
use binary::Input;
use decode::Decoder;
use parse::Parser;
use print::Printer;
use types::{Id, Kind, Type};

#[derive(Debug)]
pub struct Avro {
    types: Vec<Type>,
    root: Id,
    /// The types before this one come from dependencies.
    first_own: Id,
    canonical: String,
    pub defects: Defects,
}

impl Avro {
    pub fn parse(text: &str, dependencies: &[Dependency]) -> Result<Avro, Error> {
        let mut parser = Parser::default();
        for dependency in dependencies {
            parser.add(&dependency.text).map_err(|error| {
                let name = text::quoted(&dependency.name);
                Error::new(format!("in the referenced schema {name}: {error}"))
            })?;
        }
        let first_own = parser.types.len();
        let root = parser.add(text)?;
        let mut schema = Avro {
            types: parser.types,
            root,
            first_own,
            canonical: String::new(),
            defects: parser.defects,
        };
        schema.canonical = schema.print(first_own, false);
        // The canonical text defines a type at its first use, so it can be deeper than the source.
        if parser.has_forward_references {
            text::read(&schema.canonical).map_err(|error| {
                Error::new(format!("with each type defined at its first use, {error}"))
            })?;
        }
        Ok(schema)
    }

    fn print(&self, first_inlined: Id, normalize: bool) -> String {
        let printer = Printer {
            types: &self.types,
            first_inlined,
            normalize,
        };
        printer.print(self.root)
    }

    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    pub fn normalized(&self) -> String {
        self.print(self.first_own, true)
    }

    pub fn resolved(&self, normalize: bool) -> String {
        self.print(0, normalize)
    }

    /// Checks that the default of each field matches the field's type.
    pub fn check_defaults(&self) -> Result<(), Error> {
        let mut budget = Budget::for_input(self.canonical.len());
        for owner in &self.types[self.first_own..] {
            let Kind::Record(record) = &owner.kind else {
                continue;
            };
            let path = Path::root(owner.root_label());
            for field in record.fields.iter().filter(|it| it.default.is_some()) {
                encode::default(&self.types, field, &path.field(&field.name), &mut budget)?;
            }
        }
        Ok(())
    }

    pub fn has_field(&self, name: &str) -> bool {
        matches!(&self.types[self.root].kind, Kind::Record(it) if it.positions.contains_key(name))
    }

    pub fn fields(&self) -> Vec<Field> {
        fields::of(&self.types, self.root)
    }

    pub fn sample(&self) -> Value {
        sample::of(&self.types, self.root, &mut Default::default())
    }

    pub fn record_name(&self) -> Option<String> {
        self.types[self.root].name.as_ref().map(|it| it.to_string())
    }

    pub fn incompatibilities(&self, writer: &Avro) -> Vec<Incompatibility> {
        compatibility::check((&self.types, self.root), (&writer.types, writer.root))
    }

    /// Confluent's serializers write a value of the schema `"bytes"` without its length.
    fn is_raw(&self) -> bool {
        matches!(self.types[self.root].kind, Kind::Bytes)
    }

    pub fn encode(
        &self,
        value: &Value,
        bytes: BytesText,
        out: &mut Vec<u8>,
    ) -> Result<Caveats, Error> {
        let start = out.len();
        let encoded = encode::value(&self.types, self.root, value, bytes, out);
        let caveats = encoded.inspect_err(|_| out.truncate(start))?;
        if self.is_raw() {
            let contents = Input(&out[start..]).bytes()?.len();
            out.drain(start..out.len() - contents);
        }
        Ok(caveats)
    }

    pub fn decode_lossless(&self, payload: &[u8]) -> Result<Value, Error> {
        self.read(payload, self, BranchNames::Never, true)
    }

    pub fn read(
        &self,
        payload: &[u8],
        reader: &Avro,
        names: BranchNames,
        lossless: bool,
    ) -> Result<Value, Error> {
        let mut prefixed = Vec::new();
        if self.is_raw() {
            binary::put_bytes(&mut prefixed, payload);
        }
        let decoder = Decoder {
            writer: &self.types,
            reader: &reader.types,
            input: Input(if self.is_raw() { &prefixed } else { payload }),
            budget: &mut Budget::for_input(payload.len()),
            names,
            lossless,
        };
        let path = Path::root(reader.types[reader.root].root_label());
        decoder.all(self.root, reader.root, &path)
    }
}
