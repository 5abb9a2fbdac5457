//! The share state APIs, and this node's client for them.

use ottla_coordinator::share::{
    Operation, Request, Response, SharePartitionKey, StateBatch, StateCall, StateWrite,
};
use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, MetadataRecord, PartitionChangeRecord,
};
use ottla_protocol::{ApiKey, ErrorCode, Reader, Uuid, data};
use ottla_shard::{Answer, CallId, PartitionCall, ShardCommand, ShardReply};

use super::harness::{Harness, opened, request};
use crate::limits;
use crate::peers::partition_requests::PartitionRequest;
use crate::peers::share_state_codec as codec;
use crate::request::pending_request::RequestId;

const TOPIC: &str = "__share_group_state";

fn on(group: &str, topic_id: Uuid, partition: i32, operation: Operation) -> Request {
    let group = group.into();
    let key = SharePartitionKey {
        group,
        topic_id,
        partition,
    };
    Request { key, operation }
}

fn refused(error: ErrorCode) -> Response {
    Response::Refused(error, None)
}

/// A request that is in flight to another broker.
struct Sent {
    to: NodeId,
    id: RequestId,
    requests: Vec<Request>,
}

impl Harness {
    fn call_state(&mut self, requests: Vec<Request>) {
        let call = PartitionCall::ShareState(StateCall::new(requests));
        self.tell(vec![ShardReply::Call(CallId(1), call)]);
    }

    /// Lets time pass, and returns the requests to other brokers.
    fn sent_state(&mut self, after_ms: i64) -> Vec<Sent> {
        self.now.mono = self.now.mono.after_ms(after_ms);
        self.front.work(self.now, &mut self.fx);
        let sent = self.front.context.calls.others.drain(..);
        let sent = sent.map(|(to, id, request)| match request {
            PartitionRequest::ShareState(requests) => Sent { to, id, requests },
            other => panic!("{other:?}"),
        });
        sent.collect()
    }

    fn respond_state(&mut self, sent: &Sent, responses: &[Response]) {
        let keys = sent
            .requests
            .iter()
            .map(|it| (it.key.topic_id, it.key.partition));
        let mut responses: Vec<_> = keys.zip(responses.iter().cloned()).collect();
        // Kafka does not keep the order of the request.
        responses.reverse();
        let key = codec::api_key(&sent.requests[0].operation);
        let body = data(|w| codec::encode_response(key, &responses, w, 0)).expect("it fits");
        self.front.on_called(self.now, sent.id, Some((0, body)));
    }

    fn returned(&mut self) -> Option<Vec<Response>> {
        match self.front.context.shard_commands.pop_front()? {
            ShardCommand::StateReturned(_, call) => Some(call.responses),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn all_operations_and_responses_survive_the_wire() {
    let batches = vec![StateBatch {
        first_offset: Offset(5),
        last_offset: Offset(6),
        delivery_state: 2,
        delivery_count: 3,
    }];
    let (state_epoch, leader_epoch, start_offset) = (7, LeaderEpoch(8), Offset(4));
    let delivery_complete_count = 9;
    let write = StateWrite {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        batches: batches.clone(),
    };
    let summary = Response::Summary {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
    };
    for (operation, response) in [
        (
            Operation::Initialize {
                state_epoch,
                start_offset,
            },
            Response::Done,
        ),
        (
            Operation::Read { leader_epoch },
            Response::State {
                state_epoch,
                start_offset,
                batches,
            },
        ),
        (Operation::Write(write), Response::Done),
        (Operation::Delete, Response::Done),
        (Operation::Summarize, summary),
    ] {
        let key = codec::api_key(&operation);
        let version = crate::state::calls::local_version(key);
        let partitions = [(Uuid([1; 16]), 0), (Uuid([1; 16]), 1), (Uuid([2; 16]), 0)];
        let requests = partitions.map(|(id, index)| on("g", id, index, operation.clone()));
        let body = data(|w| codec::encode_request(&requests, w, version)).expect("it fits");
        let decoded = codec::decode_request(key, &mut Reader::new(&body), version);
        assert_eq!(decoded, Ok(requests.to_vec()));

        let fenced = Response::Refused(ErrorCode::FencedStateEpoch, Some("why".into()));
        let responses = [response.clone(), fenced, response];
        let responses: Vec<_> = partitions.into_iter().zip(responses).collect();
        let body = data(|w| codec::encode_response(key, &responses, w, version)).expect("it fits");
        let decoded = codec::decode_response(key, &mut Reader::new(&body), version);
        assert_eq!(decoded, Ok(responses));
    }
}

#[test]
fn find_coordinator_validates_share_keys_and_creates_the_topic() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let valid = format!("a:b:{}:0", Uuid([1; 16]));
    let find = |harness: &mut Harness, version, key: &str| {
        let keys = FindCoordinatorRequest {
            key_type: 2,
            coordinator_keys: vec![key.into()],
            ..FindCoordinatorRequest::default()
        };
        ask!(
            harness,
            conn,
            FindCoordinator,
            version,
            keys,
            FindCoordinatorResponse,
            |it| (it.coordinators[0].error_code, it.coordinators[0].node_id)
        )
    };
    let invalid = (ErrorCode::InvalidRequest.code(), -1);
    assert_eq!(find(&mut harness, 5, &valid), invalid);
    assert_eq!(find(&mut harness, 6, "g:t:0"), invalid);
    assert!(harness.requests.is_empty());
    let unavailable = (ErrorCode::CoordinatorNotAvailable.code(), -1);
    assert_eq!(find(&mut harness, 6, &valid), unavailable);
    assert!(format!("{:?}", harness.requests).contains(TOPIC));
    harness.topic(TOPIC, 3);
    assert_eq!(find(&mut harness, 6, &valid), (0, 1));
}

#[test]
fn client_creates_the_topic_and_batches_by_group_and_api() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 2);
    harness.call_state(vec![
        on("g", t, 0, Operation::Delete),
        on("h", t, 0, Operation::Delete),
        on("g", t, 1, Operation::Delete),
        on("h", t, 1, Operation::Summarize),
    ]);
    assert!(harness.sent_state(0).is_empty());
    assert!(format!("{:?}", harness.front.context.requests).contains(TOPIC));
    harness.topic_on(&[2], TOPIC, 1);
    let sent = harness.sent_state(10);
    let sizes: Vec<_> = sent.iter().map(|it| it.requests.len()).collect();
    assert_eq!(sizes, [2, 1, 1]);
    let [fenced, invalid] = [ErrorCode::FencedStateEpoch, ErrorCode::InvalidRequest].map(refused);
    harness.respond_state(&sent[2], std::slice::from_ref(&invalid));
    harness.respond_state(&sent[0], &[Response::Done, fenced.clone()]);
    assert_eq!(harness.returned(), None);
    harness.respond_state(&sent[1], &[Response::Done]);
    let expected = vec![Response::Done, Response::Done, fenced, invalid];
    assert_eq!(harness.returned(), Some(expected));
}

#[test]
fn retry_follows_the_coordinator_and_is_not_overtaken() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 1);
    let topic_id = harness.topic_on(&[2, 3], TOPIC, 1);
    let initialize = Operation::Initialize {
        state_epoch: 1,
        start_offset: Offset(0),
    };
    let requests = vec![on("g", t, 0, Operation::Delete), on("g", t, 0, initialize)];
    harness.call_state(requests.clone());
    let next = |harness: &mut Harness, to, at: usize| {
        let mut sent = harness.sent_state(limits::SHARE_STATE_BACKOFF_MS.1);
        assert_eq!(sent.len(), 1);
        assert_eq!(
            (sent[0].to.0, &sent[0].requests[..]),
            (to, &requests[at..=at])
        );
        sent.remove(0)
    };
    let lost = next(&mut harness, 2, 0);
    harness.front.on_called(harness.now, lost.id, None);
    for error in [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::NotCoordinator,
    ] {
        let sent = next(&mut harness, 2, 0);
        harness.respond_state(&sent, &[refused(error)]);
    }
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        leader: 3,
        ..PartitionChangeRecord::default()
    }));
    for at in 0..2 {
        let sent = next(&mut harness, 3, at);
        harness.respond_state(&sent, &[Response::Done]);
    }
    assert_eq!(harness.returned(), Some(vec![Response::Done; 2]));
}

#[test]
fn operations_wait_for_the_window_and_fail_at_the_time_limit() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 1);
    harness.topic_on(&[2], TOPIC, 1);
    let count = limits::SHARE_STATE_REQUESTS + 1;
    let groups = (0..count).map(|it| on(&it.to_string(), t, 0, Operation::Delete));
    harness.call_state(groups.collect());
    let mut sent = harness.sent_state(0);
    assert_eq!(sent.len(), limits::SHARE_STATE_REQUESTS);
    for _ in 0..limits::SHARE_STATE_RETRY_MS.most() / 1_000 + 2 {
        for it in sent {
            harness.front.on_called(harness.now, it.id, None);
        }
        sent = harness.sent_state(1_000);
    }
    let unavailable = refused(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(harness.returned(), Some(vec![unavailable; count]));
    assert_eq!(harness.front.context.calls.deadline(), None);
}

#[test]
fn deletion_is_not_retried_after_its_group_coordinator_has_moved() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 1);
    let topic_id = harness.topic_on(&[1, 3], "__consumer_offsets", 1);
    harness.topic_on(&[2], TOPIC, 1);
    harness.call_state(vec![on("g", t, 0, Operation::Delete)]);
    let lost = harness.sent_state(0).remove(0);
    harness.front.on_called(harness.now, lost.id, None);
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        leader: 3,
        ..PartitionChangeRecord::default()
    }));
    let sent = harness.sent_state(limits::SHARE_STATE_BACKOFF_MS.1);
    assert!(sent.is_empty());
    let moved = refused(ErrorCode::NotCoordinator);
    assert_eq!(harness.returned(), Some(vec![moved]));
}

#[test]
fn large_writes_are_split_into_requests_that_the_coordinator_can_decode() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 10);
    harness.topic(TOPIC, 1);
    let batch = StateBatch {
        first_offset: Offset(0),
        last_offset: Offset(0),
        delivery_state: StateBatch::AVAILABLE,
        delivery_count: 1,
    };
    let write = Operation::Write(StateWrite {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start_offset: Offset(0),
        delivery_complete_count: 0,
        batches: vec![batch; ottla_protocol::MOST_ELEMENTS / 10],
    });
    harness.call_state((0..10).map(|it| on("g", t, it, write.clone())).collect());
    assert!(harness.sent_state(0).is_empty());
    assert_eq!(harness.front.context.shard_commands.len(), 10);
}

#[test]
fn local_coordinator_is_served_in_process() {
    let mut harness = Harness::new();
    let t = harness.topic("t", 1);
    harness.topic(TOPIC, 1);
    harness.call_state(vec![on("g", t, 0, Operation::Delete)]);
    assert!(harness.sent_state(0).is_empty());
    let command = harness.front.context.shard_commands.pop_front();
    let Some(ShardCommand::ShareState(ticket, ..)) = command else {
        panic!("{command:?}");
    };
    harness.tell(vec![ShardReply::Answer(
        ticket,
        Answer::ShareState(Response::Done),
    )]);
    assert!(harness.sent_state(0).is_empty());
    assert_eq!(harness.returned(), Some(vec![Response::Done]));
}

#[test]
fn request_on_a_brokers_older_connection_is_dropped() {
    for client_id in ["broker-1", "Persister-client-1"] {
        let mut harness = Harness::new();
        let (old, new) = (harness.connect(), harness.connect());
        let requests = [on("g", Uuid([1; 16]), 0, Operation::Delete)];
        let key = ApiKey::DeleteShareGroupState;
        let encode = |w: &mut _| codec::encode_request(&requests, w, 0);
        let frame = ottla_protocol::request(key, 0, 42, Some(client_id), encode).expect("it fits");
        harness.send(new, &frame.bytes);
        assert_eq!(harness.frames(new).len(), 1);
        harness.send(old, &frame.bytes);
        assert!(harness.frames(old).is_empty() && harness.closed(old));
    }
}

#[test]
fn only_the_group_coordinator_initializes_and_deletes_state() {
    let initialize = Operation::Initialize {
        state_epoch: 1,
        start_offset: Offset(0),
    };
    for operation in [initialize, Operation::Delete] {
        for (coordinator, is_served) in [(1, true), (2, false)] {
            let mut harness = Harness::new();
            let t = harness.topic("t", 1);
            harness.topic(TOPIC, 1);
            harness.topic_on(&[coordinator], "__consumer_offsets", 1);
            let (conn, key) = (harness.connect(), codec::api_key(&operation));
            let requests = [on("g", t, 0, operation.clone())];
            let encode = |w: &mut _| codec::encode_request(&requests, w, 0);
            let frame = ottla_protocol::request(key, 0, 42, Some("broker-1"), encode);
            harness.held = Some(Default::default());
            harness.send(conn, &frame.expect("it fits").bytes);
            assert_eq!(harness.held.iter().flatten().next().is_some(), is_served);
        }
    }
}
