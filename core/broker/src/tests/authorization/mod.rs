//! Authorization. `matrix` checks every API against `ottla_api_cases`, and the other modules
//! check what needs more than one request.

mod audit;
mod clients;
mod forwarding;
mod matrix;
mod share_sessions;

use ottla_api_cases::{
    CLUSTER_DENIED, GROUP_DENIED, TOPIC_DENIED, TRANSACTION_DENIED, message, resource_name,
};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::ImageBuilder;
use ottla_metadata::acl::{Acl, Acls, Operation, PatternType, Permission, ResourceType};
use ottla_protocol::Uuid;
use ottla_protocol::messages::MetadataRecord;

use super::harness::Harness;

/// The controller listener is numbered after the client listeners.
const CONTROLLER: u16 = 2;

/// The principal of the harness's connections.
const CLIENT: &str = "User:ANONYMOUS";

/// A broker with an authorizer and without ACLs.
fn secured(settings: &[(&str, &str)]) -> Harness {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut harness = Harness::with(&[&[("authorizer.class.name", class)], settings].concat());
    for feature in ["group.version", "share.version", "streams.version"] {
        harness.feature(feature, 1);
    }
    harness
}

/// An ACL that allows the client an operation. Each resource type has one name in these tests.
fn allow(operation: Operation, resource_type: ResourceType) -> Acl {
    Acl {
        resource_type,
        resource_name: resource_name(resource_type).to_owned(),
        pattern_type: PatternType::Literal,
        principal: CLIENT.to_owned(),
        host: "*".to_owned(),
        operation,
        permission: Permission::Allow,
    }
}

fn index(acls: &[Acl]) -> Acls {
    let mut builder = ImageBuilder::new();
    for (at, acl) in (0u8..).zip(acls) {
        let record = MetadataRecord::AccessControlEntry(acl.record(Uuid([at + 1; 16])));
        let value = record.encode(record.write_version()).expect("a record");
        let applied = builder.apply(Offset(at.into()), LeaderEpoch(1), &value);
        applied.expect("an ACL");
    }
    builder.image().acls().clone()
}

impl Harness {
    /// Replaces all ACLs.
    fn set_acls(&mut self, acls: &[Acl]) {
        self.front.context.authorizer.on_acls(index(acls));
    }

    fn audit_lines(&self) -> Vec<&str> {
        let notes = self.notes.iter().map(String::as_str);
        notes.filter(|it| it.starts_with("audit: ")).collect()
    }
}
