//! One ACL, and the filters that DescribeAcls and DeleteAcls select ACLs with.

use std::fmt;

use ottla_machine::quoted;
use ottla_protocol::Uuid;
use ottla_protocol::messages::AccessControlEntryRecord;

use super::{Operation, PatternType, Permission, ResourceType};

/// The literal resource name, or the host, that matches everything.
pub const WILDCARD: &str = "*";
/// The principal that matches every caller.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The name of the only resource of type `Cluster`.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// An ACL: Kafka's `AclBinding`. The order groups ACLs by their resource pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// A resource name, a prefix, or [`WILDCARD`].
    pub resource_name: String,
    /// Whether `resource_name` is a name or a prefix.
    pub pattern_type: PatternType,
    /// `TYPE:NAME`, or [`WILDCARD_PRINCIPAL`].
    pub principal: String,
    /// The client's address, as it was written; see [`super::Host`].
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

impl Acl {
    pub(crate) fn new(record: &AccessControlEntryRecord<'_>) -> Acl {
        Acl {
            resource_type: ResourceType::from_code(record.resource_type),
            resource_name: record.resource_name.to_string(),
            pattern_type: PatternType::from_code(record.pattern_type),
            principal: record.principal.to_string(),
            host: record.host.to_string(),
            operation: Operation::from_code(record.operation),
            permission: Permission::from_code(record.permission_type),
        }
    }

    /// The record that creates this ACL under `id`.
    pub fn record(&self, id: Uuid) -> AccessControlEntryRecord<'_> {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type.code(),
            resource_name: self.resource_name.as_str().into(),
            pattern_type: self.pattern_type.code(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
        }
    }

    pub(super) fn is_for_all_resources(&self) -> bool {
        self.pattern_type == PatternType::Literal && self.resource_name == WILDCARD
    }
}

/// One line with the strings escaped, which is safe to log.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} on {}:{}:{} for {} from {}",
            self.permission,
            self.operation,
            self.resource_type,
            self.pattern_type,
            quoted(&self.resource_name),
            quoted(&self.principal),
            quoted(&self.host),
        )
    }
}

/// Selects ACLs: Kafka's `AclBindingFilter`. `None` and `Any` match every value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclFilter {
    /// The resource type.
    pub resource_type: ResourceType,
    /// The resource name.
    pub resource_name: Option<String>,
    /// With `Match`, the filter selects every ACL that applies to the named resource.
    pub pattern_type: PatternType,
    /// The principal, compared as a string.
    pub principal: Option<String>,
    /// The host, compared as a string.
    pub host: Option<String>,
    /// The operation. `All` selects only the ACLs that name `All`.
    pub operation: Operation,
    /// The permission.
    pub permission: Permission,
}

impl AclFilter {
    /// Returns an error message if the filter has an unknown code.
    pub fn check(&self) -> Result<(), &'static str> {
        if self.resource_type == ResourceType::Unknown || self.pattern_type == PatternType::Unknown
        {
            return Err("Unknown patternFilter.");
        }
        if self.operation == Operation::Unknown || self.permission == Permission::Unknown {
            return Err("Unknown entryFilter.");
        }
        Ok(())
    }

    /// Whether the filter selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        (self.resource_type == ResourceType::Any || self.resource_type == acl.resource_type)
            && (self.operation == Operation::Any || self.operation == acl.operation)
            && (self.permission == Permission::Any || self.permission == acl.permission)
            && self.matches_pattern(acl)
            && (self.principal.as_ref()).is_none_or(|principal| *principal == acl.principal)
            && self.host.as_ref().is_none_or(|host| *host == acl.host)
    }

    fn matches_pattern(&self, acl: &Acl) -> bool {
        let name = self.resource_name.as_deref();
        match self.pattern_type {
            PatternType::Match => name.is_none_or(|name| match acl.pattern_type {
                PatternType::Literal => name == acl.resource_name || acl.is_for_all_resources(),
                _ => name.starts_with(&acl.resource_name),
            }),
            pattern_type => {
                (pattern_type == PatternType::Any || pattern_type == acl.pattern_type)
                    && name.is_none_or(|name| name == acl.resource_name)
            }
        }
    }
}
