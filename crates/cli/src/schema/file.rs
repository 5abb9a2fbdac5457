//! Reads a schema from a file.

use std::path::Path;

use clap::Args;
use ottla_operations::schemas::NamedReference;
use ottla_schema_client::{Definition, ErrorKind, Format, Registry, Schema, Which};
use serde_json::Value as Json;

use crate::error::{Error, Result};
use crate::input;

/// The flags that complete a schema file.
#[derive(Args, Debug, Default)]
#[command(about = None, long_about = None)]
pub(crate) struct Details {
    /// avro, protobuf or json [default: from the extension .avsc, .proto or .json]
    #[arg(short = 't', long = "type", value_name = "TYPE")]
    format: Option<Format>,
    /// A type, import or $ref, and the subject that defines it; repeatable
    #[arg(short, long, value_name = "NAME=SUBJECT[@VERSION]")]
    reference: Vec<NamedReference>,
}

/// A schema from a file.
pub(crate) struct File {
    pub(crate) definition: Definition,
    /// The registry has the last word on validity, because it may know syntax that Ottla does not.
    pub(crate) parsed: Result<Schema>,
}

impl Details {
    /// Reads the file, and looks up the versions that it references.
    pub(crate) fn read(&self, path: &Path, registry: &Registry) -> Result<File> {
        let text = input::read_text(path)?;
        let invalid = |why: &str| Error::usage(why).within(input::name(path));
        if text.trim().is_empty() {
            return Err(invalid("it is empty"));
        }
        let format = self.format.or_else(|| format_of(path, &text));
        let format = format.ok_or_else(|| {
            invalid("cannot tell the schema's type")
                .hint("Name the file .avsc, .proto or .json, or give `ottla schema` a --type.")
        })?;
        let mut definition = Definition::new(format, text);
        for reference in &self.reference {
            definition.references.push(reference.resolve(registry)?);
        }
        let parsed = match registry.parse(&definition) {
            Err(why) if why.kind == ErrorKind::Schema => Err(invalid(&why.message)),
            parsed => Ok(parsed?),
        };
        Ok(File { definition, parsed })
    }

    /// Like [`Details::read`]. If the file lacks references, its error names the flags to add.
    pub(crate) fn read_for(&self, subject: &str, path: &Path, registry: &Registry) -> Result<File> {
        let mut file = self.read(path, registry)?;
        file.parsed = file.parsed.map_err(|why| {
            // Each format reports an unknown name with this word.
            if !why.to_string().contains("reference") {
                return why;
            }
            let latest = registry.version(subject, Which::Latest, false);
            let flags: Vec<_> = (latest.iter().flat_map(|it| &it.definition.references))
                .map(|it| format!("--reference {}={}@{}", it.name, it.subject, it.version))
                .collect();
            why.hint(match flags.is_empty() {
                true => "Name each schema that it uses as --reference NAME=SUBJECT.".into(),
                false => format!("The subject's latest version has: {}", flags.join(" ")),
            })
        });
        Ok(file)
    }
}

impl File {
    /// Blames the file for a rejection if it is not a valid schema.
    pub(crate) fn explain(&self, error: ottla_schema_client::Error) -> Error {
        match &self.parsed {
            Err(invalid) if matches!(error.status, Some(400 | 413 | 422)) => invalid.clone(),
            _ => error.into(),
        }
    }
}

fn format_of(path: &Path, text: &str) -> Option<Format> {
    match &*path.extension()?.to_str()?.to_ascii_lowercase() {
        "avsc" | "avro" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        // People save Avro schemas as .json too. JSON Schema has none of these types.
        "json" => {
            let json: Json = serde_json::from_str(text).unwrap_or_default();
            let is_avro = matches!(
                json["type"].as_str(),
                Some("record" | "enum" | "fixed" | "map")
            );
            Some(if is_avro { Format::Avro } else { Format::Json })
        }
        _ => None,
    }
}
