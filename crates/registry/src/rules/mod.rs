//! The registry's decisions. Each is a function of the state, and returns a response with the
//! records to append. Nothing here does I/O, and a decision can be repeated on a later state.

pub mod compatibility;
mod decision;
pub mod delete;
pub mod owner;
mod parser;
pub mod register;
mod request;
pub mod select;
pub mod settings;
#[cfg(test)]
mod tests;
pub mod view;

pub use decision::Decision;
pub use parser::Parser;
pub use request::SchemaRequest;
pub use view::View;
