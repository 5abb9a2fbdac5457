//! Requests a client's authorized operations on a topic (KIP-430), so that the brokers' authorizer
//! makes every decision. The topic need not exist.

use std::collections::BTreeMap;

use ottla_client::admin::{Body, Operation, Request};
use ottla_client::{Error, ErrorCode, TopicPartition};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};

/// An operation on a topic, with its code in Kafka's ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Consume.
    Read = 3,
    /// Produce.
    Write = 4,
    /// See the topic. Read and Write imply it.
    Describe = 8,
    /// Change the topic's configs.
    AlterConfigs = 11,
}

/// The permissions of a client on the topics that it may describe.
#[derive(Clone, Debug, Default)]
pub struct Permissions(pub(crate) BTreeMap<String, i32>);

impl Permissions {
    /// Whether the client has a permission on one of the requested topics.
    pub fn allow(&self, permission: Permission, topic: &str) -> bool {
        let operations = self.0.get(topic);
        operations.is_some_and(|it| it & (1 << permission as i32) != 0)
    }

    /// The topics that the client may describe.
    pub fn into_topics(self) -> impl Iterator<Item = String> {
        self.0.into_keys()
    }
}

/// Requests the permissions on these topics, or on all that exist.
pub(crate) struct ListPermissions(pub Option<Vec<String>>);

impl Operation for ListPermissions {
    type Output = Permissions;

    fn describe(&self) -> String {
        "check the caller's permissions".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let topic = |name: &String| MetadataRequestTopic {
            name: Some(name.clone().into()),
            ..MetadataRequestTopic::default()
        };
        Box::new(MetadataRequest {
            topics: (self.0.as_ref()).map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Permissions) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        for topic in response.topics {
            // A denial reports no operations: only the sign bit is set.
            if let (Some(name), operations @ 1..) = (topic.name, topic.topic_authorized_operations)
                && topic.error_code != ErrorCode::InvalidTopicException.code()
            {
                output.0.insert(name.into_owned(), operations);
            }
        }
        Ok(())
    }
}
