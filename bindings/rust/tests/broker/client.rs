//! A minimal blocking client that sends exactly the given requests.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use ottla::Broker;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, Reader, ResponseHeader, Writer};

/// The version of every request.
pub const VERSION: i16 = 3;

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR: ask again.
const NOT_YET: [i16; 3] = [14, 15, 16];

pub struct Client {
    pub stream: TcpStream,
    id: &'static str,
}

impl Client {
    pub fn connect(broker: &Broker) -> Client {
        Client::called("app", broker)
    }

    /// One with this client id.
    pub fn called(id: &'static str, broker: &Broker) -> Client {
        let stream = TcpStream::connect(broker.bootstrap()).expect("it listens");
        let patience = Some(Duration::from_secs(30));
        stream
            .set_read_timeout(patience)
            .expect("a bound on waiting");
        Client { stream, id }
    }

    pub fn send(&mut self, key: ApiKey, body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) {
        let frame = ottla_protocol::request(key, VERSION, 1, Some(self.id), body);
        let bytes = frame.expect("a request").bytes;
        self.stream.write_all(&bytes).expect("it is read");
    }

    /// The body of the next response, or `None` if the connection is closed.
    pub fn receive(&mut self, key: ApiKey) -> Option<Vec<u8>> {
        let mut length = [0; 4];
        match self
            .stream
            .read_exact(&mut length)
            .map_err(|error| error.kind())
        {
            Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => return None,
            read => read.expect("an answer"),
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).expect("all of it");
        let mut reader = Reader::new(&frame);
        ResponseHeader::decode(&mut reader, key.response_header_version(VERSION))
            .expect("a header");
        Some(frame[reader.position()..].to_vec())
    }

    /// The error code of a ListGroups response.
    pub fn list(&mut self) -> Option<i16> {
        self.send(ApiKey::ListGroups, |w| {
            ListGroupsRequest::default().encode(w, VERSION)
        });
        let body = self.receive(ApiKey::ListGroups)?;
        let answer = ListGroupsResponse::decode(&mut Reader::new(&body), VERSION);
        Some(answer.expect("an answer").error_code)
    }

    /// How many brokers there are, and the error codes of all topics.
    pub fn metadata(&mut self) -> (usize, Vec<i16>) {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        self.send(ApiKey::Metadata, |w| request.encode(w, VERSION));
        let body = self.receive(ApiKey::Metadata).expect("an answer");
        let answer = MetadataResponse::decode(&mut Reader::new(&body), VERSION).expect("an answer");
        let topics = answer.topics.iter().map(|topic| topic.error_code);
        (answer.brokers.len(), topics.collect())
    }

    /// Joins a group as its only member, and takes partition 0 of a topic. The member's id and its generation.
    pub fn join(&mut self, group: &str, topic: &str) -> (String, i32) {
        let request = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                ..JoinGroupRequestProtocol::default()
            }],
            ..JoinGroupRequest::default()
        };
        loop {
            self.find_coordinator(group);
            self.send(ApiKey::JoinGroup, |w| request.encode(w, VERSION));
            let body = self.receive(ApiKey::JoinGroup).expect("an answer");
            let answer = JoinGroupResponse::decode(&mut Reader::new(&body), VERSION);
            let answer = answer.expect("an answer");
            if NOT_YET.contains(&answer.error_code) {
                std::thread::yield_now();
                continue;
            }
            assert_eq!(answer.error_code, 0);
            let joined = (answer.member_id.to_string(), answer.generation_id);
            self.sync(group, topic, &joined);
            return joined;
        }
    }

    fn find_coordinator(&mut self, group: &str) {
        let request = FindCoordinatorRequest {
            key: group.into(),
            ..FindCoordinatorRequest::default()
        };
        self.send(ApiKey::FindCoordinator, |w| request.encode(w, VERSION));
        self.receive(ApiKey::FindCoordinator).expect("an answer");
    }

    fn sync(&mut self, group: &str, topic: &str, (member, generation): &(String, i32)) {
        let mut w = Writer::new();
        w.i16(0);
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: vec![consumer_protocol_assignment::TopicPartition {
                topic: topic.into(),
                partitions: vec![0],
            }],
            user_data: None,
        };
        assignment.encode(&mut w, 0).expect("an assignment");
        let assignment = w.finish().0.to_vec();
        let request = SyncGroupRequest {
            group_id: group.into(),
            generation_id: *generation,
            member_id: member.into(),
            assignments: vec![SyncGroupRequestAssignment {
                member_id: member.into(),
                assignment: assignment.into(),
            }],
            ..SyncGroupRequest::default()
        };
        self.send(ApiKey::SyncGroup, |w| request.encode(w, VERSION));
        let body = self.receive(ApiKey::SyncGroup).expect("an answer");
        let answer = SyncGroupResponse::decode(&mut Reader::new(&body), VERSION);
        assert_eq!(answer.expect("an answer").error_code, 0);
    }

    /// Joins a streams group whose topology reads one topic.
    pub fn join_streams(&mut self, group: &str, topic: &str) {
        let subtopology = streams_group_heartbeat_request::Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![topic.into()],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 60_000,
            topology: Some(streams_group_heartbeat_request::Topology {
                epoch: 0,
                subtopologies: vec![subtopology],
            }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some("process".into()),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let find = FindCoordinatorRequest {
            key: group.into(),
            ..FindCoordinatorRequest::default()
        };
        let key = ApiKey::StreamsGroupHeartbeat;
        loop {
            self.send(ApiKey::FindCoordinator, |w| find.encode(w, VERSION));
            self.receive(ApiKey::FindCoordinator).expect("a response");
            let frame = ottla_protocol::request(key, 0, 1, Some(self.id), |w| request.encode(w, 0));
            self.stream
                .write_all(&frame.expect("a request").bytes)
                .expect("it is sent");
            let body = self.receive(key).expect("a response");
            let response = StreamsGroupHeartbeatResponse::decode(&mut Reader::new(&body), 0);
            let error = response.expect("a response").error_code;
            if !NOT_YET.contains(&error) {
                return assert_eq!(error, 0);
            }
        }
    }

    /// Sends a fetch that waits at offset 0 of partition 0. It does not read the response.
    pub fn start_fetch(&mut self, topic: &str) {
        let request = FetchRequest {
            max_wait_ms: 30_000,
            min_bytes: 1,
            topics: vec![fetch_request::FetchTopic {
                topic: topic.into(),
                partitions: [fetch_request::FetchPartition::default()].into(),
                ..fetch_request::FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let frame =
            ottla_protocol::request(ApiKey::Fetch, 4, 1, Some(self.id), |w| request.encode(w, 4));
        let bytes = frame.expect("a request").bytes;
        self.stream.write_all(&bytes).expect("it is sent");
    }

    /// The error code of a Heartbeat response.
    pub fn heartbeat(&mut self, group: &str, (member, generation): &(String, i32)) -> i16 {
        let request = HeartbeatRequest {
            group_id: group.into(),
            generation_id: *generation,
            member_id: member.into(),
            group_instance_id: None,
        };
        self.send(ApiKey::Heartbeat, |w| request.encode(w, VERSION));
        let body = self.receive(ApiKey::Heartbeat).expect("an answer");
        let answer = HeartbeatResponse::decode(&mut Reader::new(&body), VERSION);
        answer.expect("an answer").error_code
    }

    /// Commits an offset of partition 0.
    pub fn commit(
        &mut self,
        group: &str,
        (member, generation): &(String, i32),
        topic: &str,
        at: i64,
    ) {
        let request = OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: *generation,
            member_id: member.into(),
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![OffsetCommitRequestPartition {
                    committed_offset: at,
                    committed_metadata: Some("a note".into()),
                    ..OffsetCommitRequestPartition::default()
                }],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        self.send(ApiKey::OffsetCommit, |w| request.encode(w, VERSION));
        let body = self.receive(ApiKey::OffsetCommit).expect("an answer");
        let answer = OffsetCommitResponse::decode(&mut Reader::new(&body), VERSION);
        assert_eq!(
            answer.expect("an answer").topics[0].partitions[0].error_code,
            0
        );
    }
}
