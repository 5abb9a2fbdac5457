//! Admits a caller who has logged in, unless that would bypass an ACL for their host.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_runtime::host_acls::HostAcls;
use ottla_runtime::node::NodeHandle;
use serde_json::{Map, Value};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::caller::Caller;
use crate::error::ApiError;
use crate::limits;

/// The recent ACLs for hosts.
pub(crate) struct Hosts {
    node: NodeHandle,
    /// The name of the callers' listener.
    listener: String,
    recent: Mutex<Option<(Instant, Option<Rc<HostAcls>>)>>,
}

impl Hosts {
    pub fn new((node, listener): (NodeHandle, String)) -> Hosts {
        Hosts {
            node,
            listener,
            recent: Mutex::new(None),
        }
    }

    async fn acls(&self) -> Option<Rc<HostAcls>> {
        let mut recent = self.recent.lock().await;
        if let Some((at, acls)) = &*recent
            && at.elapsed() < limits::HOST_ACLS_AGE
        {
            return acls.clone();
        }
        let (node, listener) = (self.node.clone(), self.listener.clone());
        let read = spawn_blocking(move || HostAcls::read(&node, &listener)).await;
        let acls = read.ok().flatten().map(Rc::new);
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
    pub(crate) hosts: Option<Rc<Hosts>>,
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
        let unknown = || ApiError::new(50301, "the cluster is unreachable: cannot check its ACLs");
        let acls = hosts.acls().await.ok_or_else(unknown)?;
        if !acls.would_bypass(self.peer, |user| self.may_be(user)) {
            return Ok(());
        }
        let peer = self.peer.to_canonical();
        let why = format!(
            "an ACL gives this user less access from {peer} than from the node's address, at which \
             the brokers see HTTP requests: use a Kafka client, or change the ACL's hosts"
        );
        Err(ApiError::new(40301, why))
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
fn may_name(token: &str, user: &str) -> bool {
    let payload = token.split('.').nth(1).unwrap_or_default();
    let json = URL_SAFE_NO_PAD.decode(payload).unwrap_or_default();
    let Ok(claims) = serde_json::from_slice::<Map<String, Value>>(&json) else {
        return true;
    };
    let mut texts = claims.values().filter_map(Value::as_str);
    texts.any(|it| it.trim() == user.trim())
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
