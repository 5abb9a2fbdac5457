//! Why a node cannot start or continue. The kind determines the exit code, and therefore whether a
//! supervisor such as systemd starts the node again.

use std::fmt;

use crate::settings::Misuse;

/// Why a node failed, with the error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The configuration or the data directory is unusable. Retrying will not help.
    Misuse(String),
    /// A disk, a thread or the network failed, or Ottla has a bug.
    Broken(String),
}

impl From<Misuse> for Failure {
    fn from(misuse: Misuse) -> Failure {
        Failure::Misuse(misuse.0)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Failure::Misuse(message) | Failure::Broken(message)) = self;
        f.write_str(message)
    }
}
