//! Checks the names in a schema.
//!
//! Confluent's registry does not check the names of stored schemas, so an invalid name is only a
//! defect. A name that cannot be printed safely is an error.

use super::text::quoted;
use crate::defects::Defects;
use crate::error::Error;
use crate::path::Path;

/// The length of a name or a namespace. Messages and paths repeat them.
const NAME_BYTES: usize = 1_000;

/// Whether this is a valid simple name. As in Java, it may have any letter or digit.
pub fn is_valid(name: &str) -> bool {
    name.len() <= NAME_BYTES
        && name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || it == '_')
}

/// Checks the simple name of a type, an alias, a field or a symbol.
pub fn check_name(name: &str, what: &str, path: &Path, defects: &mut Defects) -> Result<(), Error> {
    check_length(name, what, path)?;
    if is_valid(name) {
        return Ok(());
    }
    let error = || {
        path.error(format_args!(
            "{} is not a valid {what}: use letters, digits and underscores, and no digit first",
            quoted(name)
        ))
    };
    if name.is_empty() || name.contains(char::is_control) {
        return Err(error());
    }
    // An alias is the way to rename a type that has an invalid name.
    let defect = match what {
        "alias" => &mut defects.minor,
        _ => &mut defects.serious,
    };
    defect.get_or_insert_with(error);
    Ok(())
}

/// Checks a namespace. Avro's Java library did not check them before 1.12. Kafka Connect derives
/// them from the names of servers, and Java's reflection puts a `$` after an enclosing class.
pub fn check_namespace(namespace: &str, path: &Path, defects: &mut Defects) -> Result<(), Error> {
    check_length(namespace, "namespace", path)?;
    if namespace.is_empty() || namespace.split('.').all(is_valid) {
        return Ok(());
    }
    let error = || {
        path.error(format_args!(
            "{} is not a valid namespace: use names separated by dots",
            quoted(namespace)
        ))
    };
    if namespace.contains(char::is_control) {
        return Err(error());
    }
    defects.minor.get_or_insert_with(error);
    Ok(())
}

fn check_length(name: &str, what: &str, path: &Path) -> Result<(), Error> {
    if name.len() <= NAME_BYTES {
        return Ok(());
    }
    Err(path.error(format_args!(
        "the {what} {} is longer than {NAME_BYTES} bytes: shorten it",
        quoted(name)
    )))
}
