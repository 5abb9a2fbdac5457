//! Schema Registries as people use them: how to reach one, and how to read and compare schemas.

mod access;
mod listing;
mod text;

pub use access::{Access, TOKEN, URL, USER_INFO};
pub use listing::{LEVELS, Setting, history, level, mode, optional};
pub use text::{Hunk, Line, differences, readable};
