//! ACLs: their types, filters, and the index that makes the decisions of Kafka's
//! `StandardAuthorizer`. The broker applies `super.users` and `allow.everyone.if.no.acl.found`.

mod binding;
mod codes;
mod host;
mod index;
mod trie;

pub use binding::{Acl, AclFilter, CLUSTER_NAME, WILDCARD, WILDCARD_PRINCIPAL};
pub use codes::{Operation, PatternType, Permission, ResourceType};
pub use host::Host;
pub use index::{Access, AclDecision, Acls};
