//! Observes the requests and responses on one connection between two nodes.
//!
//! Oracles use it to check decisions that leave no record, such as votes, and faults use it as a
//! trigger. It also makes a node imitate Kafka 3.9, by rewriting four kinds of message:
//!
//! - ApiVersions offers only older versions.
//! - ControllerRegistration supports no upgrade of `metadata.version`.
//! - A Fetch response sometimes carries a batch of a later leader epoch. Kafka sends that when it
//!   truncates and rewrites a file while it sends from it (KAFKA-18991). More rarely the batch
//!   claims message format 1, which Kafka still serves from old logs.
//! - A FetchSnapshot response is sometimes corrupt. Kafka sends the file without checking it.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use ottla_metadata::resource_type::BROKER;
use ottla_protocol::messages::{
    AlterPartitionRequest, ApiVersionsResponse, BrokerHeartbeatResponse, EnvelopeRequest,
    FetchResponse, FetchSnapshotResponse, IncrementalAlterConfigsRequest, VoteRequest,
    VoteResponse, WriteTxnMarkersRequest,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, Records, RequestHeader, ResponseHeader};

use super::promises::{self, Promise};
use super::{Link, NodeId};
use crate::draw::mix;
use crate::ids::Partition;
use crate::script::Nanos;

/// The `metadata.version` of a new cluster.
const INITIAL_METADATA_VERSION: i16 = 30;

/// The newest versions that Kafka 3.9 has, of the APIs that nodes send to each other and that
/// have gained versions since.
const KAFKA_3_9: [(ApiKey, i16); 11] = [
    (ApiKey::Fetch, 17),
    (ApiKey::ListOffsets, 9),
    (ApiKey::WriteTxnMarkers, 1),
    (ApiKey::AddPartitionsToTxn, 5),
    (ApiKey::AlterPartitionReassignments, 0),
    (ApiKey::Vote, 1),
    (ApiKey::AlterPartition, 3),
    (ApiKey::UpdateFeatures, 1),
    (ApiKey::BrokerRegistration, 4),
    (ApiKey::BrokerHeartbeat, 1),
    (ApiKey::AddRaftVoter, 0),
];

/// The APIs that Kafka's tools need with `--bootstrap-controller` (KIP-919).
const OF_CONTROLLER_TOOLS: [ApiKey; 5] = [
    ApiKey::DescribeCluster,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeQuorum,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::UpdateFeatures,
];

/// Something that one node sent to another, or received from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rpc {
    /// The node that sent the request.
    pub from: NodeId,
    /// The node that the request was for.
    pub to: NodeId,
    /// The connection.
    pub link: Link,
    /// What was observed.
    pub event: RpcEvent,
}

/// See [`Rpc`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RpcEvent {
    /// A request was sent.
    Request(ApiKey),
    /// A request was sent in a version that its receiver lacks.
    UnofferedVersion(ApiKey, i16),
    /// A controller does not offer an API that Kafka's tools need.
    UnofferedApi(ApiKey),
    /// A follower received messages of format 1.
    OldFormatFetched,
    /// A broker forwarded a broker config that it should have rejected.
    InvalidConfigForwarded,
    /// A leader proposed this ISR, with the broker epoch of each member.
    IsrProposed(IsrBasis, Vec<(NodeId, i64)>),
    /// The leader received a response to AlterPartition.
    IsrDecided,
    /// A coordinator sent these markers.
    MarkersSent(Vec<Marker>),
    /// The coordinator received the response, or lost the connection.
    MarkersEnded,
    /// A voter in this epoch received a pre-vote.
    PreVoteGranted(i32),
    /// The candidate received a vote.
    VoteGranted(Vote),
    /// The controller accepted a heartbeat, which was sent at this time, of an unfenced broker.
    HeartbeatAccepted(Nanos),
    /// The sender of the request received this promise. It sent the request at this time.
    Promised(Promise, Nanos),
}

/// The state of a partition on which its leader bases an ISR proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the fields are those of AlterPartition")]
pub struct IsrBasis {
    pub partition: Partition,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
}

/// One marker of a WriteTxnMarkers request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the request")]
pub struct Marker {
    pub producer: (i64, i16),
    pub commit: bool,
    pub coordinator_epoch: i32,
}

/// A request for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The candidate's epoch.
    pub epoch: i32,
    /// The last epoch and the end offset of its log.
    pub log_end: (i32, i64),
    /// When it sent the request.
    pub sent: Nanos,
    is_pre_vote: bool,
}

#[derive(Clone, Debug)]
struct Pending {
    key: ApiKey,
    version: i16,
    sent: Nanos,
    vote: Option<Vote>,
    /// The request without its length, if its response promises something.
    frame: Option<Bytes>,
    /// Whether the response is decoded.
    is_decoded: bool,
}

/// The observer of one connection.
#[derive(Clone, Debug, Default)]
pub(super) struct Tap {
    from: NodeId,
    to: NodeId,
    link: Link,
    older: bool,
    /// Whether an older node offers pre-votes all the same.
    pub(super) offers_pre_vote: bool,
    /// Whether it lacks Fetch version 17, as Kafka 3.8 does.
    pub(super) is_too_old: bool,
    pub(super) injects_faults: bool,
    fetches: u32,
    request: BytesMut,
    pending: VecDeque<Pending>,
    /// The start of a response: its length, and all of it if it must be decoded.
    response: BytesMut,
    /// How many bytes of the current response pass through without being decoded.
    passing: usize,
}

impl Tap {
    pub(super) fn new(from: NodeId, to: NodeId, link: Link, older: bool) -> Tap {
        Tap {
            from,
            to,
            link,
            older,
            injects_faults: true,
            ..Tap::default()
        }
    }

    /// Observes bytes of requests.
    pub(super) fn sent(&mut self, mut bytes: Bytes, now: Nanos, out: &mut Vec<Rpc>) {
        if !self.request.is_empty() {
            self.request.extend_from_slice(&bytes);
            bytes = self.request.split().freeze();
        }
        while let Some(size) = frame_size(&bytes).filter(|size| *size <= bytes.len()) {
            let frame = bytes.split_to(size);
            self.on_request(&frame[4..], now, out)
                .expect("a node sends well-formed requests");
        }
        self.request.extend_from_slice(&bytes);
    }

    /// Observes bytes of responses, and moves them to `unread`.
    pub(super) fn received(
        &mut self,
        mut bytes: Bytes,
        unread: &mut VecDeque<Bytes>,
        out: &mut Vec<Rpc>,
    ) {
        while !bytes.is_empty() {
            if self.passing > 0 {
                let part = bytes.split_to(self.passing.min(bytes.len()));
                self.passing -= part.len();
                unread.push_back(part);
                continue;
            }
            if self.response.is_empty()
                && let Some(size) = frame_size(&bytes)
                && self.pending.pop_front_if(|it| !it.is_decoded).is_some()
            {
                self.passing = size;
                continue;
            }
            let missing = frame_size(&self.response).unwrap_or(4) - self.response.len();
            let taken = missing.min(bytes.len());
            self.response.extend_from_slice(&bytes[..taken]);
            bytes.advance(taken);
            if frame_size(&self.response) == Some(self.response.len()) {
                let frame = self.response.split().freeze();
                let frame = self.on_response(frame, out);
                unread.push_back(frame.expect("a node sends well-formed responses"));
            }
        }
    }

    /// The sender has closed or lost the connection.
    pub(super) fn closed(&self, out: &mut Vec<Rpc>) {
        let mut pending = self.pending.iter();
        if pending.any(|it| it.key == ApiKey::WriteTxnMarkers) {
            self.report(RpcEvent::MarkersEnded, out);
        }
    }

    /// Reports the decisions that a request carries.
    fn report_decisions(
        &self,
        key: ApiKey,
        version: i16,
        body: &mut Reader<'_>,
        out: &mut Vec<Rpc>,
    ) -> Result<(), DecodeError> {
        if key == ApiKey::WriteTxnMarkers {
            let markers = WriteTxnMarkersRequest::decode(body, version)?.markers;
            let markers = markers.iter().map(|it| Marker {
                producer: (it.producer_id, it.producer_epoch),
                commit: it.transaction_result,
                coordinator_epoch: it.coordinator_epoch,
            });
            self.report(RpcEvent::MarkersSent(markers.collect()), out);
        } else if key == ApiKey::AlterPartition {
            for topic in AlterPartitionRequest::decode(body, version)?.topics {
                for it in topic.partitions {
                    let basis = IsrBasis {
                        partition: Partition::new(topic.topic_id.0, it.partition_index),
                        leader_epoch: it.leader_epoch,
                        partition_epoch: it.partition_epoch,
                    };
                    let members = it.new_isr_with_epochs.iter();
                    let members = members.map(|it| (NodeId(it.broker_id), it.broker_epoch));
                    self.report(RpcEvent::IsrProposed(basis, members.collect()), out);
                }
            }
        }
        Ok(())
    }

    /// The newest version of an API that the receiver may offer.
    fn newest(&self, code: i16) -> i16 {
        if self.is_too_old && code == ApiKey::Fetch.code() {
            return 16;
        }
        let is_older = self.older && !(self.offers_pre_vote && code == ApiKey::Vote.code());
        let known = KAFKA_3_9
            .iter()
            .find(|(key, _)| is_older && key.code() == code);
        known.map_or(i16::MAX, |(_, version)| *version)
    }

    fn report(&self, event: RpcEvent, out: &mut Vec<Rpc>) {
        out.push(Rpc {
            from: self.from,
            to: self.to,
            link: self.link,
            event,
        });
    }

    fn on_request(
        &mut self,
        frame: &[u8],
        now: Nanos,
        out: &mut Vec<Rpc>,
    ) -> Result<(), DecodeError> {
        let (key, version, mut body) = open_request(frame)?;
        self.report(RpcEvent::Request(key), out);
        self.report_decisions(key, version, &mut body, out)?;
        let mut vote = None;
        if key == ApiKey::Vote {
            let request = VoteRequest::decode(&mut body, version)?;
            let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
            vote = partitions.next().map(|it| Vote {
                epoch: it.replica_epoch,
                log_end: (it.last_offset_epoch, it.last_offset),
                sent: now,
                is_pre_vote: it.pre_vote,
            });
        } else if key == ApiKey::Envelope && has_invalid_broker_config(&mut body, version)? {
            self.report(RpcEvent::InvalidConfigForwarded, out);
        }
        if version > self.newest(key.code()) {
            self.report(RpcEvent::UnofferedVersion(key, version), out);
        }
        self.fetches += u32::from(key == ApiKey::Fetch);
        let frame = promises::APIS
            .contains(&key)
            .then(|| Bytes::copy_from_slice(frame));
        let is_decoded = match key {
            ApiKey::Vote => true,
            ApiKey::ApiVersions => self.older,
            ApiKey::Fetch => self.older && self.injects_faults && self.fetches.is_multiple_of(50),
            ApiKey::FetchSnapshot => {
                self.older && self.injects_faults && mix(now).is_multiple_of(2)
            }
            _ => frame.is_some(),
        };
        self.pending.push_back(Pending {
            key,
            version,
            sent: now,
            vote,
            frame,
            is_decoded,
        });
        Ok(())
    }

    /// Returns the frame that the requesting node receives.
    fn on_response(&mut self, frame: Bytes, out: &mut Vec<Rpc>) -> Result<Bytes, DecodeError> {
        let request = self
            .pending
            .pop_front()
            .expect("a response follows its request");
        let version = request.version;
        let mut body = Reader::new(&frame[4..]);
        let header =
            ResponseHeader::decode(&mut body, request.key.response_header_version(version))?;
        if let Some(sent) = &request.frame {
            let (key, version, mut sent) = open_request(sent)?;
            for promise in
                promises::decode(self.from, (key, version), &mut sent, &mut body.clone())?
            {
                self.report(RpcEvent::Promised(promise, request.sent), out);
            }
        }
        if let Some(vote) = request.vote {
            let response = VoteResponse::decode(&mut body, version)?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.any(|it| it.vote_granted) {
                let event = match vote.is_pre_vote {
                    true => RpcEvent::PreVoteGranted(vote.epoch),
                    false => RpcEvent::VoteGranted(vote),
                };
                self.report(event, out);
            }
        } else if request.key == ApiKey::AlterPartition {
            self.report(RpcEvent::IsrDecided, out);
        } else if request.key == ApiKey::WriteTxnMarkers {
            self.report(RpcEvent::MarkersEnded, out);
        } else if request.key == ApiKey::BrokerHeartbeat {
            let response = BrokerHeartbeatResponse::decode(&mut body, version)?;
            if response.error_code == 0 && !response.is_fenced {
                self.report(RpcEvent::HeartbeatAccepted(request.sent), out);
            }
        } else if request.key == ApiKey::Fetch && request.is_decoded {
            let response = FetchResponse::decode(&mut body, version)?;
            return Ok(self
                .with_unusable_batch(&frame, &response, out)
                .unwrap_or_else(|| frame.clone()));
        } else if request.key == ApiKey::FetchSnapshot && request.is_decoded {
            let response = FetchSnapshotResponse::decode(&mut body, version)?;
            return Ok(with_corrupt_snapshot(&frame, &response).unwrap_or_else(|| frame.clone()));
        } else if request.key == ApiKey::ApiVersions && self.older {
            let mut response = ApiVersionsResponse::decode(&mut body, version)?;
            let offers = |key: ApiKey| response.api_keys.iter().any(|it| it.api_key == key.code());
            let missing = OF_CONTROLLER_TOOLS.into_iter().find(|key| !offers(*key));
            if let Some(key) = missing.filter(|_| offers(ApiKey::Vote)) {
                self.report(RpcEvent::UnofferedApi(key), out);
            }
            for api in &mut response.api_keys {
                api.max_version = api.max_version.min(self.newest(api.api_key));
            }
            let rewritten =
                ottla_protocol::response(request.key, version, header.correlation_id, |writer| {
                    response.encode(writer, version)
                });
            return Ok(rewritten.expect("a decoded response can be encoded").bytes);
        }
        Ok(frame)
    }

    /// The frame with a later leader epoch or an old format in its first batch, if it has one.
    fn with_unusable_batch(
        &self,
        frame: &Bytes,
        response: &FetchResponse<'_>,
        out: &mut Vec<Rpc>,
    ) -> Option<Bytes> {
        const EPOCH: usize = 12;
        const MAGIC: usize = 16;
        const METADATA_TOPIC: [u8; 16] = 1_u128.to_be_bytes();
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let records = partitions.find_map(|it| match it.records {
            Some(Records::Bytes(bytes)) if bytes.len() > MAGIC => Some(bytes),
            _ => None,
        })?;
        let at = records.as_ptr().addr() - frame.as_ptr().addr();
        let mut frame = frame.to_vec();
        let batch = &mut frame[at..];
        let is_metadata = response.responses[0].topic_id.0 == METADATA_TOPIC;
        if !is_metadata && mix(self.link.0 + u64::from(self.fetches)).is_multiple_of(8) {
            batch[MAGIC] = 1;
            self.report(RpcEvent::OldFormatFetched, out);
        } else {
            let epoch = i32::from_be_bytes(*batch[EPOCH..].first_chunk()?) + 10_000;
            batch[EPOCH..MAGIC].copy_from_slice(&epoch.to_be_bytes());
        }
        Some(frame.into())
    }
}

/// The frame with a flipped bit in its chunk of a snapshot, if it has one.
fn with_corrupt_snapshot(frame: &Bytes, response: &FetchSnapshotResponse<'_>) -> Option<Bytes> {
    let partition = response.topics.first()?.partitions.first()?;
    let Some(Records::Bytes(chunk)) = partition.unaligned_records else {
        return None;
    };
    // The checksum does not cover the first bytes of a batch.
    const CRC: usize = 17;
    if partition.position != 0 || chunk.len() <= CRC {
        return None;
    }
    let at = chunk.as_ptr().addr() - frame.as_ptr().addr() + CRC;
    let mut frame = frame.to_vec();
    frame[at] ^= 1;
    Some(frame.into())
}

/// The request as an older node sends it, if it is a ControllerRegistration.
pub(super) fn older_registration(frame: &[u8]) -> Option<Bytes> {
    const NAME: &[u8] = b"metadata.version";
    let key = ApiKey::ControllerRegistration.code().to_be_bytes();
    if frame_size(frame) != Some(frame.len()) || frame.get(4..6)? != key {
        return None;
    }
    // The name is followed by the lowest and the highest supported level.
    let at = frame.windows(NAME.len()).position(|it| it == NAME)? + NAME.len() + 2;
    let mut frame = frame.to_vec();
    frame[at..at + 2].copy_from_slice(&INITIAL_METADATA_VERSION.to_be_bytes());
    Some(frame.into())
}

/// Whether a forwarded request sets a broker config to something other than a number. Clients only
/// set numeric ones, and Kafka's controller relies on the broker to validate them.
fn has_invalid_broker_config(body: &mut Reader<'_>, version: i16) -> Result<bool, DecodeError> {
    let envelope = EnvelopeRequest::decode(body, version)?;
    let (key, version, mut body) = open_request(&envelope.request_data)?;
    if key != ApiKey::IncrementalAlterConfigs {
        return Ok(false);
    }
    let request = IncrementalAlterConfigsRequest::decode(&mut body, version)?;
    let of_brokers = request
        .resources
        .iter()
        .filter(|it| it.resource_type == BROKER);
    let mut values = of_brokers
        .flat_map(|it| &it.configs)
        .filter_map(|it| it.value.as_ref());
    Ok(values.any(|value| value.trim().parse::<i64>().is_err()))
}

/// The size of the frame that starts here, including its length field.
pub fn frame_size(bytes: &[u8]) -> Option<usize> {
    Some(4 + u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}

/// The API key, the version and the body of a request.
pub fn open_request(frame: &[u8]) -> Result<(ApiKey, i16, Reader<'_>), DecodeError> {
    let mut reader = Reader::new(frame);
    let mut peek = reader.clone();
    let key = ApiKey::from_i16(peek.i16()?).expect("a node sends known APIs");
    let version = peek.i16()?;
    RequestHeader::decode(&mut reader, key.request_header_version(version))?;
    Ok((key, version, reader))
}
