//! The requests that a share group's coordinator serves.

use ottla_protocol::messages::alter_share_group_offsets_request::*;
use ottla_protocol::messages::delete_share_group_offsets_request::*;
use ottla_protocol::messages::describe_share_group_offsets_request::*;

use super::*;

pub(super) fn case(key: ApiKey, v: i16) -> Option<Case> {
    let (group, topic_name) = ("g".into(), "t".into());
    let (case, on_group, on_topic) = match key {
        ApiKey::ShareGroupHeartbeat => {
            let case = case!(
                v,
                ShareGroupHeartbeatRequest {
                    group_id: group,
                    member_id: "m".into(),
                    subscribed_topic_names: Some(vec![topic_name]),
                },
                ShareGroupHeartbeatResponse
            );
            (case, Read, Describe)
        }
        ApiKey::ShareGroupDescribe => {
            let ids = vec![group];
            let case = case!(
                v,
                ShareGroupDescribeRequest { group_ids: ids },
                ShareGroupDescribeResponse
            );
            return Some(case.needs(Describe, Group));
        }
        ApiKey::DescribeShareGroupOffsets => (describe_offsets(v), Describe, Describe),
        ApiKey::AlterShareGroupOffsets => {
            let topic = AlterShareGroupOffsetsRequestTopic {
                topic_name,
                partitions: vec![Default::default()],
            };
            let case = case!(
                v,
                AlterShareGroupOffsetsRequest {
                    group_id: group,
                    topics: vec![topic]
                },
                AlterShareGroupOffsetsResponse
            );
            (case, Read, Read)
        }
        ApiKey::DeleteShareGroupOffsets => {
            let topic = DeleteShareGroupOffsetsRequestTopic { topic_name };
            let case = case!(
                v,
                DeleteShareGroupOffsetsRequest {
                    group_id: group,
                    topics: vec![topic]
                },
                DeleteShareGroupOffsetsResponse
            );
            (case, Delete, Read)
        }
        _ => return None,
    };
    Some(case.needs(on_group, Group).needs(on_topic, Topic))
}

fn describe_offsets(v: i16) -> Case {
    // A partition that exists would wait for a share coordinator.
    let topic = DescribeShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![7],
    };
    let group = DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic]),
    };
    case!(
        v,
        DescribeShareGroupOffsetsRequest {
            groups: vec![group]
        },
        DescribeShareGroupOffsetsResponse
    )
}
