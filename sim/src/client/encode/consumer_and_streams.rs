//! Encodes the requests of consumer and streams groups.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ottla_protocol::Uuid;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TopicInfo, Topology,
};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, StreamsGroupDescribeRequest,
    StreamsGroupHeartbeatRequest,
};

use super::{Frame, Outgoing};
use crate::history::Request;
use crate::history::consumer_and_streams::{self, Heartbeat, ModernRequest, Protocol, Units};
use crate::script::Subscribed;

impl Frame {
    pub fn modern(self, body: ModernRequest) -> Outgoing {
        let bytes = self.of(|w| match &body {
            ModernRequest::Heartbeat(heartbeat) => match heartbeat.protocol {
                Protocol::Consumer => consumer(heartbeat).encode(w, self.version),
                Protocol::Streams => streams(heartbeat).encode(w, self.version),
            },
            ModernRequest::Describe(Protocol::Consumer, group) => {
                let request = ConsumerGroupDescribeRequest {
                    group_ids: vec![Cow::Borrowed(group)],
                    ..Default::default()
                };
                request.encode(w, self.version)
            }
            ModernRequest::Describe(Protocol::Streams, group) => {
                let request = StreamsGroupDescribeRequest {
                    group_ids: vec![Cow::Borrowed(group)],
                    ..Default::default()
                };
                request.encode(w, self.version)
            }
        });
        self.with(Request::Modern(body), bytes)
    }
}

fn names(topics: &[u32]) -> Vec<Cow<'static, str>> {
    topics.iter().map(|it| format!("t{it}").into()).collect()
}

fn grouped(units: &Units) -> impl Iterator<Item = (u128, Vec<i32>)> + use<> {
    let mut grouped: BTreeMap<u128, Vec<i32>> = BTreeMap::new();
    for (key, index) in units {
        grouped.entry(*key).or_default().push(*index);
    }
    grouped.into_iter()
}

fn consumer(heartbeat: &Heartbeat) -> ConsumerGroupHeartbeatRequest<'_> {
    let topic = |(key, partitions): (u128, _)| TopicPartitions {
        topic_id: Uuid(key.to_be_bytes()),
        partitions,
    };
    let (who, owned) = (&heartbeat.who, heartbeat.owned.as_ref());
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: Cow::Borrowed(&who.group),
        member_id: Cow::Borrowed(&who.member),
        member_epoch: who.generation,
        instance_id: who.instance.as_deref().map(Cow::Borrowed),
        rebalance_timeout_ms: heartbeat.rebalance_ms.unwrap_or(-1),
        topic_partitions: owned.map(|it| grouped(&it.active).map(topic).collect()),
        ..Default::default()
    };
    if let Some(Subscribed::Topics {
        topics,
        matched,
        assignor,
    }) = &heartbeat.subscribed
    {
        // The first alternative matches a prefix of every topic's name, but no complete name.
        let regex = (!matched.is_empty()).then(|| format!("t20|{}", names(matched).join("|")));
        request.subscribed_topic_names = Some(names(topics));
        request.subscribed_topic_regex = Some(regex.unwrap_or_default().into());
        request.server_assignor = assignor.as_deref().map(Cow::Borrowed);
    }
    request
}

fn streams(heartbeat: &Heartbeat) -> StreamsGroupHeartbeatRequest<'_> {
    let tasks = |units: &Units| {
        let subtopology = |(key, partitions): (u128, _)| TaskIds {
            subtopology_id: key.to_string().into(),
            partitions,
        };
        grouped(units).map(subtopology).collect()
    };
    let (who, owned) = (&heartbeat.who, heartbeat.owned.as_ref());
    let mut request = StreamsGroupHeartbeatRequest {
        group_id: Cow::Borrowed(&who.group),
        member_id: Cow::Borrowed(&who.member),
        member_epoch: who.generation,
        instance_id: who.instance.as_deref().map(Cow::Borrowed),
        rebalance_timeout_ms: heartbeat.rebalance_ms.unwrap_or(-1),
        active_tasks: owned.map(|it| tasks(&it.active)),
        standby_tasks: owned.map(|it| tasks(&it.standby)),
        warmup_tasks: owned.map(|_| Vec::new()),
        shutdown_application: heartbeat.shutdown,
        ..Default::default()
    };
    if let Some(Subscribed::Topology {
        sources,
        copartitioned,
        repartition,
        stateful,
        process,
    }) = &heartbeat.subscribed
    {
        let internal = names(&consumer_and_streams::internal_topics(&who.group));
        let topic = |nth: usize, partitions| TopicInfo {
            name: internal[nth].clone(),
            partitions,
            ..Default::default()
        };
        let copartition = copartitioned.then(|| CopartitionGroup {
            source_topics: (0..sources.len() as i16).collect(),
            ..Default::default()
        });
        let first = Subtopology {
            subtopology_id: "0".into(),
            source_topics: names(sources),
            state_changelog_topics: Vec::from_iter(stateful.then(|| topic(1, 0))),
            repartition_sink_topics: Vec::from_iter(repartition.map(|_| internal[0].clone())),
            copartition_groups: Vec::from_iter(copartition),
            ..Default::default()
        };
        let second = repartition.map(|partitions| Subtopology {
            subtopology_id: "1".into(),
            state_changelog_topics: vec![topic(2, 0)],
            repartition_source_topics: vec![topic(0, partitions)],
            ..Default::default()
        });
        request.topology = Some(Topology {
            epoch: 0,
            subtopologies: [first].into_iter().chain(second).collect(),
        });
        let host: Cow<'_, str> = format!("p{process}").into();
        request.process_id = Some(host.clone());
        request.user_endpoint = Some(Endpoint { host, port: 8080 });
    }
    request
}
