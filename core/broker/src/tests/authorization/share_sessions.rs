//! A share session does not outlive the permission on its topics.

use ottla_protocol::ApiKey;
use ottla_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchResponse,
};

use super::{Operation, ResourceType, TOPIC_DENIED, allow, message, secured};
use crate::tests::harness::{opened, request};
use crate::tests::share_fetches::{set_share_version, share_fetch};

#[test]
fn revoking_read_on_a_topic_stops_fetches_and_acknowledgements_of_a_session() {
    let mut harness = secured(&[]);
    set_share_version(&mut harness, 1);
    let (topic_id, conn) = (harness.topic("t", 1), harness.connect());
    let acls = [ResourceType::Group, ResourceType::Topic].map(|it| allow(Operation::Read, it));
    harness.set_acls(&acls);
    let mut fetch = share_fetch(topic_id, 0);
    fetch.max_wait_ms = 0;
    ask!(
        harness,
        conn,
        ShareFetch,
        2,
        fetch,
        ShareFetchResponse,
        |response| {
            assert_eq!(response.responses[0].partitions[0].error_code, 0);
        }
    );
    harness.set_acls(&acls[..1]);
    fetch.share_session_epoch = 1;
    fetch.topics.clear();
    ask!(
        harness,
        conn,
        ShareFetch,
        2,
        fetch,
        ShareFetchResponse,
        |response| {
            assert_eq!(response.responses[0].partitions[0].error_code, TOPIC_DENIED);
        }
    );
    let partitions = vec![AcknowledgePartition::default()];
    let acknowledge = message!(ShareAcknowledgeRequest {
        group_id: fetch.group_id,
        member_id: fetch.member_id,
        share_session_epoch: 2,
        topics: vec![AcknowledgeTopic {
            topic_id,
            partitions
        }],
    });
    ask!(
        harness,
        conn,
        ShareAcknowledge,
        2,
        acknowledge,
        ShareAcknowledgeResponse,
        |response| {
            assert_eq!(response.responses[0].partitions[0].error_code, TOPIC_DENIED);
        }
    );
}
