//! What an id names: a schema's text, references, metadata and rules.

use std::fmt;

use md5::{Digest, Md5};
use ottla_schemas::Format;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::contract::{Metadata, RuleSet, or_default};

/// A version that a schema imports.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    #[serde(deserialize_with = "read_version")]
    pub version: i32,
}

/// Confluent's registry also accepts the number as a string.
fn read_version<'de, D: Deserializer<'de>>(input: D) -> Result<i32, D::Error> {
    let number = match Value::deserialize(input)? {
        Value::String(text) => text.trim().parse().ok(),
        other => other.as_i64().and_then(|it| it.try_into().ok()),
    };
    number.ok_or_else(|| serde::de::Error::custom("a reference's version must be a 32-bit integer"))
}

/// A schema's identity, in the JSON form that responses and stored records share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Content {
    #[serde(default, rename = "schemaType", skip_serializing_if = "is_avro")]
    #[serde(serialize_with = "write_format", deserialize_with = "read_format")]
    pub format: Format,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    #[serde(rename = "ruleSet", skip_serializing_if = "Option::is_none")]
    pub rules: Option<RuleSet>,
    #[serde(rename = "schema")]
    pub text: String,
}

fn is_avro(format: &Format) -> bool {
    *format == Format::Avro
}

fn write_format<S: Serializer>(format: &Format, output: S) -> Result<S::Ok, S::Error> {
    output.serialize_str(format.name())
}

fn read_format<'de, D: Deserializer<'de>>(input: D) -> Result<Format, D::Error> {
    let name = Option::<String>::deserialize(input)?;
    let format = name.map_or(Ok(Format::Avro), |it| it.parse());
    format.map_err(serde::de::Error::custom)
}

impl Content {
    /// The GUID that Confluent's registry gives this schema. Different schemas can have the same
    /// digest, which leaves out the format and the boundaries between strings.
    pub fn digest(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            metadata.digest(&mut md5);
        }
        if let Some(rules) = &self.rules {
            md5.update([1]);
            rules.digest(&mut md5);
        }
        Guid(md5.finalize().into())
    }
}

/// A schema's global id, which serializers can send in a record header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Reads 32 hexadecimal digits, with or without dashes.
    pub fn parse(text: &str) -> Option<Guid> {
        let digits = text.replace('-', "");
        let is_valid = digits.len() == 32 && digits.bytes().all(|it| it.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16)
            .ok()
            .filter(|_| is_valid)?;
        Some(Guid(number.to_be_bytes()))
    }

    /// Another GUID, for a schema whose digest is taken.
    pub fn rehash(self) -> Guid {
        Guid(Md5::digest(self.0).into())
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        let groups = [
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..],
        ];
        f.write_str(&groups.join("-"))
    }
}

impl Serialize for Guid {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.collect_str(self)
    }
}
