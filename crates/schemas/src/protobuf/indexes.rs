//! The message indexes of Confluent's wire format, which select a message in the file.
//!
//! They are zigzag varints: a count, then the message's position at each level of nesting. A single
//! zero stands for the first message. Positions are those in the descriptor, so they count map
//! entries, as Confluent's Python serializer does. Its Java serializer does not count them if it
//! has the schema as text, so the indexes of a nested message can have two readings.

use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::decode::fits;
use super::wire::{read_varint, unzigzag, write_varint, zigzag};
use crate::error::Error;
use crate::limits::PROTOBUF_DEPTH;

/// Finds a message by its full name or its name in the package. The default is the first one.
pub fn find(file: &FileDescriptor, name: Option<&str>) -> Result<MessageDescriptor, Error> {
    let Some(name) = name else {
        let empty = || Error::new("the schema has no message: use a schema that declares one");
        return file.messages().next().ok_or_else(empty);
    };
    let lookup = |name: &str| {
        let found = file.parent_pool().get_message_by_name(name);
        found.filter(|it| it.parent_file() == *file && !it.is_map_entry())
    };
    let found = lookup(name).or_else(|| lookup(&format!("{}.{name}", file.package_name())));
    found.ok_or_else(|| {
        let known = file.messages().take(10).map(|it| it.full_name().to_owned());
        let known = Vec::from_iter(known).join(", ");
        Error::new(format!(
            "the schema has no message {name:?}: it declares [{known}]"
        ))
    })
}

pub fn write(message: &MessageDescriptor, out: &mut Vec<u8>) {
    // The path alternates between a field number of `descriptor.proto` and an index.
    let path = message.path();
    if let [_, 0] = path {
        return out.push(0);
    }
    write_varint(zigzag(path.len() as i64 / 2), out);
    for index in path.iter().skip(1).step_by(2) {
        write_varint(zigzag((*index).into()), out);
    }
}

/// The message that a record's indexes select.
pub struct Reading {
    pub message: MessageDescriptor,
    /// The other reading of the indexes, if the record fits that equally well.
    pub alternative: Option<MessageDescriptor>,
}

impl From<MessageDescriptor> for Reading {
    fn from(message: MessageDescriptor) -> Reading {
        Reading {
            message,
            alternative: None,
        }
    }
}

/// Consumes the indexes at the start of `payload`.
pub fn read(file: &FileDescriptor, payload: &mut &[u8]) -> Result<Reading, Error> {
    let invalid = || Error::new("the record does not start with valid Protobuf message indexes");
    let mut next = || {
        let value = read_varint(payload).map_err(|_| invalid())?;
        usize::try_from(unzigzag(value)).map_err(|_| invalid())
    };
    let indexes = match next()? {
        0 => return find(file, None).map(Reading::from),
        count @ ..=PROTOBUF_DEPTH => (0..count).map(|_| next()).collect::<Result<Vec<_>, _>>()?,
        _ => return Err(invalid()),
    };
    match (follow(file, &indexes, true), follow(file, &indexes, false)) {
        (Some(counted), Some(skipped)) if counted != skipped => {
            Ok(match (fits(&counted, payload), fits(&skipped, payload)) {
                (true, false) => counted.into(),
                (false, true) => skipped.into(),
                _ => Reading {
                    message: counted,
                    alternative: Some(skipped),
                },
            })
        }
        (Some(message), _) | (_, Some(message)) => Ok(message.into()),
        (None, None) => Err(Error::new(format!(
            "the schema has no message with the indexes {indexes:?}"
        ))),
    }
}

fn follow(file: &FileDescriptor, indexes: &[usize], entries: bool) -> Option<MessageDescriptor> {
    let mut message = file.messages().nth(indexes[0])?;
    for index in &indexes[1..] {
        let child = message
            .child_messages()
            .filter(|it| entries || !it.is_map_entry())
            .nth(*index);
        message = child?;
    }
    (!message.is_map_entry()).then_some(message)
}
