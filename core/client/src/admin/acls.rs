//! Admin calls for ACLs. The brokers learn of a change shortly after its call returns.

use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// The code with which a filter matches every value of an enum.
const ANY: i8 = 1;

macro_rules! coded {
    ($(#[$doc:meta] $name:ident { $($(#[$meta:meta])* $variant:ident = $code:literal,)* })*) => {$(
        #[$doc]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "the variants have Kafka's names")]
        pub enum $name {
            /// A value of a newer broker. A request cannot contain it.
            Unknown = 0,
            $($(#[$meta])* $variant = $code,)*
        }

        impl $name {
            fn from_code(code: i8) -> $name {
                match code {
                    $($code => $name::$variant,)*
                    _ => $name::Unknown,
                }
            }
        }
    )*};
}

coded! {
    /// The type of resource to which an ACL applies.
    ResourceType {
        Topic = 2,
        Group = 3,
        /// Its only name is `kafka-cluster`.
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
    /// How an ACL matches the names of resources.
    PatternType {
        /// Only in a filter: all ACLs that apply to the name, including prefixes and `*`.
        Match = 2,
        Literal = 3,
        Prefixed = 4,
    }
    /// What an ACL allows or denies.
    AclOperation {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
    /// Whether an ACL allows or denies.
    Permission {
        Deny = 2,
        Allow = 3,
    }
}

/// An access control entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acl {
    /// Such as `User:alice` or `User:*`.
    pub principal: String,
    /// The operation.
    pub operation: AclOperation,
    /// The type of the resource.
    pub resource_type: ResourceType,
    /// The name of the resource, a prefix, or `*`.
    pub name: String,
    /// How the name matches.
    pub pattern: PatternType,
    /// Whether it allows or denies.
    pub permission: Permission,
    /// The client's IP address, or `*`.
    pub host: String,
}

impl Acl {
    /// Allows an operation on one resource from any host.
    pub fn allow(
        principal: &str,
        operation: AclOperation,
        resource_type: ResourceType,
        name: &str,
    ) -> Acl {
        Acl {
            principal: principal.into(),
            operation,
            resource_type,
            name: name.into(),
            pattern: PatternType::Literal,
            permission: Permission::Allow,
            host: "*".into(),
        }
    }
}

/// Selects the ACLs that equal it in every field that is set. See [`Acl`] for the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(missing_docs, reason = "the fields are those of Acl")]
pub struct AclFilter {
    pub principal: Option<String>,
    pub operation: Option<AclOperation>,
    pub resource_type: Option<ResourceType>,
    pub name: Option<String>,
    pub pattern: Option<PatternType>,
    pub permission: Option<Permission>,
    pub host: Option<String>,
}

impl AclFilter {
    fn encoded(&self) -> DeleteAclsFilter<'static> {
        DeleteAclsFilter {
            resource_type_filter: self.resource_type.map_or(ANY, |it| it as i8),
            resource_name_filter: self.name.as_deref().map(owned),
            pattern_type_filter: self.pattern.map_or(ANY, |it| it as i8),
            principal_filter: self.principal.as_deref().map(owned),
            host_filter: self.host.as_deref().map(owned),
            operation: self.operation.map_or(ANY, |it| it as i8),
            permission_type: self.permission.map_or(ANY, |it| it as i8),
        }
    }

    fn validate(&self) -> Result<(), Error> {
        let it = self.encoded();
        check_known([
            it.resource_type_filter,
            it.pattern_type_filter,
            it.operation,
            it.permission_type,
        ])
    }
}

/// Kafka would close the connection for these, and the call would retry until its timeout.
fn check_known(codes: [i8; 4]) -> Result<(), Error> {
    match codes.contains(&0) {
        true => Err(Error::invalid(
            "an ACL or a filter cannot contain the value unknown",
        )),
        false => Ok(()),
    }
}

/// Creates ACLs. One that exists already is no error.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateAcls {
    /// The ACLs.
    pub acls: Vec<Acl>,
}

impl Operation for CreateAcls {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "create ACLs".into()
    }

    fn validate(&self) -> Result<(), Error> {
        self.acls.iter().try_for_each(|it| match it.pattern {
            PatternType::Match => Err(Error::invalid(
                "an ACL's pattern must be literal or prefixed",
            )),
            _ => check_known([
                it.resource_type as i8,
                it.pattern as i8,
                it.operation as i8,
                it.permission as i8,
            ]),
        })
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let creation = |it: &Acl| AclCreation {
            resource_type: it.resource_type as i8,
            resource_name: owned(&it.name),
            resource_pattern_type: it.pattern as i8,
            principal: owned(&it.principal),
            host: owned(&it.host),
            operation: it.operation as i8,
            permission_type: it.permission as i8,
        };
        let creations = self.acls.iter().map(creation).collect();
        Box::new(CreateAclsRequest { creations })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let results = body.decode(CreateAclsResponse::decode)?.results;
        if results.len() < self.acls.len() {
            return Err(body.incomplete());
        }
        let is_partial = results.iter().any(|it| it.error_code == 0);
        results.iter().try_for_each(|it| {
            check(it.error_code, it.error_message.as_deref())
                .map_err(|it| it.unknown_if(is_partial))
        })
    }
}

/// Lists the ACLs that match a filter, sorted by principal.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct ListAcls(pub AclFilter);

impl Operation for ListAcls {
    type Output = Vec<Acl>;

    fn describe(&self) -> String {
        "list the ACLs".into()
    }

    fn validate(&self) -> Result<(), Error> {
        self.0.validate()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let it = self.0.encoded();
        Box::new(DescribeAclsRequest {
            resource_type_filter: it.resource_type_filter,
            resource_name_filter: it.resource_name_filter,
            pattern_type_filter: it.pattern_type_filter,
            principal_filter: it.principal_filter,
            host_filter: it.host_filter,
            operation: it.operation,
            permission_type: it.permission_type,
        })
    }

    fn read(&self, body: &Body, output: &mut Vec<Acl>) -> Result<(), Error> {
        let response = body.decode(DescribeAclsResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        for resource in &response.resources {
            output.extend(resource.acls.iter().map(|it| Acl {
                principal: it.principal.to_string(),
                operation: AclOperation::from_code(it.operation),
                resource_type: ResourceType::from_code(resource.resource_type),
                name: resource.resource_name.to_string(),
                pattern: PatternType::from_code(resource.pattern_type),
                permission: Permission::from_code(it.permission_type),
                host: it.host.to_string(),
            }));
        }
        output.sort();
        Ok(())
    }
}

/// Deletes the ACLs that match a filter, which must set at least one field. The output has the ACLs
/// that the last attempt deleted.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct DeleteAcls(pub AclFilter);

impl Operation for DeleteAcls {
    type Output = Vec<Acl>;
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "delete ACLs".into()
    }

    fn validate(&self) -> Result<(), Error> {
        match self.0 == AclFilter::default() {
            true => Err(Error::invalid(
                "an empty filter would delete every ACL: set a field",
            )),
            false => self.0.validate(),
        }
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let filters = vec![self.0.encoded()];
        Box::new(DeleteAclsRequest { filters })
    }

    fn read(&self, body: &Body, output: &mut Vec<Acl>) -> Result<(), Error> {
        let response = body.decode(DeleteAclsResponse::decode)?;
        let result = only(body, &response.filter_results)?;
        check(result.error_code, result.error_message.as_deref())?;
        let is_partial = result.matching_acls.iter().any(|it| it.error_code == 0);
        for it in &result.matching_acls {
            check(it.error_code, it.error_message.as_deref())
                .map_err(|it| it.unknown_if(is_partial))?;
            output.push(Acl {
                principal: it.principal.to_string(),
                operation: AclOperation::from_code(it.operation),
                resource_type: ResourceType::from_code(it.resource_type),
                name: it.resource_name.to_string(),
                pattern: PatternType::from_code(it.pattern_type),
                permission: Permission::from_code(it.permission_type),
                host: it.host.to_string(),
            });
        }
        output.sort();
        Ok(())
    }
}
