//! The logins and requests of users, as the oracles see them.

use std::sync::Arc;

use ottla_api_cases::Case;
use ottla_machine::NodeId;
use ottla_protocol::{ApiKey, ErrorCode};

use crate::environment::net::Link;
use crate::script::Nanos;
use crate::script::acls::Rule;
use crate::script::security::{Action, Entity, QuotaValue};

/// Precedes a request's id in its tag.
const TAG: &str = "-tag";

/// A login or a request that a user has sent.
#[derive(Clone, Debug)]
pub struct UserRequest {
    /// Its unique id.
    pub id: u32,
    /// The sender's id on the network.
    pub client: u32,
    /// The node that it was sent to.
    pub node: NodeId,
    /// The connection, which has nothing else in flight.
    pub link: Link,
    /// When it was sent.
    pub at: Nanos,
    /// Its content.
    pub body: Body,
}

/// The content of a [`UserRequest`].
#[derive(Clone, Debug)]
pub enum Body {
    /// A whole SASL exchange, with a user name and the number of a password.
    Login(String, u8),
    /// A whole SASL exchange with the delegation token that has this id.
    TokenLogin(String),
    /// A request, whose names have their tags.
    Action(Action),
}

/// What matters about a response.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Its first error code, or 0.
    pub error: i16,
    /// The size of its records, in bytes.
    pub records: usize,
    /// Whether it is a throttled fetch without partitions, and therefore without their errors.
    pub is_withheld: bool,
    /// The results of a request about ACLs, credentials, quotas or tokens.
    pub parts: Vec<Part>,
}

/// The result for one entry of a request, or for a request without entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Part {
    /// Its error code, or 0.
    pub error: i16,
    /// What it lists, in ascending order.
    pub listed: Vec<Listed>,
}

/// An item in a response.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Listed {
    /// An ACL.
    Acl(Rule),
    /// A user, the code of a SCRAM mechanism, and an iteration count.
    Credential(String, i8, i32),
    /// An entity with sorted parts, a key and its value.
    Quota(Entity, String, QuotaValue),
    /// A delegation token.
    Token(Token),
    /// The new expiry of a token.
    Expiry(i64),
}

/// A delegation token. Its times are wall clock readings in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the fields are Kafka's")]
pub struct Token {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    pub issued: i64,
    pub expires: i64,
    pub max_expires: i64,
}

impl Part {
    /// A result with these items, in any order.
    pub fn new(error: i16, listed: impl IntoIterator<Item = Listed>) -> Part {
        let mut listed: Vec<Listed> = listed.into_iter().collect();
        listed.sort();
        Part { error, listed }
    }

    /// A result that has this item unless it is an error.
    pub fn with(error: i16, item: Listed) -> Part {
        Part::new(error, (error == 0).then_some(item))
    }

    /// A result that has only an error code.
    pub fn of(error: i16) -> Part {
        Part::new(error, [])
    }
}

impl Outcome {
    /// A response that has only an error code.
    pub fn of(error: i16) -> Outcome {
        Outcome {
            error,
            ..Outcome::default()
        }
    }

    /// A response that has these results.
    pub fn of_parts(parts: Vec<Part>) -> Outcome {
        let mut errors = parts.iter().map(|it| it.error);
        Outcome {
            error: errors.find(|it| *it != 0).unwrap_or(0),
            parts,
            ..Outcome::default()
        }
    }

    /// Whether it has records or lists any item.
    pub fn has_data(&self) -> bool {
        self.records > 0 || self.parts.iter().any(|it| !it.listed.is_empty())
    }

    /// Whether the error is one of authorization.
    pub fn is_denial(&self) -> bool {
        let denials = [
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::GroupAuthorizationFailed,
            ErrorCode::ClusterAuthorizationFailed,
            ErrorCode::TransactionalIdAuthorizationFailed,
            ErrorCode::DelegationTokenAuthorizationFailed,
        ];
        denials.iter().any(|it| it.code() == self.error)
    }
}

/// A request when it is sent, and again with its response, if it gets one.
pub type UserEvent = (Arc<UserRequest>, Option<Outcome>);

/// The text by which the effects of a request can be recognized. It is valid in a topic name.
pub fn tag(id: u32) -> String {
    format!("{TAG}{id}-")
}

/// The ids of the requests whose tags are in these bytes.
pub fn tags(bytes: &[u8]) -> Vec<u32> {
    let text = String::from_utf8_lossy(bytes);
    let rests = text.split(TAG).skip(1);
    rests
        .filter_map(|rest| rest.split_once('-')?.0.parse().ok())
        .collect()
}

/// The action with the request's tag in place of `#`.
pub fn tagged(mut action: Action, id: u32) -> Action {
    if let Action::Metadata(name, _)
    | Action::JoinGroup(name)
    | Action::Subscribe(name)
    | Action::InitProducerId(name)
    | Action::CreateTopic(name) = &mut action
    {
        *name = name.replace('#', &tag(id));
    }
    action
}

/// The request and the permissions of an [`Action::Call`].
pub fn case(key: i16, version: i16) -> Case {
    let case = ApiKey::from_i16(key).and_then(|key| ottla_api_cases::case(key, version, false));
    case.unwrap_or_else(|| panic!("the script calls API {key}, which has no case"))
}

/// The topic config that users set, each time to the request's id.
pub const CONFIG: &str = "file.delete.delay.ms";
