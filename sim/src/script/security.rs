//! The part of a script that secures the cluster: how nodes log in, and what its users try.

use serde::{Deserialize, Serialize};

use crate::nanos::Nanos;

/// The security configuration and the users of a run.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Security {
    /// How nodes log in to brokers.
    pub brokers: Mechanism,
    /// How nodes log in to controllers. SCRAM is not supported there.
    pub controllers: Mechanism,
    /// Whether the SASL sessions between nodes expire too.
    pub nodes_reauthenticate: bool,
    /// The users' `connections.max.reauth.ms`.
    pub session_ms: u64,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone: bool,
    /// The users.
    pub users: Vec<UserScript>,
}

/// A way to log in.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// SASL/PLAIN.
    Plain,
    /// SASL/SCRAM-SHA-256.
    Scram,
    /// A client certificate.
    Tls,
}

/// A client that sends one request at a time.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct UserScript {
    /// Its id among the users, starting at 1.
    pub id: u32,
    /// The user name.
    pub name: String,
    /// Whether it re-authenticates before its session expires.
    pub reauthenticates: bool,
    /// Its steps, in time order.
    pub steps: Vec<Step>,
}

/// A scheduled request.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Step {
    /// The earliest start.
    #[serde(with = "crate::nanos")]
    pub at: Nanos,
    /// Its number within the user, which determines its random choices.
    pub number: u32,
    /// How often the request is sent unless it fails, back to back and despite throttle times.
    pub times: u32,
    /// The login that precedes it. The request follows even if the login fails.
    pub login: Login,
    /// The request.
    pub action: Action,
}

/// The login before a request.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    /// The user's own, if the connection needs one.
    Own,
    /// None, on a new connection.
    Skipped,
    /// The user's name with a wrong password.
    WrongPassword,
    /// The valid credentials of another user.
    OtherUser,
}

/// A request. In a name, `#` stands for a tag that no other request has.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the variants are named after Kafka's APIs")]
pub enum Action {
    /// Writes a record of this many bytes to a topic, optionally with a transactional id.
    Produce(String, u32, Option<String>),
    Fetch(String, FetchKind),
    ListOffsets(String),
    /// Requests a topic's metadata, and optionally its automatic creation.
    Metadata(String, bool),
    FindCoordinator(ResourceKind, String),
    /// Commits an offset for a group and a topic.
    OffsetCommit(String, String),
    JoinGroup(String),
    /// Joins a consumer group (KIP-848) with a regular expression that matches most topics.
    Subscribe(String),
    InitProducerId(String),
    CreateTopic(String),
    /// Deletes a topic, optionally by its id.
    DeleteTopic(String, bool),
    /// Sets a config of a topic to a value that no other request has.
    AlterConfig(String),
    CreateAcls(Vec<Rule>),
    /// Deletes an ACL, or with `true`, all ACLs of its principal and resource type.
    DeleteAcls(Rule, bool),
    /// Sets or deletes a user's SCRAM password.
    AlterUser(String, Option<u8>),
    /// Sets or removes a quota, in bytes per second.
    AlterQuota(QuotaTarget, Option<u32>),
    /// Sends the request of `ottla_api_cases` with this API key and version.
    Call(i16, i16),
}

/// The kind of a Fetch request.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchKind {
    /// Without a session.
    Full,
    /// In the user's fetch session, if that has the same topic.
    Session,
    /// With a replica id.
    Replica,
}

/// A byte rate quota.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaTarget {
    /// The user.
    pub user: String,
    /// Whether the entity also has the client id, and therefore takes precedence.
    pub with_client_id: bool,
    /// Whether it limits fetches instead of writes.
    pub is_fetch: bool,
}

/// An ACL.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// Whether it allows or denies.
    pub allows: bool,
    /// A user name or `*`.
    pub user: String,
    /// An address or `*`.
    pub host: String,
    /// The operation.
    pub operation: AclOperation,
    /// The resource type.
    pub kind: ResourceKind,
    /// A resource name, a prefix, or `*`.
    pub name: String,
    /// Whether the name is a prefix.
    pub is_prefix: bool,
}

/// A resource type. The discriminants are Kafka's codes.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum ResourceKind {
    Topic = 2,
    Group,
    Cluster,
    TransactionalId,
}

/// An ACL operation. The discriminants are Kafka's codes.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum AclOperation {
    All = 2,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs = 10,
    AlterConfigs,
}

impl ResourceKind {
    /// All resource types.
    pub const ALL: [Self; 4] = [
        Self::Topic,
        Self::Group,
        Self::Cluster,
        Self::TransactionalId,
    ];

    /// The operations that the users' requests need on this type.
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            Self::Topic => &[
                All,
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                All,
                Create,
                Delete,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::TransactionalId => &[All, Write, Describe],
        }
    }
}
