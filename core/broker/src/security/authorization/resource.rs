//! The resources that requests act on, and the operations that each kind supports.

pub(crate) use ottla_metadata::acl::Operation;
use ottla_metadata::acl::{CLUSTER_NAME, ResourceType};
use ottla_metadata::resource_type;
use ottla_protocol::ErrorCode;

/// A resource that ACLs protect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// A principal, such as `User:alice`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// The resource that protects the configs of a config resource.
    pub fn of_configs(kind: i8, name: &'a str) -> Resource<'a> {
        match kind {
            resource_type::TOPIC => Resource::Topic(name),
            resource_type::GROUP => Resource::Group(name),
            _ => Resource::Cluster,
        }
    }

    /// Its type and name in ACLs.
    pub(super) fn parts(self) -> (ResourceType, &'a str) {
        match self {
            Resource::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            Resource::Topic(name) => (ResourceType::Topic, name),
            Resource::Group(name) => (ResourceType::Group, name),
            Resource::TransactionalId(name) => (ResourceType::TransactionalId, name),
            Resource::DelegationToken(name) => (ResourceType::DelegationToken, name),
            Resource::User(name) => (ResourceType::User, name),
        }
    }

    /// The error for a denied operation.
    pub fn error(self) -> ErrorCode {
        match self {
            Resource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Resource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Resource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Resource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Resource::DelegationToken(_) | Resource::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }

    /// Kafka's message for that error.
    pub fn error_message(self) -> &'static str {
        match self {
            Resource::Cluster => "Cluster authorization failed.",
            Resource::Topic(_) => "Topic authorization failed.",
            Resource::Group(_) => "Group authorization failed.",
            Resource::TransactionalId(_) => "Transactional Id authorization failed.",
            Resource::DelegationToken(_) | Resource::User(_) => {
                "Delegation Token authorization failed."
            }
        }
    }

    /// The operations that an authorized-operations field may list (KIP-430).
    pub(super) fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Resource::Topic(_) => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Resource::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Resource::TransactionalId(_) => &[Write, Describe, TwoPhaseCommit],
            Resource::DelegationToken(_) => &[Describe],
            Resource::User(_) => &[CreateTokens, DescribeTokens],
        }
    }
}
