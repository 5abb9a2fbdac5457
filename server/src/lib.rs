//! The `ottla` server: from a command line, an environment and a file to a running node. The binary is `main.rs`; everything that can
//! be asked without a process of its own lies here.
//!
//! | what | where |
//! |---|---|
//! | what was said | [`command_line`], [`arguments`], [`environment`], [`encoding`], [`toml_file`], [`settings`] |
//! | what is meant by it, and a node of it | the crate [`ottla`] |
//! | that node as a process | [`serve`], [`door`], [`inside`] |
//! | what is shown of it | [`logging`], [`metrics`], [`metrics_help`], [`metrics_page`] |
//! | a directory without a node | [`check`], [`dump`], [`segment`] |
//!
//! Only this crate touches what belongs to the whole process: signals, the log, entropy, the environment.
#![forbid(unsafe_code)]

pub mod arguments;
pub mod check;
pub mod command_line;
pub mod door;
pub mod dump;
pub mod encoding;
pub mod environment;
pub mod inside;
pub mod logging;
pub mod metrics;
pub mod metrics_help;
pub mod metrics_page;
pub mod segment;
pub mod serve;
pub mod settings;
pub mod toml_file;
