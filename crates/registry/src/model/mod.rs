//! The registry's data, and the records of `_schemas` from which it is replayed.

mod config;
mod content;
mod contract;
mod record;
mod state;

pub use config::{Config, Level, Mode};
pub use content::{Content, Guid, Reference};
pub use contract::{Metadata, RuleSet};
pub use record::{Key, Record, Scope};
pub use state::{Entry, State, Version};
