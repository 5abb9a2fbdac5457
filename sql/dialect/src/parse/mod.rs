//! Parses the text of a statement.

use crate::error::{Error, Result};
use crate::script::StatementText;
use crate::statement::Statement;

/// The default limit on the length of a statement.
pub const MAX_STATEMENT_BYTES: usize = 64 << 10;

/// Parses a script that has exactly one statement, of at most [`MAX_STATEMENT_BYTES`].
pub fn parse(_sql: &str) -> Result<Statement> {
    Err(Error::new("parsing is not supported yet"))
}

impl StatementText<'_> {
    /// Parses the statement, unless it is longer than `max_bytes`.
    pub fn parse(&self, _max_bytes: usize) -> Result<Statement> {
        Err(Error::new("parsing is not supported yet"))
    }
}
