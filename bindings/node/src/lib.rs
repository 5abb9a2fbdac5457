//! The native half of the npm package `ottla`. It takes arguments that `node/index.js` has
//! validated, and returns promises of plain values.
//!
//! Every call that may block runs on a thread of the libuv pool. An error reaches JavaScript as
//! JSON in the message of an `Error`, with the fields `kind`, `code` and `message`.

pub mod broker;
pub mod call;
pub mod command_line;
mod page;
pub mod values;
pub mod wait;
