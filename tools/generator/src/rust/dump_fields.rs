//! Generates the field lists with which `ottla log dump` prints stored records.
//!
//! The output only invokes the macros of `server/src/dump/value.rs`, so the protocol crate needs no
//! serialization code.

use std::fmt::Write;

use super::Emit;
use crate::name;
use crate::spec::{Kind, Message, Struct};

/// One `structure!` line for each struct of each stored message.
pub fn structures(messages: &[Message]) -> String {
    let mut out = String::new();
    let is_stored = |message: &&Message| matches!(message.kind, Kind::Metadata | Kind::Data);
    for message in messages.iter().filter(is_stored) {
        let top = Struct {
            name: message.name.clone(),
            fields: message.fields.clone(),
        };
        let nested = message.structs.iter();
        let nested = nested.map(|structure| (structure, message.reach(&structure.name)));
        for (structure, within) in [(&top, message.coded())].into_iter().chain(nested) {
            if within.is_empty() {
                continue;
            }
            let emit = Emit {
                message,
                structure,
                top: false,
                within,
            };
            let fields: Vec<String> = emit.fields().map(|it| name::field(&it.name)).collect();
            let _ = writeln!(
                out,
                "structure! {{ {}::{}{}: {} }}",
                name::snake(&message.name),
                structure.name,
                emit.lifetime(),
                fields.join(" ")
            );
        }
    }
    out
}
