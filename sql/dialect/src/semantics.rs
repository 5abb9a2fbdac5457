//! The release whose rules a persistent query follows.
//!
//! A function that gives another text after an upgrade would split the groups and break the joins
//! of existing state. So a release that changes a result, and does not merely correct it, adds a
//! variant here, and stored queries keep theirs until a statement replaces them.

use datafusion::execution::SessionState;
use serde::{Deserialize, Serialize};

/// The catalog stores it. A new variant needs a new version of the catalog's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Semantics {
    /// It has the functions, casts and comparisons of `functions::legacy`, and truncates the `AVG`
    /// of decimals. A stream's null value is a row, no headers are copied, and records are decoded
    /// as `PartSchema::is_of_0_2` describes.
    #[serde(rename = "0.2")]
    V0_2,
    /// It guesses whether the fields of a Protobuf message were renumbered. A join does not wait
    /// for the rows that earlier queries hold back, and needs no history of their tables.
    #[serde(rename = "0.3")]
    V0_3,
    /// The rules of new queries.
    #[default]
    #[serde(rename = "0.4")]
    Current,
}

impl Semantics {
    /// The semantics of a planner's state.
    pub(crate) fn of(state: &SessionState) -> Semantics {
        let own = state.config().get_extension::<Semantics>();
        own.map_or(Semantics::Current, |it| *it)
    }
}
