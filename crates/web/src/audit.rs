//! Passes the Schema Registry's changes and denials to its node's audit log, which formats and
//! limits the lines. The broker sees only the registry's own writes, and not their callers.

use std::sync::Arc;

use ottla_settings::local_node::{LocalNode, RegistryEvent, RegistryOutcome};

use crate::admission::claims;
use crate::request::Request;

/// A node's audit log.
#[derive(Clone)]
pub struct Audit {
    pub(crate) node: Arc<dyn LocalNode>,
    /// The claim that names the user of a token.
    pub(crate) subject_claim: Option<String>,
}

impl Audit {
    /// Logs a request, without its body.
    pub fn log(&self, request: &Request, outcome: RegistryOutcome) {
        let user = request.caller.with_credentials(|login| match login? {
            it if it.user.is_empty() => Some(self.subject(it.secret).unwrap_or_default()),
            it => Some(it.user.to_owned()),
        });
        let query = match request.flag("permanent") {
            Ok(true) => "?permanent=true",
            _ => "",
        };
        self.node.audit(RegistryEvent {
            user,
            address: request.admission.peer,
            request: format!("{} /{}{query}", request.method, request.path().join("/")),
            outcome,
        });
    }

    fn subject(&self, token: &str) -> Option<String> {
        let claims = claims(token)?;
        let subject = claims.get(self.subject_claim.as_ref()?)?.as_str()?;
        Some(subject.trim().to_owned())
    }
}
