//! What a string means in an Avro `bytes` or `fixed` field of a produce request.
//!
//! By default it is Base64 or a decimal's text, as in all of Ottla's JSON. A client of Confluent's
//! REST Proxy sends one character for each byte instead. No string tells which of the two it is, so
//! the API warns about each request that depends on the default.

use std::cell::Cell;

use ottla_client::Level;
use ottla_schema_client::formats::{BytesText, Caveats};
use ottla_web::Log;

use crate::limits;

pub struct AvroInput {
    pub bytes: BytesText,
    log: Log,
    has_logged: Cell<bool>,
}

impl AvroInput {
    pub fn new(avro_json: bool, log: Log) -> AvroInput {
        let bytes = match avro_json {
            true => BytesText::Latin1,
            false => BytesText::Readable,
        };
        let has_logged = Cell::new(false);
        AvroInput {
            bytes,
            log,
            has_logged,
        }
    }

    /// The warning about an Avro record that needed these conversions. The first one is logged.
    pub fn warning(&self, topic: &str, caveats: Caveats) -> Option<String> {
        // The keys of maps can make a path longer than clients accept in a header.
        let caveat = caveats.base64.or(caveats.parsed)?.to_string();
        let caveat = &caveat[..caveat.floor_char_boundary(limits::MESSAGE_CHARS)];
        let warning = format!(
            "{caveat}. If the client sends Avro's JSON encoding, as for Confluent's REST Proxy, \
             this stores another value: start the node with --http-avro-json"
        );
        if !self.has_logged.replace(true) {
            (self.log)(Level::Warn, &format!("HTTP API, topic {topic}: {warning}"));
        }
        Some(warning)
    }
}
