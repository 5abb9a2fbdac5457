//! User-defined functions, as the catalog stores them and as statements carry them.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use serde::{Deserialize, Serialize};

/// A function in the catalog, or a persistent query's copy of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Function {
    /// The name, in upper case.
    pub name: String,
    /// The language of the body.
    pub language: Language,
    /// The statement that created it.
    pub sql: String,
    /// The user-defined functions that the body calls.
    pub calls: Vec<String>,
}

impl Function {
    /// Whether it runs in a child process.
    pub fn is_python(&self) -> bool {
        self.language == Language::Python
    }
}

/// The language of a function's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Language {
    /// An expression.
    Sql,
    /// A module that runs in a child process.
    Python,
}

/// The user-defined functions of a statement. [`crate::Catalog::link`] finds them.
#[derive(Clone, Debug, Default)]
pub struct Functions {
    /// Those that the statement calls, directly or through others, ordered by name.
    pub definitions: Vec<Function>,
    /// The Python functions that the caller has started, by name. Planning needs none.
    pub running: BTreeMap<String, Arc<dyn Foreign>>,
}

/// A function that runs outside this process.
pub trait Foreign: Debug + Send + Sync {
    /// Returns one value of the declared type for each row. `DataFusionError::IoError` means that
    /// the failure is temporary, and that no row is its cause.
    fn call(&self, arguments: &RecordBatch) -> datafusion::common::Result<ArrayRef>;
}

impl From<Vec<Function>> for Functions {
    fn from(definitions: Vec<Function>) -> Functions {
        Functions {
            definitions,
            running: BTreeMap::new(),
        }
    }
}
