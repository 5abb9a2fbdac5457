//! JAAS configuration: the value of `sasl.jaas.config`, and files with named sections.
//!
//! An error gives the line and column, and does not repeat the text there: after a misplaced quote,
//! any token may be part of a password.

mod entry;
mod parser;
mod tokens;

pub use entry::{JaasEntry, LoginModule};
pub use parser::JaasFile;
pub use tokens::JaasError;
