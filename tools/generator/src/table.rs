//! Generates the code that spans all messages: the module list with the version table, the enums of
//! metadata and coordinator records, and the dispatch table for tests.

use crate::name::snake;
use crate::rust::{message_borrows, names_topics};
use crate::spec::{Kind, Message, Versions};
use std::fmt::Write;

/// `messages/mod.rs`.
pub fn modules(messages: &[Message]) -> String {
    let mut out = String::from(
        "//! Kafka's messages, each in a module with its nested structs. Generated from `specs/`.
//!
//! Every message has `decode` and `encode` for each of its versions, and its spec's defaults.
#![allow(clippy::field_reassign_with_default)] // fields that a version lacks keep their defaults
#![allow(clippy::struct_excessive_bools)] // the specs define the fields

use crate::ApiKey;
use std::ops::RangeInclusive;

",
    );
    let mut names: Vec<String> = messages
        .iter()
        .map(|message| message.name.clone())
        .collect();
    names.push("MetadataRecord".into());
    names.push("CoordinatorRecord".into());
    names.push("Refusal".into());
    names.sort();
    for name in &names {
        let _ = writeln!(out, "pub mod {};", snake(name));
    }
    out.push('\n');
    names.retain(|name| !["CoordinatorRecord", "Refusal"].contains(&name.as_str()));
    let enums = COORDINATORS.map(|coordinator| coordinator.name).join(", ");
    let _ = writeln!(out, "pub use coordinator_record::{{{enums}}};");
    for name in &names {
        let _ = writeln!(out, "pub use {}::{name};", snake(name));
    }
    out.push_str(
        "\n/// The versions of an API that Apache Kafka 4.4 serves.
pub fn versions(key: ApiKey) -> RangeInclusive<i16> {\nmatch key {\n",
    );
    let mut requests: Vec<&Message> = messages
        .iter()
        .filter(|m| m.kind == Kind::Request && !m.versions.is_empty())
        .collect();
    requests.sort_by_key(|message| message.key);
    for message in requests {
        let Versions { first, last } = message.versions;
        let _ = writeln!(out, "ApiKey::{} => {first}..={last},", message.file());
    }
    out.push_str("}\n}\n");
    out
}

/// `messages/refusal.rs`.
pub fn refusal(messages: &[Message]) -> String {
    let mut requests: Vec<&Message> = messages
        .iter()
        .filter(|m| m.kind == Kind::Request && !m.versions.is_empty())
        .collect();
    requests.sort_by_key(|message| message.key);
    let mut out = String::from(
        "//! Error responses for undecoded requests of any API. Generated from `specs/`.
//!
//! Kafka calls this `getErrorResponse`.

use crate::wire::{DecodeError, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};

use super::*;

/// Writes the body of the response that rejects an entire request with one error code.
pub fn refuse(key: ApiKey, version: i16, body: &[u8], error: i16, w: &mut Writer) -> Result<Result<(), EncodeError>, DecodeError> {
let r = &mut Reader::of_request(body);
Ok(match key {
",
    );
    for message in &requests {
        let (api, name) = (message.file(), &message.name);
        let _ = writeln!(
            out,
            "ApiKey::{api} => {name}::decode(r, version)?.refused(version, error).encode(w, version),"
        );
    }
    out.push_str(
        "})\n}\n
/// Whether `is` accepts any topic in a request. An absent name is empty, and an absent id is zero.
pub fn is_about(key: ApiKey, version: i16, body: &[u8], is: &dyn Fn(&str, Uuid) -> bool) -> Result<bool, DecodeError> {
let r = &mut Reader::of_request(body);
Ok(match key {
",
    );
    for message in requests.iter().filter(|message| names_topics(message)) {
        let (api, name) = (message.file(), &message.name);
        let _ = writeln!(
            out,
            "ApiKey::{api} => {name}::decode(r, version)?.is_about(is),"
        );
    }
    out.push_str("_ => false,\n})\n}\n");
    out
}

/// `messages/metadata_record.rs`.
pub fn metadata_record(messages: &[Message]) -> String {
    let mut records: Vec<&Message> = messages
        .iter()
        .filter(|m| m.kind == Kind::Metadata && !m.versions.is_empty())
        .collect();
    records.sort_by_key(|message| message.key);
    let variant = |message: &Message| message.name.trim_end_matches("Record").to_owned();
    let mut out = String::from(
        "//! Every record of the cluster metadata, as one type. Generated from `specs/`.\n
use crate::wire::{DecodeError, EncodeError, Reader, Writer};\n",
    );
    let names: Vec<&str> = records
        .iter()
        .map(|message| message.name.as_str())
        .collect();
    let _ = writeln!(out, "use super::{{{}}};\n", names.join(", "));
    out.push_str("/// A record of the cluster metadata.\n#[derive(Clone, Debug, PartialEq)]\npub enum MetadataRecord<'a> {\n");
    for message in &records {
        let lifetime = if message_borrows(message) { "<'a>" } else { "" };
        let key = message.key.unwrap_or_default();
        let _ = writeln!(
            out,
            "/// Key {key}.\n{}({}{lifetime}),",
            variant(message),
            message.name
        );
    }
    out.push_str("}\n\n");
    out.push_str(&metadata_record_impl(&records));
    out
}

/// Generates the methods of `MetadataRecord`, with one match arm per record.
fn metadata_record_impl(records: &[&Message]) -> String {
    let mut out = String::from(
        "impl<'a> MetadataRecord<'a> {\n/// The record type.\npub fn key(&self) -> u16 {\nmatch self {\n",
    );
    let arms = |out: &mut String, arm: &dyn Fn(&str, &str, i16) -> String| {
        for message in records {
            let variant = message.name.trim_end_matches("Record");
            out.push_str(&arm(
                variant,
                &message.name,
                message.key.unwrap_or_default(),
            ));
        }
    };
    arms(&mut out, &|variant, name, _| {
        format!("Self::{variant}(_) => {name}::KEY,\n")
    });
    out.push_str(
        "}\n}\n\n/// The newest version of this record type.\npub fn max_version(&self) -> i16 {\nmatch self {\n",
    );
    arms(&mut out, &|variant, name, _| {
        format!("Self::{variant}(_) => {name}::MAX_VERSION,\n")
    });
    out.push_str(
        "}\n}\n\n/// Decodes the body of a record of type `key`.
pub fn decode_body(key: u16, version: i16, r: &mut Reader<'a>) -> Result<Self, DecodeError> {\nOk(match key {\n",
    );
    arms(&mut out, &|variant, name, key| {
        format!("{key} => Self::{variant}({name}::decode(r, version)?),\n")
    });
    out.push_str(
        "_ => return Err(DecodeError::Key { key: key.into() }),\n})\n}\n\n/// Encodes the record's body.
pub fn encode_body(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {\nmatch self {\n",
    );
    arms(&mut out, &|variant, _, _| {
        format!("Self::{variant}(record) => record.encode(w, version),\n")
    });
    out.push_str("}\n}\n}\n");
    out
}

/// A coordinator that stores its records in an internal topic.
struct Coordinator {
    /// The name of the enum of its records.
    name: &'static str,
    /// The internal topic.
    topic: &'static str,
    /// Whether a record, named without `Key`, belongs to this coordinator.
    owns: fn(&str) -> bool,
}

const COORDINATORS: [Coordinator; 3] = [
    Coordinator {
        name: "GroupRecord",
        topic: "__consumer_offsets",
        owns: |record| !is_transactions(record) && !is_shares(record),
    },
    Coordinator {
        name: "ShareRecord",
        topic: "__share_group_state",
        owns: is_shares,
    },
    Coordinator {
        name: "TransactionRecord",
        topic: "__transaction_state",
        owns: is_transactions,
    },
];

fn is_transactions(record: &str) -> bool {
    record == "TransactionLog"
}

fn is_shares(record: &str) -> bool {
    matches!(record, "ShareSnapshot" | "ShareUpdate")
}

/// `messages/coordinator_record.rs`.
pub fn coordinator_record(messages: &[Message]) -> String {
    let mut keys: Vec<&Message> = messages
        .iter()
        .filter(|m| m.kind == Kind::Data && m.key.is_some() && m.name.ends_with("Key"))
        .collect();
    keys.sort_by_key(|message| message.key);
    let lifetime = |name: &str| {
        let found = messages.iter().find(|message| message.name == name);
        match found.map(message_borrows) {
            Some(true) => format!("{name}<'a>"),
            _ => name.to_owned(),
        }
    };
    let (mut used, mut body) = (Vec::new(), String::new());
    for Coordinator { name, topic, owns } in COORDINATORS {
        let _ = writeln!(
            body,
            "coordinator_records! {{\n    /// A record of `{topic}`.\n    {name}<'a> {{"
        );
        for message in &keys {
            let record = message.name.trim_end_matches("Key");
            if !owns(record) {
                continue;
            }
            let value = format!("{record}Value");
            let kind = message.key.unwrap_or_default();
            let (key, of) = (lifetime(&message.name), lifetime(&value));
            let _ = writeln!(body, "        {kind} {record}({key}, {of}),");
            used.extend([message.name.clone(), value]);
        }
        body.push_str("    }\n}\n\n");
    }
    used.sort();
    format!(
        "//! The coordinators' records, with one enum per internal topic. Generated from `specs/`.\n
use crate::coordinator_record::coordinator_records;
use crate::wire::{{DecodeError, EncodeError, Reader}};
use bytes::Bytes;

use super::{{{}}};\n\n{body}",
        used.join(", ")
    )
}

/// `server/src/dump/schemas.rs`.
pub fn dump_schemas(messages: &[Message]) -> String {
    let mut out = String::from(
        "//! The fields of every stored record. Generated from `core/protocol/specs`.\n
use super::value::{ToValue, Value, coordinator_record, metadata_record, structure};\n\n",
    );
    let variants = messages
        .iter()
        .filter(|m| m.kind == Kind::Metadata && !m.versions.is_empty())
        .map(|m| format!("    {}\n", m.name.trim_end_matches("Record")));
    let _ = writeln!(
        out,
        "metadata_record! {{\n{}}}\n",
        String::from_iter(variants)
    );
    for Coordinator { name, owns, .. } in COORDINATORS {
        let variants = messages
            .iter()
            .filter(|m| m.kind == Kind::Data && m.key.is_some())
            .filter_map(|m| m.name.strip_suffix("Key").filter(|record| owns(record)))
            .map(|record| format!("    {record}\n"));
        let variants = String::from_iter(variants);
        let _ = writeln!(out, "coordinator_record! {{\n    {name}:\n{variants}}}\n");
    }
    out + &crate::rust::dump_fields::structures(messages)
}

/// `tests/protocol/recode.rs`.
pub fn recode(messages: &[Message]) -> String {
    let names: Vec<&str> = messages.iter().map(|message| &*message.name).collect();
    format!(
        "//! Round-trips any message by its name. Generated from `specs/`.

use ottla_protocol::messages::*;
use ottla_protocol::{{DecodeError, EncodeError, Reader, Writer}};

/// Invokes a macro with the given arguments, followed by the name of every message.
#[macro_export]
macro_rules! messages {{
    ($then:ident!($($with:tt)*)) => {{
        $then! {{
            $($with)*;
            {}
        }}
    }};
}}

/// The result of a round trip.
#[derive(Debug)]
pub enum Recoded {{
    /// Decoding failed.
    Refused(DecodeError),
    /// The number of bytes decoded, and the result of encoding the message again.
    Written(usize, Result<Vec<u8>, EncodeError>),
}}

macro_rules! recode {{
    ($name:expr, $version:expr, $bytes:expr; $($message:ident)*) => {{
        match $name {{
            $(stringify!($message) => {{
                let mut r = Reader::new($bytes);
                match $message::decode(&mut r, $version) {{
                    Err(error) => Recoded::Refused(error),
                    Ok(value) => {{
                        let mut w = Writer::new();
                        let written = value.encode(&mut w, $version);
                        Recoded::Written(r.position(), written.map(|()| w.finish().0.to_vec()))
                    }}
                }}
            }})*
            name => panic!(\"unknown message {{name}}\"),
        }}
    }};
}}

/// Decodes a message and encodes it again.
pub fn recode(name: &str, version: i16, bytes: &[u8]) -> Recoded {{
    messages!(recode!(name, version, bytes))
}}
",
        names.join("\n            ")
    )
}
