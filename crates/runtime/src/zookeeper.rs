//! Keeps the brokers of a ZooKeeper configuration from becoming separate clusters unnoticed.
//!
//! Such brokers find each other only through `zookeeper.connect`. Without quorum settings, each
//! one founds a cluster, and clients with a common bootstrap list spread their records over them.

use crate::settings::{Misuse, Settings};

const CONNECT: &str = "zookeeper.connect";
const QUORUM: [&str; 2] = [
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];
const REMEDY: &str = "to form one cluster, set controller.quorum.voters and a CONTROLLER listener \
                      on every node";

/// Rejects a new node that is evidently one of several brokers. For any other node that would run
/// alone, it completes the warning about the removed setting.
pub(crate) fn check(
    settings: &Settings,
    node: i32,
    is_new: bool,
    warnings: &mut [String],
) -> Result<(), Misuse> {
    let find = |key| settings.find(key).filter(|it| !it.value.is_empty());
    let has_quorum = QUORUM.into_iter().any(|key| find(key).is_some());
    let Some(connect) = find(CONNECT).filter(|_| !has_quorum) else {
        return Ok(());
    };
    let factor = settings.iter().find(|(key, it)| {
        key.ends_with(".replication.factor") && it.value.parse().is_ok_and(|it: i64| 1 < it)
    });
    let evidence = factor.map(|(key, it)| it.said(key));
    let evidence = evidence.or_else(|| (1 < node).then(|| format!("the broker id {node}")));
    if let Some(evidence) = evidence.filter(|_| is_new) {
        return Err(Misuse(format!(
            "{CONNECT} ({}) and {evidence} indicate several brokers, but Ottla does not use \
             ZooKeeper, so each would be a separate cluster: {REMEDY}; to run this node alone, \
             delete {CONNECT}",
            connect.source
        )));
    }
    for warning in warnings.iter_mut().filter(|it| it.contains(CONNECT)) {
        warning.push_str(&format!(
            ". This node runs alone, as a cluster of its own: {REMEDY}"
        ));
    }
    Ok(())
}
