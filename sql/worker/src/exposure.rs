//! Warns if anyone can make this worker run code. With `--python`, a record in the catalog topic
//! is enough for that, whichever producer, console or HTTP API has written it.

use ottla_client::ErrorCode;
use ottla_client::admin::{
    Acl, AclFilter, AclOperation, ListAcls, PatternType, Permission, ResourceType,
};
use ottla_operations::connection::Connection;

use crate::worker::Worker;

/// The warning, unless the operator limits the code or ACLs limit the catalog's writers.
pub(crate) async fn warning(worker: &Worker, connection: &Connection) -> Option<String> {
    if !worker.python.trusts_catalog() {
        return None;
    }
    let topic = worker.cluster.service().catalog_topic();
    let reason = match connection.uses_sasl() || connection.has_client_key() {
        true => open_acls(worker, &topic).await?,
        false => "the cluster accepts this worker without a login".to_owned(),
    };
    Some(format!(
        "any client that can write to topic {topic} can run Python code on this machine, and \
         {reason}: permit only your own functions with --python-allow FILE, or protect the topic \
         with ACLs"
    ))
}

/// The reason that a topic's ACLs may not limit its writers.
async fn open_acls(worker: &Worker, topic: &str) -> Option<String> {
    let filter = AclFilter {
        resource_type: Some(ResourceType::Topic),
        name: Some(topic.to_owned()),
        pattern: Some(PatternType::Match),
        ..AclFilter::default()
    };
    let lets_anyone_write = |acl: &Acl| {
        acl.permission == Permission::Allow
            && matches!(acl.operation, AclOperation::Write | AclOperation::All)
            && matches!(&*acl.principal, "User:*" | "User:ANONYMOUS")
    };
    match worker.cluster.admin().run(ListAcls(filter)).await {
        Err(error) if error.is(ErrorCode::SecurityDisabled) => {
            Some("the cluster has no ACLs".into())
        }
        Err(error) => Some(format!("the worker cannot check its ACLs ({error})")),
        Ok(acls) if acls.is_empty() => Some("no ACL covers it".into()),
        Ok(acls) => {
            let acl = acls.into_iter().find(lets_anyone_write)?;
            Some(format!("an ACL lets {} write to it", acl.principal))
        }
    }
}
