//! The logins and requests of users, as the oracles see them.

use std::sync::Arc;

use ottla_api_cases::Case;
use ottla_machine::NodeId;
use ottla_protocol::{ApiKey, ErrorCode};

use crate::environment::net::Link;
use crate::script::Nanos;
use crate::script::security::Action;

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
    /// A request, whose names have their tags.
    Action(Action),
}

/// What matters about a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outcome {
    /// Its first error code, or 0.
    pub error: i16,
    /// The size of its records, in bytes.
    pub records: usize,
    /// Whether it is a throttled fetch without partitions, and therefore without their errors.
    pub is_withheld: bool,
}

impl Outcome {
    /// A response that has only an error code.
    pub fn of(error: i16) -> Outcome {
        Outcome {
            error,
            ..Outcome::default()
        }
    }

    /// Whether the error is one of authorization.
    pub fn is_denial(self) -> bool {
        let denials = [
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::GroupAuthorizationFailed,
            ErrorCode::ClusterAuthorizationFailed,
            ErrorCode::TransactionalIdAuthorizationFailed,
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
