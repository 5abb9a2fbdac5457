//! Admits a caller who has logged in, unless that would bypass an ACL for their host.

use std::fmt;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_settings::local_node::{HostRules, LocalNode, is_localhost};
use serde_json::{Map, Value};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::caller::Caller;
use crate::error::ApiError;
use crate::limits;

type Snapshot = (Instant, Option<Arc<dyn HostRules>>);

/// Rejects users who would gain a permission because the brokers see them at the node's address.
#[derive(Clone)]
pub struct HostCheck {
    node: Arc<dyn LocalNode>,
    /// The name of the users' listener.
    listener: String,
    recent: Arc<Mutex<Option<Snapshot>>>,
}

impl fmt::Debug for HostCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostCheck").finish_non_exhaustive()
    }
}

impl HostCheck {
    /// Checks users of the listener with this name against the node's ACLs.
    pub fn new(node: impl LocalNode, listener: &str) -> HostCheck {
        HostCheck {
            node: Arc::new(node),
            listener: listener.to_owned(),
            recent: Arc::default(),
        }
    }

    /// Checks a user at `peer`. `is_user` says whether a name in an ACL can be theirs.
    pub async fn check(
        &self,
        peer: IpAddr,
        is_user: &dyn Fn(&str) -> bool,
    ) -> Result<(), ApiError> {
        let peer = peer.to_canonical();
        // An operator on the node needs the console most when the ACLs are unavailable.
        if is_localhost(peer) {
            return Ok(());
        }
        let unknown = || ApiError::new(50301, "the cluster is unreachable: cannot check its ACLs");
        let acls = self.acls().await.ok_or_else(unknown)?;
        if !acls.would_bypass(peer, is_user) {
            return Ok(());
        }
        let why = format!(
            "an ACL gives this user less access from {peer} than from the node's address, at which \
             the brokers see HTTP requests: use a Kafka client, or change the ACL's hosts"
        );
        Err(ApiError::new(40301, why))
    }

    async fn acls(&self) -> Option<Arc<dyn HostRules>> {
        let mut recent = self.recent.lock().await;
        if let Some((at, acls)) = &*recent
            && at.elapsed() < limits::HOST_ACLS_AGE
        {
            return acls.clone();
        }
        let (node, listener) = (self.node.clone(), self.listener.clone());
        let read = spawn_blocking(move || node.host_rules(&listener)).await;
        let acls = read.ok().flatten().map(Arc::from);
        *recent = Some((Instant::now(), acls.clone()));
        acls
    }
}

/// A caller at an address.
#[derive(Clone)]
pub struct Admission {
    pub(crate) caller: Rc<Caller>,
    pub(crate) peer: IpAddr,
    /// `None` if the cluster has no ACLs.
    pub(crate) hosts: Option<Rc<HostCheck>>,
}

impl Admission {
    /// Checks that the caller is still admitted. A response that lasts calls this repeatedly.
    pub async fn verify(&self) -> Result<(), ApiError> {
        self.caller.verify().await?;
        self.check_host().await
    }

    pub(crate) async fn check_host(&self) -> Result<(), ApiError> {
        let Some(hosts) = &self.hosts else {
            return Ok(());
        };
        hosts.check(self.peer, &|user| self.may_be(user)).await
    }

    fn may_be(&self, user: &str) -> bool {
        match self.caller.user() {
            "" => {
                (self.caller).with_credentials(|it| it.is_none_or(|it| may_name(it.secret, user)))
            }
            name => name == user,
        }
    }
}

/// Whether a token can belong to a user. Each broker decides which claim names the user.
pub fn may_name(token: &str, user: &str) -> bool {
    let Some(claims) = claims(token) else {
        return true;
    };
    let mut texts = claims.values().filter_map(Value::as_str);
    texts.any(|it| it.trim() == user.trim())
}

/// The claims of a token. Only a broker verifies them.
pub(crate) fn claims(token: &str) -> Option<Map<String, Value>> {
    let payload = token.split('.').nth(1)?.trim_end_matches('=');
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_claim_can_name_the_user() {
        let token = format!(
            "a.{}.c",
            URL_SAFE_NO_PAD.encode(r#"{"sub":"1","uid":"bob"}"#)
        );
        assert!(may_name(&token, "bob") && !may_name(&token, "node"));
        assert!(may_name("opaque", "node"));
    }
}
