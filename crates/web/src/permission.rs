//! Requests a client's authorized operations on a topic (KIP-430), so that the brokers' authorizer
//! makes every decision. The topic need not exist.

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
    /// Change the topic's configs.
    AlterConfigs = 11,
}

/// Whether the client has a permission on a topic.
pub(crate) struct HasPermission(pub Permission, pub String);

impl Operation for HasPermission {
    type Output = bool;

    fn describe(&self) -> String {
        "check the caller's permissions".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let topic = MetadataRequestTopic {
            name: Some(self.1.clone().into()),
            ..MetadataRequestTopic::default()
        };
        Box::new(MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut bool) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        // A denial reports no operations: only the sign bit is set.
        *output = response.topics.first().is_some_and(|topic| {
            topic.error_code != ErrorCode::InvalidTopicException.code()
                && topic.topic_authorized_operations & (1 << self.0 as i32) != 0
        });
        Ok(())
    }
}
