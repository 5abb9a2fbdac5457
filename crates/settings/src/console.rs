//! The settings of a web console, from a node's configuration or from the flags of `ottla console`.

use std::path::PathBuf;

use crate::address::Address;

/// `console` and its companions, each with its description for messages.
#[derive(Clone, Debug)]
pub struct ConsoleSettings {
    /// Where the console listens.
    pub address: (Address, String),
    /// `console-url`: the URL of a proxy or a forwarded port.
    pub url: Option<(String, String)>,
    /// `console-keystore`: a PEM file for HTTPS.
    pub keystore: Option<(PathBuf, String)>,
    /// `console-sql`: the URL of a SQL worker.
    pub sql: Option<(String, String)>,
    /// `console-sql-truststore`: a PEM file with the CAs that verify the worker.
    pub sql_truststore: Option<(PathBuf, String)>,
}
