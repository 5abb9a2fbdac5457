//! Replaces `servers.rs` without the feature `web`: a setting that turns on the console, the Schema
//! Registry or the HTTP API is an error.

use crate::embedded_node::EmbeddedNode;
use crate::error::Error;
use crate::log::Log;
use crate::secured::Secured;

#[derive(Default)]
pub(crate) struct Servers {
    pub console_url: Option<String>,
    pub registry_url: Option<String>,
    pub proxy_url: Option<String>,
}

#[expect(dead_code, reason = "no server connects to the nodes")]
pub(crate) struct Backend<'a> {
    pub node: &'a EmbeddedNode,
    pub others: &'a [EmbeddedNode],
    pub addresses: &'a [Vec<String>],
    pub first: usize,
    pub secured: Option<&'a Secured>,
    pub log: &'a Log,
}

impl Servers {
    pub fn start(backend: &Backend<'_>) -> Result<Servers, Error> {
        let node = &backend.node.configuration;
        let console = node.console.as_ref().map(|it| &*it.address.1);
        match console.or(node.apis.any()) {
            None => Ok(Servers::default()),
            Some(by) => Err(Error::invalid(format!(
                "{by}: this build has no HTTP servers: enable the feature `web` of the crate `ottla`"
            ))),
        }
    }

    pub fn registry_topic(&self) -> Option<&'static str> {
        None
    }

    pub fn renew_apis(&self) {}

    pub fn close(&self) {}
}
