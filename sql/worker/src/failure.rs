//! The errors that end one run of a persistent query, by what the worker does next.

use std::fmt::{self, Display};

use ottla_sql_query::ErrorKind;

pub(crate) type Result<T = ()> = std::result::Result<T, Failure>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The worker backs off, and recovers the query from its last commit.
    Transient(String),
    /// The query stops until its definition or its worker changes.
    Permanent(String),
    /// The catalog has changed, so the supervisor is about to stop this definition.
    Superseded,
}

impl Failure {
    pub fn transient(why: impl Display) -> Failure {
        Failure::Transient(why.to_string())
    }

    pub fn permanent(why: impl Display) -> Failure {
        Failure::Permanent(why.to_string())
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Transient(why) | Failure::Permanent(why) => f.write_str(why),
            Failure::Superseded => f.write_str("the query's definition has changed"),
        }
    }
}

/// Recovery starts new clients, so even an error that is fatal to a client is transient. An
/// operator who adds an ACL or a topic need not restart the query.
impl From<ottla_client::Error> for Failure {
    fn from(error: ottla_client::Error) -> Failure {
        Failure::transient(error)
    }
}

impl From<ottla_sql_query::Error> for Failure {
    fn from(error: ottla_sql_query::Error) -> Failure {
        match error.kind {
            ErrorKind::Unavailable | ErrorKind::Denied | ErrorKind::Rejected => {
                Failure::transient(error)
            }
            ErrorKind::Invalid | ErrorKind::Failed => Failure::permanent(error),
        }
    }
}

impl From<ottla_sql_formats::Error> for Failure {
    fn from(error: ottla_sql_formats::Error) -> Failure {
        ottla_sql_query::Error::from(error).into()
    }
}

impl From<ottla_sql_sink::Error> for Failure {
    fn from(error: ottla_sql_sink::Error) -> Failure {
        match error {
            ottla_sql_sink::Error::Store(why) => Failure::Transient(why),
            ottla_sql_sink::Error::Fatal(why) => Failure::Permanent(why),
        }
    }
}

impl From<ottla_sql_engine::Error> for Failure {
    fn from(error: ottla_sql_engine::Error) -> Failure {
        match error {
            ottla_sql_engine::Error::Store(why) => Failure::Transient(why),
            _ => Failure::permanent(error),
        }
    }
}

impl From<ottla_sql_dialect::Error> for Failure {
    fn from(error: ottla_sql_dialect::Error) -> Failure {
        Failure::permanent(error)
    }
}
