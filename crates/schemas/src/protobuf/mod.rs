//! Protobuf: `.proto` files and descriptors, their evolution, and messages in Confluent's framing.
//!
//! Parsing goes through `scan`, `source`, `validate` and `link`. `print` then produces the
//! canonical text, which is parsed again: a schema behaves the same before and after it is stored.

mod builtin;
mod compatibility;
mod conflicts;
mod decode;
mod descriptor;
mod encode;
mod field;
mod fields;
mod hyphens;
mod indexes;
mod layout;
mod link;
mod names;
mod opaque;
mod options;
mod print;
mod sample;
mod scan;
mod source;
#[cfg(test)]
mod tests;
mod validate;
mod well_known;
mod wire;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::indexes::Reading;
use self::link::{Linked, Visibility};
use crate::defects::Defects;
use crate::error::{Error, Incompatibility};
use crate::field::Field;
use crate::limits::{SCHEMA_BYTES, VALUE_DEPTH};
use crate::options::Caveats;
use crate::path::Path;
use crate::reference::Dependency;
use crate::value::Value;

#[derive(Debug)]
pub struct Protobuf {
    linked: Linked,
    /// The file whose messages the records contain.
    messages: FileDescriptor,
    canonical: String,
}

impl Protobuf {
    pub fn parse(text: &str, dependencies: &[Dependency]) -> Result<Protobuf, Error> {
        let mut linked = Linked::new(text, dependencies)?;
        let mut canonical = print::print(&linked, false);
        if canonical.len() > SCHEMA_BYTES {
            return Err(Error::new(format!(
                "as formatted .proto text, the schema exceeds the limit of {SCHEMA_BYTES} bytes: \
                 split it"
            )));
        }
        if canonical != text {
            let invalid = |it| Error::new(format!("the schema has no valid .proto form: {it}"));
            let mut stored = Linked::new(&canonical, dependencies).map_err(invalid)?;
            if let Some(name) = first_difference(linked.file.messages(), stored.file.messages()) {
                let problem = format!("{name} has a misplaced group or map entry");
                return Err(invalid(Error::new(problem)));
            }
            // Two spellings of one option's name are the same option only in the printed text.
            if !stored.opaque.is_empty() {
                canonical = print::print(&stored, false);
            }
            stored.defects = linked.defects;
            linked = stored;
        }
        Ok(Protobuf {
            messages: forwarded(&linked).unwrap_or_else(|| linked.file.clone()),
            linked,
            canonical,
        })
    }

    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    pub fn defects(&self) -> &Defects {
        &self.linked.defects
    }

    pub fn has_field(&self, name: &str) -> bool {
        let first = self.messages.messages().next();
        first.is_some_and(|it| it.get_field_by_name(name).is_some())
    }

    pub fn fields(&self, message: Option<&str>) -> Result<Vec<Field>, Error> {
        let message = self.descriptor(message)?;
        Ok(message.fields().map(fields::describe).collect())
    }

    pub fn sample(&self) -> Result<Value, Error> {
        Ok(sample::of(&self.descriptor(None)?, &mut Default::default()))
    }

    pub fn normalized(&self) -> String {
        print::print(&self.linked, true)
    }

    pub fn serialized(&self) -> String {
        STANDARD.encode(self.linked.descriptor())
    }

    pub fn record_name(&self) -> Option<String> {
        self.messages
            .messages()
            .next()
            .map(|it| it.full_name().into())
    }

    pub fn incompatibilities(&self, writer: &Protobuf) -> Vec<Incompatibility> {
        compatibility::incompatibilities(&self.messages, &writer.messages)
    }

    pub fn descriptor(&self, message: Option<&str>) -> Result<MessageDescriptor, Error> {
        indexes::find(&self.messages, message)
    }

    pub fn encode(
        &self,
        value: &Value,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<Caveats, Error> {
        let message = indexes::find(&self.messages, message)?;
        let (start, mut context) = (out.len(), encode::Context::default());
        indexes::write(&message, out);
        let result = match value {
            Value::Bytes(bytes) => decode::validate(&message, bytes).map(|()| out.extend(bytes)),
            _ => encode::message(
                &message,
                value,
                Path::root(message.name()),
                &mut context,
                out,
            ),
        };
        // A level of a `Struct` is two messages, so a deep value can exceed the decoder's limit.
        let result = result.and_then(|()| match value.fits(VALUE_DEPTH / 3) {
            true => Ok(()),
            false => self.decode(&out[start..]).map(drop),
        });
        result.inspect_err(|_| out.truncate(start))?;
        Ok(context.caveats)
    }

    pub fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        let (reading, bytes) = self.unframe(payload)?;
        decode::decode(&reading.message, bytes)
    }

    pub fn split<'a>(&self, payload: &'a [u8]) -> Result<(String, &'a [u8]), Error> {
        let (reading, bytes) = self.unframe(payload)?;
        Ok((reading.message.full_name().into(), bytes))
    }

    pub fn alternative(&self, payload: &[u8]) -> Option<String> {
        let (reading, _) = self.unframe(payload).ok()?;
        Some(reading.alternative?.full_name().into())
    }

    fn unframe<'a>(&self, payload: &'a [u8]) -> Result<(Reading, &'a [u8]), Error> {
        let mut bytes = payload;
        let error = match indexes::read(&self.messages, &mut bytes) {
            Ok(reading) => return Ok((reading, bytes)),
            Err(error) => error,
        };
        // KafkaJS's registry client writes no indexes. The key of a field could only be mistaken
        // for the indexes of a message that is nested at least four levels deep.
        let first = self.messages.messages().next().filter(|message| {
            let key = wire::read_key(&mut { payload });
            let declared = key.is_ok_and(|it| message.get_field(it.0).is_some());
            payload.is_empty() || declared && decode::validate(message, payload).is_ok()
        });
        first.map(|it| (it.into(), payload)).ok_or(error)
    }
}

/// Confluent's Java client treats a file that has nothing but one public import as that import.
fn forwarded(linked: &Linked) -> Option<FileDescriptor> {
    let file = &linked.file;
    match &linked.imports[..] {
        [(name, Visibility::Public)] if file.messages().len() + file.enums().len() == 0 => {
            file.parent_pool().get_file_by_name(name)
        }
        _ => None,
    }
}

/// The first message whose indexes or groups differ. Descriptors can express more than text can.
fn first_difference(
    original: impl Iterator<Item = MessageDescriptor>,
    stored: impl Iterator<Item = MessageDescriptor>,
) -> Option<String> {
    let outline = |message: &MessageDescriptor| {
        let groups: Vec<_> = message.fields().map(|it| it.is_group()).collect();
        (
            message.name().to_owned(),
            message.child_messages().len(),
            groups,
        )
    };
    let mut pending: Vec<_> = original.zip(stored).collect();
    while let Some((original, stored)) = pending.pop() {
        if outline(&original) != outline(&stored) {
            return Some(original.full_name().into());
        }
        pending.extend(original.child_messages().zip(stored.child_messages()));
    }
    None
}
