//! One connection of a client. It passes complete responses to the machine, lowers the API versions
//! that the broker offers, and reports JoinGroup responses to the oracles.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use ottla_machine::{NodeId, Want};
use ottla_protocol::messages::{
    ApiVersionsResponse, ConsumerGroupHeartbeatRequest, JoinGroupResponse, OffsetCommitRequest,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, ResponseHeader};

use super::oracle::consumers::Joined;
use crate::environment::net::{Link, frame_size, open_request};
use crate::script::applications::Offered;

/// The newest versions in Kafka 3.0 and 3.9, of the APIs in which the client uses later ones.
const OLDER: [(ApiKey, i16, i16); 13] = [
    (ApiKey::Produce, 9, 11),
    (ApiKey::Fetch, 12, 17),
    (ApiKey::Metadata, 11, 12),
    (ApiKey::OffsetCommit, 8, 9),
    (ApiKey::OffsetFetch, 7, 9),
    (ApiKey::JoinGroup, 7, 9),
    (ApiKey::LeaveGroup, 4, 5),
    (ApiKey::ListGroups, 4, 5),
    (ApiKey::InitProducerId, 4, 5),
    (ApiKey::AddOffsetsToTxn, 3, 4),
    (ApiKey::EndTxn, 3, 4),
    (ApiKey::TxnOffsetCommit, 3, 4),
    (ApiKey::ApiVersions, 3, 4),
];

/// A request that matters to the oracles.
pub enum Notable {
    /// An offset commit without a generation. The coordinator cannot fence that.
    CommitAsOutsider,
    /// The heartbeat with which this member joins a consumer group (KIP-848).
    Join(String),
}

/// Parses a request, if it matters to the oracles.
pub fn notable(frame: &[u8]) -> Result<Option<Notable>, DecodeError> {
    let (key, version, mut body) = open_request(&frame[4..])?;
    if key == ApiKey::OffsetCommit {
        let generation =
            OffsetCommitRequest::decode(&mut body, version)?.generation_id_or_member_epoch;
        return Ok((generation < 0).then_some(Notable::CommitAsOutsider));
    }
    if key != ApiKey::ConsumerGroupHeartbeat {
        return Ok(None);
    }
    let heartbeat = ConsumerGroupHeartbeatRequest::decode(&mut body, version)?;
    Ok((heartbeat.member_epoch == 0).then(|| Notable::Join(heartbeat.member_id.into())))
}

#[derive(Default)]
pub struct Socket {
    pub link: Link,
    pub node: NodeId,
    pub want: Option<Want>,
    pub is_open: bool,
    pub is_gone: bool,
    /// Whether the responses are lost.
    pub is_deaf: bool,
    /// The API keys and versions of the requests in flight.
    pending: VecDeque<(ApiKey, i16)>,
    arrived: BytesMut,
    unread: BytesMut,
}

impl Socket {
    pub fn new(link: Link, node: NodeId) -> Socket {
        Socket {
            link,
            node,
            ..Socket::default()
        }
    }

    /// Notes a request, and returns its API key.
    pub fn on_request(&mut self, frame: &[u8]) -> ApiKey {
        let field = |at: usize| i16::from_be_bytes([frame[at], frame[at + 1]]);
        let key = ApiKey::from_i16(field(4)).expect("the client sends known APIs");
        self.pending.push_back((key, field(6)));
        key
    }

    pub fn on_bytes(&mut self, bytes: &[u8]) {
        if !self.is_deaf {
            self.arrived.extend_from_slice(bytes);
        }
    }

    fn complete_frame(&self) -> Option<usize> {
        frame_size(&self.arrived).filter(|size| *size <= self.arrived.len())
    }

    /// Whether the machine has an event to receive.
    pub fn is_ready(&self) -> bool {
        let has_input = !self.unread.is_empty() || self.complete_frame().is_some();
        self.is_gone || self.want.is_some() && has_input
    }

    /// The input that the machine has asked for, if it has arrived.
    pub fn receive(&mut self, offered: Offered, joins: &mut Vec<Joined>) -> Option<Bytes> {
        while let Some(size) = self.complete_frame() {
            let frame = self.arrived.split_to(size).freeze();
            let frame = self.on_response(frame, offered, joins);
            let frame = frame.expect("a broker sends well-formed responses");
            self.unread.extend_from_slice(&frame);
        }
        let want = self.want.take_if(|_| !self.unread.is_empty())?;
        let length = self.unread.len().min(want.most - want.carry.len());
        assert!(
            want.least <= want.carry.len() + length,
            "frames are complete"
        );
        let new = self.unread.split_to(length);
        Some([&want.carry[..], &new].concat().into())
    }

    fn on_response(
        &mut self,
        frame: Bytes,
        offered: Offered,
        joins: &mut Vec<Joined>,
    ) -> Result<Bytes, DecodeError> {
        let (key, version) = self.pending.pop_front().expect("a response has a request");
        let mut body = Reader::new(&frame[4..]);
        let header = ResponseHeader::decode(&mut body, key.response_header_version(version))?;
        if key == ApiKey::JoinGroup {
            let response = JoinGroupResponse::decode(&mut body, version)?;
            let members = response.members.iter().map(|it| it.member_id.to_string());
            joins.extend((response.error_code == 0).then(|| Joined {
                generation: (
                    response.generation_id,
                    self.node,
                    response.leader.to_string(),
                ),
                member_id: response.member_id.to_string(),
                members: members.collect(),
            }));
        } else if key == ApiKey::ApiVersions && offered != Offered::Newest {
            let mut response = ApiVersionsResponse::decode(&mut body, version)?;
            let heartbeat = ApiKey::ConsumerGroupHeartbeat.code();
            response.api_keys.retain(|api| api.api_key != heartbeat);
            for api in &mut response.api_keys {
                if let Some(&(_, v3_0, v3_9)) = OLDER.iter().find(|it| it.0.code() == api.api_key) {
                    let is_oldest = offered == Offered::Kafka30;
                    api.max_version = api.max_version.min(if is_oldest { v3_0 } else { v3_9 });
                }
            }
            let rewritten = ottla_protocol::response(key, version, header.correlation_id, |w| {
                response.encode(w, version)
            });
            return Ok(rewritten.expect("a decoded response can be encoded").bytes);
        }
        Ok(frame)
    }
}
