//! A parsed schema of any format.

use std::fmt;
use std::str::FromStr;

use prost_reflect::MessageDescriptor;

use crate::avro::Avro;
use crate::defects::Defects;
use crate::error::{Error, Incompatibility};
use crate::field::Field;
use crate::json_schema::JsonSchema;
use crate::limits;
use crate::options::{BranchNames, BytesText, Caveats, Policy};
use crate::protobuf::Protobuf;
use crate::reference::Dependency;
use crate::value::Value;

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Format {
    /// Apache Avro. A request without a `schemaType` means this.
    #[default]
    Avro,
    /// Protocol Buffers, with the syntax proto2 or proto3.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// The format's `schemaType` in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(name: &str) -> Result<Format, Error> {
        let mut formats = [Format::Avro, Format::Protobuf, Format::Json].into_iter();
        let found = formats.find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            Error::new(format!(
                "unknown schema type {name:?}: use AVRO, PROTOBUF or JSON"
            ))
        })
    }
}

/// A schema with its references resolved.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Box<Avro>),
    Protobuf(Box<Protobuf>),
    Json(Box<JsonSchema>),
}

impl Schema {
    /// Parses a schema. `dependencies` has every schema that it references, directly or
    /// indirectly, each after those that it references itself. A Protobuf text is a `.proto` file
    /// or a Base64 `FileDescriptorProto`.
    pub fn parse(format: Format, text: &str, dependencies: &[Dependency]) -> Result<Schema, Error> {
        let schema = Schema::parse_stored(format, text, dependencies)?;
        schema.validate().map(|()| schema)
    }

    /// Like [`Schema::parse`], but leaves out [`Schema::validate`]. Confluent's registry stores
    /// schemas that fail it, and their records must stay readable.
    pub fn parse_stored(
        format: Format,
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<Schema, Error> {
        check_sizes(text, dependencies)?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let schema = Schema(match format {
            Format::Avro => Parsed::Avro(Avro::parse(text, dependencies)?.into()),
            Format::Protobuf => Parsed::Protobuf(Protobuf::parse(text, dependencies)?.into()),
            Format::Json => Parsed::Json(JsonSchema::parse(text, dependencies)?.into()),
        });
        // A registry stores the canonical text, which can be longer, and must parse it again.
        check_sizes(schema.canonical(), &[])
            .map_err(|error| Error::new(format!("in its canonical form, {error}")))?;
        Ok(schema)
    }

    /// Rejects the likely mistakes that [`Schema::parse_stored`] tolerates, such as an invalid Avro
    /// field name or a Protobuf import without a reference.
    pub fn validate(&self) -> Result<(), Error> {
        self.defects().serious.clone().map_or(Ok(()), Err)
    }

    /// Also rejects the violations that tools in common use generate, such as an invalid Avro
    /// default or an undeclared Protobuf option.
    pub fn validate_strictly(&self) -> Result<(), Error> {
        self.validate()?;
        self.defects().minor.clone().map_or(Ok(()), Err)?;
        match &self.0 {
            Parsed::Avro(it) => it.check_defaults(),
            _ => Ok(()),
        }
    }

    fn defects(&self) -> &Defects {
        match &self.0 {
            Parsed::Avro(it) => &it.defects,
            Parsed::Protobuf(it) => it.defects(),
            Parsed::Json(it) => &it.defects,
        }
    }

    /// The schema's format.
    pub fn format(&self) -> Format {
        match &self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores and compares. It does not depend on the original's layout,
    /// and parsing it gives the same text again.
    pub fn canonical(&self) -> &str {
        match &self.0 {
            Parsed::Avro(it) => it.canonical(),
            Parsed::Protobuf(it) => it.canonical(),
            Parsed::Json(it) => it.canonical(),
        }
    }

    /// The canonical text with everything sorted whose order has no meaning.
    pub fn normalized(&self) -> String {
        match &self.0 {
            Parsed::Avro(it) => it.normalized(),
            Parsed::Protobuf(it) => it.normalized(),
            Parsed::Json(it) => it.normalized(),
        }
    }

    /// The text in an output format of the registry's API: `serialized` for Protobuf, which is a
    /// Base64 `FileDescriptorProto`, and `resolved` for Avro, which inlines the references. Returns
    /// `None` if the schema's format has no such output format.
    pub fn formatted(&self, output: &str) -> Option<String> {
        match &self.0 {
            Parsed::Avro(it) if output.eq_ignore_ascii_case("resolved") => Some(it.resolved(false)),
            Parsed::Protobuf(it) if output.eq_ignore_ascii_case("serialized") => {
                Some(it.serialized())
            }
            _ => None,
        }
    }

    /// The normalized text of an Avro schema with its references inlined.
    pub fn normalized_resolved(&self) -> Option<String> {
        match &self.0 {
            Parsed::Avro(it) => Some(it.resolved(true)),
            _ => None,
        }
    }

    /// Whether the Avro record, the first Protobuf message or the JSON object declares this field.
    pub fn has_field(&self, name: &str) -> bool {
        match &self.0 {
            Parsed::Avro(it) => it.has_field(name),
            Parsed::Protobuf(it) => it.has_field(name),
            Parsed::Json(it) => it.has_field(name),
        }
    }

    /// The fields of the Avro record, the Protobuf message or the JSON object. Any other schema has
    /// none.
    #[doc(hidden)]
    pub fn fields(&self, message: Option<&str>) -> Result<Vec<Field>, Error> {
        match &self.0 {
            Parsed::Avro(it) => Ok(it.fields()),
            Parsed::Protobuf(it) => it.fields(message),
            Parsed::Json(it) => it.fields(),
        }
    }

    /// A value that shows the fields and their types, of the first message for Protobuf. It may be
    /// invalid for a huge schema, or under a constraint such as a pattern.
    #[doc(hidden)]
    pub fn sample(&self) -> Result<Value, Error> {
        match &self.0 {
            Parsed::Avro(it) => Ok(it.sample()),
            Parsed::Protobuf(it) => it.sample(),
            Parsed::Json(it) => it.sample(),
        }
    }

    /// The full name of the Avro record or the first Protobuf message, or the JSON schema's title.
    pub fn record_name(&self) -> Option<String> {
        match &self.0 {
            Parsed::Avro(it) => it.record_name(),
            Parsed::Protobuf(it) => it.record_name(),
            Parsed::Json(it) => it.record_name(),
        }
    }

    /// The Protobuf message with this name, by default the file's first, linked with its imports.
    /// Returns `None` if the schema has no such message, or another format.
    #[doc(hidden)] // It would make the version of `prost-reflect` a part of the stable API.
    pub fn descriptor(&self, message: Option<&str>) -> Option<MessageDescriptor> {
        match &self.0 {
            Parsed::Protobuf(it) => it.descriptor(message).ok(),
            _ => None,
        }
    }

    /// Why this schema cannot read data that was written with `writer`. Empty if it can.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        self.incompatibilities_under(Policy::Strict, writer)
    }

    /// Like [`Schema::incompatibilities`], under this policy.
    pub fn incompatibilities_under(&self, policy: Policy, writer: &Schema) -> Vec<Incompatibility> {
        let mut found = match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                reader.incompatibilities(writer, policy)
            }
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
                reader.incompatibilities(writer)
            }
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: "schemaType".into(),
                reason: format!(
                    "the reader is {} and the writer is {}",
                    self.format(),
                    writer.format()
                ),
            }],
        };
        found.truncate(limits::INCOMPATIBILITIES);
        found
    }

    /// Appends what follows the schema id in Confluent's wire format. For Protobuf, that starts
    /// with the indexes of `message`, which defaults to the file's first, and `value` may also be
    /// [`Value::Bytes`] with an encoded message, which is validated and copied.
    pub fn encode(
        &self,
        value: &Value,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        self.encode_with(value, message, BytesText::Readable, out)
            .map(drop)
    }

    /// Like [`Schema::encode`], and reports the conversions that the value needed.
    pub fn encode_with(
        &self,
        value: &Value,
        message: Option<&str>,
        bytes: BytesText,
        out: &mut Vec<u8>,
    ) -> Result<Caveats, Error> {
        value.check_depth()?;
        match &self.0 {
            Parsed::Avro(it) => it.encode(value, bytes, out),
            Parsed::Protobuf(it) => it.encode(value, message, out),
            Parsed::Json(it) => it.encode(value, out).map(|()| Caveats::default()),
        }
    }

    /// Splits what follows the schema id in a Protobuf record into the full name of its message and
    /// the encoded message, for a generated class to parse.
    pub fn split_message<'a>(&self, payload: &'a [u8]) -> Result<(String, &'a [u8]), Error> {
        match &self.0 {
            Parsed::Protobuf(it) => it.split(payload),
            _ => Err(Error::new(format!(
                "the record's schema is {}, not PROTOBUF: decode it without a message class",
                self.format()
            ))),
        }
    }

    /// Another message than that of [`Schema::split_message`] which the record may be. Confluent's
    /// libraries number the nested messages after a map field in two ways.
    pub fn alternative_message(&self, payload: &[u8]) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(it) => it.alternative(payload),
            _ => None,
        }
    }

    /// Decodes what follows the schema id in a record that was written with this schema. An Avro
    /// `reader` resolves the value to its own fields and types; the other formats ignore it.
    pub fn decode(&self, payload: &[u8], reader: Option<&Schema>) -> Result<Value, Error> {
        self.decode_named(payload, reader, BranchNames::Never)
    }

    /// Like [`Schema::decode`], with the names of the branches of Avro unions.
    pub fn decode_named(
        &self,
        payload: &[u8],
        reader: Option<&Schema>,
        names: BranchNames,
    ) -> Result<Value, Error> {
        match (&self.0, reader.map(|it| &it.0)) {
            (Parsed::Avro(it), Some(Parsed::Avro(reader))) => {
                it.read(payload, reader, names, false)
            }
            (Parsed::Avro(it), _) => it.read(payload, it, names, false),
            (Parsed::Protobuf(it), _) => it.decode(payload),
            (Parsed::Json(it), _) => it.decode(payload),
        }
    }

    /// Decodes a record to show it as JSON. If the JSON form of an Avro union's value would not
    /// select its own branch, the value is wrapped in an object that names its type.
    pub fn decode_lossless(&self, payload: &[u8]) -> Result<Value, Error> {
        match &self.0 {
            Parsed::Avro(it) => it.decode_lossless(payload),
            _ => self.decode(payload, None),
        }
    }
}

fn check_sizes(text: &str, dependencies: &[Dependency]) -> Result<(), Error> {
    let referenced = dependencies.iter().map(|it| it.text.len()).sum();
    for (size, limit, unit) in [
        (text.len(), limits::SCHEMA_BYTES, "bytes"),
        (dependencies.len(), limits::DEPENDENCIES, "references"),
        (referenced, limits::DEPENDENCY_BYTES, "bytes of references"),
    ] {
        if size > limit {
            return Err(Error::new(format!(
                "the schema has {size} {unit}, and the limit is {limit}: split it or shorten it"
            )));
        }
    }
    Ok(())
}
